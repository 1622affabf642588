//! RBAC: requests that were forbidden, and bindings that grant nothing.

use crate::checks::check;
use crate::facts::blame;
use crate::finding::{Finding, named};
use crate::messages::{before, mentions, quoted_after};
use crate::near;
use crate::reader::Collection;
use crate::view::View;
use std::collections::BTreeSet;
use steersman_domain::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE, ROLE_BINDING};
use steersman_domain::views::content_of;
use steersman_domain::views::rbac::{Binding, Permission, Reference, Role};
use steersman_domain::{Key, Kind, Object, Pod, ServiceAccount};

/// The number of rules that a finding lists.
const MAX_RULES: usize = 3;

/// A request of a ServiceAccount that the API has refused.
struct ForbiddenRequest<'l> {
    account: Key,
    verb: &'l str,
    group: &'l str,
    plural: &'l str,
    /// The resource with its group, such as `deployments.apps`.
    resource: String,
    /// The namespace that the request was for, or `None` for the whole cluster.
    namespace: Option<&'l str>,
}

impl<'l> ForbiddenRequest<'l> {
    /// Reads a message such as `User "system:serviceaccount:shop:web" cannot list resource "pods" in API group "" in
    /// the namespace "shop"`.
    fn parse(line: &'l str) -> Option<Self> {
        let user = quoted_after(line, "User")?;
        let (home, account) = user.strip_prefix("system:serviceaccount:")?.split_once(':')?;
        let (_, request) = line.split_once("\" cannot ")?;
        let resource = quoted_after(request, "resource")?;
        let group = quoted_after(request, "API group").unwrap_or_default();
        let verb = before(request, " ");
        // These words end up in a command that a user may paste into a shell.
        if ![account, verb, resource, group].into_iter().all(is_plain_name) {
            return None;
        }
        Some(ForbiddenRequest {
            account: Key::new(Kind::ServiceAccount, home, account),
            verb,
            group,
            plural: resource,
            resource: if group.is_empty() { resource.to_owned() } else { format!("{resource}.{group}") },
            namespace: quoted_after(request, "in the namespace"),
        })
    }

    /// Returns the permission to make this request for all objects.
    fn permission(&self) -> Permission<'l> {
        let (resource, subresource) = self.plural.split_once('/').unwrap_or((self.plural, ""));
        Permission::Resource { verb: self.verb, group: self.group, resource, subresource, name: None }
    }

    /// Returns the way to the permission. Any program can log such a line, so only a permission in the pod's own
    /// namespace comes with commands.
    fn remedy(&self) -> String {
        let ForbiddenRequest { account, verb, resource, .. } = self;
        let Key { namespace: home, name, .. } = account;
        match self.namespace {
            None => "If the program should have this permission cluster-wide, ask an administrator to grant it with a \
                 ClusterRole and a ClusterRoleBinding. Otherwise, limit the program to its own namespace."
                .to_owned(),
            Some(other) if *home != other => format!(
                "If the program should have access to {other}, ask that namespace's owner to grant it with a Role and \
                 a RoleBinding. Otherwise, point the program at the right namespace."
            ),
            Some(_) if name == "default" => {
                "If the program should have this permission, give it its own ServiceAccount, with a Role and a \
                 RoleBinding. A permission granted to the default account would be shared with all other pods."
                    .to_owned()
            }
            Some(_) => format!(
                "If the program should have this permission, run `kubectl create role NAME -n {home} --verb={verb} \
                 --resource={resource}` and `kubectl create rolebinding NAME -n {home} --role=NAME \
                 --serviceaccount={home}:{name}`."
            ),
        }
    }
}

/// Returns whether a word has no character that is special to a shell.
fn is_plain_name(word: &str) -> bool {
    word.chars().all(|letter| letter.is_ascii_alphanumeric() || "-./".contains(letter))
}

fn role_of(key: &Key, binding: &Binding) -> Key {
    if binding.role_ref.kind == "Role" {
        ROLE.key(&key.namespace, &binding.role_ref.name)
    } else {
        CLUSTER_ROLE.key("", &binding.role_ref.name)
    }
}

/// Returns whether a binding has a ServiceAccount among its subjects.
fn names_account(object: &Object, account: &Key) -> bool {
    content_of::<Binding>(object).subjects.iter().any(|subject| {
        let namespace = subject.namespace_or(&object.meta().namespace);
        subject.service_account() == Some(account.name.as_str()) && namespace == account.namespace
    })
}

/// Returns whether a line of a log is about a forbidden request that a role allows by now.
pub(crate) fn is_granted_by_now(view: &View<'_>, line: &str) -> bool {
    let Some(request) = ForbiddenRequest::parse(line) else { return false };
    let mut bindings = view.dynamic(&CLUSTER_ROLE_BINDING, "");
    if let Some(namespace) = request.namespace {
        bindings.extend(view.dynamic(&ROLE_BINDING, namespace));
    }
    bindings.retain(|binding| names_account(binding, &request.account));
    let mut roles = bindings.into_iter().filter_map(|it| view.object(&role_of(&it.key(), &content_of(it))));
    roles.any(|role| content_of::<Role>(role).rules.iter().any(|rule| rule.allows(request.permission())))
}

/// Checks the RoleBindings of a pod that has a ServiceAccount of its own.
pub(crate) fn bindings_of(view: &View<'_>, pod: &Pod) -> Vec<Finding> {
    let account = Key::new(Kind::ServiceAccount, &pod.metadata.namespace, &pod.spec.service_account_name);
    if matches!(account.name.as_str(), "" | "default") {
        return Vec::new();
    }
    let mut bindings = view.dynamic(&ROLE_BINDING, &account.namespace);
    bindings.retain(|binding| names_account(binding, &account));
    bindings.into_iter().flat_map(|binding| check(view, binding)).collect()
}

/// Returns a clause about the rights of a pod, for a line that says no more than that a request was forbidden.
pub(crate) fn rights(view: &View<'_>, pod: &Pod, line: &str) -> Option<String> {
    let namespace = &pod.metadata.namespace;
    if !mentions(line, &["forbidden"])
        || !line.contains("403")
        || !view.knows_collection(&Collection::of(&ROLE_BINDING.key(namespace, "")))
    {
        return None;
    }
    let name = pod.spec.service_account_name.as_str();
    let account = Key::new(Kind::ServiceAccount, namespace, if name.is_empty() { "default" } else { name });
    let mut bindings = view.dynamic(&ROLE_BINDING, namespace);
    bindings.extend(view.peek_all(&CLUSTER_ROLE_BINDING.key("", "")));
    bindings.retain(|binding| names_account(binding, &account));
    if bindings.is_empty() {
        return unbound(view, &account);
    }
    let mut rules = Vec::new();
    for binding in bindings {
        let key = role_of(&binding.key(), &content_of(binding));
        for rule in content_of::<Role>(view.peek(&key)?).rules {
            let groups = Vec::from_iter(rule.api_groups.iter().map(|group| format!("{:?}", group.as_str()))).join(", ");
            let names = if rule.resource_names.is_empty() {
                String::new()
            } else {
                format!(" named {}", rule.resource_names.join(", "))
            };
            let verbs = rule.verbs.join(", ");
            let resources = rule.resources.join(", ");
            rules.push(format!("{verbs} {resources}{names} in the API group {groups} ({})", named(&key)));
        }
    }
    match rules.len() {
        0 => Some(format!("the roles of {} have no rules", named(&account))),
        1..=MAX_RULES => Some(format!("{} may only {}", named(&account), rules.join(" and "))),
        _ => None,
    }
}

/// Describes an account without rights. Most pods that run as `default` do not use the API, so for them it takes a sign.
fn unbound(view: &View<'_>, account: &Key) -> Option<String> {
    let clause = format!("the pod runs as {}, which no RoleBinding refers to", named(account));
    if account.name != "default" {
        return Some(clause);
    }
    let pods = view.all::<Pod>(&account.namespace);
    let used = BTreeSet::from_iter(pods.iter().map(|pod| pod.spec.service_account_name.as_str()));
    let mut accounts = view.all::<ServiceAccount>(&account.namespace).into_iter().map(|it| it.metadata.name.as_str());
    let unused = accounts.find(|name| *name != "default" && !used.contains(name))?;
    Some(format!("{clause}, and no pod has serviceAccountName: {unused}"))
}

/// Explains a line of a pod's log in which the API refuses a request.
pub(crate) fn forbidden(view: &View<'_>, pod: &Pod, line: &str) -> Option<Finding> {
    // A line about an account of another namespace must not become a finding there.
    let request =
        ForbiddenRequest::parse(line).filter(|request| request.account.namespace == pod.metadata.namespace)?;
    let finding = match broken_binding(view, &request) {
        Some(finding) => finding.into_error(),
        None => missing_permission(view, pod, &request),
    };
    Some(blame::template(view, finding, pod))
}

/// Returns the fault of a binding that names the account, and was probably meant to allow the request.
fn broken_binding(view: &View<'_>, request: &ForbiddenRequest<'_>) -> Option<Finding> {
    let bindings = match request.namespace {
        Some(namespace) => view.dynamic(&ROLE_BINDING, namespace),
        None => view.dynamic(&CLUSTER_ROLE_BINDING, ""),
    };
    let account = request.account.name.as_str();
    for object in bindings {
        let binding: Binding = content_of(object);
        if binding.subjects.iter().any(|subject| subject.service_account() == Some(account))
            && let Some(finding) = check(view, object).into_iter().next()
        {
            return Some(finding);
        }
    }
    None
}

fn missing_permission(view: &View<'_>, pod: &Pod, request: &ForbiddenRequest<'_>) -> Finding {
    let place = match request.namespace {
        Some(namespace) => format!("in the namespace {namespace}"),
        None => "in all namespaces".to_owned(),
    };
    let workload = named(&view.workload(pod));
    let cause = format!(
        "{workload} needs to {} {} {place}, but this account is not allowed to",
        request.verb, request.resource
    );
    Finding::error(&request.account, "Forbidden", cause).remedy(request.remedy()).part(&request.resource)
}

/// Checks that the role and the accounts of a RoleBinding or a ClusterRoleBinding exist.
pub(crate) fn check_binding(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let key = object.key();
    let binding: Binding = content_of(object);
    let role = role_of(&key, &binding);
    let mut findings = Vec::from_iter(view.missing(&role, &format!("{} grants it", named(&key))));
    for subject in &binding.subjects {
        findings.extend(misspelt_account(view, &key, subject));
    }
    findings.into_iter().map(|finding| finding.into_warning().suspect(&key)).collect()
}

/// Reports a missing ServiceAccount if another one has a similar name. Bindings for accounts that do not exist are
/// common, above all in kube-system, so an absence alone is no sign of a mistake.
fn misspelt_account(view: &View<'_>, binding: &Key, subject: &Reference) -> Option<Finding> {
    let name = subject.service_account()?;
    let namespace = subject.namespace_or(&binding.namespace);
    if namespace == "kube-system" {
        return None;
    }
    let accounts = view.all::<ServiceAccount>(namespace);
    let similar = near::name(name, accounts.iter().map(|account| account.metadata.name.as_str()));
    let key = Key::new(Kind::ServiceAccount, namespace, name);
    if similar.is_some() { view.missing(&key, &format!("{} refers to it", named(binding))) } else { None }
}

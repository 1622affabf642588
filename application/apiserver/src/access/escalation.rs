//! Prevents users from gaining permissions by writing roles and bindings. A user may grant only what
//! RBAC gives to that user, unless it gives the verb `escalate` or `bind` on the role.

use crate::access::rbac::{Binding, GROUP, Permission, Policy, Role, Rule};
use crate::access::user::User;
use crate::server::ApiServer;
use crate::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::{Key, Object};

/// Maximum comparisons of a permission with a rule in one check: some tens of milliseconds. A rule
/// grants the product of its lists, so a small role can stand for billions of permissions.
const MAX_COMPARISONS: usize = 2_000_000;
/// Maximum missing permissions in a message.
const MAX_REPORTED: usize = 200;

impl ApiServer {
    /// Rejects a role or binding that grants more than its writer may grant.
    pub async fn guard_escalation(&self, user: &User, object: &Object) -> Result<(), Failure> {
        if user.is_master() || Dynamic::of(object).is_none() {
            return Ok(());
        }
        let key = object.key();
        if key.kind_names().group != GROUP || self.keeps_grants(object, &key).await {
            return Ok(());
        }
        let policy = self.rbac().policy(self.api()).await?;
        let check = Check { policy: &policy, user, key: &key };
        let malformed = || Failure::bad_request(format!("{key} is malformed"));
        match key.kind_names().kind {
            "Role" | "ClusterRole" => check.role(&Role::parse(object).ok_or_else(malformed)?),
            _ => check.binding(&Binding::parse(object).ok_or_else(malformed)?),
        }
    }

    /// Returns whether an update changes only owners or finalizers, as garbage collectors do.
    async fn keeps_grants(&self, new: &Object, key: &Key) -> bool {
        let Ok(old) = self.api().get_local(key).await else { return false };
        let content = |object: &Object| serde_json::from_str::<serde_json::Value>(Dynamic::of(object)?.content()).ok();
        let before = old.object.meta();
        let after = new.meta();
        after.resource_version == old.revision
            && (&before.labels, &before.annotations) == (&after.labels, &after.annotations)
            && content(&old.object) == content(new)
    }
}

/// The check of one written object.
struct Check<'a> {
    policy: &'a Policy,
    user: &'a User,
    key: &'a Key,
}

impl Check<'_> {
    fn may(&self, verb: &str, resource: &str, name: &str) -> bool {
        let wanted = Permission::Resource { verb, group: GROUP, resource, subresource: "", name: Some(name) };
        self.policy.find(self.user, &self.key.namespace, wanted).is_some()
    }

    fn forbidden(&self, message: String) -> Failure {
        ApiError::Forbidden { key: self.key.clone(), message }.into()
    }

    fn role(&self, role: &Role) -> Result<(), Failure> {
        if self.may("escalate", self.key.kind_names().plural, &self.key.name) {
            return Ok(());
        }
        self.holds(&role.rules)?;
        // The selectors could gather any rule.
        let everything = [Permission::on_everything("*"), Permission::Path { verb: "*", path: "*" }];
        let is_admin = || everything.into_iter().all(|wanted| self.policy.find(self.user, "", wanted).is_some());
        if role.aggregation_rule.is_some() && !is_admin() {
            return Err(self.forbidden("must have cluster-admin privileges to use the aggregationRule".into()));
        }
        Ok(())
    }

    fn binding(&self, binding: &Binding) -> Result<(), Failure> {
        let plural = format!("{}s", binding.role_ref.kind.to_lowercase());
        let name = &binding.role_ref.name;
        if self.may("bind", &plural, name) {
            return Ok(());
        }
        let Some(role) = self.policy.role_of(binding, &self.key.namespace) else {
            let message = format!("{plural}.{GROUP} \"{name}\" not found");
            let details = serde_json::json!({"name": name, "group": GROUP, "kind": self.key.kind_names().plural});
            return Err(Failure { details, ..Failure::new(http::StatusCode::NOT_FOUND, "NotFound", message) });
        };
        self.holds(&role.rules)
    }

    /// Returns an error unless the user has every permission of these rules.
    fn holds(&self, rules: &[Rule]) -> Result<(), Failure> {
        let grants = self.policy.grants(self.user, &self.key.namespace);
        let held: Vec<&Rule> = grants.flat_map(|grant| grant.rules).collect();
        let mut missing = Vec::new();
        let mut comparisons = 0;
        for wanted in rules.iter().filter(|rule| !held.contains(rule)).flat_map(Rule::permissions) {
            let found = held.iter().position(|rule| rule.allows(wanted));
            comparisons += 1 + found.unwrap_or(held.len());
            missing.extend(found.is_none().then_some(wanted));
            if missing.len() == MAX_REPORTED {
                break;
            }
            if comparisons > MAX_COMPARISONS {
                let message =
                    "it grants too many permissions to check: split the role, or use the verb escalate or bind";
                return Err(self.forbidden(message.into()));
            }
        }
        if missing.is_empty() {
            return Ok(());
        }
        Err(self.forbidden(format!(
            "user {:?} (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
            self.user.name,
            list(self.user.groups.iter().map(String::as_str)),
            describe(&missing).join("\n")
        )))
    }
}

/// Formats texts as Go does.
fn list<'a>(items: impl IntoIterator<Item = &'a str>) -> String {
    format!("[{}]", items.into_iter().map(|item| format!("{item:?}")).collect::<Vec<_>>().join(" "))
}

/// Returns one line for each target, with its verbs.
fn describe(permissions: &[Permission<'_>]) -> Vec<String> {
    let mut targets = std::collections::BTreeMap::<String, Vec<&str>>::new();
    for permission in permissions {
        let (target, verb) = match *permission {
            Permission::Path { verb, path } => (format!("NonResourceURLs:{}", list([path])), verb),
            Permission::Resource { verb, group, resource, subresource, name } => {
                let resource = [resource, subresource].join(if subresource.is_empty() { "" } else { "/" });
                let names = name.map(|name| format!(", ResourceNames:{}", list([name]))).unwrap_or_default();
                (format!("APIGroups:{}, Resources:{}{names}", list([group]), list([&*resource])), verb)
            }
        };
        targets.entry(target).or_default().push(verb);
    }
    targets.into_iter().map(|(target, verbs)| format!("{{{target}, Verbs:{}}}", list(verbs))).collect()
}

//! RBAC: requests that were forbidden, and bindings that grant nothing.

use super::containers::Observed;
use super::{items, text};
use crate::finding::{Finding, named};
use crate::near;
use crate::view::View;
use serde_json::Value;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE, ROLE_BINDING};
use steersman_domain::{Key, Kind, ServiceAccount};

/// Returns the quoted word after a phrase.
pub(super) fn quoted<'t>(message: &'t str, phrase: &str) -> Option<&'t str> {
    // Structured logs escape the quotes.
    let rest = message.split_once(phrase)?.1.trim_start_matches([' ', '\\']).strip_prefix('"')?;
    Some(rest.split_once('"')?.0.trim_end_matches('\\'))
}

impl View<'_> {
    /// Explains the API server's refusal in the log of a container.
    pub(super) fn forbidden(&self, it: Observed<'_>, line: &str) -> Option<Finding> {
        let (namespace, account) = quoted(line, "User")?.strip_prefix("system:serviceaccount:")?.split_once(':')?;
        let (_, request) = line.split_once("\" cannot ")?;
        let verb = request.split(' ').next()?;
        let resource = match (quoted(request, "resource")?, quoted(request, "API group").unwrap_or_default()) {
            (resource, "") => resource.to_owned(),
            (resource, group) => format!("{resource}.{group}"),
        };
        let (place, role, flag, bindings) = match quoted(request, "in the namespace") {
            Some(target) => {
                (format!("in the namespace {target}"), "role", format!(" -n {target}"), ROLE_BINDING.key(target, ""))
            }
            None => ("in all namespaces".to_owned(), "clusterrole", String::new(), CLUSTER_ROLE_BINDING.key("", "")),
        };
        let names_it = |subject: &Value| subject["kind"] == "ServiceAccount" && subject["name"] == account;
        let own = self.objects(&bindings).into_iter().filter(|binding| {
            Dynamic::of(binding).is_some_and(|binding| items(&binding.value()["subjects"]).iter().any(names_it))
        });
        let broken = own.flat_map(|binding| self.check(binding)).next();
        let key = Key::new(Kind::ServiceAccount, namespace, account);
        let cause = format!("it may not {verb} {resource} {place}, which {} needs", named(&self.workload(it.pod)));
        let remedy = format!(
            "`kubectl create {role} NAME{flag} --verb={verb} --resource={resource}`, and \
             `kubectl create {role}binding NAME{flag} --{role}=NAME --serviceaccount={namespace}:{account}`."
        );
        let finding = broken.unwrap_or_else(|| Finding::error(&key, "Forbidden", cause).remedy(remedy).part(&resource));
        let mut finding = self.blame_template(finding, it.pod, "serviceAccount|image");
        finding.severity = crate::Severity::Error;
        Some(finding)
    }

    pub(super) fn binding(&self, key: &Key, binding: &Value) -> Vec<Finding> {
        let namespace = key.object_namespace();
        let name = text(&binding["roleRef"]["name"]);
        let role =
            if binding["roleRef"]["kind"] == "Role" { ROLE.key(namespace, name) } else { CLUSTER_ROLE.key("", name) };
        let missing = self.missing(&role, &format!("{} grants it", named(key)));
        // Bindings for accounts that do not exist are common, so only a near miss counts.
        let misspelt = |subject: &Value| {
            let home = subject["namespace"].as_str().unwrap_or(namespace);
            let name =
                subject["name"].as_str().filter(|_| subject["kind"] == "ServiceAccount" && home != "kube-system")?;
            near::name(name, self.all::<ServiceAccount>(home).into_iter().map(|it| it.metadata.name.as_str()))?;
            self.missing(&Key::new(Kind::ServiceAccount, home, name), &format!("{} names it", named(key)))
        };
        let found = missing.into_iter().chain(items(&binding["subjects"]).iter().filter_map(misspelt));
        found.map(|finding| finding.minor_if(true).suspect(key, "subjects")).collect()
    }
}

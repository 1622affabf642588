//! The grants of `steer access`. A grant is a service account in a reserved namespace, whose annotations say what it was
//! granted.

use crate::pod_security::POD_TEMPLATES;
use crate::releases::{ACCESS_NAMESPACE, PREVIEW_OF};
use crate::service_account::USER_PREFIX;
use steersman_domain::views::rbac::{Permission, Role, Rule};
use steersman_domain::{Key, Kind, ObjectMeta, Str, Time};

/// On a service account created by `steer access grant`: the namespace it can access. Absent if the grant covers all
/// namespaces.
pub const IN_NAMESPACE: &str = "steersman.io/access-namespace";
/// On a service account created by `steer access grant`: the role it was granted.
pub const ROLE: &str = "steersman.io/access-role";
/// On a service account created by `steer access grant`: when its access expires.
pub const UNTIL: &str = "steersman.io/access-until";
/// On a service account created by `steer access grant`: `true` if its pods may access their hosts, as with
/// `--allow-host-access`.
pub const HOST_ACCESS: &str = "steersman.io/access-host";

/// Returns the key of a user's service account, if the user is one.
pub fn service_account_of(user: &str) -> Option<Key> {
    let (namespace, name) = user.strip_prefix(USER_PREFIX)?.split_once(':')?;
    Some(Key::new(Kind::ServiceAccount, namespace, name))
}

/// Returns the key of a user's service account, if the user is that of a grant.
pub fn account_of(user: &str) -> Option<Key> {
    service_account_of(user).filter(|account| account.namespace == ACCESS_NAMESPACE)
}

/// Returns when the grant with this service account expires.
pub fn expiry(account: &ObjectMeta) -> Option<Time> {
    Time::parse(account.annotations.get(UNTIL)?).ok()
}

/// Returns the namespace of a grant, unless the grant covers all namespaces or allows host access.
pub fn confinement(account: &ObjectMeta) -> Option<&Str> {
    let allows_host_access = account.annotations.get(HOST_ACCESS).is_some_and(|allowed| allowed == "true");
    if allows_host_access { None } else { account.annotations.get(IN_NAMESPACE) }
}

/// Returns whether a grant is for this namespace, or for the project that it previews, and does not allow host access.
pub fn is_confined_to(account: &ObjectMeta, namespace: &ObjectMeta) -> bool {
    confinement(account)
        .is_some_and(|granted| *granted == namespace.name || namespace.labels.get(PREVIEW_OF) == Some(granted))
}

/// Returns whether a role lets its user decide what pods run, either directly or by acquiring another role.
pub fn can_create_pods(role: &Role) -> bool {
    let writes = POD_TEMPLATES
        .iter()
        .flat_map(|kind| ["create", "update", "patch"].map(|verb| permission(verb, kind.group, kind.plural, "")));
    let rbac = "rbac.authorization.k8s.io";
    let others = [
        permission("update", "", "pods", "ephemeralcontainers"),
        permission("patch", "", "pods", "ephemeralcontainers"),
        permission("create", "", "serviceaccounts", "token"),
        permission("impersonate", "", "serviceaccounts", ""),
        permission("bind", rbac, "roles", ""),
        permission("bind", rbac, "clusterroles", ""),
        permission("escalate", rbac, "roles", ""),
    ];
    // The right to change a single workload is enough to give it any pod template.
    let rules: Vec<Rule> = role.rules.iter().map(|rule| Rule { resource_names: Vec::new(), ..rule.clone() }).collect();
    writes.chain(others).any(|permission| rules.iter().any(|rule| rule.allows(permission)))
}

fn permission<'a>(verb: &'a str, group: &'a str, resource: &'a str, subresource: &'a str) -> Permission<'a> {
    Permission::Resource { verb, group, resource, subresource, name: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn any_right_to_write_a_pod_template_can_create_pods() {
        for (verb, group, resource, expected) in [
            ("create", "", "pods", true),
            ("patch", "apps", "deployments", true),
            ("update", "batch", "cronjobs", true),
            ("*", "*", "*", true),
            ("patch", "", "pods/ephemeralcontainers", true),
            ("bind", "rbac.authorization.k8s.io", "clusterroles", true),
            ("list", "*", "*", false),
            ("delete", "", "pods", false),
            ("update", "apps", "deployments/scale", false),
            ("*", "", "configmaps", false),
        ] {
            let rule =
                json!({"verbs": [verb], "apiGroups": [group], "resources": [resource], "resourceNames": ["web"]});
            let role: Role = serde_json::from_value(json!({"rules": [rule]})).unwrap();
            assert_eq!(can_create_pods(&role), expected, "{verb} {resource}");
        }
    }

    #[test]
    fn only_accounts_in_the_reserved_namespace_are_grants() {
        let name = |user| account_of(user).map(|key| key.name.to_string());
        assert_eq!(name("system:serviceaccount:steersman-access:ann"), Some("ann".into()));
        assert_eq!(name("system:serviceaccount:steersman-access-2:ann"), None);
        assert_eq!(name("ann"), None);
    }
}

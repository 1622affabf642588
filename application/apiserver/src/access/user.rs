//! Users of the API. Certificates and tokens name a user and groups.

use crate::access::attributes::Attributes;
use crate::status::Failure;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

const MASTERS: &str = "system:masters";
/// Group that may read everything except Secrets.
pub(crate) const VIEWERS: &str = "steersman:viewers";
const NODES: &str = "system:nodes";
/// Group that may read `/metrics`, as in Kubernetes.
const MONITORING: &str = "system:monitoring";
const NODE_PREFIX: &str = "system:node:";
pub const AUTHENTICATED: &str = "system:authenticated";
pub const UNAUTHENTICATED: &str = "system:unauthenticated";
pub const SERVICE_ACCOUNTS: &str = "system:serviceaccounts";
/// The user as which a server calls the others.
pub const SERVER: &str = "steersman-server";
/// Group of servers that have presented a join token but are not members yet.
pub const JOINING: &str = "steersman:joining-servers";
pub const ANONYMOUS: &str = "system:anonymous";

/// The authenticated user of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// User name, such as `system:node:NODE`.
    pub name: Arc<str>,
    /// Groups of the user.
    pub groups: Arc<[String]>,
}

impl User {
    /// Returns a user in these groups.
    pub fn new(name: &str, groups: &[&str]) -> Self {
        User { name: name.into(), groups: groups.iter().map(|g| (*g).to_owned()).collect() }
    }

    /// Returns a user with full access, such as host programs have in their own process.
    pub fn master(name: &str) -> Self {
        User::new(name, &[MASTERS])
    }

    /// Returns a user who may read everything except Secrets.
    pub fn viewer(name: &str) -> Self {
        User::new(name, &[VIEWERS])
    }

    /// Returns whether the user may write objects of every kind.
    pub fn can_write(&self) -> bool {
        self.is_master()
    }

    /// Returns whether the user may read objects of every kind except Secrets.
    pub fn can_read(&self) -> bool {
        self.is_master() || self.is_in_group(VIEWERS)
    }

    fn is_in_group(&self, group: &str) -> bool {
        self.groups.iter().any(|g| g == group)
    }

    /// Returns the node name if the user is a node agent.
    pub fn node(&self) -> Option<&str> {
        if self.is_in_group(MASTERS) || !self.is_in_group(NODES) { None } else { self.name.strip_prefix(NODE_PREFIX) }
    }

    pub fn is_master(&self) -> bool {
        self.is_in_group(MASTERS)
    }

    /// Returns whether the user may read `/metrics`.
    pub fn can_scrape(&self) -> bool {
        self.is_master() || self.is_in_group(MONITORING)
    }

    /// Returns whether the user is a server that is joining the cluster.
    pub fn is_joining(&self) -> bool {
        self.is_in_group(JOINING)
    }

    /// Returns whether the user is another server of the cluster, or about to become one.
    pub fn is_server(&self) -> bool {
        &*self.name == SERVER && self.is_master() || self.is_joining()
    }

    /// Returns the user with the group `system:authenticated`, unless it is anonymous.
    pub fn authenticated(&self) -> User {
        if self.is_in_group(AUTHENTICATED) || self.is_in_group(UNAUTHENTICATED) {
            return self.clone();
        }
        User { name: self.name.clone(), groups: self.groups.iter().cloned().chain([AUTHENTICATED.into()]).collect() }
    }

    /// Returns the `Forbidden` error for a request.
    pub fn forbidden(&self, attrs: &Attributes<'_>, reason: &str) -> Failure {
        let qualified = if attrs.group.is_empty() {
            attrs.resource.to_owned()
        } else {
            format!("{}.{}", attrs.resource, attrs.group)
        };
        let name = if attrs.name.is_empty() { String::new() } else { format!(" \"{}\"", attrs.name) };
        let resource = if attrs.subresource.is_empty() {
            attrs.resource.into()
        } else {
            format!("{}/{}", attrs.resource, attrs.subresource)
        };
        let scope = if attrs.namespace.is_empty() {
            "at the cluster scope".to_owned()
        } else {
            format!("in the namespace \"{}\"", attrs.namespace)
        };
        let reason = if reason.is_empty() { String::new() } else { format!(": {reason}") };
        Failure::forbidden(format!(
            "{qualified}{name} is forbidden: User \"{}\" cannot {} resource \"{resource}\" in API group \"{}\" {scope}{reason}",
            self.name, attrs.verb, attrs.group
        ))
    }
}

/// The effective user of a request, with UID and extra fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    pub user: User,
    pub uid: String,
    pub extra: BTreeMap<String, Vec<String>>,
}

impl Identity {
    /// Returns the identity of requests that need no credentials.
    pub fn anonymous() -> Self {
        User::new(ANONYMOUS, &[UNAUTHENTICATED]).into()
    }

    /// Returns the identity as a `UserInfo` of Kubernetes.
    pub fn info(&self) -> Value {
        let mut info = json!({"username": self.user.name, "groups": self.user.authenticated().groups});
        if !self.uid.is_empty() {
            info["uid"] = json!(self.uid);
        }
        if !self.extra.is_empty() {
            info["extra"] = json!(self.extra);
        }
        info
    }
}

impl From<User> for Identity {
    fn from(user: User) -> Self {
        Identity { user, uid: String::new(), extra: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_agent_needs_both_name_and_group() {
        let named = |user: User| user.node().map(str::to_owned);
        assert_eq!(named(User::new("system:node:n1", &[NODES])), Some("n1".into()));
        assert_eq!(named(User::new("system:node:n1", &[])), None, "the group counts too");
        assert_eq!(named(User::new("system:node:n1", &[NODES, MASTERS])), None, "an administrator is not a node");
    }
}

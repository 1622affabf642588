//! Access rules of endpoints. Access to objects is decided by
//! [`decide`](steersman_apiserver::ApiServer::decide) instead.

use crate::routing::path::PathParams;
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;

/// Users that may use an endpoint, and the error for all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Access {
    users: Users,
    /// Message in which `{user}` stands for the user's name, and `{node}` for the node in the path.
    denial_message: &'static str,
    precedes_method: bool,
    equivalent: Equivalent,
}

/// The permission by which RBAC admits further users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Equivalent {
    /// No role admits a user.
    Nothing,
    /// The method on the path, in `nonResourceURLs`.
    Path,
    /// This verb on all resources in the whole cluster.
    Everything(&'static str),
    /// The verb of the request on the resource in the endpoint's label.
    Resource,
}

/// Groups of users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Users {
    /// All clients, also without credentials.
    Anyone,
    /// All authenticated users.
    Authenticated,
    /// Users that the handler admits.
    HandlerDecides,
    /// Members of `system:masters`, and users with a role such as `cluster-admin`.
    Masters,
    /// Users who may read `/metrics`.
    Monitoring,
    /// All node agents.
    Nodes,
    /// The agent of the node in the path, and members of `system:masters`.
    NodeInPath,
    /// Servers that are joining the cluster. Members of `system:masters` are not among them: a stolen
    /// kubeconfig must not give access to the encryption keys.
    JoiningServers,
}

impl Access {
    /// No credentials are needed.
    pub(crate) const ANYONE: Access = Access::only(Users::Anyone, "");
    /// Every authenticated user has access.
    pub(crate) const AUTHENTICATED: Access = Access::only(Users::Authenticated, "");
    /// The handler decides, because the rule depends on more than the path. Self-reviews of the
    /// path deny access to all but `system:masters`.
    pub(crate) const HANDLER: Access = Access::only(Users::HandlerDecides, "");
    /// The endpoint is authorized like an object, as the resource in its label.
    pub(crate) const RESOURCE: Access = Access {
        equivalent: Equivalent::Resource,
        ..Access::only(Users::Masters, "User {user} does not have a role that allows this request")
    };
    /// Only the agent of the node in the path has access.
    pub(crate) const NODE: Access =
        Access::only(Users::NodeInPath, "User {user} is not the agent of node {node}").on_every_method();

    /// Returns a rule for these users. All others get 403 with `denial_message`.
    pub(crate) const fn only(users: Users, denial_message: &'static str) -> Self {
        let equivalent = match users {
            Users::Masters => Equivalent::Everything("*"),
            Users::Monitoring => Equivalent::Path,
            Users::Anyone
            | Users::Authenticated
            | Users::HandlerDecides
            | Users::Nodes
            | Users::NodeInPath
            | Users::JoiningServers => Equivalent::Nothing,
        };
        Access { users, denial_message, precedes_method: false, equivalent }
    }

    pub(crate) fn equivalent(&self) -> Equivalent {
        self.equivalent
    }

    /// Checks the rule before the method: without access, a method that the endpoint lacks gets 403
    /// instead of 405.
    pub(crate) const fn on_every_method(self) -> Self {
        Access { precedes_method: true, ..self }
    }

    /// Returns whether the rule is checked before the method.
    pub(crate) fn precedes_method(&self) -> bool {
        self.precedes_method
    }

    /// Returns whether requests need no credentials.
    pub(crate) fn is_public(&self) -> bool {
        self.users == Users::Anyone
    }

    /// Returns whether the groups of a user give access, whatever the handler decides.
    pub(crate) fn allows(&self, user: &User, path: &PathParams) -> bool {
        match self.users {
            Users::Anyone | Users::Authenticated => true,
            Users::HandlerDecides => false,
            Users::Masters => user.is_master(),
            Users::Monitoring => user.can_scrape(),
            Users::Nodes => user.node().is_some(),
            Users::NodeInPath => user.is_master() || path.find("node").is_some_and(|node| user.node() == Some(node)),
            Users::JoiningServers => user.is_joining(),
        }
    }

    /// Returns the `Forbidden` error unless the user has access or the handler decides.
    pub(crate) fn check(&self, user: &User, path: &PathParams) -> Result<(), Failure> {
        if self.users == Users::HandlerDecides || self.allows(user, path) {
            return Ok(());
        }
        let message = self.denial_message.replace("{node}", &format!("{:?}", path.get("node")));
        Err(Failure::forbidden(message.replace("{user}", &format!("\"{}\"", user.name))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_endpoints_require_the_agent_of_that_node() {
        let path = PathParams::parse("/nodes/{node}", &["nodes", "n1"]).expect("matches");
        let agent = |node: &str| User::new(&format!("system:node:{node}"), &["system:nodes"]);
        assert_eq!(Access::NODE.check(&agent("n1"), &path), Ok(()));
        assert_eq!(Access::NODE.check(&User::master("admin"), &path), Ok(()));
        let refused = Access::NODE.check(&agent("n2"), &path).expect_err("another node");
        assert_eq!(refused.message, "User \"system:node:n2\" is not the agent of node \"n1\"");
        assert!(Access::NODE.check(&User::viewer("ann"), &PathParams::default()).is_err(), "the user is not a node");
    }
}

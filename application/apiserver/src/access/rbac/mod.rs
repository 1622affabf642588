//! Role-based access control: Roles and ClusterRoles list permissions, and bindings grant them to
//! users and groups. Permissions only add up; what no rule allows is denied.
//!
//! The default roles are created at the first use of RBAC, so a cluster that does not use it has no
//! further objects and no further work at its start.

mod bindings;
mod defaults;

use crate::access::user::User;
use crate::informer::{Informer, Objects};
use bindings::{Bindings, SubjectKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman_application::client::ApiError;
use steersman_application::service_account::USER_PREFIX;
use steersman_domain::Str;
use steersman_domain::dynamic::builtin::{CLUSTER_ROLE, CLUSTER_ROLE_BINDING, ROLE, ROLE_BINDING};
pub use steersman_domain::views::rbac::{Binding, Permission, Role, Rule, path_matches};
use steersman_driver::api::Api;

/// API group of roles and bindings.
pub const GROUP: &str = "rbac.authorization.k8s.io";

/// The roles and bindings of a cluster.
pub struct Rbac {
    roles: Informer<Role>,
    cluster_roles: Informer<Role>,
    bindings: Informer<Binding, Bindings>,
    cluster_bindings: Informer<Binding, Bindings>,
    has_defaults: AtomicBool,
}

impl Default for Rbac {
    fn default() -> Self {
        Rbac {
            roles: Informer::new(&ROLE, |stored| Role::parse(&stored.object)),
            cluster_roles: Informer::new(&CLUSTER_ROLE, |stored| Role::parse(&stored.object)),
            bindings: Informer::new(&ROLE_BINDING, |stored| Binding::parse(&stored.object)),
            cluster_bindings: Informer::new(&CLUSTER_ROLE_BINDING, |stored| Binding::parse(&stored.object)),
            has_defaults: AtomicBool::new(false),
        }
    }
}

impl Rbac {
    /// Creates or completes the default roles and bindings, once after each start. After a failure,
    /// such as a lost quorum, the request goes on and the next one tries again.
    pub(crate) async fn ensure_defaults(&self, api: &Api) {
        if self.has_defaults.load(Ordering::Acquire) {
            return;
        }
        match Box::pin(defaults::reconcile(api)).await {
            Ok(()) => self.has_defaults.store(true, Ordering::Release),
            Err(error) => tracing::debug!(%error, "creating the default roles failed"),
        }
    }

    /// Leaves the roles and bindings as they are, since they are those of another cluster.
    pub fn without_defaults(&self) {
        self.has_defaults.store(true, Ordering::Release);
    }

    /// Returns the roles and bindings as this server knows them.
    pub async fn policy(&self, api: &Api) -> Result<Policy, ApiError> {
        let bindings = self.bindings.get(api).await?;
        let cluster_bindings = self.cluster_bindings.get(api).await?;
        // A host program can create bindings without a request.
        if !bindings.is_empty() || !cluster_bindings.is_empty() {
            self.ensure_defaults(api).await;
        }
        let roles = self.roles.get(api).await?;
        let cluster_roles = self.cluster_roles.get(api).await?;
        Ok(Policy { roles, cluster_roles, bindings, cluster_bindings })
    }
}

/// A snapshot of all roles and bindings. Holding it makes the next change copy them.
pub struct Policy {
    roles: Arc<Objects<Role>>,
    cluster_roles: Arc<Objects<Role>>,
    bindings: Arc<Bindings>,
    cluster_bindings: Arc<Bindings>,
}

impl Policy {
    /// Returns the role of a binding in a namespace, which is empty for a ClusterRoleBinding.
    pub(crate) fn role_of(&self, binding: &Binding, namespace: &str) -> Option<&Role> {
        let name = binding.role_ref.name.clone();
        let role = match binding.role_ref.kind.as_str() {
            "ClusterRole" => self.cluster_roles.get(&(Str::default(), name)),
            "Role" => self.roles.get(&(namespace.into(), name)),
            _ => None,
        };
        role.map(|role| &**role)
    }

    /// Returns the roles that a user has in a namespace, or in the whole cluster if it is empty.
    pub fn grants<'a>(&'a self, user: &'a User, namespace: &'a str) -> impl Iterator<Item = Grant<'a>> {
        let scopes = [(&*self.cluster_bindings, ""), (&*self.bindings, namespace)];
        scopes.into_iter().flat_map(move |(bindings, namespace)| {
            let groups = user.groups.iter().map(|group| (SubjectKind::Group, group.as_str()));
            [(SubjectKind::User, &*user.name)].into_iter().chain(groups).flat_map(move |(kind, subject)| {
                bindings.of(kind, subject, namespace).map(move |(name, binding)| {
                    let rules = self.role_of(binding, namespace).map_or(&[][..], |role| &role.rules);
                    Grant { rules, namespace, name, binding, kind, subject }
                })
            })
        })
    }

    /// Returns the first grant that gives a user a permission.
    pub fn find<'a>(&'a self, user: &'a User, namespace: &'a str, wanted: Permission<'_>) -> Option<Grant<'a>> {
        self.grants(user, namespace).find(|grant| grant.rules.iter().any(|rule| rule.allows(wanted)))
    }
}

/// The rules that one binding gives to one subject. It is displayed as the reason of a decision.
pub struct Grant<'a> {
    pub rules: &'a [Rule],
    namespace: &'a str,
    name: &'a str,
    binding: &'a Binding,
    kind: SubjectKind,
    subject: &'a str,
}

impl std::fmt::Display for Grant<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Grant { namespace, name, binding: Binding { role_ref: role, .. }, kind, subject, .. } = self;
        match *namespace {
            "" => write!(f, "RBAC: allowed by ClusterRoleBinding \"{name}\"")?,
            _ => write!(f, "RBAC: allowed by RoleBinding \"{name}/{namespace}\"")?,
        }
        write!(f, " of {} \"{}\" to ", role.kind, role.name)?;
        match (kind, subject.strip_prefix(USER_PREFIX).and_then(|rest| rest.split_once(':'))) {
            (SubjectKind::User, Some((namespace, name))) => write!(f, "ServiceAccount \"{name}/{namespace}\""),
            (SubjectKind::User, None) => write!(f, "User \"{subject}\""),
            (SubjectKind::Group, _) => write!(f, "Group \"{subject}\""),
        }
    }
}

//! Authorization by the groups of a user, then by RBAC:
//!
//! - `system:masters` may do everything.
//! - `steersman:viewers` may read everything except Secrets.
//! - Node agents (`system:nodes`, `system:node:NAME`) may access what their node needs and nothing
//!   of other nodes, see `node`.
//! - All users may read discovery, review their own access, and do what their roles allow.

mod endpoint;
mod escalation;
mod impersonate;
mod node;

use crate::auth::attributes::{Attributes, Decision, is_stream, verb};
use crate::auth::rbac::{self, Permission};
use crate::auth::user::{User, VIEWERS};
use crate::routing::route::Address;
use crate::service::{ApiService, Call};
use crate::wire::error::Failure;
use node::Verdict;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::{Key, Kind, Object, PersistentVolume, Pod};

/// Reason of a decision by RBAC. Reviews replace it with the binding.
pub(crate) const BY_RBAC: &str = "a role allows it";

impl ApiService {
    /// Authorizes a request. Objects to be stored are checked later, see [`Call::guard_write`].
    pub(crate) async fn decide(&self, user: &User, attrs: &Attributes<'_>) -> Result<Decision, Failure> {
        if attrs.group == rbac::GROUP {
            self.rbac().ensure_defaults(self.api()).await;
        }
        let decision = self.decide_by_group(user, attrs).await?;
        if matches!(decision, Decision::Allowed(_)) {
            return Ok(decision);
        }
        let policy = self.rbac().policy(self.api()).await?;
        let allows = |attrs: &Attributes<'_>| policy.find(user, attrs.namespace, Permission::of(attrs)).is_some();
        // Roles written for Kubernetes do not name these subresources.
        let describes_object = attrs.verb == "get" && matches!(attrs.subresource, "explain" | "history");
        let is_allowed = allows(attrs) || describes_object && allows(&Attributes { subresource: "", ..attrs.clone() });
        Ok(if is_allowed { Decision::Allowed(BY_RBAC) } else { decision })
    }

    async fn decide_by_group(&self, user: &User, attrs: &Attributes<'_>) -> Result<Decision, Failure> {
        if user.is_master() {
            return Ok(Decision::Allowed("members of system:masters may do everything"));
        }
        let is_self_review =
            attrs.verb == "create" && attrs.resource.starts_with("selfsubject") && attrs.subresource.is_empty();
        if is_self_review && matches!(attrs.group, "authentication.k8s.io" | "authorization.k8s.io") {
            return Ok(Decision::Allowed("every user may review their own access"));
        }
        if user.can_read() && matches!(attrs.verb, "get" | "list" | "watch") {
            return Ok(match attrs.resource {
                "secrets" => Decision::Denied(format!("members of {VIEWERS} may not read secrets")),
                _ if is_stream(attrs.subresource) => {
                    Decision::Denied(format!("members of {VIEWERS} may not connect to pods"))
                }
                _ => Decision::Allowed("members of steersman:viewers may read everything but secrets"),
            });
        }
        let Some(node) = user.node() else {
            return Ok(Decision::Denied(String::new()));
        };
        Ok(match node::authorize(node, attrs) {
            Verdict::Allowed => Decision::Allowed("node agents need this access"),
            Verdict::Denied(reason) => Decision::Denied(reason),
            Verdict::IfReferenced(key) => {
                if self.references().is_referenced(self.api(), node, &key).await? {
                    Decision::Allowed("a pod of the node refers to it")
                } else {
                    Decision::Denied(format!("no pod on node {node} refers to it"))
                }
            }
            Verdict::IfVolume(key) => match self.api().get(&key).await {
                Ok(stored) => {
                    let volume = stored.typed::<PersistentVolume>();
                    let is_creator = volume.and_then(|volume| volume.made_by()).is_some_and(|by| by == node);
                    let claim = volume.and_then(|volume| volume.spec.claim_ref.as_ref());
                    let claim = claim.map(|to| Key::new(Kind::PersistentVolumeClaim, &to.namespace, &to.name));
                    let is_used = match claim {
                        Some(claim) if !is_creator => self.references().is_referenced(self.api(), node, &claim).await?,
                        _ => false,
                    };
                    match is_creator || is_used {
                        true => Decision::Allowed("the volume belongs to the node or is used by a pod on it"),
                        false => Decision::Denied(format!("no pod on node {node} uses the volume")),
                    }
                }
                // The request itself then returns "not found".
                Err(ApiError::NotFound(_)) => Decision::Allowed("the volume does not exist"),
                Err(error) => return Err(error.into()),
            },
            Verdict::IfBound(key) => match self.api().get(&key).await {
                Ok(stored) if stored.typed::<Pod>().is_none_or(|pod| pod.spec.node_name != node) => {
                    Decision::Denied(format!("the pod is not bound to node {node}"))
                }
                Ok(_) => Decision::Allowed("the pod is bound to the node"),
                // The request itself then returns "not found".
                Err(ApiError::NotFound(_)) => Decision::Allowed("the pod does not exist"),
                Err(error) => return Err(error.into()),
            },
        })
    }
}

/// Returns whether writes of this kind by node agents are restricted in content.
fn is_node_restricted(kind: Kind) -> bool {
    matches!(kind, Kind::Node | Kind::Pod | Kind::Lease | Kind::Service | Kind::PersistentVolume)
}

impl Call<'_> {
    /// Returns an error unless the user may make the request.
    pub(crate) async fn authorize(&self, verb: &'static str, address: &Address) -> Result<(), Failure> {
        let attrs = Attributes::of(verb, address, &self.query);
        match self.service.decide(self.user, &attrs).await? {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(reason) => Err(self.user.forbidden(&attrs, &reason)),
        }
    }

    /// Rejects roles that grant too much, and writes that a node agent may not make. Its update is pinned to the revision that it
    /// was checked against.
    pub(crate) async fn guard_write(&self, address: &Address, object: &mut Object) -> Result<(), Failure> {
        self.guard_escalation(object).await?;
        if self.user.node().is_none() || !is_node_restricted(address.kind) {
            return Ok(());
        }
        let old = match address.key() {
            None => None,
            Some(key) => Some(self.api().get(&key).await?),
        };
        if let Some(old) = &old {
            let revision = &mut object.meta_mut().resource_version;
            if revision.0 != 0 && *revision != old.revision {
                let message =
                    "the object has been modified; please apply your changes to the latest version and try again";
                return Err(ApiError::Conflict { key: old.key.clone(), message: message.into() }.into());
            }
            *revision = old.revision;
        }
        self.guard_change(address, object, old.as_ref().map(|old| &old.object))
    }

    /// Like [`Call::guard_write`] without the check of roles, for a write that commits only if `old` is the stored object.
    pub(crate) fn guard_change(&self, address: &Address, new: &Object, old: Option<&Object>) -> Result<(), Failure> {
        let Some(node) = self.user.node() else { return Ok(()) };
        let verb = verb(self.method, address.name.is_some(), false);
        node::check_write(node, new, old)
            .map_err(|reason| self.user.forbidden(&Attributes::of(verb, address, &self.query), &reason))
    }
}

/// Returns whether a node agent may make a request regardless of its pods.
#[cfg(test)]
pub(crate) fn node_always_allowed(node: &str, attrs: &Attributes<'_>) -> bool {
    node::authorize(node, attrs) == Verdict::Allowed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::endpoints::{Route, route};
    use crate::wire::query::Query;
    use http::Method;

    fn verdict(method: &Method, path: &str) -> Verdict {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let Some(Route::Object(address)) = route(path) else { panic!("{path} is a resource") };
        let query = Query::parse(Some(query));
        let watch = query.flag("watch").expect("a flag");
        node::authorize("n1", &Attributes::of(verb(method, address.name.is_some(), watch), &address, &query))
    }

    #[test]
    fn a_node_accesses_only_its_objects() {
        for (method, path, expected) in [
            (Method::GET, "/api/v1/pods?fieldSelector=spec.nodeName%3Dn1&watch=1", true),
            (Method::GET, "/api/v1/pods?fieldSelector=spec.nodeName%3Dn2", false),
            (Method::GET, "/api/v1/pods?fieldSelector=spec.nodeName!%3Dn1", false),
            (Method::GET, "/api/v1/pods", false),
            (Method::PUT, "/api/v1/nodes/n1/status", true),
            (Method::PUT, "/api/v1/nodes/n2/status", false),
            (Method::GET, "/api/v1/nodes", true),
            (Method::DELETE, "/api/v1/nodes/n1", false),
            (Method::GET, "/api/v1/secrets", false),
            (Method::GET, "/api/v1/namespaces/d/secrets", false),
            (Method::GET, "/api/v1/secrets?fieldSelector=metadata.name%3Ds", false),
            (Method::PUT, "/api/v1/namespaces/d/secrets/s", false),
            (Method::POST, "/api/v1/namespaces/d/pods", false),
            (Method::PUT, "/api/v1/namespaces/d/pods/p", false),
            (Method::POST, "/api/v1/namespaces/d/pods/p/binding", false),
            (Method::DELETE, "/api/v1/namespaces/d/pods", false),
            (Method::PUT, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1", true),
            (Method::PUT, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n2", false),
            (Method::PUT, "/apis/coordination.k8s.io/v1/namespaces/d/leases/n1", false),
            (Method::GET, "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases", false),
            (Method::GET, "/api/v1/namespaces/kube-node-lease/configmaps?watch=1", true),
            (Method::PUT, "/api/v1/namespaces/kube-node-lease/configmaps/n1", false),
            (Method::DELETE, "/api/v1/namespaces/kube-node-lease/configmaps/n1", false),
            (Method::GET, "/api/v1/configmaps", false),
            (Method::POST, "/api/v1/namespaces/d/events", true),
            (Method::POST, "/apis/events.k8s.io/v1/namespaces/d/events", true),
            (Method::GET, "/api/v1/services?watch=1", true),
            (Method::PUT, "/api/v1/namespaces/d/services/s", false),
            (Method::GET, "/apis/discovery.k8s.io/v1/endpointslices", true),
            (Method::GET, "/apis/apps/v1/deployments", false),
            (Method::GET, "/api/v1/persistentvolumes?watch=1&labelSelector=steersman.io%2Fnode%20in%20(n1)", true),
            (Method::GET, "/api/v1/persistentvolumes?labelSelector=steersman.io%2Fnode%3Dn2", false),
            (Method::GET, "/api/v1/persistentvolumes", false),
            (Method::DELETE, "/api/v1/persistentvolumes/v", false),
            (Method::GET, "/api/v1/persistentvolumeclaims", false),
        ] {
            assert_eq!(verdict(&method, path) == Verdict::Allowed, expected, "{method} {path}");
        }
        let key = |kind, name| Key::new(kind, "d", name);
        for (method, path, expected) in [
            (Method::GET, "/api/v1/namespaces/d/secrets/s", Verdict::IfReferenced(key(Kind::Secret, "s"))),
            (
                Method::GET,
                "/api/v1/namespaces/d/configmaps?watch=1&fieldSelector=metadata.name%3Dc",
                Verdict::IfReferenced(key(Kind::ConfigMap, "c")),
            ),
            (Method::GET, "/api/v1/namespaces/d/pods/p", Verdict::IfBound(key(Kind::Pod, "p"))),
            (Method::PUT, "/api/v1/persistentvolumes/v", Verdict::IfVolume(Key::cluster(Kind::PersistentVolume, "v"))),
            (Method::PATCH, "/api/v1/namespaces/d/pods/p/status", Verdict::IfBound(key(Kind::Pod, "p"))),
        ] {
            assert_eq!(verdict(&method, path), expected, "{method} {path}");
        }
    }
}

//! Authorization of requests and of the objects that they write.

mod endpoint;
mod impersonate;

use crate::auth::attributes::{attributes, verb};
use crate::call::Call;
use steersman_apiserver::access::attributes::Decision;
use steersman_apiserver::access::node;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::dynamic::builtin::CSI_NODE;
use steersman_domain::{Kind, Object};

/// Returns whether writes of this kind by node agents are restricted in content.
fn is_node_restricted(address: &Address) -> bool {
    let is_storage =
        matches!(address.kind, Kind::PersistentVolume | Kind::PersistentVolumeClaim) || address.wire.is(&CSI_NODE);
    is_storage || matches!(address.kind, Kind::Node | Kind::Pod | Kind::Lease | Kind::Service)
}

impl Call<'_> {
    /// Returns an error unless the user may make the request.
    pub(crate) async fn authorize(&self, verb: &'static str, address: &Address) -> Result<(), Failure> {
        let attrs = attributes(verb, address, &self.query);
        match self.server().decide(self.user, &attrs).await? {
            Decision::Allowed(_) => Ok(()),
            Decision::Denied(reason) => Err(self.user.forbidden(&attrs, &reason)),
        }
    }

    /// Rejects roles that grant too much, and writes that a node agent may not make. Its update is pinned to the revision that it
    /// was checked against.
    pub(crate) async fn guard_write(&self, address: &Address, object: &mut Object) -> Result<(), Failure> {
        self.server().guard_escalation(self.user, object).await?;
        if self.user.node().is_none() || !is_node_restricted(address) {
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
            .map_err(|reason| self.user.forbidden(&attributes(verb, address, &self.query), &reason))
    }
}

/// Returns whether a node agent may make a request regardless of its pods.
#[cfg(test)]
pub(crate) fn node_always_allowed(node: &str, attrs: &steersman_apiserver::access::attributes::Attributes<'_>) -> bool {
    node::authorize(node, attrs) == node::Verdict::Allowed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routing::endpoints::{Route, route};
    use crate::wire::query::Query;
    use http::Method;
    use node::Verdict;
    use steersman_domain::Key;

    fn verdict(method: &Method, path: &str) -> Verdict {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        let Some(Route::Object(address)) = route(path) else { panic!("{path} is a resource") };
        let query = Query::parse(Some(query));
        let watch = query.flag("watch").expect("a flag");
        node::authorize("n1", &attributes(verb(method, address.name.is_some(), watch), &address, &query))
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
            (Method::GET, "/api/v1/namespaces/d", true),
            (Method::GET, "/api/v1/namespaces", false),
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
            (Method::GET, "/apis/networking.k8s.io/v1/networkpolicies?watch=1", true),
            (Method::DELETE, "/apis/networking.k8s.io/v1/namespaces/d/networkpolicies/p", false),
            (Method::GET, "/apis/networking.k8s.io/v1/ingresses", false),
            (Method::GET, "/apis/apps/v1/deployments", false),
            (Method::GET, "/api/v1/persistentvolumes?watch=1&labelSelector=steersman.io%2Fnode%20in%20(n1)", true),
            (Method::GET, "/api/v1/persistentvolumes?labelSelector=steersman.io%2Fnode%3Dn2", false),
            (Method::GET, "/api/v1/persistentvolumes", false),
            (Method::DELETE, "/api/v1/persistentvolumes/v", false),
            (Method::GET, "/api/v1/persistentvolumeclaims", false),
            (Method::GET, "/apis/storage.k8s.io/v1/csidrivers/d", true),
            (Method::PUT, "/apis/storage.k8s.io/v1/csidrivers/d", false),
            (Method::PUT, "/apis/storage.k8s.io/v1/csinodes/n1", true),
            (Method::PUT, "/apis/storage.k8s.io/v1/csinodes/n2", false),
            (Method::GET, "/apis/storage.k8s.io/v1/volumeattachments", false),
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

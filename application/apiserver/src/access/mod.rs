//! Authorization by the groups of a user, then by RBAC:
//!
//! - `system:masters` may do everything.
//! - `steersman:viewers` may read everything except Secrets.
//! - Node agents (`system:nodes`, `system:node:NAME`) may access what their node needs and nothing
//!   of other nodes, see `node`.
//! - All users may read discovery, review their own access, and do what their roles allow.

pub mod attributes;
mod drivers;
mod escalation;
pub mod node;
pub mod rbac;
pub(crate) mod references;
pub mod signer;
pub mod user;

use crate::access::attributes::{Attributes, Decision, is_stream};
use crate::access::user::{User, VIEWERS};
use crate::server::ApiServer;
use crate::status::Failure;
use node::Verdict;
use rbac::Permission;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::gateway::NO_GATEWAY;
use steersman_domain::certificates::PodRequest;
use steersman_domain::csi::Attachment;
use steersman_domain::volume_copies::Copies;
use steersman_domain::{Key, Kind, PersistentVolume, Pod, Stored};

/// Reason of a decision by RBAC. Reviews replace it with the binding.
pub const BY_RBAC: &str = "a role allows it";

impl ApiServer {
    /// Authorizes a request. Objects to be stored are checked later.
    pub async fn decide(&self, user: &User, attrs: &Attributes<'_>) -> Result<Decision, Failure> {
        if attrs.group == rbac::GROUP {
            self.rbac().ensure_defaults(self.api()).await;
        }
        let decision = self.decide_by_group(user, attrs).await?;
        if matches!(decision, Decision::Allowed(_)) {
            return Ok(decision);
        }
        let policy = self.rbac().policy(self.api()).await?;
        let allows = |attrs: &Attributes<'_>| policy.find(user, attrs.namespace, attrs.permission()).is_some();
        // Roles written for Kubernetes do not name these subresources.
        let describes_object = attrs.verb == "get" && matches!(attrs.subresource, "explain" | "history");
        let is_allowed = allows(attrs) || describes_object && allows(&Attributes { subresource: "", ..attrs.clone() });
        Ok(if is_allowed { Decision::Allowed(BY_RBAC) } else { decision })
    }

    /// Returns whether RBAC gives a user a permission in the whole cluster.
    pub async fn is_granted(&self, user: &User, wanted: Permission<'_>) -> Result<bool, Failure> {
        Ok(self.rbac().policy(self.api()).await?.find(user, "", wanted).is_some())
    }

    /// Returns whether a user is in `system:masters` or has a role such as `cluster-admin`.
    pub async fn is_admin(&self, user: &User) -> Result<bool, Failure> {
        Ok(user.is_master() || self.is_granted(user, Permission::on_everything("*")).await?)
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
                    Decision::Allowed("a pod on the node refers to it")
                } else if self.is_secret_of_volume(node, &key).await? {
                    Decision::Allowed("a volume used by a pod on the node refers to it")
                } else {
                    Decision::Denied(format!("no pod on node {node} refers to it"))
                }
            }
            Verdict::IfVolume(key) => match self.api().get(&key).await {
                Ok(stored) => {
                    let volume = stored.typed::<PersistentVolume>();
                    let is_creator = volume.and_then(|volume| volume.made_by()).is_some_and(|by| by == node);
                    let has_copy = volume.and_then(|volume| Copies::of(volume)).is_some_and(|it| it.involves(node));
                    let claim = volume.and_then(|volume| volume.spec.claim_ref.as_ref());
                    let claim = claim.map(|to| Key::new(Kind::PersistentVolumeClaim, &to.namespace, &to.name));
                    let is_used = match claim {
                        Some(claim) if !is_creator => self.references().is_referenced(self.api(), node, &claim).await?,
                        _ => false,
                    };
                    match is_creator || has_copy || is_used {
                        true => Decision::Allowed("the node has the volume, a copy of it, or a pod that uses it"),
                        false => Decision::Denied(format!("no pod on node {node} uses the volume")),
                    }
                }
                // The request itself then returns "not found".
                Err(ApiError::NotFound(_)) => Decision::Allowed("the volume does not exist"),
                Err(error) => return Err(error.into()),
            },
            Verdict::IfGateway => match self.api().get(&Key::cluster(Kind::Node, node)).await {
                Ok(stored) if stored.object.meta().labels.contains_key(NO_GATEWAY) => {
                    Decision::Denied(format!("node {node} has the label {NO_GATEWAY}"))
                }
                // A node lists the entries before it registers.
                Ok(_) | Err(ApiError::NotFound(_)) => Decision::Allowed("the node serves the gateway"),
                Err(error) => return Err(error.into()),
            },
            Verdict::IfBound(key) => match self.api().get(&key).await {
                Ok(stored) if !is_bound_to(&stored, node) => {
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

/// Returns whether a pod, the pod of a PodCertificateRequest, or a VolumeAttachment is on a node.
fn is_bound_to(stored: &Stored, node: &str) -> bool {
    if let Some(attachment) = Attachment::of(&stored.object) {
        return attachment.spec.node_name == node;
    }
    match stored.typed::<Pod>() {
        Some(pod) => pod.spec.node_name == node,
        None => PodRequest::of(&stored.object).is_some_and(|request| request.spec.node_name == node),
    }
}

//! Objects whose deletion does not end.

use super::{first_of, list};
use crate::finding::{Finding, argument, named};
use crate::view::{GRACE, View};
use steersman_domain::{CLAIM_PROTECTION, Namespace, Object, Pod, Resource as _, VOLUME_PROTECTION};

impl View<'_> {
    pub(super) fn deletion(&self, object: &Object) -> Vec<Finding> {
        let key = object.key();
        let meta = object.meta();
        // The time is the end of the grace period.
        let since = meta.deletion_timestamp;
        if !self.is_older(since, if self.is_subject(&key) { GRACE / 10 } else { GRACE * 2 }) {
            return Vec::new();
        }
        let stuck = |reason, why: &str| {
            let cause = format!("its deletion has been pending for {}: {why}", self.age(since));
            Finding::error(&key, reason, cause).since(since).suspect(&key, "deletionTimestamp")
        };
        let protected = || match object {
            Object::PersistentVolumeClaim(_) if meta.has_finalizer(CLAIM_PROTECTION) => {
                self.all::<Pod>(&meta.namespace);
                let pod = self.scene.snapshot.pods_with(&meta.namespace, &meta.name).next()?;
                Some(
                    stuck("InUse", &format!("{} uses it", named(&pod.key())))
                        .remedy("Delete that pod, or stop its workload."),
                )
            }
            Object::PersistentVolume(volume)
                if meta.has_finalizer(VOLUME_PROTECTION) && volume.status.phase == "Bound" =>
            {
                let claim = volume.spec.claim_ref.as_ref()?;
                Some(
                    stuck("InUse", &format!("the claim {}/{} is bound to it", claim.namespace, claim.name))
                        .remedy("Delete that claim."),
                )
            }
            _ => None,
        };
        let own = || match (object, &meta.finalizers[..]) {
            (Object::Namespace(namespace), []) => stuck("ContentRemains", &remains(namespace))
                .remedy("Remove what remains, or restore the API that is unavailable."),
            (_, []) => stuck("NotTerminated", "its node has not reported its end")
                .remedy("See the log of the node's agent, or kubelet."),
            (_, all) => stuck("Finalizer", &format!("it waits for the finalizer {}", all.join(", "))).remedy(format!(
                "Start the controller that owns it. If that is gone for good, skip its clean-up: \
                 `kubectl patch {} --type=merge -p '{{\"metadata\":{{\"finalizers\":null}}}}'`.",
                argument(&key)
            )),
        };
        let deeper = || match object {
            Object::Pod(pod) if !pod.spec.node_name.is_empty() && meta.finalizers.is_empty() => self.lost_node(pod),
            Object::Namespace(_) => {
                self.check_all(&meta.name).into_iter().filter(|it| it.cause.starts_with("its deletion")).collect()
            }
            _ if meta.has_finalizer("foregroundDeletion") => self.dependents(object),
            _ => Vec::new(),
        };
        first_of(&[&deeper, &|| list(protected()), &|| vec![own()]])
    }
}

fn remains(namespace: &Namespace) -> String {
    let reported: Vec<&str> =
        namespace.status.conditions.iter().filter(|it| it.is_true()).map(|it| &*it.message).collect();
    if reported.is_empty() { "its objects are still being deleted".to_owned() } else { reported.join("; ") }
}

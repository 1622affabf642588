//! The ephemeral volume controller: creates the claim of each ephemeral volume, owned by its pod,
//! so that both are deleted together. Source of the rules: Kubernetes
//! `pkg/controller/volume/ephemeral/controller.go`.

use crate::client::Write;
use crate::controllers::ownership::controller_reference;
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::{Key, Kind, Object, PersistentVolumeClaim, Pod, Resource};

/// The ephemeral volume controller. Stateless.
#[derive(Clone, Copy, Debug, Default)]
pub struct EphemeralVolumes;

fn needs_claims(pod: &Pod) -> bool {
    pod.is_active() && pod.spec.volumes.iter().any(|volume| volume.ephemeral.is_some())
}

impl Reconciler for EphemeralVolumes {
    fn name(&self) -> &'static str {
        "ephemeral-volume-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        match change {
            Change::Put { before: None, after } if after.typed::<Pod>().is_some_and(|pod| needs_claims(pod)) => {
                vec![after.key.clone()]
            }
            // Its pod needs a new one.
            Change::Delete { before, .. } if before.key.kind == Kind::PersistentVolumeClaim => {
                let pods = snapshot.pods_with(&before.key.namespace, &before.key.name);
                pods.filter(|pod| needs_claims(pod)).map(|pod| pod.key()).collect()
            }
            Change::Put { .. } | Change::Delete { .. } => Vec::new(),
        }
    }

    fn all(&self, snapshot: &Snapshot) -> Vec<Key> {
        snapshot.all::<Pod>().filter(|pod| needs_claims(pod)).map(|pod| pod.key()).collect()
    }

    fn reconcile(&mut self, snapshot: &Snapshot, key: &Key, _: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let Some(pod) = snapshot.get::<Pod>(&key.namespace, &key.name).filter(|pod| needs_claims(pod)) else {
            return outcome;
        };
        for volume in &pod.spec.volumes {
            let template = volume.ephemeral.as_ref().and_then(|source| source.volume_claim_template.as_ref());
            let Some((template, name)) = template.zip(volume.claim_of(&pod.metadata.name)) else { continue };
            match snapshot.get::<PersistentVolumeClaim>(&key.namespace, &name) {
                Some(claim) if volume.may_have(pod, claim) => {}
                Some(_) => {
                    let message = format!(
                        "PVC {}/{name} was not created for pod {}/{} (pod is not owner): delete it, or rename the volume",
                        key.namespace, key.namespace, key.name
                    );
                    outcome.why.push(message.clone());
                    let about = key.clone();
                    let uid = pod.metadata.uid.clone();
                    outcome.notes.push(Note { about, uid, is_warning: true, reason: "EphemeralVolumeFailed", message });
                }
                None => {
                    let mut claim = PersistentVolumeClaim { spec: template.spec.clone(), ..Default::default() };
                    claim.metadata.labels = template.metadata.labels.clone();
                    claim.metadata.annotations = template.metadata.annotations.clone();
                    (claim.metadata.namespace, claim.metadata.name) = (key.namespace.clone(), name.clone());
                    claim.metadata.owner_references = vec![controller_reference(&**pod)];
                    outcome.why.push(format!("creating claim {name} for its volume {}", volume.name));
                    outcome.writes.push(Write::Create(Object::PersistentVolumeClaim(Arc::new(claim))));
                }
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::garbage::cluster::{Cluster, running_pod};
    use serde_json::json;

    #[test]
    fn a_pod_gets_a_claim_of_its_own() {
        let mut cluster = Cluster::new();
        let mut pod = running_pod("d", "p", "", "");
        let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
        let template = json!({"metadata": {"labels": {"a": "b"}}, "spec": spec});
        let volume = json!({"name": "v", "ephemeral": {"volumeClaimTemplate": template}});
        pod.spec.volumes = vec![Arc::new(serde_json::from_value(volume).expect("a volume"))];
        cluster.put(pod.clone());
        assert_eq!(cluster.process_changes(&mut EphemeralVolumes), 1);
        let claim = cluster.get::<PersistentVolumeClaim>("d", "p-v");
        assert_eq!(claim.metadata.controller().map(|owner| owner.name.as_str()), Some("p"));
        assert_eq!((claim.size(), claim.metadata.labels.len()), (1 << 30, 1));
        // A claim without an owner is not adopted.
        cluster.edit::<PersistentVolumeClaim>("d", "p-v", |claim| claim.metadata.owner_references.clear());
        let outcome = EphemeralVolumes.reconcile(&cluster.snapshot, &pod.key(), cluster.now);
        assert!(outcome.is_converged() && outcome.notes[0].message.contains("pod is not owner"), "{outcome:?}");
    }
}

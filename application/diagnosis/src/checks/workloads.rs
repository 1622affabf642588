//! Deployments, ReplicaSets, StatefulSets and DaemonSets.

use super::placement::{is_selected, unselected};
use super::{first_of, list};
use crate::finding::{Finding, argument, named};
use crate::view::{GRACE, View};
use steersman_domain::meta::condition;
use steersman_domain::{
    DaemonSet, Deployment, Key, Kind, Node, ObjectMeta, Pod, REVISION_HASH, ReplicaSet, Resource as _, StatefulSet,
};

impl View<'_> {
    pub(super) fn pods_of(&self, owner: &ObjectMeta) -> Vec<Finding> {
        self.check_each(self.controlled::<Pod>(owner))
    }

    pub(super) fn has_earlier_revision(&self, deployment: &Key) -> bool {
        self.object(deployment).is_some_and(|it| self.controlled::<ReplicaSet>(it.meta()).len() > 1)
    }

    /// Explains a workload that no controller has ever looked at.
    fn unobserved(&self, key: &Key, meta: &ObjectMeta, observed: i64) -> Option<Finding> {
        let cause = format!("no controller has acted on it for {}", self.age(meta.creation_timestamp));
        let finding = Finding::error(key, "NoController", cause)
            .remedy("Check that the controller manager runs and has a leader.");
        (observed == 0 && self.is_older(meta.creation_timestamp, GRACE * 2)).then_some(finding)
    }

    /// Reports an intended stop if the user has asked for this object.
    pub(super) fn idle(&self, key: &Key, cause: &str, remedy: &str, field: &'static str) -> Option<Finding> {
        self.is_subject(key).then(|| Finding::warning(key, "Stopped", cause).remedy(remedy).suspect(key, field))
    }

    pub(super) fn deployment(&self, deployment: &Deployment) -> Vec<Finding> {
        let key = deployment.key();
        let status = &deployment.status;
        let mut found = self.check_each(self.controlled::<ReplicaSet>(&deployment.metadata));
        let desired = deployment.replicas();
        let stalled = condition(&status.conditions, "Progressing").filter(|it| it.reason == "ProgressDeadlineExceeded");
        if let Some(stalled) = stalled {
            let state = format!("the rollout has stalled with {} of {desired} pods updated", status.updated_replicas);
            found.iter_mut().for_each(|finding| finding.evidence.insert(0, state.clone()));
            let finding = Finding::error(&key, "RolloutStalled", state).since(stalled.last_transition_time);
            let finding =
                finding.remedy("Raise progressDeadlineSeconds if its pods need that long.").suspect(&key, "spec");
            found.extend(found.is_empty().then_some(finding));
        }
        if deployment.spec.paused && status.updated_replicas < desired {
            let finding = Finding::warning(
                &key,
                "RolloutPaused",
                "its rollout is paused, so its last change has not reached all pods",
            );
            found.push(finding.remedy(format!("`kubectl rollout resume {}`.", argument(&key))).suspect(&key, "paused"));
        }
        found.extend(
            (desired == 0)
                .then(|| self.idle(&key, "it is scaled to 0 replicas", "Raise replicas.", "replicas"))
                .flatten(),
        );
        found.extend(self.unobserved(&key, &deployment.metadata, status.observed_generation));
        found
    }

    pub(super) fn replica_set(&self, set: &ReplicaSet) -> Vec<Finding> {
        let mut found = self.pods_of(&set.metadata);
        let failure = condition(&set.status.conditions, "ReplicaFailure").filter(|it| it.is_true());
        if let Some(failure) = failure.filter(|_| set.status.replicas.0 < set.replicas()) {
            let workload = self.workload_of(set.key(), &set.metadata);
            // A rollout without a surge goes on although a quota has no room for one.
            let is_passing = set.status.ready_replicas > 0 && !self.is_older(failure.last_transition_time, GRACE);
            let refused = self.refused(&workload, &failure.message).into_iter().filter(|_| !is_passing);
            found.extend(refused.map(|finding| finding.since(failure.last_transition_time)));
        }
        found
    }

    pub(super) fn stateful_set(&self, set: &StatefulSet) -> Vec<Finding> {
        let key = set.key();
        let meta = &set.metadata;
        let mut found = Vec::new();
        for pod in self.controlled::<Pod>(meta) {
            let own = self.check_each([pod]);
            let is_outdated =
                pod.metadata.labels.get(REVISION_HASH).is_some_and(|it| *it != set.status.update_revision);
            if is_outdated
                && !own.is_empty()
                && !pod.is_ready()
                && set.status.updated_replicas == 0
                && !pod.metadata.is_deleting()
            {
                let cause = format!(
                    "its new template is not rolled out while the pod {} of the old one fails",
                    pod.metadata.name
                );
                let finding = Finding::error(&key, "RolloutBlocked", cause).suspect(&key, "template");
                found.push(
                    finding.remedy(format!(
                        "If the new template corrects that: `kubectl delete {}`.",
                        argument(&pod.key())
                    )),
                );
            }
            found.extend(own);
        }
        if set.status.replicas.0 < set.replicas() {
            found.extend(self.refused_lately(&key, meta));
        }
        if !set.spec.service_name.is_empty() && self.is_older(meta.creation_timestamp, GRACE) {
            let service = Key::new(Kind::Service, &meta.namespace, &set.spec.service_name);
            let need = format!("the DNS names of the pods of {} need it", named(&key));
            found.extend(
                self.missing(&service, &need).map(|finding| finding.minor_if(true).suspect(&key, "serviceName")),
            );
        }
        found.extend(
            (set.replicas() == 0)
                .then(|| self.idle(&key, "it is scaled to 0 replicas", "Raise replicas.", "replicas"))
                .flatten(),
        );
        found
    }

    pub(super) fn daemon_set(&self, set: &DaemonSet) -> Vec<Finding> {
        let key = set.key();
        let status = &set.status;
        let desired = status.desired_number_scheduled.0;
        let refused = || match status.current_number_scheduled.0 < desired {
            true => self.refused_lately(&key, &set.metadata),
            false => Vec::new(),
        };
        let nowhere = || {
            let spec = &set.spec.template.spec;
            let nodes = (desired == 0 && status.observed_generation > 0).then(|| self.all::<Node>(""))?;
            let why = unselected(spec, &nodes);
            // DaemonSets for hardware that a cluster lacks are common.
            let is_meant = self.is_subject(&key) || why.contains("instead of");
            let finding = Finding::warning(&key, "NodeSelector", format!("it has no pods: {why}"))
                .suspect(&key, "nodeSelector|nodeAffinity");
            (is_meant && !nodes.iter().any(|node| is_selected(spec, node)))
                .then(|| finding.remedy("Correct the selector, or label a node."))
        };
        first_of(&[&|| [self.pods_of(&set.metadata), refused()].concat(), &|| list(nowhere())])
    }
}

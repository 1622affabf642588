//! Autoscalers and disruption budgets.

use super::{first_of, list};
use crate::finding::{Finding, named};
use crate::near;
use crate::view::{GRACE, View};
use steersman_domain::meta::condition;
use steersman_domain::{
    HorizontalPodAutoscaler, Key, Kind, Node, Object, Pod, PodDisruptionBudget, ReplicaSet, Resource as _,
};

impl View<'_> {
    pub(super) fn autoscaler(&self, scaler: &HorizontalPodAutoscaler) -> Vec<Finding> {
        let key = scaler.key();
        let reference = &scaler.spec.scale_target_ref;
        let kind = [Kind::Deployment, Kind::StatefulSet, Kind::ReplicaSet]
            .into_iter()
            .find(|it| it.info().kind == reference.kind);
        let target = kind.map(|kind| Key::new(kind, &key.namespace, &reference.name));
        let missing = || self.missing(target.as_ref()?, &format!("{} scales it", named(&key)));
        let rival = || {
            let all = self.all::<HorizontalPodAutoscaler>(&key.namespace);
            let has_target = |it: &HorizontalPodAutoscaler| {
                it.spec.scale_target_ref.name == reference.name && it.spec.scale_target_ref.kind == reference.kind
            };
            let other = all.into_iter().find(|other| other.metadata.name != key.name && has_target(other))?;
            let names = [&key.name, &other.metadata.name];
            let cause =
                format!("the autoscalers {} and {} both scale it", names[0].min(names[1]), names[0].max(names[1]));
            Some(
                Finding::error(target.as_ref()?, "TwoAutoscalers", cause)
                    .remedy("Keep one, with the metrics of both.")
                    .suspect(&key, "spec"),
            )
        };
        let conditions = &scaler.status.conditions;
        let inactive = || {
            let failed = ["AbleToScale", "ScalingActive"].into_iter().filter_map(|kind| condition(conditions, kind));
            let failure = failed.into_iter().find(|it| it.status == "False" && it.reason != "ScalingDisabled")?;
            let finding = Finding::error(&key, &failure.reason, format!("it cannot scale: {}", failure.message));
            if failure.reason == "InvalidDecision" {
                let finding = finding.remedy("Correct the AutoScaler of the program that runs the cluster.");
                return Some(finding.since(failure.last_transition_time));
            }
            let finding =
                finding.remedy("Check its target, and that the source of the metric, such as metrics-server, runs.");
            // New pods have no metrics yet.
            self.is_older(failure.last_transition_time, GRACE * 4)
                .then(|| finding.since(failure.last_transition_time).suspect(&key, "spec"))
        };
        let limited = || {
            let limit =
                condition(conditions, "ScalingLimited").filter(|it| it.is_true() && it.reason == "TooManyReplicas")?;
            let cause = format!("the load needs more than its maxReplicas of {}", scaler.spec.max_replicas);
            let finding =
                Finding::warning(&key, "MaxReplicas", cause).remedy("Raise maxReplicas, or give each pod more.");
            Some(finding.since(limit.last_transition_time).suspect(&key, "spec"))
        };
        first_of(&[
            &|| list(missing().map(|finding| finding.suspect(&key, "scaleTargetRef"))),
            &|| list(rival()),
            &|| list(target.as_ref().and_then(|target| self.without_request(scaler, target))),
            &|| target.iter().filter(|_| inactive().is_some()).flat_map(|target| self.check_key(target)).collect(),
            &|| list(inactive().or_else(limited)),
        ])
    }

    /// Finds a container without the request of which an autoscaler wants a percentage.
    fn without_request(&self, scaler: &HorizontalPodAutoscaler, target: &Key) -> Option<Finding> {
        // Pods have the defaults of a LimitRange, which their template lacks.
        let pod = match self.object(target)? {
            Object::Deployment(it) => self
                .controlled::<ReplicaSet>(&it.metadata)
                .into_iter()
                .flat_map(|set| self.controlled::<Pod>(&set.metadata))
                .next(),
            other => self.controlled::<Pod>(other.meta()).into_iter().next(),
        }?;
        let sources = scaler.spec.metrics.iter().filter_map(|metric| metric.resource.as_ref());
        sources.filter(|source| source.target.average_utilization.is_some()).find_map(|source| {
            let name = &source.name;
            let has = |it: &steersman_domain::Container| {
                it.resources.requests.contains_key(name) || it.resources.limits.contains_key(name)
            };
            let container = pod.spec.containers.iter().find(|container| !has(container))?;
            let cause = format!(
                "container {} requests no {name}, so {} cannot compute a percentage of it",
                container.name,
                named(&scaler.key())
            );
            let finding = Finding::error(target, "NoRequest", cause).remedy(format!("Set resources.requests.{name}."));
            Some(finding.suspect(target, "resources").suspect(&scaler.key(), "metrics"))
        })
    }

    pub(super) fn budget(&self, budget: &PodDisruptionBudget) -> Vec<Finding> {
        let key = budget.key();
        let status = &budget.status;
        let labels = budget.spec.selector.as_ref().map(|selector| selector.match_labels.clone()).unwrap_or_default();
        if let Some(near) = self.unmatched(&key.namespace, &labels) {
            let cause = format!("it selects {}, which no pod has{near}", near::text(&labels));
            let finding = Finding::warning(&key, "SelectorMismatch", cause).remedy("Correct the selector.");
            return list(
                self.is_older(budget.metadata.creation_timestamp, GRACE).then(|| finding.suspect(&key, "selector")),
            );
        }
        if status.disruptions_allowed.0 > 0 || status.expected_pods.0 == 0 {
            return Vec::new();
        }
        let mut pods =
            if labels.is_empty() { self.all::<Pod>(&key.namespace) } else { self.selected(&key.namespace, &labels) };
        pods.retain(|pod| budget.covers(pod));
        let expected = status.expected_pods.0;
        if status.desired_healthy.0 < expected {
            return self.check_each(pods);
        }
        let is_drained =
            |pod: &&Pod| self.get::<Node>("", &pod.spec.node_name).is_some_and(|node| node.spec.unschedulable);
        let drained = pods.into_iter().find(is_drained).map(|pod| &pod.spec.node_name);
        let effect = drained.map_or("no node with one can be drained".to_owned(), |node| {
            format!("the drain of node {node} cannot end")
        });
        let cause = format!("it allows none of its pods to be unavailable, so {effect}");
        let finding = Finding::error(&key, "EvictionBlocked", cause).minor_if(drained.is_none()).suspect(&key, "spec");
        vec![finding.remedy("Run more replicas, or allow one to be unavailable.")]
    }
}

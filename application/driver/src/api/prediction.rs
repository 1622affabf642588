//! Dry runs of the scheduler: for the pods of an object that does not exist yet, and for pods at an
//! earlier revision. The scheduler decides with the objects of that revision, and nothing is
//! written.

use super::explain::{Explanation, PredictedPlacement};
use super::{Api, PageQuery};
use crate::supervision::within;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, Selection, WriteOptions};
use steersman_domain::csi::SCHEDULING_KINDS;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;
use steersman_domain::meta::ObjectMeta;
use steersman_domain::ports::{Change, Scope};
use steersman_domain::{
    Key, Kind, Object, OwnerReference, Pod, PodTemplateSpec, Resource, Revision, Stored, Str, Time,
};
use tokio::sync::oneshot;

/// Maximum wait for a dry run. It is below the timeouts of clients.
const DRY_RUN_TIMEOUT: Duration = Duration::from_secs(20);

/// Kinds that the scheduler reads.
const SCHEDULER_KINDS: [Kind; 8] = [
    Kind::Namespace,
    Kind::RuntimeClass,
    Kind::PodDisruptionBudget,
    Kind::StorageClass,
    Kind::PersistentVolume,
    Kind::PersistentVolumeClaim,
    Kind::Node,
    Kind::Pod,
];

/// Maximum number of pods of a workload that are predicted.
pub const MAX_PREDICTED_PODS: usize = 100;

/// Returns the pods that an object would create: their number, and one of them; `None`: none, or
/// one per node.
fn expected_pods(object: &Object) -> Option<(usize, Pod)> {
    let count = |replicas: i32| usize::try_from(replicas).unwrap_or(0);
    let (replicas, kind, template): (_, _, &PodTemplateSpec) = match object {
        Object::Pod(pod) => return Some((1, Pod::clone(pod))),
        Object::Deployment(deployment) => (count(deployment.replicas()), Kind::ReplicaSet, &deployment.spec.template),
        Object::ReplicaSet(set) => (count(set.replicas()), Kind::ReplicaSet, &set.spec.template),
        Object::StatefulSet(set) => (count(set.replicas()), Kind::StatefulSet, &set.spec.template),
        Object::Job(job) => {
            let max = job.spec.completions.unwrap_or(i32::MAX);
            (count(job.spec.parallelism.unwrap_or(1).min(max)), Kind::Job, &job.spec.template)
        }
        _ => return None,
    };
    let meta = object.meta();
    let info = kind.info();
    let owner = OwnerReference {
        api_version: info.api_version.into(),
        kind: info.kind.into(),
        name: meta.name.clone(),
        uid: meta.uid.clone(),
        controller: Some(true),
        ..OwnerReference::default()
    };
    let metadata = ObjectMeta {
        generate_name: format!("{}-", meta.name).into(),
        namespace: meta.namespace.clone(),
        labels: template.metadata.labels.clone(),
        annotations: template.metadata.annotations.clone(),
        owner_references: vec![owner],
        ..ObjectMeta::default()
    };
    Some((replicas, Pod { metadata, spec: template.spec.clone(), ..Pod::default() }))
}

/// Returns the pod as it was before it was bound.
fn unbound(pod: &Pod) -> Arc<Pod> {
    let mut pod = Pod::clone(pod);
    pod.spec.node_name = Str::default();
    Arc::new(pod)
}

impl Api {
    /// Predicts the scheduling of the pods of an object that does not exist yet, one after the
    /// other, at most [`MAX_PREDICTED_PODS`]. Empty for objects without pods.
    ///
    /// # Errors
    /// If the pods would be rejected by admission.
    pub async fn predict(&self, object: &Object, options: &WriteOptions) -> Result<Vec<PredictedPlacement>, ApiError> {
        let Some((count, pod)) = expected_pods(object).filter(|(count, _)| *count > 0) else { return Ok(Vec::new()) };
        let pod = match object {
            Object::Pod(pod) => pod.clone(),
            // Includes admission: priority, tolerations and limit ranges.
            _ => {
                let options = WriteOptions { dry_run: true, request: None, ..options.clone() };
                let admitted = self.create(Object::Pod(Arc::new(pod)), &options).await?;
                admitted.typed::<Pod>().cloned().unwrap_or_default()
            }
        };
        let replica = |at: usize| {
            let mut pod = Pod::clone(&pod);
            if count > 1 {
                pod.metadata.name = format!("{}-{at}", object.meta().name).into();
            }
            Arc::new(pod)
        };
        let pods: Vec<Arc<Pod>> = (0..count.min(MAX_PREDICTED_PODS)).map(replica).collect();
        let objects = self.scheduler_objects(None).await?;
        Ok(self.run_scheduler(pods, objects, self.now()).await?.unwrap_or_default())
    }

    /// Returns where the scheduler would place pods among these objects; `None` if there is no scheduler to ask.
    async fn run_scheduler(
        &self,
        pods: Vec<Arc<Pod>>,
        objects: Vec<Arc<Stored>>,
        time: Time,
    ) -> Result<Option<Vec<PredictedPlacement>>, ApiError> {
        let Some(explainer) = self.explainer() else { return Ok(None) };
        let (sender, mut placements) = oneshot::channel();
        let predictor = explainer.clone();
        let dry_run = async move { drop(sender.send(predictor.predict(&pods, &objects, time))) };
        within(&**self.clock(), DRY_RUN_TIMEOUT, "Scheduler", explainer.isolate(Box::pin(dry_run))).await;
        placements.try_recv().map_err(|_| {
            ApiError::Unavailable("the scheduler panicked or is not responding: see the server log".into())
        })
    }

    /// Explains an object at an earlier revision. For a pod, the scheduler runs again with the
    /// objects of that revision.
    pub async fn explain_at(&self, key: &Key, at: Revision) -> Result<Explanation, ApiError> {
        let stored = self.get_at(key, at).await?;
        let then = self.point(at).await?.time;
        let mut recorded = self.explainer().and_then(|explainer| explainer.explain(key)).unwrap_or_default();
        recorded.history.retain(|event| event.time <= then);
        if let Some(pod) = stored.typed::<Pod>() {
            let (pending, before) = match self.bound_at(pod, at).await? {
                _ if pod.spec.node_name.is_empty() => (unbound(pod), at),
                Some(bound) => (unbound(pod), Revision(bound.0.saturating_sub(1))),
                None => {
                    let summary = format!(
                        "placed on {}; the scheduling decision is older than the retained history",
                        pod.spec.node_name
                    );
                    return Ok(Explanation {
                        phase: "Bound".into(),
                        summary,
                        history: recorded.history,
                        ..Explanation::default()
                    });
                }
            };
            let objects = self.scheduler_objects(Some(before)).await?;
            let time = self.point(before).await?.time;
            let predicted = self.run_scheduler(vec![pending], objects, time).await?;
            let Some(PredictedPlacement { node, explanation, .. }) = predicted.and_then(|mut all| all.pop()) else {
                return Ok(recorded);
            };
            let mut explanation = Explanation { history: recorded.history, ..explanation };
            if !pod.spec.node_name.is_empty() {
                explanation.phase = "Bound".into();
                if node != pod.spec.node_name {
                    let found = std::mem::take(&mut explanation.summary);
                    explanation.summary =
                        format!("placed on {}; if it were scheduled again now: {found}", pod.spec.node_name);
                }
            }
            return Ok(explanation);
        }
        let last = recorded.history.last();
        let summary = last
            .map_or_else(|| "the scheduling decision from that time is no longer in memory".into(), |e| e.why.clone());
        let phase = if last.is_some() { "Reconciled" } else { "Unknown" };
        Ok(Explanation { phase: phase.into(), summary, history: recorded.history, ..Explanation::default() })
    }

    /// Returns the revision at which a pod was bound; `None`: it is unbound, or was bound before
    /// the retained history.
    async fn bound_at(&self, pod: &Pod, at: Revision) -> Result<Option<Revision>, ApiError> {
        if pod.spec.node_name.is_empty() {
            return Ok(None);
        }
        let has_node = |stored: &Arc<Stored>| {
            let found = stored.typed::<Pod>().filter(|found| found.metadata.uid == pod.metadata.uid);
            found.is_some_and(|found| !found.spec.node_name.is_empty())
        };
        let history = self.history(&pod.key(), usize::MAX).await?;
        let binds = history.changes.iter().map(|(_, change)| change).filter(|change| change.revision() <= at);
        let mut bind = binds.filter(|change| match change {
            Change::Put { before, after } => has_node(after) && !before.as_ref().is_some_and(has_node),
            Change::Delete { .. } => false,
        });
        Ok(bind.next_back().map(Change::revision).filter(|bound| bound.0 > history.since.revision.0))
    }

    /// Returns all objects that the scheduler reads, at one revision. Excludes pending pods, which
    /// would be scheduled first and change the result.
    async fn scheduler_objects(&self, mut at: Option<Revision>) -> Result<Vec<Arc<Stored>>, ApiError> {
        let mut all = Vec::new();
        let mut scopes = Vec::from(SCHEDULER_KINDS.map(Scope::kind));
        scopes.push(NETWORK_POLICY.scope());
        scopes.extend(SCHEDULING_KINDS.iter().map(|kind| kind.scope()));
        for scope in scopes {
            let selection = Selection { scope, ..Selection::default() };
            let page = self.list_page(&selection, &PageQuery { at, ..PageQuery::default() }).await?;
            at = at.or(Some(page.revision));
            all.extend(page.items);
        }
        all.retain(|stored| stored.typed::<Pod>().is_none_or(|pod| !pod.spec.node_name.is_empty()));
        Ok(all)
    }
}

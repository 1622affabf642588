//! Scheduling of pods: a pod either gets a node at once or is removed again.

use super::AsyncOrchestrator;
use super::model::Pod;
use super::objects::{self, DEPLOYMENT, SPEC_ANNOTATION, id_of, object_name};
use crate::{Query, WaitError};
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, DeleteOptions, Part, Write};
use steersman_domain::meta::condition;
use steersman_domain::{MAX_GANG_SIZE, Namespace, ReplicaSet, Resource, Str};

/// Timeout of a scheduling decision. It normally takes milliseconds; a busy host may need longer.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(30);
/// Time to wait for a scheduled pod to start before the call returns.
const START_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of attempts of a write that conflicts with others. Each conflict means that
/// another writer made progress.
const MAX_ATTEMPTS: usize = 20;

/// An error returned when a pod cannot be scheduled. Nothing is left behind.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum NotScheduled {
    /// The pod does not fit on any node. Contains the reasons that the nodes were rejected.
    #[error("{0}")]
    NoNode(String),
    /// The number of replicas is 0 or too high.
    #[error("replicas is {0}: it must be from 1 to {MAX_GANG_SIZE}")]
    Replicas(u32),
    /// The API rejected it.
    #[error(transparent)]
    Api(#[from] ApiError),
    /// The scheduler did not decide in time.
    #[error(transparent)]
    Undecided(#[from] WaitError),
}

type Object = Arc<steersman_domain::Pod>;

/// Returns the reason why the scheduler found no node, if it reported one.
fn unschedulable(pod: &steersman_domain::Pod) -> Option<&str> {
    let scheduled = condition(&pod.status.conditions, "PodScheduled")?;
    (!scheduled.is_true() && scheduled.reason == "Unschedulable").then_some(scheduled.message.as_str())
}

impl AsyncOrchestrator {
    /// See [`KubernetesOrchestrator::schedule_pod`](super::KubernetesOrchestrator::schedule_pod).
    pub async fn schedule_pod(&self, pod: Pod) -> bool {
        let pod_id = pod.pod_id.clone();
        let scheduled = self.try_schedule_pod(pod).await;
        scheduled.map_err(|error| tracing::info!(pod_id, %error, "cannot schedule a pod")).is_ok()
    }

    /// See [`KubernetesOrchestrator::try_schedule_pod`](super::KubernetesOrchestrator::try_schedule_pod).
    pub async fn try_schedule_pod(&self, pod: Pod) -> Result<Pod, NotScheduled> {
        if !usize::try_from(pod.replicas).is_ok_and(|replicas| (1..=MAX_GANG_SIZE).contains(&replicas)) {
            return Err(NotScheduled::Replicas(pod.replicas));
        }
        let objects = objects::objects(&pod, self.images.find(&pod.container_image).as_ref());
        let key = (objects[0].metadata.namespace.clone(), objects[0].metadata.name.clone());
        if let Some(existing) = self.find(&pod.pod_id).await? {
            let spec = |pod: &steersman_domain::Pod| pod.metadata.annotations.get(SPEC_ANNOTATION).cloned();
            if existing.is_active() && spec(&existing) == spec(&objects[0]) {
                return Ok(objects::pod(&existing));
            }
            self.delete_pods(std::slice::from_ref(&existing)).await?;
        }
        let others: Vec<Str> = objects.iter().skip(1).map(|pod| pod.metadata.name.clone()).collect();
        let created = self.create_pods(objects).await?;
        // Kubernetes places the replicas one by one.
        for name in [&key.1].into_iter().chain(others.iter().filter(|_| self.is_remote())) {
            self.wait_until_scheduled(&(key.0.clone(), name.clone()), created.clone()).await?;
        }
        // Not before: the set would replace pods that are removed for lack of room.
        if let Some(pod) = created.first().filter(|_| self.is_remote()) {
            self.ensure_replica_set(pod, 1).await?;
        }
        let started = |pod: Option<&steersman_domain::Pod>| {
            pod.is_none_or(|pod| pod.status.phase != steersman_domain::PodPhase::Pending)
        };
        // The pod has its node, so it counts as scheduled however long it takes to start.
        let found = match self.handle.wait_for((&key.0, &key.1), START_TIMEOUT, started).await {
            Ok(found) => found,
            Err(WaitError::Timeout(_)) => self.handle.find(&key.0, &key.1).await?,
            Err(WaitError::Api(error)) => return Err(error.into()),
        };
        for name in &others {
            match self.handle.wait_for((&key.0, name), START_TIMEOUT, started).await {
                Ok(_) => {}
                // The other pods have been starting for the same time.
                Err(WaitError::Timeout(_)) => break,
                Err(WaitError::Api(error)) => return Err(error.into()),
            }
        }
        let gone = || NotScheduled::NoNode("the pod was deleted before it started".into());
        found.map(|pod| objects::pod(&pod)).ok_or_else(gone)
    }

    /// Waits until the first of these pods has a node; all have one then. Deletes them if they do
    /// not fit.
    async fn wait_until_scheduled(
        &self,
        (namespace, name): &(Str, Str),
        pods: Vec<Object>,
    ) -> Result<(), NotScheduled> {
        let has_node = |pod: &steersman_domain::Pod| !pod.spec.node_name.is_empty();
        let decided =
            |pod: Option<&steersman_domain::Pod>| pod.is_none_or(|pod| has_node(pod) || unschedulable(pod).is_some());
        loop {
            let found = match self.handle.wait_for((namespace, name), SCHEDULING_TIMEOUT, decided).await {
                Ok(found) => found,
                Err(error) => {
                    self.delete_pods(&pods).await?;
                    return Err(error.into());
                }
            };
            let Some(pod) = found else {
                return Err(NotScheduled::NoNode("the pod was deleted before it was scheduled".into()));
            };
            if has_node(&pod) {
                return Ok(());
            }
            let reason = unschedulable(&pod).unwrap_or_default().to_owned();
            let others = pods.iter().filter(|other| other.metadata.uid != pod.metadata.uid);
            let all: Vec<Object> = std::iter::once(&pod).chain(others).cloned().collect();
            match self.delete_if_unchanged(&all).await {
                // The scheduler found a node in the meantime.
                Err(ApiError::Conflict { .. }) => {}
                result => return Err(result.map_or_else(NotScheduled::Api, |()| NotScheduled::NoNode(reason))),
            }
        }
    }

    /// Returns the object of a pod ID.
    pub(super) async fn find(&self, pod_id: &str) -> Result<Option<Object>, ApiError> {
        let query = Query::all().field(&format!("metadata.name={}", object_name(pod_id)));
        let mut found = self.handle.list::<steersman_domain::Pod>(&query).await?;
        // Another client may have created a pod of this name in another namespace.
        found.sort_by_key(|pod| (objects::original_spec(pod).is_none(), id_of(pod) != pod_id));
        Ok(found.into_iter().next())
    }

    /// Creates pods, all or none, and adds them to the ReplicaSet of their deployment.
    async fn create_pods(&self, pods: Vec<steersman_domain::Pod>) -> Result<Vec<Object>, ApiError> {
        let _guard = self.replicas_lock.lock().await;
        let Some(first) = pods.first() else { return Ok(Vec::new()) };
        self.ensure_namespace(&first.metadata.namespace).await?;
        if self.is_remote() {
            return self.create_each(pods).await;
        }
        self.ensure_replica_set(first, 0).await?;
        let creates = pods.iter().map(|pod| {
            let object = steersman_domain::Pod::into_object(Arc::new(pod.clone()));
            Ok(Write::Create(crate::handle::with_defaults(&object)?))
        });
        let creates = creates.collect::<Result<Vec<_>, ApiError>>()?;
        let count = i32::try_from(pods.len()).unwrap_or(i32::MAX);
        self.write_and_scale(creates, &first.metadata.namespace, first, count).await
    }

    /// Deletes pods at once, and reduces the ReplicaSet of their deployment so that they are not
    /// replaced.
    async fn delete_pods(&self, pods: &[Object]) -> Result<(), ApiError> {
        for _ in 0..MAX_ATTEMPTS {
            let mut current = Vec::new();
            for pod in pods {
                current.extend(
                    self.handle.find::<steersman_domain::Pod>(&pod.metadata.namespace, &pod.metadata.name).await?,
                );
            }
            current.retain(|pod| pods.iter().any(|old| old.metadata.uid == pod.metadata.uid));
            match self.delete_if_unchanged(&current).await {
                Err(ApiError::Conflict { .. }) => {}
                result => return result,
            }
        }
        Err(ApiError::Unavailable("the pods are changing faster than they can be deleted".into()))
    }

    async fn delete_if_unchanged(&self, pods: &[Object]) -> Result<(), ApiError> {
        let _guard = self.replicas_lock.lock().await;
        let Some(first) = pods.first() else { return Ok(()) };
        let delete = |pod: &Object| {
            let options = DeleteOptions {
                grace_period_seconds: Some(0),
                uid: Some(pod.metadata.uid.clone()),
                // The pods are scheduled together, so one that got a node in the meantime speaks
                // for all.
                resource_version: (pod.metadata.uid == first.metadata.uid).then_some(pod.metadata.resource_version),
                ..DeleteOptions::default()
            };
            Write::Delete(pod.key(), options)
        };
        if self.is_remote() {
            return self.delete_each(pods.iter().map(delete)).await;
        }
        let active = pods.iter().filter(|pod| pod.is_active()).count();
        let count = i32::try_from(active).unwrap_or(i32::MAX);
        let deletes = pods.iter().map(delete).collect();
        self.write_and_scale(deletes, &first.metadata.namespace, first, -count).await.map(drop)
    }

    /// Writes pods of a deployment, and adjusts the replicas of its ReplicaSet, if any, in the same
    /// transaction.
    async fn write_and_scale(
        &self,
        writes: Vec<Write>,
        namespace: &str,
        pod: &steersman_domain::Pod,
        delta: i32,
    ) -> Result<Vec<Object>, ApiError> {
        let deployment = pod.metadata.labels.get(DEPLOYMENT).cloned().unwrap_or_default();
        for _ in 0..MAX_ATTEMPTS {
            let mut writes = writes.clone();
            let set = self.handle.find::<ReplicaSet>(namespace, &deployment).await?;
            let set = set.filter(|set| set.metadata.annotations.contains_key(SPEC_ANNOTATION) && delta != 0);
            if let Some(set) = &set {
                let mut set = ReplicaSet::clone(set);
                set.spec.replicas = Some(set.replicas().saturating_add(delta).max(0));
                writes.push(Write::Update(ReplicaSet::into_object(Arc::new(set)), Part::Main));
            }
            let results = self.handle.write_atomic(writes).await;
            // All writes of a rejected transaction fail with a conflict. The actual cause takes
            // precedence.
            let errors = results.iter().filter_map(|result| result.as_ref().err());
            match errors.min_by_key(|error| matches!(error, ApiError::Conflict { .. })) {
                None => {
                    let typed = results.iter().flatten().filter_map(|s| s.typed::<steersman_domain::Pod>().cloned());
                    return Ok(typed.collect());
                }
                Some(ApiError::Conflict { .. }) if self.has_changed(set.as_deref()).await? => {}
                Some(error) => return Err(error.clone()),
            }
        }
        Err(ApiError::Unavailable("the deployment is changing too quickly to add or remove pods".into()))
    }

    /// Returns whether a ReplicaSet has changed since it was read. Autoscalers write it, too.
    async fn has_changed(&self, set: Option<&ReplicaSet>) -> Result<bool, ApiError> {
        let Some(old) = set else { return Ok(false) };
        let current = self.handle.find::<ReplicaSet>(&old.metadata.namespace, &old.metadata.name).await?;
        Ok(current.is_none_or(|current| current.metadata.resource_version != old.metadata.resource_version))
    }

    /// Creates a namespace if it is missing, since the original service did not require one.
    pub(super) async fn ensure_namespace(&self, name: &str) -> Result<(), ApiError> {
        if self.handle.find::<Namespace>("", name).await?.is_some() {
            return Ok(());
        }
        let mut namespace = Namespace::default();
        namespace.metadata.name = name.into();
        match self.handle.create(namespace).await {
            Ok(_) if self.is_remote() => self.wait_for_account(name).await,
            Ok(_) | Err(ApiError::AlreadyExists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

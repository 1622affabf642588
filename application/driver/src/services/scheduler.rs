//! The service that gives pods their nodes.

use super::is_lost;
use super::turn::{Turn, Turns};
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::scheduling::DefaultScheduler;
use steersman_domain::ledger::Resources;
use steersman_domain::ports::{
    NodeList, NodeRepository, NodeView as _, Placement, PodRepository, RepositoryError, Scheduler,
};
use steersman_domain::validate::{FieldError, FieldErrorKind, validate_create, validate_update};
use steersman_domain::{MAX_GANG_SIZE, NodeLedger, Object, Pod, Resource as _, Revision, Str};

/// On a new pod that a host program passes to the scheduler service: how many pods it represents. This annotation is
/// not stored.
pub const REPLICAS: &str = "steersman.io/replicas";

/// The reason why a pod was not scheduled. It is not saved then.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScheduleError {
    /// No node has room for it. Holds the scheduler's reasons.
    #[error("{0}")]
    Unschedulable(String),
    /// A repository has failed.
    #[error(transparent)]
    Repository(#[from] RepositoryError),
    /// The pod is invalid. Holds the error of a cluster, which names the fields.
    #[error(transparent)]
    Invalid(ApiError),
}

/// Saves pods with the node that a [`Scheduler`] selects. It preempts none.
///
/// All services of a repository take turns, so no node is overbooked. Between programs that is the job of
/// [`PodRepository::acquire_lock`].
#[derive(Clone)]
pub struct PodScheduler {
    pub(super) pods: Arc<dyn PodRepository>,
    pub(super) nodes: Arc<dyn NodeRepository>,
    scheduler: Arc<dyn Scheduler>,
    turns: Turns,
}

impl PodScheduler {
    /// Creates the service with the built-in scheduler.
    pub fn new(pods: Arc<dyn PodRepository>, nodes: Arc<dyn NodeRepository>) -> Self {
        PodScheduler { turns: Turns::of(&pods), pods, nodes, scheduler: Arc::new(DefaultScheduler) }
    }

    /// Replaces the built-in scheduler.
    #[must_use]
    pub fn with_scheduler(self, scheduler: Arc<dyn Scheduler>) -> Self {
        PodScheduler { scheduler, ..self }
    }

    /// Saves a new pod, or one that was read from the repository, with its node. The pod stays
    /// `Pending` until whatever runs it saves another status.
    ///
    /// A `compat::Pod` with several `replicas` becomes the pods `NAME`, `NAME-2` and so on. All of them
    /// are saved or none, and the first is returned.
    ///
    /// # Errors
    /// When the pod is invalid, no node has room, or a repository fails.
    pub async fn schedule_pod(&self, pod: impl Into<Pod>) -> Result<Arc<Pod>, ScheduleError> {
        let pods = replicas(pod.into())?;
        pods.iter().try_for_each(validate)?;
        Ok(self.schedule(pods).await?.swap_remove(0))
    }

    /// Saves pods with their nodes, all or none.
    pub(super) async fn schedule(&self, mut pods: Vec<Pod>) -> Result<Vec<Arc<Pod>>, ScheduleError> {
        let Some(first) = pods.first() else { return Ok(Vec::new()) };
        let (_turn, mut nodes) = self.view(first, &[]).await?;
        for pod in &mut pods {
            pod.spec.node_name = self.place(pod, &nodes).map_err(ScheduleError::Unschedulable)?;
            nodes.add(Arc::new(pod.clone()));
        }
        let mut saved = Vec::new();
        let result = self.save_each(pods, &mut saved).await;
        if result.is_err() {
            for pod in &saved {
                if let Err(error) = self.pods.remove(&pod.metadata.namespace, &pod.metadata.name).await {
                    tracing::warn!(pod = %pod.key(), %error, "failed to remove a pod that could not be scheduled");
                }
            }
        }
        result.map(|()| saved)
    }

    async fn save_each(&self, pods: Vec<Pod>, saved: &mut Vec<Arc<Pod>>) -> Result<(), ScheduleError> {
        for pod in pods {
            let was_terminal = pod.is_terminal();
            let pod = self.pods.save(pod).await?;
            saved.push(pod.clone());
            // The repository of a cluster fails a new pod whose room another writer has taken.
            if pod.is_terminal() && !was_terminal {
                return Err(ScheduleError::Unschedulable(pod.status.message.to_string()));
            }
        }
        Ok(())
    }

    /// Returns the nodes that a pod may get. No other service takes their room until the turn is dropped.
    pub(super) async fn view(&self, pod: &Pod, excluded: &[Str]) -> Result<(Turn<'_>, NodeList), RepositoryError> {
        let turn = self.turns.take(&*self.pods).await?;
        let mut nodes = self.nodes.list(None).await?;
        nodes.retain(|node| !is_lost(node) && !excluded.contains(&node.metadata.name));
        let key = pod.key();
        let others = self.pods.list(None).await?.into_iter().filter(|other| other.key() != key);
        Ok((turn, NodeList::new(nodes, others)))
    }

    /// Returns the node of a pod, or why it gets none.
    pub(super) fn place(&self, pod: &Pod, nodes: &NodeList) -> Result<Str, String> {
        let mut unbound = pod.clone();
        unbound.spec.node_name = Str::default();
        unbound.status = Default::default();
        match self.scheduler.place(&unbound, nodes) {
            Placement::Node(name) => match obstacle(&unbound, &name, nodes) {
                None => Ok(name),
                Some(obstacle) => Err(format!("the scheduler selected {obstacle}")),
            },
            Placement::Unschedulable(reason) => Err(reason),
            Placement::Preempt(preemption) => Err(preemption.unschedulable),
        }
    }
}

/// Describes a node to which a cluster would refuse to bind the pod. Returns `None` if the pod fits.
pub(super) fn obstacle(pod: &Pod, name: &str, nodes: &NodeList) -> Option<String> {
    let Some((node, _)) = nodes.nodes().find(|(node, _)| node.metadata.name == name) else {
        return Some(format!("the node {name:?}, which is not available"));
    };
    let mut ledger = NodeLedger::default();
    for other in nodes.pods_on(name) {
        ledger.enter(other);
    }
    let offered = if node.status.allocatable.is_empty() { &node.status.capacity } else { &node.status.allocatable };
    let obstacles = ledger.obstacles(&Resources::of_list(offered), pod);
    if obstacles.is_empty() {
        return None;
    }
    Some(format!("the node {name:?}, on which the pod does not fit: {}", obstacles.join(", ")))
}

/// Returns the pods that a pod stands for: at least one.
fn replicas(mut pod: Pod) -> Result<Vec<Pod>, ScheduleError> {
    let Some(text) = pod.metadata.annotations.remove(REPLICAS) else { return Ok(vec![pod]) };
    if !is_new(&pod) {
        return Ok(vec![pod]);
    }
    let Some(count) = text.parse::<usize>().ok().filter(|count| (1..=MAX_GANG_SIZE).contains(count)) else {
        let detail = format!("must be from 1 to {MAX_GANG_SIZE}");
        let error = FieldError::new(FieldErrorKind::Invalid, "replicas", detail).value(format_args!("{text}"));
        return Err(ScheduleError::Invalid(ApiError::Invalid { key: pod.key(), errors: vec![error] }));
    };
    let mut pods = vec![pod; count];
    for (number, pod) in (1..).zip(&mut pods).skip(1) {
        pod.metadata.name = format!("{}-{number}", pod.metadata.name).into();
    }
    Ok(pods)
}

fn is_new(pod: &Pod) -> bool {
    pod.metadata.resource_version == Revision(0)
}

fn validate(pod: &Pod) -> Result<(), ScheduleError> {
    let mut defaulted = pod.clone();
    defaulted.set_defaults();
    let object = Object::Pod(Arc::new(defaulted));
    let errors = if is_new(pod) { validate_create(&object) } else { validate_update(&object, &object) };
    if errors.is_empty() { Ok(()) } else { Err(ScheduleError::Invalid(ApiError::Invalid { key: pod.key(), errors })) }
}

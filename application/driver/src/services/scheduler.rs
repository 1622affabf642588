//! The service that gives pods their nodes.

use super::is_lost;
use std::sync::Arc;
use steersman_application::scheduling::DefaultScheduler;
use steersman_domain::ports::{
    NodeList, NodeRepository, NodeView as _, Placement, PodRepository, RepositoryError, Scheduler,
};
use steersman_domain::{Pod, Resource as _, Str};
use tokio::sync::{Mutex, MutexGuard};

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
}

/// Saves pods with the node that a [`Scheduler`] selects. It preempts none.
///
/// Clones place one pod at a time. Other writers of the repositories can take the same room.
#[derive(Clone)]
pub struct PodScheduler {
    pub(super) pods: Arc<dyn PodRepository>,
    pub(super) nodes: Arc<dyn NodeRepository>,
    scheduler: Arc<dyn Scheduler>,
    turn: Arc<Mutex<()>>,
}

impl PodScheduler {
    /// Creates the service with the built-in scheduler.
    pub fn new(pods: Arc<dyn PodRepository>, nodes: Arc<dyn NodeRepository>) -> Self {
        PodScheduler { pods, nodes, scheduler: Arc::new(DefaultScheduler), turn: Arc::default() }
    }

    /// Replaces the built-in scheduler.
    #[must_use]
    pub fn with_scheduler(self, scheduler: Arc<dyn Scheduler>) -> Self {
        PodScheduler { scheduler, ..self }
    }

    /// Saves a new pod, or one that was read from the repository, with its node. The pod stays
    /// `Pending` until whatever runs it saves another status.
    ///
    /// # Errors
    /// When no node has room, or a repository fails.
    pub async fn schedule_pod(&self, pod: impl Into<Pod>) -> Result<Arc<Pod>, ScheduleError> {
        let mut pod = pod.into();
        let (_turn, nodes) = self.view(&pod, &[]).await?;
        pod.spec.node_name = self.place(&pod, &nodes).map_err(ScheduleError::Unschedulable)?;
        Ok(self.pods.save(pod).await?)
    }

    /// Returns the nodes that a pod may get, which stay as they are until the guard is dropped.
    pub(super) async fn view(
        &self,
        pod: &Pod,
        excluded: &[Str],
    ) -> Result<(MutexGuard<'_, ()>, NodeList), RepositoryError> {
        let turn = self.turn.lock().await;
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
            Placement::Node(name) if nodes.nodes().any(|(node, _)| node.metadata.name == name) => Ok(name),
            Placement::Node(name) => {
                Err(format!("the scheduler has selected the node {name:?}, which is not available"))
            }
            Placement::Unschedulable(reason) => Err(reason),
            Placement::Preempt(preemption) => Err(preemption.unschedulable),
        }
    }
}

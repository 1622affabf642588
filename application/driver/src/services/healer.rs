//! The service that restarts and moves pods.

use super::monitor::{exit_code, is_init, restarts};
use super::scheduler::obstacle;
use super::{Finding, PodScheduler, is_lost};
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::healing::DefaultHealer;
use steersman_domain::healing::{Departure, HealingEvent, HealingKind, MAX_HEALING_EVENTS};
use steersman_domain::ports::{
    self, Clock, Failure, HealInput, NodeRepository, PodRepository, Remedy, RepositoryError, ZoneHealth,
};
use steersman_domain::{AlwaysI32, ContainerStatus, Pod, PodPhase, PodStatus, RestartPolicy, Str};
use tokio::sync::Mutex;

/// The exit code of a container that is killed for its probe.
const KILLED: i32 = 137;
/// Maximum failures that a decision gets, whatever number a status claims.
const MAX_FAILURES: i32 = 1000;

#[derive(Default)]
struct State {
    events: VecDeque<HealingEvent>,
    /// Monotonic time before which no further node is evacuated.
    next_evacuation: Duration,
}

/// Heals as a [`SelfHealer`](ports::SelfHealer) decides. A pod to restart or to move is saved as
/// `Pending`, for whatever runs it. `C` is the default clock.
pub struct SelfHealer<C> {
    scheduler: PodScheduler,
    healer: Arc<dyn ports::SelfHealer>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
    default_clock: PhantomData<fn() -> C>,
}

impl<C: Clock + Default + 'static> SelfHealer<C> {
    /// Creates the service with the built-in decisions.
    pub fn new(pods: Arc<dyn PodRepository>, nodes: Arc<dyn NodeRepository>) -> Self {
        PodScheduler::new(pods, nodes).into()
    }
}

/// Creates the service on the repositories of a scheduler, which finds the nodes of moved pods.
impl<C: Clock + Default + 'static> From<PodScheduler> for SelfHealer<C> {
    fn from(scheduler: PodScheduler) -> Self {
        let clock = Arc::new(C::default());
        SelfHealer {
            scheduler,
            healer: Arc::new(DefaultHealer),
            clock,
            state: Mutex::default(),
            default_clock: PhantomData,
        }
    }
}

impl<C> SelfHealer<C> {
    /// Replaces the built-in decisions.
    #[must_use]
    pub fn with_healer(self, healer: Arc<dyn ports::SelfHealer>) -> Self {
        SelfHealer { healer, ..self }
    }

    /// Replaces the clock.
    #[must_use]
    pub fn with_clock(self, clock: Arc<dyn Clock>) -> Self {
        SelfHealer { clock, ..self }
    }

    /// Acts on a finding, and returns the actions. A finding that is out of date has none, nor has a node
    /// while the eviction rate holds it back.
    ///
    /// # Errors
    /// When a repository fails. The actions before that stay.
    pub async fn heal(&self, finding: &Finding) -> Result<Vec<HealingEvent>, RepositoryError> {
        let mut state = self.state.lock().await;
        match finding {
            Finding::Pod { pod, uid, restarts: seen, container, reason } => {
                let found = self.scheduler.pods.find(&pod.namespace, &pod.name).await?;
                match found
                    .filter(|pod| pod.is_active() && pod.metadata.uid == *uid && restarts(pod, container) == *seen)
                {
                    Some(pod) => self.heal_pod(&mut state, pod, container, reason).await,
                    None => Ok(Vec::new()),
                }
            }
            Finding::Node(node) => self.evacuate(&mut state, node).await,
        }
    }

    /// Returns the last `limit` actions, oldest first. The service keeps 1,000.
    pub async fn healing_events(&self, limit: usize) -> Vec<HealingEvent> {
        let events = &self.state.lock().await.events;
        events.iter().skip(events.len().saturating_sub(limit)).cloned().collect()
    }

    async fn heal_pod(
        &self,
        state: &mut State,
        pod: Arc<Pod>,
        container: &Str,
        problem: &str,
    ) -> Result<Vec<HealingEvent>, RepositoryError> {
        let now = self.clock.now();
        let restart = restarts(&pod, container).saturating_add(1);
        let exit_code = exit_code(&pod, container).unwrap_or(KILLED);
        let failure = |restart| Failure { at: now, container: container.clone(), exit_code, restart };
        let failures: Vec<Failure> = (1..=restart.min(MAX_FAILURES)).map(failure).collect();
        let departures = pod.departures();
        let failed_on = departures.iter().filter(|it| it.failed).map(|it| &it.from).chain([&pod.spec.node_name]);
        let (_turn, nodes) = self.scheduler.view(&pod, &failed_on.cloned().collect::<Vec<_>>()).await?;
        let decision = self.healer.heal(&HealInput {
            pod: &pod,
            failures: &failures,
            departures: &departures,
            budget: &Ok(()),
            elsewhere: &|| self.scheduler.place(&pod, &nodes),
            now,
        });
        let mut healed = Pod::clone(&pod);
        let kind = match decision.remedy {
            Remedy::Restart if pod.spec.restart_policy != RestartPolicy::Never => {
                let status = ContainerStatus {
                    name: container.clone(),
                    restart_count: AlwaysI32(restart),
                    ..Default::default()
                };
                healed.status.phase = PodPhase::Pending;
                healed.status.conditions.retain(|it| !matches!(it.kind.as_str(), "Ready" | "ContainersReady"));
                let statuses = match is_init(&pod, container) {
                    true => &mut healed.status.init_container_statuses,
                    false => &mut healed.status.container_statuses,
                };
                statuses.retain(|other| other.name != *container);
                statuses.push(status);
                HealingKind::PodRestart
            }
            Remedy::Move(node) => {
                if let Some(obstacle) = obstacle(&pod, &node, &nodes) {
                    let obstacle = format!("the healer selected {obstacle}");
                    return Ok(vec![self.record(state, &pod, HealingKind::PodMove, problem, Err(obstacle))]);
                }
                self.relocate(&mut healed, node, true);
                HealingKind::PodMove
            }
            Remedy::Restart | Remedy::GiveUp => {
                healed.status.phase = PodPhase::Failed;
                HealingKind::PodFailure
            }
        };
        self.scheduler.pods.save(healed).await?;
        Ok(vec![self.record(state, &pod, kind, problem, Ok(decision.reason))])
    }

    async fn evacuate(&self, state: &mut State, node: &Str) -> Result<Vec<HealingEvent>, RepositoryError> {
        let nodes = self.scheduler.nodes.list(None).await?;
        if nodes.iter().any(|other| other.metadata.name == *node && !is_lost(other)) {
            return Ok(Vec::new());
        }
        let lost = nodes.iter().filter(|node| is_lost(node)).count();
        let rate = self.healer.pace(&ZoneHealth { nodes: nodes.len(), lost, all_lost: lost == nodes.len() });
        let now = self.clock.monotonic();
        let Some(interval) = rate.every.filter(|_| now >= state.next_evacuation) else { return Ok(Vec::new()) };
        let mut events = Vec::new();
        for pod in
            self.scheduler.pods.list(None).await?.iter().filter(|pod| pod.is_active() && pod.spec.node_name == *node)
        {
            let (_turn, others) = self.scheduler.view(pod, std::slice::from_ref(node)).await?;
            let placed = self.scheduler.place(pod, &others);
            if let Ok(other) = &placed {
                let mut moved = Pod::clone(pod);
                self.relocate(&mut moved, other.clone(), false);
                self.scheduler.pods.save(moved).await?;
                state.next_evacuation = now.saturating_add(interval);
            }
            let action = placed.map(|other| format!("moved to {other}"));
            events.push(self.record(state, pod, HealingKind::PodEvacuation, "its node is not ready", action));
        }
        Ok(events)
    }

    fn relocate(&self, pod: &mut Pod, to: Str, failed: bool) {
        let from = std::mem::replace(&mut pod.spec.node_name, to);
        pod.departs(Departure { at: self.clock.now(), from, failed });
        pod.status = PodStatus::default();
    }

    fn record(
        &self,
        state: &mut State,
        pod: &Pod,
        kind: HealingKind,
        problem: &str,
        action: Result<String, String>,
    ) -> HealingEvent {
        let meta = &pod.metadata;
        let timestamp = self.clock.now();
        let event = HealingEvent {
            event_id: format!("{}-{}-{}", meta.uid.0, meta.resource_version, timestamp.micros()).into(),
            timestamp,
            event_type: kind,
            pod_id: format!("{}/{}", meta.namespace, meta.name).into(),
            node_id: pod.spec.node_name.clone(),
            description: problem.into(),
            success: action.is_ok() && kind != HealingKind::PodFailure,
            action_taken: action.unwrap_or_else(|obstacle| obstacle).into(),
            metadata: [("uid".into(), meta.uid.0.clone())].into(),
        };
        if state.events.len() == MAX_HEALING_EVENTS {
            state.events.pop_front();
        }
        state.events.push_back(event.clone());
        event
    }
}

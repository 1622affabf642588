//! Schedules rebalancing and tracks the evicted pods. Rebalancing runs after changes, no more often
//! than configured, and only while no pod is ready to be scheduled.

use super::SchedulerCore;
use super::usage::UsageAverages;
use crate::supervision::catch;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, DeleteOptions, Write};
use steersman_application::scheduling::{Move, Rebalancing, rebalance};
use steersman_domain::usage::NodeUsage;
use steersman_domain::{Key, Kind, Lease, Pod, Resource, Stored, Uid};

/// Minimum time until the next run after a panic, which costs a new list of all objects.
const REST_AFTER_PANIC: Duration = Duration::from_secs(60);

/// State between two runs. Losing it costs one extra run, which may again evict as many pods as may
/// move at a time.
#[derive(Debug)]
pub(super) struct Rebalancer {
    settings: Rebalancing,
    /// Earliest next run, by the monotonic clock.
    earliest_run: Duration,
    /// Change counter of the cluster when no improvement was left; `None`: a run is needed.
    balanced_at: Option<u64>,
    /// Time of the next run even without changes.
    recheck_at: Option<Duration>,
    /// Evicted pods.
    moving: Vec<(Key, Uid)>,
    /// Usage of pods.
    averages: UsageAverages,
}

impl Rebalancer {
    pub(super) fn new(settings: Rebalancing) -> Self {
        Rebalancer {
            settings,
            earliest_run: Duration::ZERO,
            balanced_at: None,
            recheck_at: None,
            moving: Vec::new(),
            averages: UsageAverages::default(),
        }
    }

    /// Requests a run after a change of a disruption budget.
    pub(super) fn request_run(&mut self) {
        self.balanced_at = None;
    }

    /// Returns the time of the next run for this change counter; `None`: after the next change.
    pub(super) fn next_run(&self, changes: u64) -> Option<Duration> {
        if self.balanced_at == Some(changes) { self.recheck_at } else { Some(self.earliest_run) }
    }
}

/// Returns the eviction of a pod, subject to its disruption budgets.
pub(super) fn eviction(step: &Move) -> Write {
    let options = DeleteOptions { uid: Some(step.pod.metadata.uid.clone()), ..DeleteOptions::default() };
    Write::Evict(step.pod.key(), options)
}

impl SchedulerCore {
    /// Enables rebalancing with these settings; `None` disables it.
    #[must_use]
    pub fn rebalancing(mut self, settings: Option<Rebalancing>) -> Self {
        self.rebalancer = settings.map(Rebalancer::new);
        self
    }

    /// Applies the pod usage in a node's heartbeat.
    pub(super) fn put_heartbeat(&mut self, lease: &Lease) {
        let Some(rebalancer) = &mut self.rebalancer else { return };
        let (node, Some(usage)) = (&lease.metadata.name, NodeUsage::of(lease)) else { return };
        let nodes = &mut self.nodes;
        let mut keys = BTreeMap::new();
        for pod in &usage.pods {
            keys.insert(pod.uid.clone(), Key::new(Kind::Pod, &pod.namespace, &pod.name));
        }
        let owner = |uid: &Uid| {
            let pod = nodes.bound(keys.get(uid)?).filter(|pod| pod.metadata.uid == *uid)?;
            pod.metadata.controller().map(|owner| owner.uid.clone())
        };
        for (uid, used) in rebalancer.averages.record(node, &usage, owner) {
            if let Some(key) = keys.get(&uid) {
                nodes.put_usage(key, &uid, used);
            }
        }
    }

    /// Estimates the usage of a new or changed pod from other pods of its owner, until it is
    /// measured.
    pub(super) fn estimate_usage(&mut self, pod: &Pod) {
        let Some(Rebalancer { averages, .. }) = &self.rebalancer else { return };
        let measured = averages.of_pod(&pod.spec.node_name, &pod.metadata.uid);
        let of_owner = || averages.of_owner(&pod.metadata.controller()?.uid);
        if let Some(expected) = measured.or_else(of_owner) {
            self.nodes.put_usage(&pod.key(), &pod.metadata.uid, expected);
        }
    }

    /// Drops the usage of a removed node.
    pub(super) fn forget_usage(&mut self, node: &str) {
        if let Some(rebalancer) = &mut self.rebalancer {
            rebalancer.averages.remove_node(node);
        }
    }

    /// Returns the pods to evict now, because they would be placed better elsewhere.
    pub fn moves(&mut self) -> Vec<Move> {
        let now = self.clock.monotonic();
        let changes = self.nodes.changes();
        let Some(rebalancer) = &mut self.rebalancer else { return Vec::new() };
        if rebalancer.next_run(changes).is_none_or(|at| at > now) || !self.queue.is_idle() || self.is_damaged {
            return Vec::new();
        }
        let nodes = &mut self.nodes;
        let time = self.clock.now();
        // A pod that should have terminated long ago does not block others.
        rebalancer.moving.retain(|(key, uid)| {
            let pod = nodes.bound(key).filter(|pod| pod.metadata.uid == *uid);
            pod.is_some_and(|pod| pod.metadata.deletion_timestamp.is_none_or(|until| until >= time))
        });
        let slots = rebalancer.settings.at_once.saturating_sub(rebalancer.moving.len());
        let plan = match catch(|| rebalance(nodes, (&self.context, &rebalancer.settings), slots, time)) {
            Ok(plan) => plan,
            Err(panic) => {
                tracing::error!(%panic, "a filter or a score panicked while rebalancing");
                rebalancer.earliest_run = now + rebalancer.settings.rest.max(REST_AFTER_PANIC);
                rebalancer.request_run();
                self.is_damaged = true;
                return Vec::new();
            }
        };
        rebalancer.earliest_run = now + rebalancer.settings.rest;
        rebalancer.recheck_at = plan.look_again.map(|after| (now + after).max(rebalancer.earliest_run));
        // The moving pods will change the cluster when they terminate.
        rebalancer.balanced_at = plan.moves.is_empty().then_some(changes);
        for step in &plan.moves {
            nodes.set_terminating(&step.pod.key(), true);
            rebalancer.moving.push((step.pod.key(), step.pod.metadata.uid.clone()));
        }
        plan.moves
    }

    /// Applies the results of the evictions. Returns the events to record.
    pub fn moved(&mut self, moves: &[Move], results: &[Result<Arc<Stored>, ApiError>]) -> Vec<Write> {
        let mut events = Vec::new();
        let now = self.clock.now();
        for (step, result) in moves.iter().zip(results) {
            let key = step.pod.key();
            let node = Key::cluster(Kind::Node, &step.from);
            match result {
                Ok(stored) => {
                    self.put_deleted(stored);
                    let message = format!("Evicted for rebalancing: {}, where it would be scheduled now", step.why);
                    self.records.record_move(&key, message.clone(), now);
                    self.records.record_move(
                        &node,
                        format!(
                            "{key} is evicted for rebalancing: {}, where it would be \
                        scheduled now",
                            step.why
                        ),
                        now,
                    );
                    events.push(self.event(&step.pod, "Normal", "Rebalanced", message));
                }
                Err(error) => {
                    self.nodes.set_terminating(&key, false);
                    if let Some(rebalancer) = &mut self.rebalancer {
                        rebalancer.moving.retain(|(moving, _)| *moving != key);
                    }
                    self.records.record_move(
                        &node,
                        format!(
                            "{key} would be rebalanced, but its eviction was rejected: \
                        {error}"
                        ),
                        now,
                    );
                }
            }
        }
        events
    }
}

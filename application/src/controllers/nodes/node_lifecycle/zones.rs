//! Eviction rate limiter per zone, with the rates of the healer. Zones follow from the labels of
//! nodes; nodes without them form one zone.

use super::is_lost;
use crate::snapshot::Snapshot;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::ports::{EvictionRate, SelfHealer, ZoneHealth};
use steersman_domain::{Node, Revision, Str};

const REGION: &str = "topology.kubernetes.io/region";
const ZONE: &str = "topology.kubernetes.io/zone";

/// Region and zone.
type Zone = (Str, Str);

/// The zones of a cluster.
#[derive(Debug, Default)]
pub(super) struct Zones {
    /// Counted once per snapshot, because after a mass failure every node needs it.
    health: Option<(Revision, BTreeMap<Zone, ZoneHealth>)>,
    /// Last node of each zone whose evictions started, with the monotonic time.
    last: BTreeMap<Zone, (Str, Duration)>,
}

/// The limiter's decision for a lost node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct EvictionPermit {
    /// True if evictions may start, now or after `wait`; `false`: they are suspended.
    pub(super) is_allowed: bool,
    /// Time until evictions may start; zero: now.
    pub(super) wait: Duration,
    /// The reason.
    pub(super) reason: String,
}

fn zone(node: &Node) -> Zone {
    let label = |key| node.metadata.labels.get(key).cloned().unwrap_or_default();
    (label(REGION), label(ZONE))
}

fn count(snapshot: &Snapshot) -> BTreeMap<Zone, ZoneHealth> {
    let mut zones = BTreeMap::<Zone, ZoneHealth>::new();
    for node in snapshot.all::<Node>() {
        let counted = zones.entry(zone(node)).or_insert(ZoneHealth { nodes: 0, lost: 0, all_lost: true });
        counted.nodes += 1;
        counted.lost += usize::from(is_lost(node));
    }
    let all_lost = zones.values().all(|zone| zone.lost == zone.nodes);
    zones.values_mut().for_each(|zone| zone.all_lost = all_lost);
    zones
}

impl Zones {
    /// Returns whether evictions from a lost node may start.
    pub(super) fn permit(
        &mut self,
        snapshot: &Snapshot,
        node: &Node,
        healer: &dyn SelfHealer,
        now: Duration,
    ) -> EvictionPermit {
        if self.health.as_ref().is_none_or(|(revision, _)| *revision != snapshot.revision()) {
            self.health = Some((snapshot.revision(), count(snapshot)));
        }
        let key = zone(node);
        let health = self.health.as_ref().and_then(|(_, zones)| zones.get(&key)).copied();
        let health = health.unwrap_or(ZoneHealth { nodes: 1, lost: 1, all_lost: true });
        let EvictionRate { every, reason } = healer.pace(&health);
        let Some(every) = every else { return EvictionPermit { is_allowed: false, wait: Duration::ZERO, reason } };
        let wait = match self.last.get(&key) {
            Some((last, at)) if *last != node.metadata.name => (*at + every).saturating_sub(now),
            Some(_) | None => Duration::ZERO,
        };
        EvictionPermit { is_allowed: true, wait, reason }
    }

    /// Records that evictions from a node have started.
    pub(super) fn record_eviction(&mut self, node: &Node, now: Duration) {
        self.last.insert(zone(node), (node.metadata.name.clone(), now));
    }
}

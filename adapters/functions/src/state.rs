//! The state of a function runtime: its pods, runs, addresses and subscribers.

use super::activity::Activity;
use super::log::Log;
use super::slot::Slot;
use super::volumes::Volumes;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::AddressRange;
use steersman_domain::ports::{ContainerRecord, RuntimeEvent, SandboxSpec, SpawnHandle};
use steersman_domain::{Str, Uid};
use tokio::sync::{mpsc, watch};

/// Number of attempts per container whose logs are kept: the current and the previous one.
const MAX_LOGS: usize = 2;

pub(crate) struct Container {
    pub(crate) record: ContainerRecord,
    /// Name of the function.
    pub(crate) function: Str,
    pub(crate) activity: Arc<Activity>,
    pub(crate) stop: watch::Sender<bool>,
    pub(crate) ended: watch::Sender<bool>,
    /// Maximum time without progress. `None`: no limit.
    pub(crate) hang_after: Option<Duration>,
    /// Ends the function when dropped. A blocking function's thread continues.
    pub(crate) task: Option<SpawnHandle>,
    pub(crate) blocking: bool,
    /// Logs of the last runs, by attempt.
    pub(crate) logs: Vec<(u32, Arc<Log>)>,
}

pub(crate) struct Sandbox {
    pub(crate) spec: SandboxSpec,
    pub(crate) ip: Ipv4Addr,
    pub(crate) slot: Arc<Slot>,
    pub(crate) volumes: Volumes,
    pub(crate) containers: Vec<Container>,
    pub(crate) released: bool,
    /// Ends the pod when its lease expires.
    pub(crate) lease: Option<SpawnHandle>,
}

impl Sandbox {
    pub(crate) fn find(&mut self, name: &str) -> Option<&mut Container> {
        self.containers.iter_mut().find(|c| c.record.name == name)
    }

    /// Adds a new run, and keeps the log of the previous one.
    pub(crate) fn put(&mut self, mut new: Container) {
        match self.find(&new.record.name) {
            None => self.containers.push(new),
            Some(existing) => {
                new.logs.splice(0..0, std::mem::take(&mut existing.logs));
                let surplus = new.logs.len().saturating_sub(MAX_LOGS);
                new.logs.drain(..surplus);
                *existing = new;
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) sandboxes: BTreeMap<Uid, Sandbox>,
    /// Addresses in use, as offsets from the first.
    pub(crate) used_addresses: BTreeSet<u32>,
    pub(crate) next_address: u32,
    /// Unbounded, since every event must be delivered. There is one event per container exit, and
    /// each container runs once at a time.
    pub(crate) subscribers: Vec<mpsc::UnboundedSender<RuntimeEvent>>,
    pub(crate) watchdog: Option<SpawnHandle>,
    /// Totals of the ended runs, by function.
    pub(crate) ended_totals: BTreeMap<Str, RunTotals>,
}

/// Totals of a function's runs.
#[derive(Clone, Copy, Default)]
pub(crate) struct RunTotals {
    pub(crate) messages: u64,
    pub(crate) busy_nanos: u64,
}

impl RunTotals {
    pub(crate) fn add(&mut self, activity: &Activity) {
        self.messages += activity.taken();
        self.busy_nanos += activity.busy();
    }
}

impl State {
    pub(crate) fn publish(&mut self, event: RuntimeEvent) {
        self.subscribers.retain(|s| s.send(event.clone()).is_ok());
    }

    pub(crate) fn allocate_address(&mut self, AddressRange { first, count }: AddressRange) -> Option<Ipv4Addr> {
        let free = (0..count)
            .map(|step| (self.next_address + step) % count.max(1))
            .find(|at| !self.used_addresses.contains(at))?;
        self.used_addresses.insert(free);
        self.next_address = free + 1;
        Some(Ipv4Addr::from(u32::from(first) + free))
    }
}

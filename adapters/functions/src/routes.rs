//! The state of the switchboard: the mailboxes of pods and the endpoints of Services, by namespace and
//! name.

use super::deadlines::Deadlines;
use super::failures::Failures;
use super::slot::Slot;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use steersman_domain::Str;
use steersman_domain::ports::{Clock, Entropy, Recipient, Spawner};

/// From this number on, unused names are removed whenever the number of names has doubled.
const MIN_SWEEP_SIZE: usize = 256;

/// The load balancing of a Service among its ready endpoints.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Balance {
    /// In turn.
    #[default]
    RoundRobin,
    /// Random, from the host's random number generator.
    Random,
    /// The endpoint with the fewest messages in its mailbox.
    LeastLoaded,
}

impl Balance {
    /// Parses `round-robin`, `random` or `least-loaded`.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "round-robin" => Some(Balance::RoundRobin),
            "random" => Some(Balance::Random),
            "least-loaded" => Some(Balance::LeastLoaded),
            _ => None,
        }
    }
}

pub(crate) type Endpoints = Arc<[Arc<Slot>]>;

/// A Service and its endpoints.
pub(crate) struct Route {
    pub(crate) recipient: Recipient,
    /// Unique number of the Service, from 1.
    pub(crate) number: u32,
    /// `None`: the Service does not exist.
    pub(crate) endpoints: RwLock<Option<(Balance, Endpoints)>>,
    pub(crate) next: AtomicUsize,
}

type ByName<T> = HashMap<Str, HashMap<Str, Arc<T>>>;

/// The state of a switchboard: all mailboxes and Services by name, and what sending to them needs.
pub(crate) struct Routes {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) deadlines: Arc<Deadlines>,
    pods: RwLock<ByName<Slot>>,
    services: RwLock<ByName<Route>>,
    /// The last assigned Service number.
    last_number: AtomicU32,
    pub(crate) failures: Failures,
}

fn find<T>(map: &ByName<T>, to: &Recipient) -> Option<Arc<T>> {
    map.get(to.namespace.as_str())?.get(to.name.as_str()).cloned()
}

fn find_or_insert<T>(
    map: &RwLock<ByName<T>>,
    to: &Recipient,
    new: impl FnOnce() -> T,
    needed: impl Fn(&T) -> bool,
) -> Arc<T> {
    if let Some(known) = find(&map.read(), to) {
        return known;
    }
    let mut map = map.write();
    let names = map.entry(to.namespace.clone()).or_default();
    let entry = names.entry(to.name.clone()).or_insert_with(|| Arc::new(new())).clone();
    if names.len() >= MIN_SWEEP_SIZE && names.len().is_power_of_two() {
        names.retain(|_, value| Arc::strong_count(value) > 1 || needed(value));
    }
    entry
}

impl Routes {
    pub(crate) fn new(clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>, spawner: Arc<dyn Spawner>) -> Self {
        let deadlines = Deadlines::new(clock.clone(), spawner);
        let pods = RwLock::default();
        let services = RwLock::default();
        let last_number = AtomicU32::new(0);
        let failures = Failures::default();
        Routes { clock, entropy, deadlines, pods, services, last_number, failures }
    }

    /// Returns the mailbox of a pod name, and adds the name if it is unknown.
    pub(crate) fn slot(&self, recipient: &Recipient) -> Arc<Slot> {
        find_or_insert(&self.pods, recipient, || Slot::new(recipient.clone()), Slot::has_sandbox)
    }

    /// Returns the mailbox of a known pod name.
    pub(crate) fn find_slot(&self, recipient: &Recipient) -> Option<Arc<Slot>> {
        find(&self.pods.read(), recipient)
    }

    /// Returns a Service by name, and adds the name if it is unknown.
    pub(crate) fn route(&self, recipient: &Recipient) -> Arc<Route> {
        let new = || Route {
            recipient: recipient.clone(),
            number: self.last_number.fetch_add(1, Ordering::Relaxed).wrapping_add(1),
            endpoints: RwLock::default(),
            next: AtomicUsize::new(0),
        };
        find_or_insert(&self.services, recipient, new, |route| route.endpoints.read().is_some())
    }

    /// Returns a Service by its known name.
    pub(crate) fn find_route(&self, recipient: &Recipient) -> Option<Arc<Route>> {
        find(&self.services.read(), recipient)
    }

    /// Returns a Service by its number.
    pub(crate) fn route_by_number(&self, number: u32) -> Option<Arc<Route>> {
        let services = self.services.read();
        services.values().flat_map(HashMap::values).find(|route| route.number == number).cloned()
    }
}

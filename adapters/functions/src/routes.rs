//! The state of the switchboard: the mailboxes of pods and the endpoints of Services, by namespace and
//! name.

use super::by_name::ByName;
use super::deadlines::Deadlines;
use super::failures::Failures;
use super::slot::Slot;
use parking_lot::RwLock;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use steersman_domain::ports::{Clock, Entropy, Recipient, Spawner};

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

/// The state of a switchboard: all mailboxes and Services by name, and what sending to them needs.
pub(crate) struct Routes {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) deadlines: Arc<Deadlines>,
    pods: ByName<Slot>,
    services: ByName<Route>,
    /// The last assigned Service number.
    last_number: AtomicU32,
    pub(crate) failures: Failures,
}

impl Routes {
    pub(crate) fn new(clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>, spawner: Arc<dyn Spawner>) -> Self {
        let deadlines = Deadlines::new(clock.clone(), spawner);
        let pods = ByName::new(Slot::has_sandbox);
        let services = ByName::new(|route: &Route| route.endpoints.read().is_some());
        let last_number = AtomicU32::new(0);
        let failures = Failures::default();
        Routes { clock, entropy, deadlines, pods, services, last_number, failures }
    }

    /// Returns the mailbox of a pod name, and adds the name if it is unknown.
    pub(crate) fn slot(&self, recipient: &Recipient) -> Arc<Slot> {
        self.pods.find_or_insert(recipient, || Slot::new(recipient.clone()))
    }

    /// Returns the mailbox of a known pod name.
    pub(crate) fn find_slot(&self, recipient: &Recipient) -> Option<Arc<Slot>> {
        self.pods.find(recipient)
    }

    /// Returns a Service by name, and adds the name if it is unknown.
    pub(crate) fn route(&self, recipient: &Recipient) -> Arc<Route> {
        let new = || Route {
            recipient: recipient.clone(),
            number: self.last_number.fetch_add(1, Ordering::Relaxed).wrapping_add(1),
            endpoints: RwLock::default(),
            next: AtomicUsize::new(0),
        };
        self.services.find_or_insert(recipient, new)
    }

    /// Returns a Service by its known name.
    pub(crate) fn find_route(&self, recipient: &Recipient) -> Option<Arc<Route>> {
        self.services.find(recipient)
    }

    /// Returns a Service by its number.
    pub(crate) fn route_by_number(&self, number: u32) -> Option<Arc<Route>> {
        self.services.search(|route| route.number == number)
    }
}

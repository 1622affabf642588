//! Announces pool addresses on the LAN. The rules are in `steersman_application::network::services::election`.
//!
//! The service loop publishes the [`Candidacies`]. `speaker` takes part in the elections over ARP, and `status` checks the
//! contact with the API and writes the results to the Services. They are separate so that a hanging API request never
//! delays an ARP reply.

mod speaker;
mod status;

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::Client;
use steersman_application::network::services::Standing;
use steersman_application::network::services::election::{Contact, Fitness};
use steersman_domain::ports::{Clock, Entropy};
use steersman_domain::{Service, Str};
use tokio::sync::watch;

/// What this host knows about a pool address.
#[derive(Clone, Debug, Default)]
pub(crate) struct Candidacy {
    pub(crate) services: Vec<Arc<Service>>,
    /// Whether this host can serve the address right now.
    pub(crate) is_eligible: bool,
    /// True if a Service on this address has no pod that this host can reach.
    pub(crate) is_cut_off: bool,
    /// Why the host's firewall blocks the address, and the remedy.
    pub(crate) firewall_obstacle: Option<String>,
}

impl Candidacy {
    fn fitness(&self) -> Fitness {
        if !self.is_eligible {
            Fitness::Ineligible
        } else if self.is_cut_off || self.firewall_obstacle.is_some() {
            Fitness::Impaired
        } else {
            Fitness::Healthy
        }
    }
}

pub(crate) type Candidacies = BTreeMap<Ipv4Addr, Candidacy>;

pub(crate) struct Announcer {
    pub(crate) node: Str,
    /// False without root or without the routed network.
    pub(crate) is_privileged: bool,
    pub(crate) candidacies: watch::Receiver<Candidacies>,
    /// Gets the addresses that this host has won.
    pub(crate) owned: watch::Sender<BTreeSet<Ipv4Addr>>,
    pub(crate) client: Arc<dyn Client>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
}

/// The state that `speaker` and `status` share.
struct Shared {
    contact: Contact,
    standings: BTreeMap<Ipv4Addr, Standing>,
}

impl Announcer {
    /// Runs until the service loop ends. It has no sockets or timers while no Service has a pool address.
    pub(crate) async fn run(self) {
        let mut candidacies = self.candidacies.clone();
        while candidacies.wait_for(|all| !all.is_empty()).await.is_ok() {
            let shared =
                Mutex::new(Shared { contact: Contact::new(self.clock.monotonic()), standings: BTreeMap::new() });
            tokio::select! {
                _ = candidacies.wait_for(BTreeMap::is_empty) => {}
                () = speaker::run(&self, &shared) => {}
                () = status::run(&self, &shared) => {}
            }
            crate::publish(&self.owned, BTreeSet::new());
        }
    }
}

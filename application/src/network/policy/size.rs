//! The limits of one NetworkPolicy.
//!
//! Each port becomes a rule in the filter of every selected pod, and each selector gets EndpointSlices in
//! `kube-system`, where no quota of the policy's namespace counts them.

use super::spec::{list, selectors};
use serde_json::Value;
use steersman_domain::Object;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::NETWORK_POLICY;

/// The most ports in all rules of a policy.
const MAX_PORTS: usize = 1000;
/// The most selectors that the server resolves for a policy.
const MAX_SELECTORS: usize = 500;
/// A longer selector counts as several, since it is copied for each named port of an egress rule.
const SELECTOR_BYTES: usize = 1000;

/// The limit that a policy exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TooLarge {
    /// It has this many ports.
    #[error("its rules have {0} ports, and Steersman's limit is {MAX_PORTS}; a rule without ports counts as one port")]
    Ports(usize),
    /// It has this many selectors.
    #[error(
        "its rules have {0} selectors, and Steersman's limit is {MAX_SELECTORS}; a selector counts once per \
         {SELECTOR_BYTES} bytes, and again for each named port of an egress rule"
    )]
    Selectors(usize),
}

impl TooLarge {
    /// The reason of Events and findings about a stored policy.
    pub const REASON: &str = "PolicyTooLarge";

    /// Returns the limit that an object exceeds, if it is a NetworkPolicy.
    pub fn of(object: &Object) -> Option<TooLarge> {
        let policy = Dynamic::of(object)?;
        if NETWORK_POLICY.contains(&object.key()) { TooLarge::of_spec(&policy.value()["spec"]) } else { None }
    }

    pub(super) fn of_spec(spec: &Value) -> Option<TooLarge> {
        let mut port_count = 0;
        for rule in list(&spec["ingress"]).iter().chain(list(&spec["egress"])) {
            port_count += list(&rule["ports"]).len().max(1);
        }
        if port_count > MAX_PORTS {
            return Some(TooLarge::Ports(port_count));
        }
        let of_ingress = list(&spec["ingress"]).iter().map(|rule| count_selectors(&rule["from"]));
        let selector_count: usize = of_ingress.chain(list(&spec["egress"]).iter().map(count_egress_selectors)).sum();
        (selector_count > MAX_SELECTORS).then_some(TooLarge::Selectors(selector_count))
    }

    /// Returns how to get below the limit.
    pub fn remedy(self) -> &'static str {
        match self {
            TooLarge::Ports(_) => "Combine ports into ranges with endPort, or split the policy.",
            TooLarge::Selectors(_) => "Select the peers by a common label, or split the policy.",
        }
    }

    /// Returns what the limit does to a policy that is already stored.
    pub fn consequence(self) -> String {
        format!("the policy isolates its pods and allows no traffic, because {self}")
    }
}

fn count_selectors(peers: &Value) -> usize {
    selectors(list(peers)).map(|peer| peer.to_string().len().div_ceil(SELECTOR_BYTES)).sum()
}

/// A named port is looked up for each selector, and once more for the other peers.
fn count_egress_selectors(rule: &Value) -> usize {
    let named_ports = list(&rule["ports"]).iter().filter(|entry| entry["port"].is_string()).count();
    count_selectors(&rule["to"]) * (named_ports + 1) + named_ports
}

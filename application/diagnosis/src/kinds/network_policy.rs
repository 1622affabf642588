//! The selectors of NetworkPolicies.

use serde::Deserialize;
use serde::de::IgnoredAny;
use steersman_domain::LabelSelector;
use steersman_domain::views::if_valid;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NetworkPolicySpec {
    #[serde(deserialize_with = "if_valid")]
    pub(crate) pod_selector: Option<LabelSelector>,
    ingress: Vec<Rule>,
    egress: Vec<Rule>,
}

impl NetworkPolicySpec {
    pub(crate) fn has_rules(&self, is_egress: bool) -> bool {
        if is_egress { !self.egress.is_empty() } else { !self.ingress.is_empty() }
    }

    /// Returns the selectors of the rules that select pods in the policy's own namespace.
    pub(crate) fn local_peers(&self) -> impl Iterator<Item = &LabelSelector> {
        let sources = self.ingress.iter().flat_map(|rule| &rule.from);
        let destinations = self.egress.iter().flat_map(|rule| &rule.to);
        let local = sources.chain(destinations).filter(|peer| peer.namespace_selector.is_none());
        local.filter_map(|peer| peer.pod_selector.as_ref())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    from: Vec<Peer>,
    to: Vec<Peer>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Peer {
    #[serde(deserialize_with = "if_valid")]
    pod_selector: Option<LabelSelector>,
    namespace_selector: Option<IgnoredAny>,
}

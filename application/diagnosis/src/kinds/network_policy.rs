//! The selectors of NetworkPolicies.

use super::{lenient, lenient_list};
use serde::Deserialize;
use serde::de::IgnoredAny;
use steersman_domain::LabelSelector;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NetworkPolicy {
    #[serde(deserialize_with = "lenient")]
    pub(crate) spec: NetworkPolicySpec,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NetworkPolicySpec {
    #[serde(deserialize_with = "lenient")]
    pub(crate) pod_selector: Option<LabelSelector>,
    #[serde(deserialize_with = "lenient_list")]
    ingress: Vec<IngressRule>,
    #[serde(deserialize_with = "lenient_list")]
    egress: Vec<EgressRule>,
}

impl NetworkPolicySpec {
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
struct IngressRule {
    #[serde(deserialize_with = "lenient_list")]
    from: Vec<Peer>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct EgressRule {
    #[serde(deserialize_with = "lenient_list")]
    to: Vec<Peer>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Peer {
    #[serde(deserialize_with = "lenient")]
    pod_selector: Option<LabelSelector>,
    #[serde(deserialize_with = "lenient")]
    namespace_selector: Option<IgnoredAny>,
}

//! Reads the outcomes of each Service's requests from the metrics of the gateways.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use steersman_application::releases::GatewayCounts;
use steersman_application::traffic::{FailedRequest, Outcome};
use steersman_domain::ports::{Labels, Series, Value};

const TOTAL: &str = "steersman_gateway_service_outcomes";
const RECENT: &str = "steersman_gateway_service_recent_outcomes";
const OUTAGE: &str = "steersman_gateway_service_outage_requests";
const LAST_FAILURE: &str = "steersman_gateway_service_last_failure";
pub(super) const FAMILIES: [&str; 4] = [TOTAL, RECENT, OUTAGE, LAST_FAILURE];

/// The requests that one route has sent to one Service, at one gateway.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FlowCounts {
    pub(super) counts: GatewayCounts,
    /// The regressed and unanswered requests that came in a run without any success.
    pub(super) outage: u64,
}

impl FlowCounts {
    /// Returns the status of the recent failures, if they are mostly an outage without a 5xx.
    pub(super) fn outage_status(&self) -> Option<u16> {
        let GatewayCounts { recent, examples, .. } = &self.counts;
        let (outcome, example) = examples.iter().max_by_key(|(outcome, _)| recent.of(**outcome))?;
        (self.outage > 0 && *outcome != Outcome::ServerError).then_some(example.status)
    }
}

/// The counts by route and node, and then by Service.
#[derive(Default)]
pub(super) struct Flows(BTreeMap<(String, String), BTreeMap<String, FlowCounts>>);

impl Flows {
    /// Returns the reader for one of the [`FAMILIES`].
    pub(super) fn reader_of<'a>(&'a mut self, family: &'a str) -> impl Series + 'a {
        FamilyReader { flows: self, family }
    }

    pub(super) fn take(&mut self, gateway: &(String, String)) -> BTreeMap<String, FlowCounts> {
        self.0.remove(gateway).unwrap_or_default()
    }
}

struct FamilyReader<'a> {
    flows: &'a mut Flows,
    family: &'a str,
}

impl Series for FamilyReader<'_> {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let Value::Count(value) = value else { return };
        let flow = self.flows.0.entry(gateway_of(labels)).or_default().entry(service_of(labels)).or_default();
        match (self.family, Outcome::of_label(label(labels, "outcome"))) {
            (OUTAGE, _) => flow.outage = flow.outage.saturating_add(value),
            (TOTAL, Some(outcome)) => flow.counts.total.record(outcome, value),
            (RECENT, Some(outcome)) => flow.counts.recent.record(outcome, value),
            (LAST_FAILURE, Some(outcome)) => {
                let status = value.try_into().unwrap_or_default();
                flow.counts.examples.insert(outcome, FailedRequest { status, path: label(labels, "path").to_owned() });
            }
            _ => {}
        }
    }
}

pub(super) fn label<'a>(labels: &Labels<'a>, wanted: &str) -> &'a str {
    labels.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value)
}

/// Returns the route of a series as `KIND/NAMESPACE/NAME`, and its node.
pub(super) fn gateway_of(labels: &Labels<'_>) -> (String, String) {
    (["kind", "namespace", "name"].map(|name| label(labels, name)).join("/"), label(labels, "node").to_owned())
}

/// Returns the Service of a series as `NAMESPACE/NAME`, or an empty text.
pub(super) fn service_of(labels: &Labels<'_>) -> String {
    match label(labels, "service") {
        "" => String::new(),
        name => format!("{}/{name}", label(labels, "service_namespace")),
    }
}

//! Picks the requests of each route from the metrics of the gateways, for `steer why`, releases and trends.

use super::node_metrics::NodeMetrics;
use super::outcomes::{self, FlowCounts, Flows, gateway_of, label, service_of};
use super::unmatched::{self, Streak, Streaks};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_application::releases::{self, Flow, GatewayCounts, RequestSample};
use steersman_application::traffic::{Outcome, Outcomes};
use steersman_application::trends::Reading;
use steersman_diagnosis::Unmatched;
use steersman_domain::Time;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Family, Labels, Meter as _, Page, Series, Value};

/// The metric that every gateway has for a route with requests.
const TOTAL: &str = "steersman_gateway_requests";
/// The same requests in the last few minutes. Requests without a route are not included.
const RECENT: &str = "steersman_gateway_recent_requests";
/// The total for each Service.
const BY_SERVICE: &str = "steersman_gateway_service_requests";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Count {
    /// The requests of the last minutes.
    pub(crate) requests: u64,
    pub(crate) failures: u64,
    /// The requests since the gateway started.
    #[serde(default)]
    total: releases::Count,
    #[serde(default)]
    is_delayed: bool,
    /// The same total by `NAMESPACE/NAME` of the Service; the empty name has the requests that have reached none.
    #[serde(default)]
    by_service: BTreeMap<String, releases::Count>,
    /// The outcomes of the same requests.
    #[serde(default)]
    flows: BTreeMap<String, FlowCounts>,
}

impl Count {
    /// Returns the status with which a Service's requests mostly fail, if that is not a 5xx.
    pub(crate) fn outage_status(&self, service: &str) -> Option<u16> {
        self.flows.get(service)?.outage_status()
    }

    /// Returns the requests of the last minutes for each Service, if the gateway reports outcomes.
    pub(crate) fn recent_requests_by_service(&self) -> impl Iterator<Item = (&str, u64)> {
        self.flows.iter().map(|(service, flow)| (service.as_str(), flow.counts.recent.requests()))
    }

    /// Returns the counts of each Service, or those of the whole route if the gateway reports no outcomes.
    fn into_flows(self) -> Vec<(String, GatewayCounts)> {
        let Count { requests, failures, total, is_delayed, flows, .. } = self;
        if flows.is_empty() {
            let [total, recent] = [total, releases::Count { requests, failures }].map(Outcomes::of_count);
            return vec![(String::new(), GatewayCounts { total, recent, is_delayed, ..GatewayCounts::default() })];
        }
        flows.into_iter().map(|(service, flow)| (service, GatewayCounts { is_delayed, ..flow.counts })).collect()
    }

    /// Returns the counter of each Service, or one for the whole route if the gateway names no Service. A request
    /// counts as failed if it got a 5xx, or was part of an outage.
    pub(crate) fn readings(self, route: &str, node: &str) -> impl Iterator<Item = Reading> {
        let Count { requests, failures, total, mut by_service, flows, .. } = self;
        if by_service.is_empty() {
            by_service.insert(String::new(), total);
        }
        by_service.into_iter().map(move |(service, mut total)| {
            let mut recent = releases::Count { requests, failures };
            if let Some(FlowCounts { counts, outage }) = flows.get(&service) {
                total.failures = total.failures.saturating_add(*outage);
                recent.failures += counts.recent.of(Outcome::Regressed) + counts.recent.of(Outcome::Unanswered);
            }
            Reading { route: route.into(), service, node: node.into(), total, recent }
        })
    }
}

/// The counts of one route by node. `None` means that the node reports a total but no recent requests.
pub(crate) type ByNode = BTreeMap<String, Option<Count>>;

/// The counts of all routes.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct RequestCounts {
    /// The keys have the form `KIND/NAMESPACE/NAME`.
    #[serde(flatten)]
    routes: BTreeMap<String, ByNode>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    unmatched: Vec<Streak>,
}

impl RequestCounts {
    /// Adds the counts of another server. A node that has just changed its server is known to both, and counts once:
    /// with the higher total, which is the later one.
    pub(crate) fn merge(&mut self, other: RequestCounts) {
        let total = |count: &Option<Count>| count.as_ref().map(|count| count.total.requests);
        self.unmatched.extend(other.unmatched);
        for (route, nodes) in other.routes {
            let known = self.routes.entry(route).or_default();
            for (node, count) in nodes {
                if known.get(&node).is_none_or(|known| total(known) <= total(&count)) {
                    known.insert(node, count);
                }
            }
        }
    }

    /// Returns the counters of all routes.
    pub(crate) fn readings(self) -> Vec<Reading> {
        let mut readings = Vec::new();
        for (route, nodes) in self.routes {
            for (node, count) in nodes {
                readings.extend(count.into_iter().flat_map(|count| count.readings(&route, &node)));
            }
        }
        readings
    }

    pub(crate) fn take(&mut self, route: &str) -> ByNode {
        self.routes.remove(route).unwrap_or_default()
    }

    /// Returns the hosts whose requests match no rule, by their routes.
    pub(crate) fn unmatched(&self, now: Time) -> BTreeMap<String, Vec<Unmatched>> {
        unmatched::join(&self.unmatched, &self.routes, now)
    }

    /// Reads the counts from a server's own meters, and from the metrics that its agents have pushed.
    pub(crate) fn read(meters: &Meters, agents: &NodeMetrics, now: Duration) -> Self {
        let mut own = Reader::default();
        meters.record().read(&mut own);
        let mut pushed = Reader { is_delayed: true, ..Reader::default() };
        agents.read(now, &mut pushed);
        let mut counts = pushed.finish();
        counts.merge(own.finish());
        counts
    }

    pub(crate) fn into_sample(self, is_partial: bool) -> RequestSample {
        let mut sample = RequestSample { is_partial, ..RequestSample::default() };
        for (route, nodes) in self.routes {
            for (node, count) in nodes {
                for (service, counts) in count.map(Count::into_flows).unwrap_or_default() {
                    sample
                        .flows
                        .entry(Flow { route: route.clone(), service })
                        .or_default()
                        .insert(node.clone(), counts);
                }
            }
        }
        sample
    }
}

/// The sums of one metric, by route and node, and then by Service.
#[derive(Default)]
struct Sums(BTreeMap<(String, String), BTreeMap<String, releases::Count>>);

fn sum_of(by_service: &BTreeMap<String, releases::Count>) -> releases::Count {
    let mut sum = releases::Count::default();
    by_service.values().for_each(|count| sum.add(*count));
    sum
}

#[derive(Default)]
struct Reader {
    total: Sums,
    recent: Sums,
    by_service: Sums,
    flows: Flows,
    unmatched: Streaks,
    is_delayed: bool,
}

impl Reader {
    fn finish(mut self) -> RequestCounts {
        let mut counts = RequestCounts { unmatched: self.unmatched.finish(), ..RequestCounts::default() };
        for (gateway, total) in self.total.0 {
            let count = self.recent.0.get(&gateway).map(sum_of).map(|recent| Count {
                requests: recent.requests,
                failures: recent.failures,
                total: sum_of(&total),
                is_delayed: self.is_delayed,
                by_service: self.by_service.0.remove(&gateway).unwrap_or_default(),
                flows: self.flows.take(&gateway),
            });
            let (route, node) = gateway;
            counts.routes.entry(route).or_default().insert(node, count);
        }
        counts
    }
}

impl Page for Reader {
    fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn Series)) {
        match family.name {
            TOTAL => series(&mut self.total),
            RECENT => series(&mut self.recent),
            BY_SERVICE => series(&mut self.by_service),
            unmatched::REQUESTS | unmatched::AGES => series(&mut self.unmatched),
            name if outcomes::FAMILIES.contains(&name) => series(&mut self.flows.reader_of(name)),
            _ => {}
        }
    }
}

impl Series for Sums {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let Value::Count(requests) = value else { return };
        let failures = if label(labels, "code") == "5xx" { requests } else { 0 };
        let of_gateway = self.0.entry(gateway_of(labels)).or_default();
        of_gateway.entry(service_of(labels)).or_default().add(releases::Count { requests, failures });
    }
}

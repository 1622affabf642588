//! Picks the recent requests of each route from the metrics of the gateways.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use steersman_domain::ports::{Family, Labels, Meter, Page, Series, Value};

/// The metric that every gateway has for a route with requests.
const TOTAL: &str = "steersman_gateway_requests";
/// The metric that the gateways of earlier releases lack.
const RECENT: &str = "steersman_gateway_recent_requests";

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Count {
    pub(crate) requests: u64,
    pub(crate) failures: u64,
}

/// The counts of one route by node. `None` stands for a node that has served the route, and does not report when.
pub(crate) type ByNode = BTreeMap<String, Option<Count>>;

/// The counts of all routes, by `KIND/NAMESPACE/NAME`.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct RequestCounts(BTreeMap<String, ByNode>);

impl RequestCounts {
    pub(crate) fn of(metrics: &dyn Meter) -> Self {
        let mut counts = RequestCounts::default();
        metrics.read(&mut counts);
        counts
    }

    /// Adds the counts of another server. A node that has just changed its server is known to both, and counts once.
    pub(crate) fn merge(&mut self, other: RequestCounts) {
        for (route, nodes) in other.0 {
            self.0.entry(route).or_default().extend(nodes);
        }
    }

    pub(crate) fn take(&mut self, route: &str) -> ByNode {
        self.0.remove(route).unwrap_or_default()
    }
}

impl Page for RequestCounts {
    fn family(&mut self, family: &Family<'_>, series: &mut dyn FnMut(&mut dyn Series)) {
        if family.name == TOTAL || family.name == RECENT {
            series(&mut Collector { counts: self, is_recent: family.name == RECENT });
        }
    }
}

struct Collector<'a> {
    counts: &'a mut RequestCounts,
    is_recent: bool,
}

impl Series for Collector<'_> {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let label = |wanted| labels.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value);
        let route = ["kind", "namespace", "name"].map(label).join("/");
        let of_node = self.counts.0.entry(route).or_default().entry(label("node").to_owned()).or_default();
        if self.is_recent
            && let Value::Count(requests) = value
        {
            let count = of_node.get_or_insert_default();
            count.requests = count.requests.saturating_add(requests);
            if label("code") == "5xx" {
                count.failures = requests;
            }
        }
    }
}

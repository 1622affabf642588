//! Picks the requests without a rule from the metrics of the gateways, and joins those of all nodes.

use super::request_counts::ByNode;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use steersman_diagnosis::{Unmatched, UnmatchedReason};
use steersman_domain::Time;
use steersman_domain::ports::{Labels, Series, Value};

/// The metrics of such requests.
pub(super) const REQUESTS: &str = "steersman_gateway_unmatched_requests";
pub(super) const AGES: &str = "steersman_gateway_unmatched_age_seconds";

/// A host name on one listener of one node.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Place {
    /// The route, as `KIND/NAMESPACE/NAME`.
    route: String,
    host: String,
    listener: String,
    node: String,
}

/// The requests in a row that have matched no rule at a place.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Streak {
    place: Place,
    state: UnmatchedReason,
    path: String,
    requests: u64,
    /// The ages of the first and of the last request in seconds, since the clocks of nodes differ.
    first_age: u32,
    last_age: u32,
}

/// The streaks in the series of both metrics.
#[derive(Default)]
pub(super) struct Streaks(BTreeMap<Place, Streak>);

impl Streaks {
    pub(super) fn finish(self) -> Vec<Streak> {
        self.0.into_values().collect()
    }
}

impl Series for Streaks {
    fn put(&mut self, labels: &Labels<'_>, value: Value<'_>) {
        let Value::Count(value) = value else { return };
        let label = |wanted| labels.iter().find(|(name, _)| *name == wanted).map_or("", |(_, value)| value);
        let place = Place {
            route: ["kind", "namespace", "name"].map(label).join("/"),
            host: label("host").to_owned(),
            listener: label("listener").to_owned(),
            node: label("node").to_owned(),
        };
        let streak = self.0.entry(place.clone()).or_insert_with(|| Streak { place, ..Streak::default() });
        let age = u32::try_from(value).unwrap_or(u32::MAX);
        match label("request") {
            "first" => streak.first_age = age,
            "last" => streak.last_age = age,
            _ => {
                streak.requests = value;
                streak.path = label("path").to_owned();
                streak.state = serde_json::from_value(label("state").into()).unwrap_or_default();
            }
        }
    }
}

/// Returns the hosts of each route whose requests no node has matched lately.
pub(super) fn join(
    streaks: &[Streak],
    counts: &BTreeMap<String, ByNode>,
    now: Time,
) -> BTreeMap<String, Vec<Unmatched>> {
    // A node that has just changed its server is known to both, and counts once.
    let distinct = Vec::from_iter(BTreeMap::from_iter(streaks.iter().map(|it| (&it.place, it))).into_values());
    let mut routes: BTreeMap<String, Vec<Unmatched>> = BTreeMap::new();
    for of_host in distinct.chunk_by(|a, b| a.place.route == b.place.route && a.place.host == b.place.host) {
        let route = &of_host[0].place.route;
        let nodes = counts.get(route).into_iter().flatten();
        let busy = nodes.filter(|(_, count)| count.as_ref().is_none_or(|count| count.requests > 0));
        if let Some(joined) = join_host(of_host, &busy.map(|(node, _)| node).collect(), now) {
            routes.entry(route.clone()).or_default().push(joined);
        }
    }
    routes
}

/// Joins the streaks of one host. `busy` has the nodes that have served its route in the last minutes.
fn join_host(streaks: &[&Streak], busy: &BTreeSet<&String>, now: Time) -> Option<Unmatched> {
    let worst = streaks.iter().max_by_key(|it| (it.state, !it.path.is_empty(), it.requests))?;
    // A busy node without a streak may be serving the host.
    if worst.state != UnmatchedReason::Lost && !busy.iter().all(|node| has_streak(streaks, node)) {
        return None;
    }
    // A busy node may have matched a request just before its own streak.
    let of_busy = streaks.iter().filter(|it| busy.contains(&it.place.node) && it.state < UnmatchedReason::Broken);
    let first_age = of_busy.map(|it| it.first_age).min().or_else(|| streaks.iter().map(|it| it.first_age).max())?;
    let last_age = streaks.iter().map(|it| it.last_age).min()?;
    let time = |age: u32| Time::from_secs(now.secs() - i64::from(age));
    Some(Unmatched {
        host: worst.place.host.as_str().into(),
        state: worst.state,
        requests: streaks.iter().map(|it| it.requests).fold(0, u64::saturating_add),
        path: worst.path.clone(),
        first: time(first_age),
        last: time(last_age),
    })
}

/// Returns true if one of the streaks is on this node.
fn has_streak(streaks: &[&Streak], node: &str) -> bool {
    streaks.iter().any(|it| it.place.node == node)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::request_counts::RequestCounts;
    use serde_json::json;

    fn streak(node: &str, state: UnmatchedReason, first_age: u32) -> Streak {
        let place = Place { route: "Ingress/default/shop".into(), node: node.into(), ..Place::default() };
        Streak { place, state, requests: 10, first_age, ..Streak::default() }
    }

    /// Returns the number of unmatched requests and the age of the first, if node `b` has this count of the route.
    fn joined(streaks: &[Streak], of_b: serde_json::Value) -> Option<(u64, i64)> {
        let counts = serde_json::from_value(json!({"Ingress/default/shop": {"b": of_b}})).unwrap();
        let site = join(streaks, &counts, Time::from_secs(100)).into_values().flatten().next()?;
        Some((site.requests, 100 - site.first.secs()))
    }

    #[test]
    fn a_node_that_may_serve_the_host_outweighs_the_others() {
        let served = |requests: u64| json!({"requests": requests, "failures": 0});
        let one = [streak("a", UnmatchedReason::Unused, 60), streak("a", UnmatchedReason::Unused, 60)];
        assert_eq!(joined(&one, served(0)), Some((10, 60)));
        assert_eq!(joined(&one, served(1)), None);
        assert_eq!(joined(&one, json!(null)), None, "a node that reports no recent requests");
        assert_eq!(
            joined(&[streak("a", UnmatchedReason::Unused, 60), streak("b", UnmatchedReason::Edited, 2)], served(1)),
            Some((20, 2))
        );
        assert_eq!(
            joined(&[streak("a", UnmatchedReason::Broken, 60), streak("b", UnmatchedReason::Broken, 2)], served(1)),
            Some((20, 60))
        );
        assert_eq!(joined(&[streak("a", UnmatchedReason::Lost, 60)], served(1)), Some((10, 60)));
    }

    #[test]
    fn the_streaks_are_sent_next_to_the_routes() {
        let mut text = json!({"Ingress/default/shop": {"a": null}});
        assert!(serde_json::from_value::<RequestCounts>(text.clone()).is_ok());
        text["unmatched"] = json!([streak("a", UnmatchedReason::Lost, 60)]);
        let counts: RequestCounts = serde_json::from_value(text.clone()).unwrap();
        assert_eq!(json!(counts), text);
    }
}

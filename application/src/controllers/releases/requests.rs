//! The requests of a release at the gateways, and the rule for a clear rise of errors.

use crate::releases::{Count, GatewayCounts, RequestSample};
use std::collections::BTreeMap;

/// Fewer failures than this may be an accident.
const MIN_FAILURES: u64 = 5;
/// The points by which the percentage of failures has to exceed that of the minutes before the release.
const MIN_RISE: u64 = 10;
/// The sample that follows the start of an observation may have been taken before it.
const FIRST_FRESH_SAMPLE: u64 = 2;

/// The requests since all pods have become ready. Earlier ones do not count, since a service with a volume has a gap
/// in every rollout.
#[derive(Debug)]
pub(super) struct Observation {
    first_sample: u64,
    /// The last totals by route and node. It is `None` until the first fresh sample.
    last: Option<BTreeMap<(String, String), Last>>,
    pub(super) seen: Count,
    pub(super) is_partial: bool,
}

#[derive(Clone, Copy, Debug)]
struct Last {
    total: Count,
    /// True while the totals may be older than the observation. The next report of an agent is then left out.
    is_stale: bool,
}

fn counts_of<'a>(
    sample: &'a RequestSample,
    routes: &'a [String],
) -> impl Iterator<Item = ((String, String), &'a GatewayCounts)> {
    let known = routes.iter().filter_map(|route| sample.routes.get_key_value(route));
    known.flat_map(|(route, nodes)| nodes.iter().map(|(node, counts)| ((route.clone(), node.clone()), counts)))
}

/// Returns the requests of the last minutes.
pub(super) fn recent(sample: &RequestSample, routes: &[String]) -> Count {
    let mut sum = Count::default();
    counts_of(sample, routes).for_each(|(_, counts)| sum.add(counts.recent));
    sum
}

impl Observation {
    /// Begins after the sample with this number.
    pub(super) fn after(number: u64) -> Self {
        Observation { first_sample: number + FIRST_FRESH_SAMPLE, last: None, seen: Count::default(), is_partial: false }
    }

    /// Returns whether any gateway has been asked.
    pub(super) fn has_samples(&self) -> bool {
        self.last.is_some()
    }

    /// Adds the requests since the last sample. A repeated sample adds nothing.
    pub(super) fn add(&mut self, number: u64, sample: &RequestSample, routes: &[String]) {
        if number < self.first_sample {
            return;
        }
        self.is_partial |= sample.is_partial;
        // A gateway that appears now has had no requests, unless its server has been silent.
        let is_from_zero = self.last.is_some() && !self.is_partial;
        let last = self.last.get_or_insert_default();
        for (gateway, counts) in counts_of(sample, routes) {
            let start = if is_from_zero { Count::default() } else { counts.total };
            let last = last.entry(gateway).or_insert(Last { total: start, is_stale: counts.is_delayed });
            if counts.total == last.total {
                continue;
            }
            // The totals of a gateway that has restarted are lower, and count from here.
            if !last.is_stale && counts.total.requests > last.total.requests {
                let requests = counts.total.requests - last.total.requests;
                self.seen.add(Count { requests, failures: counts.total.failures.saturating_sub(last.total.failures) });
            }
            *last = Last { total: counts.total, is_stale: false };
        }
    }

    /// Returns the cause of a failure, if the errors have clearly risen.
    pub(super) fn rise_above(&self, baseline: Count) -> Option<String> {
        let Count { requests, failures } = self.seen;
        let is_clear = failures >= MIN_FAILURES && percent(self.seen) >= percent(baseline) + MIN_RISE;
        is_clear.then(|| {
            let before = format!("{} of {} before the release", baseline.failures, baseline.requests);
            format!("{failures} of {requests} requests at the gateway got a status 5xx, against {before}")
        })
    }
}

/// Returns the percentage of failures. A few of them are no evidence that the site has been failing.
fn percent(count: Count) -> u64 {
    if count.failures < MIN_FAILURES {
        return 0;
    }
    count.failures.saturating_mul(100) / count.requests.max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes the totals of one gateway, which are pairs of requests and failures.
    fn observe(totals: &[[u64; 2]], is_delayed: bool) -> Observation {
        let routes = ["Ingress/shop/web".to_owned()];
        let mut observation = Observation::after(0);
        for (number, [requests, failures]) in (1..).zip(totals.iter().copied()) {
            let counts = GatewayCounts { total: Count { requests, failures }, is_delayed, ..GatewayCounts::default() };
            let nodes = BTreeMap::from([("n".to_owned(), counts)]);
            let both = [(routes[0].clone(), nodes.clone()), ("Ingress/shop/other".to_owned(), nodes)];
            observation.add(number, &RequestSample { routes: both.into(), is_partial: false }, &routes);
        }
        observation
    }

    #[test]
    fn the_gap_of_the_rollout_does_not_count_even_if_it_is_reported_late() {
        let live = observe(&[[100, 0], [120, 20], [150, 20]], false);
        assert_eq!(live.seen, Count { requests: 30, failures: 0 });
        let delayed = observe(&[[100, 0], [100, 0], [100, 0], [150, 20], [170, 21]], true);
        assert_eq!(delayed.seen, Count { requests: 20, failures: 1 });
    }

    #[test]
    fn a_gateway_that_restarts_counts_from_its_new_totals() {
        let observation = observe(&[[0, 0], [100, 50], [110, 50], [3, 0], [13, 1]], false);
        assert_eq!(observation.seen, Count { requests: 20, failures: 1 });
    }

    #[test]
    fn only_a_clear_rise_fails_a_release() {
        for (seen, [requests, failures], is_failure) in [
            ([4, 4], [100, 0], false),
            ([5, 5], [0, 0], true),
            ([5, 5], [2, 2], true),
            ([100, 9], [100, 0], false),
            ([100, 10], [100, 0], true),
            ([100, 35], [100, 30], false),
            ([100, 40], [100, 30], true),
        ] {
            let rise = observe(&[[0, 0], [0, 0], seen], false).rise_above(Count { requests, failures });
            assert_eq!(rise.is_some(), is_failure, "{seen:?} after {failures} of {requests}");
        }
    }
}

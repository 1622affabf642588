//! Compares the visitors' requests during a release with those before it.

use crate::releases::{Flow, GatewayCounts, RequestSample};
use crate::traffic::{ABANDONED, Count, FailedRequest, Outcome, Outcomes, Thresholds};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::Str;

/// The rise of 5xx and unanswered requests that fails a release. Fewer failures may be an accident. The evidence keeps
/// chance from failing a release of a site that always has some errors.
const ERRORS: Thresholds =
    Thresholds { min_failures: 5, min_rise: 0.1, min_factor: 1.0, min_evidence: 6.0, min_evidence_of_outage: 7.0 };
/// The same for 4xx on paths that used to succeed. The rise is larger, because a release may remove a page on purpose.
const REGRESSIONS: Thresholds = Thresholds { min_rise: 0.4, ..ERRORS };
/// The sample that follows the start of an observation may have been taken before it.
const FIRST_FRESH_SAMPLE: u64 = 2;
/// The flows whose baselines a status keeps.
const MAX_BASELINES: usize = 200;

/// The requests that decide the result of a release.
pub(super) struct Scope<'a> {
    /// The project's routes, as `KIND/NAMESPACE/NAME`.
    pub(super) routes: &'a [String],
    /// The names of the Services that the release affects.
    pub(super) services: &'a BTreeSet<Str>,
}

impl Scope<'_> {
    fn flows<'s>(&'s self, sample: &'s RequestSample) -> Vec<(&'s Flow, &'s BTreeMap<String, GatewayCounts>)> {
        let mut counted = Vec::new();
        for route in self.routes {
            let flows = Vec::from_iter(sample.of_route(route));
            let is_affected = flows.iter().any(|(flow, _)| self.services.contains(service_name(flow)));
            let is_unattributed = flows.iter().all(|(flow, _)| flow.service.is_empty());
            // The requests that reached no Service count with the rest of their route.
            counted.extend(flows.into_iter().filter(|(flow, _)| match service_name(flow) {
                "" => is_affected || (is_unattributed && !self.services.is_empty()),
                name => self.services.contains(name),
            }));
        }
        counted
    }

    /// Returns the requests of the last few minutes, as the status of a release keeps them.
    pub(super) fn baselines(&self, sample: &RequestSample) -> BTreeMap<String, Outcomes> {
        let mut baselines = BTreeMap::new();
        for (flow, nodes) in self.flows(sample).into_iter().take(MAX_BASELINES) {
            let sum: &mut Outcomes = baselines.entry(baseline_key(flow)).or_default();
            nodes.values().for_each(|counts| sum.add(counts.recent));
        }
        baselines
    }
}

fn service_name(flow: &Flow) -> &str {
    flow.service.split_once('/').map_or("", |(_, name)| name)
}

pub(super) fn baseline_key(flow: &Flow) -> String {
    format!("{} {}", flow.route, flow.service)
}

/// The requests since some point in a release. Only those since all pods became ready decide its result, because a
/// service with a volume has a gap in every rollout.
#[derive(Debug)]
pub(super) struct Observation {
    first_sample: u64,
    /// The last totals by flow and node. It is `None` until the first fresh sample.
    last: Option<BTreeMap<(Flow, String), Last>>,
    seen: BTreeMap<Flow, Seen>,
    is_partial: bool,
}

#[derive(Clone, Copy, Debug)]
struct Last {
    total: Outcomes,
    /// True while the totals may be older than the observation. The next report of an agent is then left out.
    is_stale: bool,
}

#[derive(Debug, Default)]
struct Seen {
    outcomes: Outcomes,
    examples: BTreeMap<Outcome, FailedRequest>,
}

/// Requests that clearly fail more often than before the release.
#[derive(Debug)]
pub(super) struct Rise {
    /// The name of the Service; empty if the requests reached none.
    pub(super) service: String,
    route: String,
    outcome: Outcome,
    now: Count,
    before: Count,
    example: Option<FailedRequest>,
}

impl Observation {
    /// Begins after the sample with this number.
    pub(super) fn after(number: u64) -> Self {
        Observation::starting_with(number + FIRST_FRESH_SAMPLE)
    }

    /// Counts the requests that follow the sample with this number.
    pub(super) fn starting_with(number: u64) -> Self {
        Observation { first_sample: number, last: None, seen: BTreeMap::new(), is_partial: false }
    }

    /// Adds the requests since the last sample. A repeated sample adds nothing.
    pub(super) fn add(&mut self, number: u64, sample: &RequestSample, scope: &Scope<'_>) {
        if number < self.first_sample {
            return;
        }
        self.is_partial |= sample.is_partial;
        // A gateway that appears now has had no requests, unless its server has been silent.
        let is_from_zero = self.last.is_some() && !self.is_partial;
        let last = self.last.get_or_insert_default();
        for (flow, nodes) in scope.flows(sample) {
            for (node, counts) in nodes {
                // The flow without a Service can join the scope late, with counts from before the release.
                let start = if is_from_zero && !flow.service.is_empty() { Outcomes::default() } else { counts.total };
                let first = Last { total: start, is_stale: counts.is_delayed };
                let last = last.entry((flow.clone(), node.clone())).or_insert(first);
                if counts.total == last.total {
                    continue;
                }
                // The totals of a gateway that has restarted are lower, and count from here.
                if !last.is_stale && counts.total.requests() > last.total.requests() {
                    let new = counts.total.since(last.total);
                    let seen = self.seen.entry(flow.clone()).or_default();
                    seen.outcomes.add(new);
                    let fresh = counts.examples.iter().filter(|(outcome, _)| new.of(**outcome) > 0);
                    seen.examples.extend(fresh.map(|(outcome, example)| (*outcome, example.clone())));
                }
                *last = Last { total: counts.total, is_stale: false };
            }
        }
    }

    /// Judges each flow by itself, so that a busy site cannot hide the failure of a quiet one. A flow that was already
    /// `failing` is compared with that period alone, because the successes before it would dilute its error rate.
    pub(super) fn rise_above(
        &self,
        baselines: &BTreeMap<String, Outcomes>,
        failing: &BTreeMap<String, Count>,
    ) -> Option<Rise> {
        self.seen.iter().find_map(|(flow, Seen { outcomes, examples })| {
            let baseline = baselines.get(&baseline_key(flow)).copied().unwrap_or_default();
            let errors_before = failing.get(&baseline_key(flow)).copied().unwrap_or(baseline.errors());
            // A full outage fails the release even if the baseline has old errors, for example from startup.
            let was_working = !failing.contains_key(&baseline_key(flow))
                && errors_before.requests > errors_before.failures
                && !errors_before.is_down(&ERRORS);
            let is_outage = was_working && outcomes.errors().is_down(&ERRORS);
            let (outcome, before, now) = if is_outage || has_risen(errors_before, outcomes.errors(), &ERRORS) {
                let errors = [Outcome::Unanswered, Outcome::ServerError].into_iter();
                (errors.max_by_key(|outcome| outcomes.of(*outcome))?, errors_before, outcomes.errors())
            } else if has_risen(baseline.regressions(), outcomes.regressions(), &REGRESSIONS) {
                (Outcome::Regressed, baseline.regressions(), outcomes.regressions())
            } else {
                return None;
            };
            let example = examples.get(&outcome).cloned();
            Some(Rise {
                service: service_name(flow).to_owned(),
                route: flow.route.clone(),
                outcome,
                now,
                before,
                example,
            })
        })
    }

    /// Returns whether nearly all requests have failed, however many did before the release.
    pub(super) fn is_down(&self) -> bool {
        let mut errors = Count::default();
        self.seen.values().for_each(|seen| errors.add(seen.outcomes.errors()));
        errors.is_down(&ERRORS)
    }

    /// Returns all requests, and those that failed in any way.
    fn total(&self) -> Count {
        let mut all = Outcomes::default();
        self.seen.values().for_each(|seen| all.add(seen.outcomes));
        Count { requests: all.requests(), failures: all.errors().failures + all.regressions().failures }
    }

    /// Returns what the visitors got, for the message of a successful release.
    pub(super) fn summary(&self, failing: &BTreeMap<String, Count>) -> String {
        let mut before = Count::default();
        self.seen.keys().filter_map(|flow| failing.get(&baseline_key(flow))).for_each(|count| before.add(*count));
        let gap = if self.is_partial { " (a server did not report its gateway's counts)" } else { "" };
        let comparison = match before {
            Count { failures: 0, .. } => String::new(),
            Count { requests, failures } => format!(", but {failures} of {requests} were failing before the release"),
        };
        match self.total() {
            _ if self.last.is_none() => "no gateway reported its requests".to_owned(),
            Count { requests: 0, .. } => format!("there were no visitors{gap}"),
            Count { requests, failures } => {
                format!("{failures} of {requests} requests from visitors failed since the rollout{gap}{comparison}")
            }
        }
    }

    /// Describes the requests that failed before a `later` observation began, if there were any.
    pub(super) fn losses_before(&self, later: Option<&Observation>) -> Option<String> {
        let all = self.total();
        let later = later.map(Observation::total).unwrap_or_default();
        let failures = all.failures.saturating_sub(later.failures);
        let requests = all.requests.saturating_sub(later.requests).max(failures);
        (failures > 0).then(|| format!("{failures} of {requests} requests failed during the rollout"))
    }
}

fn has_risen(before: Count, now: Count, thresholds: &Thresholds) -> bool {
    // A handful of requests that all failed, or any number without a failure, gives no error rate to compare with.
    let has_usual_errors =
        before.failures > 0 && (before.failures >= thresholds.min_failures || before.failures < before.requests);
    let before = if has_usual_errors { before } else { Count::default() };
    before.has_risen_to(now, thresholds)
}

impl Rise {
    /// Describes the failures. `hosts` are the hostnames of their Service.
    pub(super) fn message(&self, hosts: &BTreeSet<&str>) -> String {
        let site = match (hosts.first(), self.service.as_str()) {
            (Some(host), service) => format!("for {host} to service/{service}"),
            (None, "") => format!("through {}", self.route),
            (None, service) => format!("to service/{service}"),
        };
        let result = match self.outcome {
            Outcome::Unanswered => "got no response",
            Outcome::Regressed if self.example.as_ref().is_some_and(|it| it.status < 400) => "got a redirect loop",
            Outcome::Regressed => "got a 4xx status for paths that used to work",
            Outcome::ServerError | Outcome::Succeeded | Outcome::ClientError => "got a 5xx status",
        };
        let example = match &self.example {
            Some(FailedRequest { status: ABANDONED, path }) => format!(" (for example {path})"),
            Some(FailedRequest { status, path }) => format!(" (for example {status} for {path})"),
            None => String::new(),
        };
        let Rise { now, before, .. } = self;
        format!(
            "{} of {} requests {site} {result}{example}, compared with {} of {} before the release",
            now.failures, now.requests, before.failures, before.requests
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flow(service: &str) -> Flow {
        Flow { route: "Ingress/shop/web".to_owned(), service: format!("shop/{service}") }
    }

    /// Observes the totals of one gateway. The unaffected Service `blog` has the same ones.
    fn observe(totals: &[Outcomes], is_delayed: bool) -> Observation {
        let scope = Scope { routes: &[flow("web").route], services: &["web".into()].into() };
        let mut observation = Observation::after(0);
        for (number, total) in (1..).zip(totals.iter().copied()) {
            let nodes = BTreeMap::from([("n".to_owned(), GatewayCounts { total, is_delayed, ..Default::default() })]);
            let flows = [(flow("web"), nodes.clone()), (flow("blog"), nodes)].into();
            observation.add(number, &RequestSample { flows, is_partial: false }, &scope);
        }
        observation
    }

    fn errors([requests, failures]: [u64; 2]) -> Outcomes {
        Outcomes::of_count(Count { requests, failures })
    }

    fn rise(seen: Outcomes, before: Outcomes) -> Option<Rise> {
        let observation = observe(&[Outcomes::default(), Outcomes::default(), seen], false);
        observation.rise_above(&[(baseline_key(&flow("web")), before)].into(), &BTreeMap::new())
    }

    #[test]
    fn the_gap_of_the_rollout_does_not_count_even_if_it_is_reported_late() {
        let live = observe(&[[100, 0], [120, 20], [150, 20]].map(errors), false);
        assert_eq!(live.summary(&BTreeMap::new()), "0 of 30 requests from visitors failed since the rollout");
        let delayed = observe(&[[100, 0], [100, 0], [100, 0], [150, 20], [170, 21]].map(errors), true);
        assert_eq!(delayed.summary(&BTreeMap::new()), "1 of 20 requests from visitors failed since the rollout");
    }

    #[test]
    fn an_error_rate_that_rose_before_the_release_does_not_fail_it() {
        let key = baseline_key(&flow("web"));
        let baselines = [(key.clone(), errors([797, 24]))].into();
        let failing = [(key, Count { requests: 72, failures: 24 })].into();
        let unchanged = observe(&[[0, 0], [0, 0], [90, 30]].map(errors), false);
        assert!(unchanged.rise_above(&baselines, &BTreeMap::new()).is_some());
        assert!(unchanged.rise_above(&baselines, &failing).is_none());
        assert!(unchanged.summary(&failing).ends_with("but 24 of 72 were failing before the release"));
        let worse = observe(&[[0, 0], [0, 0], [90, 80]].map(errors), false);
        assert!(worse.rise_above(&baselines, &failing).is_some());
    }

    #[test]
    fn a_gateway_that_restarts_counts_from_its_new_totals() {
        let observation = observe(&[[0, 0], [100, 50], [110, 50], [3, 0], [13, 1]].map(errors), false);
        assert_eq!(observation.summary(&BTreeMap::new()), "1 of 20 requests from visitors failed since the rollout");
    }

    #[test]
    fn only_a_clear_rise_fails_a_release() {
        for (seen, before, is_failure) in [
            ([4, 4], [100, 0], false),
            ([5, 5], [0, 0], true),
            ([5, 5], [2, 2], true),
            ([100, 9], [100, 0], false),
            ([100, 10], [100, 0], true),
            ([100, 35], [100, 30], false),
            ([1000, 410], [1000, 300], true),
            ([8, 8], [100, 30], true),
            // A site that always fails three requests in ten has such runs by chance.
            ([10, 5], [100, 30], false),
            ([100, 40], [100, 30], false),
            ([20, 7], [10, 3], false),
        ] {
            assert_eq!(rise(errors(seen), errors(before)).is_some(), is_failure, "{seen:?} after {before:?}");
        }
    }

    #[test]
    fn timeouts_and_pages_that_stop_working_count_and_scanners_do_not() {
        // Succeeded, client errors, regressed, unanswered and server errors.
        for (seen, expected) in [
            ([0, 0, 0, 6, 0], Some(Outcome::Unanswered)),
            ([0, 0, 6, 0, 0], Some(Outcome::Regressed)),
            ([10, 500, 10, 0, 0], Some(Outcome::Regressed)),
            ([0, 500, 0, 0, 0], None),
            ([90, 0, 10, 0, 0], None),
        ] {
            let found = rise(Outcomes(seen), Outcomes([100, 0, 0, 0, 0]));
            assert_eq!(found.map(|rise| rise.outcome), expected, "{seen:?}");
        }
    }
}

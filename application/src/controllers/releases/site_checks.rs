//! The checks of a release's sites, from the first new pod until the end of the observation.
//!
//! A site is visited for three reasons: to let a gated pod receive traffic, to let its Service or its route change,
//! and to verify the result once all workloads are ready.

use super::backends::{backing_workloads, new_pods, site_stage};
use super::gate;
use super::health::Problem;
use super::routing::{Routing, Site};
use super::target::Target;
use super::visits::{MAX_IN_FLIGHT, PendingVisit};
use crate::client::Write;
use crate::controllers::Moment;
use crate::gateway::visit::{Response, VisitResult};
use crate::releases::sites::{Expectation, patience};
use crate::releases::{ContainerName, Inquiries, NotVisited, Phase, SiteCheck, Status};
use crate::snapshot::Snapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Key, Object, Pod, Uid};

/// The pause after a failed visit. It grows to a tenth of the time that the site has been failing, up to the maximum.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// The pause after a visit that the node could not make.
const UNAVAILABLE_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The pause between the visits of a working site during the observation.
const OBSERVATION_INTERVAL: Duration = Duration::from_secs(3);
/// How long a site that has worked may keep failing. An occasional error is left to the comparison of its traffic.
const RELAPSE_PATIENCE: Duration = Duration::from_secs(10);
/// The fewest failed visits in a row that fail a release.
const MIN_FAILED_VISITS: u32 = 2;

/// The state of the release that decides which visits are due.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    pub(super) are_workloads_ready: bool,
    /// True once the workloads are ready, and all objects are written or deleted.
    pub(super) is_rolled_out: bool,
    /// True while a workload is still starting. A site may fail until its database is back.
    pub(super) is_starting: bool,
    pub(super) now: Moment,
}

/// The result of all checks so far.
pub(super) enum SitesVerdict {
    Passed,
    /// `None` while no visit has failed.
    Waiting(Option<Problem>),
    Failed(Problem),
}

/// The checks of one release. A new leader starts them over.
#[derive(Debug)]
pub(super) struct SiteChecks {
    routing: Routing,
    checks: Vec<Check>,
}

#[derive(Debug)]
struct Check {
    site: Site,
    /// Its position in the status.
    index: usize,
    stage: u32,
    workloads: Vec<Object>,
    /// The Service and the route, if their updates wait for a pod that has passed.
    held: Vec<Key>,
    passed: BTreeSet<Uid>,
    is_verified: bool,
    pending: Option<PendingVisit>,
    /// True if the pending visit began after the rollout.
    is_verifying: bool,
    /// The monotonic time before which no visit is due.
    paused_until: Duration,
    visits: usize,
    failure: Option<Failure>,
    /// The reason why the last visit was not made.
    not_visited: Option<NotVisited>,
}

/// An unbroken run of failed visits.
#[derive(Debug)]
struct Failure {
    since: Duration,
    visits: u32,
    pod: Arc<Pod>,
    result: VisitResult,
}

impl SiteChecks {
    pub(super) fn new(target: &Target, namespace: &str, status: &Status, snapshot: &Snapshot, now: Moment) -> Self {
        let routing = Routing::planned(target, namespace, snapshot, now.time);
        let mut checks = Vec::new();
        for (index, recorded) in status.sites.iter().enumerate() {
            let site = routing.sites.iter().find(|site| site.host == recorded.host && site.path == recorded.path);
            let Some(site) = site else { continue };
            let mut held = vec![site.service_key(), site.route.clone()];
            // A new route can take over a path that another one serves today.
            let is_new_route = |key: &Key| *key == site.route && snapshot.object(key).is_none();
            held.retain(|key| recorded.is_protected && (target.updates(key, snapshot) || is_new_route(key)));
            checks.push(Check {
                index,
                stage: site_stage(target, &routing, site),
                workloads: backing_workloads(target, &routing, site).cloned().collect(),
                site: site.clone(),
                held,
                passed: BTreeSet::new(),
                is_verified: false,
                pending: None,
                is_verifying: false,
                paused_until: Duration::ZERO,
                visits: 0,
                failure: None,
                not_visited: None,
            });
        }
        SiteChecks { routing, checks }
    }

    /// Returns the Services and routes that must not change yet, because no new pod could take their requests.
    pub(super) fn held(&self) -> BTreeSet<Key> {
        self.checks.iter().flat_map(|check| &check.held).cloned().collect()
    }

    /// Returns the time of the latest visit that is still in flight.
    pub(super) fn last_asked(&self) -> Option<Duration> {
        self.checks.iter().filter_map(|check| Some(check.pending.as_ref()?.asked)).max()
    }

    /// Reads the results of visits, asks for the next ones, and opens the gates of the pods that have passed.
    pub(super) fn advance(
        &mut self,
        status: &mut Status,
        snapshot: &Snapshot,
        inquiries: &Inquiries,
        progress: Progress,
        writes: &mut Vec<Write>,
    ) -> SitesVerdict {
        let now = progress.now;
        let mut in_flight = self.checks.iter().filter(|check| check.pending.is_some()).count();
        // For each gated pod: whether it has passed the checks of all of its sites.
        let mut gated: BTreeMap<&Uid, (&Arc<Pod>, bool)> = BTreeMap::new();
        let stage = status.stage;
        for check in self.checks.iter_mut().filter(|check| check.stage <= stage) {
            let Some(recorded) = status.sites.get_mut(check.index) else { continue };
            let pods = new_pods(&Vec::from_iter(&check.workloads), &self.routing, &check.site, snapshot);
            check.read_result(recorded, &pods, progress);
            check.release_held(&pods, progress);
            if in_flight < MAX_IN_FLIGHT
                && let Some(pod) = check.pod_to_visit(&pods, status.phase, progress)
            {
                check.pending = Some(PendingVisit::ask(inquiries, &self.routing, &check.site, pod, now.monotonic));
                check.is_verifying = progress.is_rolled_out;
                in_flight += 1;
            }
            for pod in pods.into_iter().filter(|pod| gate::is_closed(pod)) {
                gated.entry(&pod.metadata.uid).or_insert((pod, true)).1 &= check.has_passed(pod);
            }
        }
        for (pod, has_passed) in gated.into_values() {
            let write = match self.checks.iter().find_map(|check| check.failure_of(pod)) {
                _ if has_passed => gate::open(pod, now.time),
                Some(message) => gate::explain(pod, &message, now.time),
                None => None,
            };
            writes.extend(write);
        }
        self.verdict(status, now.monotonic)
    }

    fn verdict(&self, status: &Status, now: Duration) -> SitesVerdict {
        let mut waiting = None;
        for check in &self.checks {
            let (Some(failure), Some(recorded)) = (&check.failure, status.sites.get(check.index)) else { continue };
            let problem = check.problem(failure, recorded);
            let limit = if check.is_verified {
                Some(RELAPSE_PATIENCE)
            } else {
                let has_visitors = status.baseline.is_some_and(|baseline| baseline.requests > 0);
                patience(&failure.result.response, has_visitors && !gate::is_closed(&failure.pod))
            };
            if failure.visits >= MIN_FAILED_VISITS && limit.is_some_and(|limit| now >= failure.since + limit) {
                return SitesVerdict::Failed(problem);
            }
            waiting.get_or_insert(problem);
        }
        for check in self.checks.iter().filter(|check| !check.is_verified) {
            if let Some(NotVisited::Unavailable(reason)) = &check.not_visited {
                let message = format!("{} cannot be checked: {reason}", check.site.url());
                waiting.get_or_insert(Problem { message, container: None });
            }
        }
        let is_complete = self.checks.iter().all(|it| it.held.is_empty() && (it.is_verified || it.skipped().is_some()));
        if waiting.is_none() && is_complete { SitesVerdict::Passed } else { SitesVerdict::Waiting(waiting) }
    }

    /// Returns what the checks found, for the message of a successful release.
    pub(super) fn summary(&self, status: &Status) -> Vec<String> {
        const MAX_LISTED: usize = 3;
        let mut notable = Vec::new();
        let mut plain = Vec::new();
        for check in &self.checks {
            let url = check.site.url();
            match (check.skipped(), status.sites.get(check.index).and_then(|recorded| recorded.after.as_ref())) {
                (Some(reason), _) => notable.push(format!("{url} was not checked, because {reason}")),
                (None, Some(result)) if result.response.is_success() && result.internal_redirect.is_none() => {
                    plain.push(format!("{url} {result}"))
                }
                (None, Some(result)) => notable.push(format!("{url} {result}")),
                (None, None) => {}
            }
        }
        notable.extend(plain);
        let more = notable.len().saturating_sub(MAX_LISTED);
        notable.truncate(MAX_LISTED);
        notable.extend((more > 0).then(|| format!("see the release's status for {more} more sites")));
        notable
    }

    /// Returns the hostnames that lead to a Service.
    pub(super) fn hosts_of(&self, service: &str) -> BTreeSet<&str> {
        let sites = self.routing.sites.iter().filter(|site| site.service.name == service);
        sites.map(|site| site.host.as_str()).collect()
    }
}

impl Check {
    /// Returns the reason why the release goes ahead without this check.
    fn skipped(&self) -> Option<&NotVisited> {
        self.not_visited.as_ref().filter(|reason| matches!(reason, NotVisited::Unsupported(_)))
    }

    fn has_passed(&self, pod: &Pod) -> bool {
        self.skipped().is_some() || self.passed.contains(&pod.metadata.uid)
    }

    fn read_result(&mut self, recorded: &mut SiteCheck, pods: &[&Arc<Pod>], progress: Progress) {
        let now = progress.now.monotonic;
        if let Some(failure) = &mut self.failure
            && progress.is_starting
        {
            failure.since = now;
        }
        let Some(result) = self.pending.as_ref().and_then(|pending| pending.result(now)) else { return };
        let Some(PendingVisit { pod, asked, .. }) = self.pending.take() else { return };
        // A pod that has crashed or was deleted meanwhile is judged as part of its workload.
        let Some(pod) = pods.iter().find(|other| other.metadata.uid == pod.metadata.uid) else {
            self.failure = None;
            return;
        };
        self.visits += 1;
        let result = match result {
            Ok(result) => result,
            Err(reason) => {
                self.paused_until = now + UNAVAILABLE_RETRY_DELAY;
                self.not_visited = Some(reason);
                return;
            }
        };
        self.not_visited = None;
        let before = recorded.before.as_ref();
        let expectation = Expectation { before, must_succeed: self.site.is_chosen, may_be_grpc: self.site.is_http2 };
        // The visits themselves can use up an application's rate limit.
        let is_throttled = result.response == Response::Status(429) && !self.passed.is_empty();
        if is_throttled || expectation.is_met_by(&result) {
            self.passed.insert(pod.metadata.uid.clone());
            self.failure = None;
            self.is_verified |= self.is_verifying;
            self.paused_until = if self.is_verified { now + OBSERVATION_INTERVAL } else { now };
            recorded.after.get_or_insert(result);
            return;
        }
        // The time without any open port was an ordinary start, and must not count against the next stage of that start.
        let earlier = self.failure.as_ref().filter(|it| !is_silent(&it.result.response) || is_silent(&result.response));
        let (since, visits) = earlier.map_or((asked, 0), |earlier| (earlier.since, earlier.visits));
        self.paused_until = now + (now.saturating_sub(since) / 10).clamp(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        self.failure = Some(Failure { since, visits: visits + 1, pod: Arc::clone(pod), result });
    }

    /// Lets the Service and the route change once a pod that has passed can take their requests.
    fn release_held(&mut self, pods: &[&Arc<Pod>], progress: Progress) {
        if pods.is_empty() && progress.are_workloads_ready && !self.is_verified && self.failure.is_none() {
            self.not_visited = Some(NotVisited::Unsupported("its Service has no pods in this namespace".to_owned()));
        }
        if self.skipped().is_some() || pods.iter().any(|pod| pod.is_ready() && self.has_passed(pod)) {
            self.held.clear();
        }
    }

    fn pod_to_visit<'a>(&self, pods: &[&'a Arc<Pod>], phase: Phase, progress: Progress) -> Option<&'a Arc<Pod>> {
        if self.pending.is_some() || self.skipped().is_some() || progress.now.monotonic < self.paused_until {
            return None;
        }
        if let Some(pod) = pods.iter().find(|pod| gate::is_closed(pod) && !self.has_passed(pod)) {
            return Some(pod);
        }
        let is_due = if progress.is_rolled_out {
            !self.is_verified || self.failure.is_some() || phase == Phase::Observing
        } else {
            self.failure.is_some() || (!self.held.is_empty() && !pods.iter().any(|pod| self.has_passed(pod)))
        };
        // The pods take turns.
        if is_due { pods.get(self.visits.checked_rem(pods.len())?).copied() } else { None }
    }

    /// Returns why a pod failed its last visit.
    fn failure_of(&self, pod: &Pod) -> Option<String> {
        let failure = self.failure.as_ref().filter(|failure| failure.pod.metadata.uid == pod.metadata.uid)?;
        Some(format!("GET {} {}", self.site.url(), failure.result))
    }

    fn problem(&self, failure: &Failure, recorded: &SiteCheck) -> Problem {
        let pod = &failure.pod;
        let may_be_intended = matches!(failure.result.response, Response::Status(401 | 403 | 404));
        let comparison = match &recorded.before {
            _ if failure.result.internal_redirect.is_some() => {
                "; check the setting that tells the application its public URL. If the redirect is intended, choose \
                 another path with `check_path`"
                    .to_owned()
            }
            Some(before) if *before != failure.result && !self.site.is_chosen && may_be_intended => {
                format!("; before the release, it {before}. If that is intended, choose another path with `check_path`")
            }
            Some(before) if *before != failure.result => format!("; before the release, it {before}"),
            _ if self.site.is_chosen => "; the check path must succeed, so make sure that it is correct".to_owned(),
            _ if matches!(failure.result.response, Response::Refused { .. }) => String::new(),
            _ => "; if that is normal for this path, choose another with `check_path`".to_owned(),
        };
        let message = format!("pod {}: GET {} {}{comparison}", pod.metadata.name, self.site.url(), failure.result);
        Problem { message, container: ContainerName::serving(pod) }
    }
}

/// Returns whether a pod does not listen on any port.
fn is_silent(response: &Response) -> bool {
    matches!(response, Response::Refused { listening, .. } if listening.is_empty())
}

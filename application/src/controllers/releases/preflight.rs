//! The checks before a release changes anything: a dry run of its routes, a visit of each site that it can break, and a
//! diagnosis that records the existing problems.

use super::backends::{backing_workloads, selected_pods, site_stage};
use super::diagnosis::{Answer, PendingDiagnosis, live_objects};
use super::gateway_routes;
use super::impact::Impact;
use super::of_project;
use super::requests::baseline_key;
use super::routing::{Routing, Site};
use super::target::Target;
use super::visits::{MAX_IN_FLIGHT, PendingVisit};
use crate::controllers::Moment;
use crate::controllers::cluster::api_access::ApiBoard;
use crate::gateway::Problem;
use crate::gateway::visit::VisitResult;
use crate::releases::sites::is_working;
use crate::releases::{
    DroppedSite, NotVisited, Phase, Reference, Release, RequestSample, RouteCheck, SiteCheck, Status, current,
};
use crate::rollout::has_downtime;
use crate::snapshot::Snapshot;
use crate::traffic::Outcome;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Kind, Object, Pod, Str};

/// The sites that one release checks. Each adds to its status, and takes a few requests.
const MAX_SITES: usize = 100;
/// The wait for the gateways' request counts, which show whether a dropped hostname has visitors.
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait for an unreachable node, as after a restart of the server. The release may be what replaces its pods.
const NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The wait for the diagnosis. A rollback waits less, because the site may be down.
const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(15);
const ROLLBACK_DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);
/// The existing problems that a status keeps, worst first.
const MAX_KNOWN_FINDINGS: usize = 200;
/// The problems of an Ingress that keep requests from their Service.
const FATAL_PROBLEMS: [&str; 5] =
    ["HostConflict", "BackendNotFound", "InvalidPath", "RouteDisabled", "RefNotPermitted"];

/// The reason why a release would take a site down.
#[derive(Debug, thiserror::Error)]
pub(super) enum Objection {
    #[error("the gateway could not serve {route}: {message}")]
    Unservable { route: Reference, message: String },
    #[error(
        "the release would stop serving {url}, which answered {requests} requests in the last few minutes: fix the \
         hostname or the path, or confirm with `--drop-host {host}`"
    )]
    DropsSite { url: String, host: Str, requests: u64 },
    #[error("the check path {path:?} of {route} does not match any of its rules: use a path such as /up")]
    CheckPath { route: Reference, path: Str },
    #[error("service/{service} would select no pods, so {url} would be down: fix its selector")]
    NoPods { service: Str, url: String },
}

/// The state of these checks.
#[derive(Debug)]
pub(super) struct Preflight {
    target: Arc<Target>,
    impact: Impact,
    live: Routing,
    planned: Routing,
    /// A Gateway API route that the release would break.
    route_problem: Option<(Reference, Problem)>,
    baselines: Vec<Baseline>,
    diagnosis: Option<PendingDiagnosis>,
    /// The monotonic time of its request, until the reply has arrived.
    diagnosis_asked: Option<Duration>,
    began: Duration,
}

/// A site that the release can break, and its response before the release.
#[derive(Debug)]
struct Baseline {
    site: Site,
    /// False if the release only changes something that the site may depend on.
    is_changed: bool,
    visit: BaselineVisit,
}

#[derive(Debug)]
enum BaselineVisit {
    Due,
    Asked(PendingVisit),
    /// `None` if the site is new, has no ready pod, or cannot be visited.
    Done(Option<VisitResult>),
}

impl Preflight {
    pub(super) fn new(target: Arc<Target>, release: &Release, snapshot: &Snapshot, now: Moment) -> Self {
        let namespace = &release.metadata.namespace;
        let mut impact = Impact::of(&target, namespace, snapshot);
        impact.services.extend(gateway_routes::backends_of_changed(&target, &impact.changed, snapshot));
        let planned = Routing::planned(&target, namespace, snapshot, now.time);
        let mut changed_sites = Vec::new();
        for site in &planned.sites {
            let workloads = backing_workloads(&target, &planned, site);
            let keys = Vec::from_iter(workloads.map(Object::key).chain([site.route.clone(), site.service_key()]));
            impact.unexplained.retain(|key| !keys.contains(key));
            changed_sites.push(impact.changed.is_empty() || keys.iter().any(|key| impact.changed.contains(key)));
        }
        let mut baselines = Vec::new();
        for (site, is_changed) in planned.sites.iter().zip(changed_sites) {
            if is_changed {
                impact.services.insert(site.service.name.clone());
            }
            if impact.services.contains(&site.service.name) || !impact.unexplained.is_empty() {
                baselines.push(Baseline { site: site.clone(), is_changed, visit: BaselineVisit::Due });
            }
        }
        baselines.sort_by_key(|baseline| !baseline.is_changed);
        baselines.truncate(MAX_SITES);
        let live = Routing::live(&target, namespace, snapshot, now.time);
        Preflight {
            route_problem: gateway_routes::new_problem(&target, snapshot, now.time),
            target,
            impact,
            live,
            planned,
            baselines,
            diagnosis: None,
            diagnosis_asked: None,
            began: now.monotonic,
        }
    }

    /// Takes the next step. Returns true once `status` has everything that the rollout needs.
    pub(super) fn advance(
        &mut self,
        release: &Release,
        snapshot: &Snapshot,
        board: &ApiBoard,
        now: Duration,
        status: &mut Status,
    ) -> Result<bool, Objection> {
        let is_diagnosed = self.diagnose(release, snapshot, board, now, status);
        Ok(self.check_sites(release, snapshot, board, now, status)? && is_diagnosed)
    }

    /// Records the problems that exist already. Returns false while it waits for them.
    fn diagnose(
        &mut self,
        release: &Release,
        snapshot: &Snapshot,
        board: &ApiBoard,
        now: Duration,
        status: &mut Status,
    ) -> bool {
        if !board.inquiries().is_served() {
            return true;
        }
        let pending = self.diagnosis.get_or_insert_with(|| {
            let objects = live_objects(&self.impact.reached, snapshot);
            PendingDiagnosis::ask(board.inquiries(), &release.metadata.namespace, objects, now)
        });
        let timeout = if release.spec.rollback_to.is_some() { ROLLBACK_DIAGNOSIS_TIMEOUT } else { DIAGNOSIS_TIMEOUT };
        let answer = pending.answer(now, timeout);
        self.diagnosis_asked = matches!(answer, Answer::Awaited).then_some(pending.asked);
        // Without an answer, every error counts as new. That can undo a good release, but never keeps a bad one.
        if let Answer::Received(diagnosis) = answer {
            status.known_findings =
                diagnosis.findings.iter().take(MAX_KNOWN_FINDINGS).map(|it| it.key.clone()).collect();
            let open = diagnosis.published_ports.iter().filter(|(_, is_open)| **is_open);
            status.open_ports = open.take(MAX_KNOWN_FINDINGS).map(|(port, _)| port.clone()).collect();
            let failing = diagnosis.failing_flows.iter().take(MAX_KNOWN_FINDINGS);
            status.failing_flows = failing.map(|(flow, count)| (baseline_key(flow), *count)).collect();
        }
        self.diagnosis_asked.is_none()
    }

    /// Checks the routes, and visits the sites. Returns false while it waits for a result.
    fn check_sites(
        &mut self,
        release: &Release,
        snapshot: &Snapshot,
        board: &ApiBoard,
        now: Duration,
        status: &mut Status,
    ) -> Result<bool, Objection> {
        if !release.checks_sites() {
            // Dropping a site has its own flag.
            return if release.spec.rollback_to.is_some() {
                Ok(true)
            } else {
                self.check_dropped_sites(release, board, now)
            };
        }
        let recorded = recorded_results(release, snapshot);
        if release.spec.rollback_to.is_some() {
            // The running version is presumably broken, so nothing is held back for its sake.
            let known = self.baselines.iter().map(|it| check_of(&it.site, lookup(&recorded, &it.site)));
            status.sites = known.filter(|check| check.before.is_some()).collect();
            return Ok(true);
        }
        self.check_routes(snapshot)?;
        if !self.check_dropped_sites(release, board, now)? {
            return Ok(false);
        }
        status.affected_services = self.impact.services.clone();
        if !board.inquiries().is_served() {
            return Ok(true);
        }
        if !self.visit_sites(snapshot, board, now) {
            return Ok(false);
        }
        status.sites.clear();
        for Baseline { site, is_changed, visit } in &self.baselines {
            let BaselineVisit::Done(live) = visit else { continue };
            let is_protected = live.as_ref().is_some_and(is_working);
            // A site that is already down must not block the release of something else.
            if is_protected || *is_changed {
                let before = if is_protected { live.as_ref() } else { lookup(&recorded, site).or(live.as_ref()) };
                status.sites.push(SiteCheck { is_protected, ..check_of(site, before) });
            }
            if is_protected {
                status.gated.extend(self.gated_workloads(site));
            }
        }
        Ok(true)
    }

    /// Returns the time of the latest inquiry that is still in flight.
    pub(super) fn last_asked(&self) -> Option<Duration> {
        let asked = self.baselines.iter().filter_map(|baseline| match &baseline.visit {
            BaselineVisit::Asked(pending) => Some(pending.asked),
            BaselineVisit::Due | BaselineVisit::Done(_) => None,
        });
        asked.chain(self.diagnosis_asked).max()
    }

    /// Returns the results of the checks that need neither a visit nor the gateways' request counts.
    pub(super) fn route_check(&self, snapshot: &Snapshot) -> RouteCheck {
        let dropped = self.dropped_sites().map(|site| DroppedSite {
            url: site.url(),
            host: site.host.clone(),
            rule_host: site.rule_host.clone(),
            ingress: site.route.name.as_str().into(),
            service: format!("{}/{}", site.service.namespace, site.service.name),
        });
        let objection = self.check_routes(snapshot).err().map(|objection| objection.to_string());
        RouteCheck { objection, dropped_sites: dropped.collect() }
    }

    /// HTTPRoutes can match on headers and methods, so only their real traffic shows what they have dropped.
    fn dropped_sites(&self) -> impl Iterator<Item = &Site> {
        self.live.sites.iter().filter(|site| site.has_ingress() && !self.planned.serves(site))
    }

    /// Refuses routes that the gateway could not serve, unless they have that problem already.
    fn check_routes(&self, snapshot: &Snapshot) -> Result<(), Objection> {
        let known = self.live.entries.iter().flat_map(|entry| &entry.problems);
        let known: BTreeSet<&str> = known.map(|problem| problem.message.as_str()).collect();
        for entry in &self.planned.entries {
            let mut fatal = entry.problems.iter().filter(|problem| FATAL_PROBLEMS.contains(&problem.reason.as_str()));
            if let Some(problem) = fatal.find(|problem| !known.contains(problem.message.as_str())) {
                let route = Reference::of(&entry.source.key());
                return Err(Objection::Unservable { route, message: problem.message.clone() });
            }
        }
        if let Some((route, problem)) = &self.route_problem {
            return Err(Objection::Unservable { route: route.clone(), message: problem.message.clone() });
        }
        if let Some((entry, path)) = self.planned.unusable_check_path() {
            return Err(Objection::CheckPath { route: Reference::of(&entry.source.key()), path: path.clone() });
        }
        for site in self.baselines.iter().filter(|baseline| baseline.is_changed).map(|baseline| &baseline.site) {
            let has_selector = self.planned.service(site).is_some_and(|service| !service.spec.selector.is_empty());
            let has_pods = backing_workloads(&self.target, &self.planned, site).next().is_some()
                || selected_pods(&self.planned, site, snapshot).iter().any(|pod| !self.target.owns(pod, snapshot));
            if has_selector && !has_pods && self.live_pod(site, snapshot).is_some() {
                return Err(Objection::NoPods { service: site.service.name.clone(), url: site.url() });
            }
        }
        Ok(())
    }

    /// Refuses to drop a site that has visitors. Returns false while the request counts are missing.
    fn check_dropped_sites(&self, release: &Release, board: &ApiBoard, now: Duration) -> Result<bool, Objection> {
        // This also starts the sampling for the baseline of the observation.
        let (_, sample) = board.requests().read();
        let mut dropped =
            self.dropped_sites().filter(|site| !release.may_drop(&site.host) && !release.may_drop(&site.rule_host));
        let Some(sample) = sample else { return Ok(dropped.next().is_none() || now >= self.began + SAMPLE_TIMEOUT) };
        for site in dropped {
            let requests = recent_successes(&sample, site);
            if requests > 0 {
                return Err(Objection::DropsSite { url: site.url(), host: site.host.clone(), requests });
            }
        }
        Ok(true)
    }

    /// Returns whether all sites have been visited.
    fn visit_sites(&mut self, snapshot: &Snapshot, board: &ApiBoard, now: Duration) -> bool {
        let mut in_flight = 0;
        for index in 0..self.baselines.len() {
            let Baseline { site, visit, .. } = &self.baselines[index];
            let next = match visit {
                BaselineVisit::Due if in_flight < MAX_IN_FLIGHT => Some(match self.live_pod(site, snapshot) {
                    Some((site, pod)) => {
                        BaselineVisit::Asked(PendingVisit::ask(board.inquiries(), &self.live, &site, pod, now))
                    }
                    None => BaselineVisit::Done(None),
                }),
                BaselineVisit::Asked(pending) => match pending.result(now) {
                    Some(Err(NotVisited::Unavailable(_))) if now < self.began + NODE_TIMEOUT => {
                        Some(BaselineVisit::Due)
                    }
                    result => result.map(|result| BaselineVisit::Done(result.ok())),
                },
                BaselineVisit::Due | BaselineVisit::Done(_) => None,
            };
            let visit = &mut self.baselines[index].visit;
            if let Some(next) = next {
                *visit = next;
            }
            in_flight += usize::from(!matches!(visit, BaselineVisit::Done(_)));
        }
        in_flight == 0
    }

    /// Returns a ready pod that serves a planned site now. A new hostname is compared with an old one of its Service.
    fn live_pod<'a>(&self, planned: &Site, snapshot: &'a Snapshot) -> Option<(Site, &'a Arc<Pod>)> {
        let site = self.live.find(&planned.route, &planned.rule_host, &planned.path).or_else(|| {
            let sibling = self.live.sites.iter().find(|site| site.service.name == planned.service.name)?;
            self.live
                .find(&sibling.route, &sibling.rule_host, &planned.path)
                .filter(|site| site.service == sibling.service)
        })?;
        let pod = selected_pods(&self.live, &site, snapshot).into_iter().find(|pod| pod.is_ready())?;
        Some((site, pod))
    }

    /// Returns the changed workloads of a site whose old pods can serve it while the new ones are checked.
    fn gated_workloads(&self, site: &Site) -> Vec<Reference> {
        let stage = site_stage(&self.target, &self.planned, site);
        let workloads = backing_workloads(&self.target, &self.planned, site);
        let keys = workloads.filter(|it| it.kind() != Kind::DaemonSet && !has_downtime(it)).map(Object::key);
        // A pod of an earlier stage has to be ready for the Jobs that come before the site's check.
        let keys = keys.filter(|key| self.impact.changed.contains(key) && self.target.stage_of(key) == Some(stage));
        keys.map(|key| Reference::of(&key)).collect()
    }
}

fn check_of(site: &Site, before: Option<&VisitResult>) -> SiteCheck {
    SiteCheck { host: site.host.clone(), path: site.path.clone(), before: before.cloned(), ..SiteCheck::default() }
}

/// Returns the checks of the release that is running, or of the one that a rollback returns to. A release checks only
/// the sites that it can break, so those of earlier releases follow.
fn recorded_results(release: &Release, snapshot: &Snapshot) -> Vec<SiteCheck> {
    let mut all = of_project(release, snapshot);
    let last = release.spec.rollback_to.or(current(&all).map(|running| running.spec.number)).unwrap_or(0);
    all.retain(|other| other.spec.number <= last && other.phase() == Phase::Succeeded);
    all.sort_by_key(|other| std::cmp::Reverse(other.spec.number));
    // An unchecked release may have changed the responses on purpose.
    let checked = all.into_iter().take_while(Release::checks_sites);
    checked.filter_map(|other| other.status).flat_map(|status| status.sites).collect()
}

fn lookup<'a>(recorded: &'a [SiteCheck], site: &Site) -> Option<&'a VisitResult> {
    recorded.iter().find(|check| check.host == site.host && check.path == site.path)?.after.as_ref()
}

fn recent_successes(sample: &RequestSample, site: &Site) -> u64 {
    let route = format!("Ingress/{}/{}", site.route.namespace, site.route.name);
    let service = format!("{}/{}", site.service.namespace, site.service.name);
    let flows = Vec::from_iter(sample.of_route(&route));
    // Gateways of earlier versions do not name the Service.
    let names_services = flows.iter().any(|(flow, _)| !flow.service.is_empty());
    let own = flows.iter().filter(|(flow, _)| flow.service == service || !names_services);
    own.flat_map(|(_, nodes)| nodes.values()).map(|counts| counts.recent.of(Outcome::Succeeded)).sum()
}

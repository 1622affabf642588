//! The rollout of a release, stage by stage.

use super::{Run, Verdict, plain};
use crate::controllers::releases::gateway_routes;
use crate::controllers::releases::health::Problem;
use crate::controllers::releases::pulls::{self, PullsVerdict};
use crate::controllers::releases::requests::{Observation, Scope};
use crate::controllers::releases::site_checks::{Progress, SiteChecks, SitesVerdict};
use crate::controllers::releases::target::{Target, has_mark};
use crate::releases::{Count, Message, Phase, RecordName, Reference};
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::{Key, Kind, Object};

impl Run<'_> {
    pub(super) fn proceed(&mut self) -> Result<(), Problem> {
        let target = self.target(RecordName::Manifests)?;
        self.record_baseline(&target);
        self.count_requests(&target);
        let is_written = self.memory.is_written || self.status.phase == Phase::Observing;
        // An undo would bring back a project that its user is taking down.
        if is_written && let Some(key) = target.absent(self.status.stage, &self.memory.held, self.snapshot) {
            let message =
                format!("{} was deleted during the release, so the release is not rolled back", Reference::of(&key));
            self.enter(Phase::Failed, &message);
            return Ok(());
        }
        if self.memory.site_checks.is_none() && !self.status.sites.is_empty() {
            let namespace = &self.release.metadata.namespace;
            self.memory.site_checks = Some(SiteChecks::new(&target, namespace, &self.status, self.snapshot, self.now));
        }
        if self.status.phase == Phase::Observing { self.observe(&target) } else { self.roll_out(&target) }
    }

    fn record_baseline(&mut self, target: &Target) {
        if self.status.baseline.is_some() || target.routes.is_empty() {
            return;
        }
        let Some(sample) = self.board.requests().read().1 else { return };
        let scope = Scope { routes: &target.routes, services: &self.status.affected_services };
        self.status.baselines = scope.baselines(&sample);
        let mut sum = Count::default();
        self.status.baselines.values().for_each(|outcomes| sum.add(outcomes.errors()));
        self.status.baseline = Some(sum);
    }

    /// Counts the requests from the start of the rollout, so that the result can report those that it lost.
    fn count_requests(&mut self, target: &Target) {
        if !self.has_visitors(target) {
            return;
        }
        let (number, Some(sample)) = self.board.requests().read() else { return };
        let scope = Scope { routes: &target.routes, services: &self.status.affected_services };
        self.memory.all_requests.get_or_insert_with(|| Observation::starting_with(number)).add(number, &sample, &scope);
    }

    fn roll_out(&mut self, target: &Target) -> Result<(), Problem> {
        let stage = self.status.stage;
        let next_stage = target.stage_after(stage);
        let verdict = match self.pull_images(target)? {
            Some(pulling) => Verdict::Waiting(pulling),
            None => self.write_and_check(target, next_stage.is_none())?,
        };
        let seconds = self.release.spec.observe_seconds;
        if !self.is_ready(&verdict, self.timeout())? {
            if let Verdict::Waiting(problem) = verdict {
                self.enter(Phase::RollingOut, &problem.message);
            }
        } else if let Some(next) = next_stage {
            self.status.stage = next;
        } else if seconds > 0 {
            self.enter(Phase::Observing, &format!("the pods are ready; observing them for {seconds}s"));
        } else {
            self.enter(Phase::Observing, "");
        }
        Ok(())
    }

    /// Returns the pull that the rollout still waits for.
    fn pull_images(&mut self, target: &Target) -> Result<Option<Problem>, Problem> {
        if self.memory.pulls.is_none() {
            let mark = self.release.mark();
            let workloads = target.workloads(u32::MAX, self.snapshot);
            let has_begun = self.status.stage > 0 || workloads.iter().any(|workload| has_mark(workload, &mark));
            self.memory.pulls =
                Some(if has_begun { Vec::new() } else { pulls::plan(target, self.release, self.snapshot) });
        }
        let Some(planned) = self.memory.pulls.as_ref().filter(|planned| !planned.is_empty()) else { return Ok(None) };
        // A quota or a policy may refuse the extra pod, which is no reason to refuse the release.
        if let Some(rejection) = self.memory.rejection.take() {
            let message = format!("the images were not pulled in advance: {rejection}");
            self.status.warning = Some(Message { message });
        } else {
            // The pull may need new credentials.
            let others = target.objects().filter(|it| !is_pull_credential(it)).map(Object::key).collect();
            let credentials = target.missing(0, &others, &self.stamp(), self.snapshot).writes;
            if !credentials.is_empty() {
                self.outcome.writes = credentials;
                return Ok(Some(plain("writing its objects".to_owned())));
            }
            match pulls::advance(planned, self.snapshot, self.now.time, &mut self.outcome.writes) {
                PullsVerdict::Done => {}
                PullsVerdict::Waiting(problem) => return Ok(Some(problem)),
                PullsVerdict::Failed(problem) => return Err(problem),
            }
        }
        self.outcome.writes.extend(pulls::clean_up(self.release, self.snapshot));
        self.memory.pulls = Some(Vec::new());
        self.memory.began = self.now.monotonic;
        Ok(None)
    }

    /// Writes the objects of the stage, and judges its workloads and its sites. The last stage also deletes the objects
    /// that the project no longer has, once nothing needs them.
    fn write_and_check(&mut self, target: &Target, is_last_stage: bool) -> Result<Verdict, Problem> {
        let held = self.held(target);
        if held != self.memory.held {
            self.memory.held = held;
            self.memory.is_written = false;
        }
        let workloads = self.reach(target, self.status.stage)?;
        if !self.memory.is_written || matches!(workloads, Verdict::Failed(_)) {
            return Ok(workloads);
        }
        let are_workloads_ready = is_last_stage && matches!(workloads, Verdict::Ready);
        self.memory.are_routes_due |= are_workloads_ready;
        let mut is_rolled_out = are_workloads_ready && self.memory.held.is_empty();
        if is_rolled_out {
            let removals = target.removals(&self.stamp(), self.snapshot);
            is_rolled_out = removals.is_empty();
            self.outcome.writes.extend(removals);
        }
        let sites = self.check_sites(target, are_workloads_ready, is_rolled_out);
        if self.held(target) != self.memory.held {
            self.outcome.requeue_after(Duration::ZERO);
        }
        Ok(match (workloads, sites) {
            (_, SitesVerdict::Failed(problem)) => Verdict::Failed(problem),
            // The next stage awaits only the Jobs.
            (Verdict::Ready, _) if !is_last_stage => Verdict::Ready,
            (_, SitesVerdict::Waiting(Some(problem))) => Verdict::Waiting(problem),
            (Verdict::Ready, SitesVerdict::Passed) if is_rolled_out => Verdict::Ready,
            (Verdict::Ready, SitesVerdict::Passed) => Verdict::Waiting(plain("writing its objects".to_owned())),
            (Verdict::Ready, SitesVerdict::Waiting(None)) => Verdict::Waiting(plain("checking the sites".to_owned())),
            (workloads, _) => workloads,
        })
    }

    /// Returns the objects that must not be written yet, because no new pod could take their requests.
    fn held(&self, target: &Target) -> BTreeSet<Key> {
        let mut held = self.memory.site_checks.as_ref().map(SiteChecks::held).unwrap_or_default();
        if !self.memory.are_routes_due {
            held.extend(gateway_routes::moving_requests(target, self.snapshot));
        }
        held
    }

    pub(super) fn check_sites(
        &mut self,
        target: &Target,
        are_workloads_ready: bool,
        is_rolled_out: bool,
    ) -> SitesVerdict {
        let is_starting = self.memory.site_checks.is_some() && !are_workloads_ready && self.is_any_starting(target);
        let Some(checks) = &mut self.memory.site_checks else { return SitesVerdict::Passed };
        let progress = Progress { are_workloads_ready, is_rolled_out, is_starting, now: self.now };
        checks.advance(&mut self.status, self.snapshot, self.board.inquiries(), progress, &mut self.outcome.writes)
    }
}

fn is_pull_credential(object: &Object) -> bool {
    match object {
        Object::Secret(secret) => secret.kind.starts_with("kubernetes.io/docker"),
        _ => object.kind() == Kind::ServiceAccount,
    }
}

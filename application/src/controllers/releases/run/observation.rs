//! The observation after a rollout, and the result of a release that passes it.

use super::{Run, Verdict, plain};
use crate::controllers::releases::diagnosis::{Diagnoses, DiagnosisVerdict};
use crate::controllers::releases::health::Problem;
use crate::controllers::releases::impact::Impact;
use crate::controllers::releases::requests::{Observation, Scope};
use crate::controllers::releases::restarts::{self, Restart};
use crate::controllers::releases::site_checks::SitesVerdict;
use crate::controllers::releases::target::Target;
use crate::gateway::visit::Response;
use crate::releases::{ContainerName, Phase};
use crate::rollout::{current_pods, template_of};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::selector::Selector;
use steersman_domain::{Pod, Service};

/// The time past the observation period after which the status says what the release is waiting for. The last diagnosis
/// normally takes far less.
const QUIET_OVERTIME: Duration = Duration::from_secs(2);

impl<'a> Run<'a> {
    pub(super) fn observe(&mut self, target: &Target) -> Result<(), Problem> {
        let window = Duration::from_secs(self.release.spec.observe_seconds);
        let mut verdict = self.judge_pods_and_sites(target);
        let mut visitors = None;
        if !matches!(verdict, Verdict::Failed(_)) && !window.is_zero() && self.has_visitors(target) {
            visitors = Some(self.observe_visitors(target)?);
        }
        let restarts = self.restarts(target);
        // A release without an observation period is meant to finish quickly, so its restarts are only reported.
        if matches!(verdict, Verdict::Ready)
            && !window.is_zero()
            && let Some(problem) = restarts.iter().find_map(|restart| restart.unproven(self.now.time))
        {
            verdict = Verdict::Waiting(problem);
        }
        let is_over = self.elapsed() >= window;
        match (self.diagnose(target, is_over && matches!(verdict, Verdict::Ready)), &verdict) {
            (_, Verdict::Failed(_)) => {}
            (DiagnosisVerdict::Failed(problem, findings), _) => {
                self.begin_undo(problem, &findings);
                return Ok(());
            }
            (DiagnosisVerdict::Waiting(problem), Verdict::Ready) if is_over => verdict = Verdict::Waiting(problem),
            (DiagnosisVerdict::Waiting(_) | DiagnosisVerdict::Passed, _) => {}
        }
        if self.is_ready(&verdict, window + self.timeout())? && is_over {
            self.succeed(target, &restarts, visitors);
        } else if let Verdict::Waiting(problem) = verdict
            && self.elapsed() >= window + QUIET_OVERTIME
        {
            self.enter(Phase::Observing, &problem.message);
        }
        Ok(())
    }

    fn judge_pods_and_sites(&mut self, target: &Target) -> Verdict {
        let workloads = self.judge(target, self.status.stage);
        let are_ready = matches!(workloads, Verdict::Ready);
        match (workloads, self.check_sites(target, are_ready, true)) {
            (Verdict::Failed(problem), _) | (_, SitesVerdict::Failed(problem)) => Verdict::Failed(problem),
            (Verdict::Ready, SitesVerdict::Waiting(problem)) => {
                Verdict::Waiting(problem.unwrap_or_else(|| plain("checking the sites".to_owned())))
            }
            (workloads, _) => workloads,
        }
    }

    /// Returns the restarts since the release began, in all workloads of the project.
    fn restarts(&self, target: &Target) -> Vec<Restart<'a>> {
        let since = self.release.metadata.creation_timestamp.unwrap_or_default();
        restarts::find(&target.workloads(self.status.stage, self.snapshot), self.snapshot, since)
    }

    fn diagnose(&mut self, target: &Target, is_ready: bool) -> DiagnosisVerdict {
        if !self.board.inquiries().is_served() {
            return DiagnosisVerdict::Passed;
        }
        if self.memory.diagnoses.is_none() {
            let namespace = &self.release.metadata.namespace;
            let written = target.written(&self.release.mark(), self.snapshot);
            let scope = Impact::of_changes(written, target, namespace, self.snapshot).reached;
            self.memory.diagnoses = Some(Diagnoses::new(self.release, scope, &self.status, self.now));
        }
        let Some(diagnoses) = &mut self.memory.diagnoses else { return DiagnosisVerdict::Passed };
        diagnoses.advance(self.snapshot, self.board.inquiries(), is_ready, self.now)
    }

    pub(super) fn has_visitors(&self, target: &Target) -> bool {
        !target.routes.is_empty() && !self.status.affected_services.is_empty()
    }

    /// Returns what the visitors have got so far, or an error if their requests clearly fail more often than before.
    fn observe_visitors(&mut self, target: &Target) -> Result<String, Problem> {
        let (number, sample) = self.board.requests().read();
        let observation = self.memory.observation.get_or_insert_with(|| Observation::after(number));
        if let Some(sample) = sample {
            let scope = Scope { routes: &target.routes, services: &self.status.affected_services };
            observation.add(number, &sample, &scope);
        }
        let Some(rise) = observation.rise_above(&self.status.baselines, &self.status.failing_flows) else {
            return Ok(observation.summary(&self.status.failing_flows));
        };
        let hosts = self.memory.site_checks.as_ref().map(|checks| checks.hosts_of(&rise.service)).unwrap_or_default();
        Err(Problem { message: rise.message(&hosts), container: self.container_behind(target, &rise.service) })
    }

    /// Returns the container whose log has the errors of a Service: one of its own, or else any new one of the release.
    fn container_behind(&self, target: &Target, service: &str) -> Option<ContainerName> {
        let service = self.snapshot.get::<Service>(&self.release.metadata.namespace, service);
        let selector = service.map(|service| Selector::from_map(&service.spec.selector));
        let all = target.workloads(self.status.stage, self.snapshot);
        let own = all.iter().copied().filter(|workload| {
            selector
                .as_ref()
                .zip(template_of(workload))
                .is_some_and(|(it, template)| it.matches(&template.metadata.labels))
        });
        let pod: &Arc<Pod> =
            own.chain(self.judged(&all)).find_map(|workload| current_pods(workload, self.snapshot).pop())?;
        ContainerName::serving(pod)
    }

    fn succeed(&mut self, target: &Target, restarts: &[Restart<'_>], visitors: Option<String>) {
        let mut responses = self.status.sites.iter().filter_map(|site| site.after.as_ref());
        self.status.is_site_down = self.memory.observation.as_ref().is_some_and(Observation::is_down)
            || responses.any(|after| !after.accepts_websocket && matches!(after.response, Response::Status(502..=504)));
        let workloads = target.workloads(self.status.stage, self.snapshot);
        let since = self.release.metadata.creation_timestamp.unwrap_or_default();
        let exits = restarts::exits(&workloads, self.snapshot, since);
        let pods = match self.release.spec.observe_seconds {
            0 => "the pods are ready".to_owned(),
            seconds if restarts.is_empty() && exits.is_empty() => format!("the pods have run for {seconds}s"),
            _ => format!("the pods were observed for {}s", self.elapsed().as_secs()),
        };
        let mut parts = vec![visitors.map_or_else(|| pods.clone(), |visitors| format!("{pods}, and {visitors}"))];
        parts.extend(restarts::summary(restarts));
        parts.extend(exits);
        let observed = self.memory.observation.as_ref();
        parts.extend(self.memory.all_requests.as_ref().and_then(|all| all.losses_before(observed)));
        parts.extend(self.memory.site_checks.iter().flat_map(|checks| checks.summary(&self.status)));
        parts.extend(self.status.warning.take().map(|warning| warning.message));
        let unready = workloads.into_iter().find_map(|workload| self.health(workload).waits);
        parts.extend(unready.map(|problem| format!("an unchanged workload is not ready: {}", problem.message)));
        if let Some(diagnoses) = self.memory.diagnoses.take() {
            parts.extend(diagnoses.summary());
            self.record_findings(&diagnoses.new_findings());
        }
        self.enter(Phase::Succeeded, &parts.join("; "));
    }
}

//! Follows services until they have started or are ready, and starts their resting containers in order meanwhile.

use super::admission::AdmissionCheck;
use super::published::{self, Publisher};
use super::services::{Service, is_running, status_of};
use super::stage::{Stage, start_error};
use super::{Project, ports};
use crate::diagnosis::Reporter;
use crate::errors::{Error, Result};
use crate::hiding::KnownSecrets;
use crate::host::Host;
use crate::watchdog::{self, OnStall};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::rollout::{Obstacle, ObstacleKind};
use steersman_compose::HEALTHY_WITHIN;
use steersman_domain::compose::{
    Awaited, DEPENDENCY_FAILED, DEPENDS_ON, Dependency, RunRequest, WAITING_FOR_DEPENDENCY, is_paused, items,
};
use steersman_domain::{Key, Kind, Pod, Uid};

/// The longest wait between two looks. Only pods and Jobs are watched.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a pod may lack a node. A claim has yet to be bound, or a pod has yet to free its port.
const SCHEDULING_TIME: Duration = Duration::from_secs(15);
/// The time for the last health check, and for its result to arrive.
const CHECK_TIME: Duration = Duration::from_secs(3);

/// How long a node may keep failing to create a container or to mount its volumes.
const RETRY_TIME: Duration = Duration::from_secs(5);

/// The end of a wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// The resting containers have been started.
    Resumed,
    /// All containers have started, as `docker compose up -d` demands.
    Started,
    /// All containers are ready or complete. Obstacles that the cluster may yet overcome do not end the wait.
    Ready,
    /// Both of the last two.
    StartedAndReady,
}

/// A wait for some services.
pub struct Wait {
    /// The names of their workloads.
    pub services: BTreeSet<String>,
    pub until: Until,
    /// The pods whose containers are to be started, each once its dependencies are met.
    pub resting: BTreeSet<Uid>,
    /// True if the containers wait only for the dependencies that are among `services`.
    pub ignores_other_services: bool,
    pub on_stall: OnStall,
}

/// The time since which each pod has been in a state. The clock of this machine measures it, since that of a node may
/// differ.
struct Durations {
    host: Host,
    since: BTreeMap<(Uid, i32, bool, bool), Duration>,
}

impl Durations {
    fn of(&mut self, pod: &Pod) -> Duration {
        let restarts = status_of(pod).map_or(0, |status| status.restart_count.0);
        let now = self.host.monotonic();
        let state = (pod.metadata.uid.clone(), restarts, is_running(pod), may_recover(pod));
        now.saturating_sub(*self.since.entry(state).or_insert(now))
    }
}

impl Wait {
    /// Returns the services as they are in the end.
    ///
    /// # Errors
    /// When a service cannot get that far.
    pub async fn run(self, project: &Project) -> Result<Vec<Service>> {
        let workloads: Vec<Key> = self.services.iter().flat_map(|name| workload_keys(project, name)).collect();
        let awaits_start = self.awaits_start();
        let names = self.services.clone();
        let began = project.api.host.now().truncated();
        let result = watchdog::guard(&project.api, &workloads, self.on_stall, Box::pin(self.follow(project))).await;
        if !awaits_start {
            return result;
        }
        // A run that was missed starts as soon as its schedule resumes, and may need the services.
        let Ok(services) = &result else {
            if let Err(error) = Box::pin(project.resume_schedules_of_running(&names)).await {
                project.api.host.note(format!("Warning: the services' schedules may still be suspended: {error:#}"));
            }
            return result;
        };
        Box::pin(project.resume_schedules(&names)).await?;
        // The wait has checked the pods' own ports. A service with several containers publishes through a Service.
        let own = services.iter().filter(|service| names.contains(service.name()) && service.replicas > 0);
        let publishers: Vec<Publisher> =
            own.map(|service| Publisher::of_service(project, Kind::Service, service.name(), &service.key)).collect();
        Box::pin(published::confirm(&project.api, &publishers, began)).await?;
        result
    }

    /// Like [`Wait::run`], for a caller that has its own watchdog.
    pub(crate) async fn follow(mut self, project: &Project) -> Result<Vec<Service>> {
        let mut changes = None;
        let host = &project.api.host;
        let mut durations = Durations { host: host.clone(), since: BTreeMap::new() };
        let mut reporter = Reporter::new(host);
        let mut admission = AdmissionCheck::new(project);
        loop {
            let all = project.services().await?;
            let by_name: BTreeMap<&str, &Service> = all.iter().map(|service| (service.name(), service)).collect();
            let own: Vec<&Service> =
                self.services.iter().filter_map(|name| by_name.get(name.as_str()).copied()).collect();
            let has_started_some = self.start_due(project, &own, &by_name).await?;
            if self.awaits_start() {
                project.mark_node_stops(&own).await?;
                Box::pin(check_conflicts(project, &own)).await?;
            }
            let mut pending = self.pending(&own, &by_name, &mut durations);
            if let (Ok(services), false) = (&pending, has_started_some)
                && let Some((service, violation)) = Box::pin(admission.rejected(project, services)).await
            {
                pending = Err(Failure { service, cause: format!("cannot start: it {violation}") });
            }
            if !has_started_some {
                match &pending {
                    Ok(pending) if pending.is_empty() => {
                        own.iter().for_each(|service| self.note_ports(host, service));
                        return Ok(all);
                    }
                    Ok(_) => {}
                    // The display beside this wait fails for a Job too, and prints its log first.
                    Err(Failure { service, .. }) if self.until == Until::Ready && is_failed_job(service) => {}
                    Err(Failure { service, cause }) => {
                        if self.until != Until::Ready {
                            reporter.print(&project.api, &[key_of(service)]).await;
                        }
                        // As in Docker, a container does not run without its published ports.
                        if self.awaits_start()
                            && service.pods.iter().any(|pod| ports::blocked(&pod.status.conditions).is_some())
                        {
                            Box::pin(project.stop(&[*service], None, |_| {})).await?;
                        }
                        // The runtime's error can quote the command.
                        let filter = KnownSecrets::default().into_filter(&project.api, &project.namespace, "").await;
                        return Err(Error::NotReady(format!("service {} {}", service.key, filter.text(cause))));
                    }
                }
            }
            // A wait for readiness alone runs beside a display that explains it.
            if let Ok(pending) = pending
                && self.until != Until::Ready
                && reporter.is_due()
            {
                reporter.print(&project.api, &pending.into_iter().map(key_of).collect::<Vec<_>>()).await;
            }
            changes.get_or_insert_with(|| project.changes()).wait(POLL_INTERVAL).await;
        }
    }

    /// Starts the containers whose turn has come, and returns whether there were any.
    async fn start_due(&mut self, project: &Project, own: &[&Service], all: &BTreeMap<&str, &Service>) -> Result<bool> {
        let mut due = Vec::new();
        for service in own {
            if !self.unmet_dependencies(service, all).is_empty() {
                continue;
            }
            due.extend(service.pods.iter().filter(|pod| self.resting.contains(&pod.metadata.uid) || self.is_held(pod)));
        }
        for pod in &due {
            project.start(pod).await?;
            self.resting.remove(&pod.metadata.uid);
        }
        Ok(!due.is_empty())
    }

    /// Returns whether a pod is waiting only for dependencies that this start ignores.
    fn is_held(&self, pod: &Pod) -> bool {
        self.ignores_other_services && waits_for_dependency(pod) && !is_requested(pod)
    }

    fn unmet_dependencies<'a>(
        &self,
        service: &Service,
        all: &BTreeMap<&str, &'a Service>,
    ) -> Vec<(&'a Service, Awaited)> {
        let mut unmet = Vec::new();
        for dependency in items(&service.template.metadata, DEPENDS_ON).into_iter().filter_map(Dependency::parse) {
            let (Some(other), true) = (all.get(dependency.name), self.services.contains(dependency.name)) else {
                continue;
            };
            let is_met = match dependency.awaited {
                _ if other.replicas == 0 || other.outcome == Some(Ok(())) => true,
                Awaited::Started => other.pods.iter().any(|pod| self.has_started(pod)),
                Awaited::Healthy => other.pods.iter().any(|pod| Stage::of(pod) == Stage::Running { is_ready: true }),
                _ => false,
            };
            if !is_met {
                unmet.push((*other, dependency.awaited));
            }
        }
        unmet
    }

    fn has_started(&self, pod: &Pod) -> bool {
        let has_run = matches!(Stage::of(pod), Stage::Running { .. } | Stage::Restarting(_) | Stage::Exited(_));
        has_run && !self.resting.contains(&pod.metadata.uid)
    }

    /// Returns whether this wait belongs to a `steer compose` command, which lasts until the containers have started.
    fn awaits_start(&self) -> bool {
        matches!(self.until, Until::Started | Until::StartedAndReady)
    }

    fn note_ports(&self, host: &Host, service: &Service) {
        if service.pods.iter().any(|pod| self.awaits_report(pod)) {
            ports::note_unreported(host, &format!("service {}", service.key));
        } else if let Some(pod) = service.pods.first()
            && self.awaits_start()
        {
            ports::note_remapped(host, &service.key, pod);
        }
    }

    /// Returns whether the start of a pod is in doubt, since its host has not reported on its published ports.
    fn awaits_report(&self, pod: &Pod) -> bool {
        self.awaits_start() && ports::is_pod_unreported(pod)
    }

    /// Returns the services that are not far enough yet.
    fn pending<'a>(
        &self,
        own: &[&'a Service],
        all: &BTreeMap<&str, &'a Service>,
        durations: &mut Durations,
    ) -> Result<Vec<&'a Service>, Failure<'a>> {
        let mut pending = Vec::new();
        for service in own {
            let has_resting = service.pods.iter().any(|pod| self.resting.contains(&pod.metadata.uid));
            if self.until == Until::Resumed && !has_resting {
                continue;
            }
            let has_started = service.outcome.is_some()
                || service.pods.len() >= service.replicas && service.pods.iter().all(|pod| self.has_started(pod));
            if !has_started {
                for (dependency, awaited) in self.unmet_dependencies(service, all) {
                    self.check_start(dependency, durations)?;
                    if awaited != Awaited::Started {
                        self.check_health(dependency, durations)?;
                    }
                }
            }
            self.check_start(service, durations)?;
            // A rollout ends the earlier containers only when the new ones are ready.
            let is_replacing = service.former_pods.iter().any(is_running);
            let needs_health = matches!(self.until, Until::Ready | Until::StartedAndReady);
            if needs_health || is_replacing {
                self.check_health(service, durations)?;
            }
            let is_port_in_doubt =
                service.pods.iter().any(|pod| self.awaits_report(pod) && durations.of(pod) < ports::REPORT_TIME);
            let is_done = match self.until {
                Until::Ready => is_ready(service),
                Until::Resumed | Until::Started => has_started && !is_replacing,
                Until::StartedAndReady => has_started && !is_replacing && is_ready(service),
            };
            if !is_done || is_port_in_doubt {
                pending.push(*service);
            }
        }
        Ok(pending)
    }

    /// Fails if a container of a service cannot start.
    fn check_start<'a>(&self, service: &'a Service, durations: &mut Durations) -> Result<(), Failure<'a>> {
        let failure = |cause: &str| Err(Failure { service, cause: format!("cannot start: {cause}") });
        // An earlier pod of the service frees its port by itself, but the pod of another service does not.
        if service.former_pods.is_empty()
            && service.pods.iter().any(|pod| ports::is_port_taken(pod) && durations.of(pod) > SCHEDULING_TIME)
        {
            return failure("another container is using its published port: publish another one in `ports`");
        }
        if self.until == Until::Ready {
            return Ok(());
        }
        let mut rejected = service.former_pods.iter().filter(|pod| pod.status.reason == "SysctlForbidden");
        if let Some(pod) = rejected.find(|pod| pod.spec.security_context == service.template.spec.security_context) {
            return failure(&pod.status.message);
        }
        for pod in service.pods.iter().filter(|pod| !self.resting.contains(&pod.metadata.uid)) {
            if is_paused(pod) {
                return failure("it is paused: run `steer compose unpause`");
            }
            if let Some(report) = ports::blocked(&pod.status.conditions) {
                return failure(&report.message);
            }
            match (Stage::of(pod), start_error(pod)) {
                // This wait starts such a pod by itself.
                _ if self.ignores_other_services && waits_for_dependency(pod) => {}
                (Stage::Blocked(_), _) if may_recover(pod) && durations.of(pod) < RETRY_TIME => {}
                (Stage::Blocked(cause), _) => return failure(&cause),
                (Stage::Unscheduled(cause), _) if durations.of(pod) > SCHEDULING_TIME => return failure(&cause),
                (Stage::Exited(_) | Stage::Restarting(_), Some(cause)) => return failure(cause),
                _ => {}
            }
        }
        Ok(())
    }

    /// Fails if a service will not become ready or complete.
    fn check_health<'a>(&self, service: &'a Service, durations: &mut Durations) -> Result<(), Failure<'a>> {
        let failure = |cause: String| Err(Failure { service, cause });
        let limit =
            service.annotation(HEALTHY_WITHIN).and_then(|seconds| seconds.parse().ok()).map(Duration::from_secs);
        for pod in service.pods.iter().filter(|pod| !self.resting.contains(&pod.metadata.uid)) {
            match Stage::of(pod) {
                // A Job may have further attempts.
                Stage::Exited(code @ 1..) if service.kind != Kind::Job || service.outcome.is_some() => {
                    return failure(format!("exited with code {code}"));
                }
                Stage::Restarting(code) if self.until != Until::Ready && is_backing_off(pod) => {
                    return failure(format!("keeps exiting with code {code}"));
                }
                Stage::Running { is_ready: false }
                    if service.kind != Kind::Job
                        && limit.is_some_and(|limit| durations.of(pod) > limit.saturating_add(CHECK_TIME)) =>
                {
                    return failure("is unhealthy".to_owned());
                }
                _ => {}
            }
        }
        match &service.outcome {
            Some(Err(cause)) => failure(format!("has failed: {cause}")),
            Some(Ok(())) | None => Ok(()),
        }
    }
}

/// Returns the keys that a service's workload may have, one for each kind.
fn workload_keys(project: &Project, name: &str) -> [Key; 3] {
    [Kind::Deployment, Kind::StatefulSet, Kind::Job].map(|kind| Key::new(kind, &project.namespace, name))
}

/// Fails if another project is using a service's published port.
async fn check_conflicts(project: &Project, services: &[&Service]) -> Result<()> {
    for service in services {
        for pod in service.pods.iter().filter(|pod| ports::is_port_taken(pod)) {
            if let Some(conflict) = ports::conflict(project, pod).await {
                // The container would otherwise start by itself, whenever the other project stops.
                project.request(pod, RunRequest::Stop { grace_seconds: None }).await?;
                return Err(Error::NotReady(format!("service {} cannot start: {conflict}", service.key)));
            }
        }
    }
    Ok(())
}

/// A service that cannot get as far as a wait demands.
struct Failure<'a> {
    service: &'a Service,
    /// Completes a sentence that begins with the service.
    cause: String,
}

fn key_of(service: &Service) -> Key {
    Key::new(service.kind, &service.metadata.namespace, service.name())
}

fn is_ready(service: &Service) -> bool {
    if service.kind == Kind::Job {
        return service.outcome == Some(Ok(()));
    }
    service.pods.iter().filter(|pod| is_ready_or_done(pod)).count() >= service.replicas
}

/// Returns whether a pod is ready, or has exited successfully.
fn is_ready_or_done(pod: &Pod) -> bool {
    matches!(Stage::of(pod), Stage::Running { is_ready: true } | Stage::Exited(0))
}

fn is_failed_job(service: &Service) -> bool {
    service.kind == Kind::Job && matches!(service.outcome, Some(Err(_)))
}

/// Returns whether a pod has an obstacle that the node's next attempt often overcomes.
fn may_recover(pod: &Pod) -> bool {
    Obstacle::of_pod(pod)
        .is_some_and(|obstacle| obstacle.kind == ObstacleKind::Node || obstacle.reason == "ContainerCreating")
}

fn is_backing_off(pod: &Pod) -> bool {
    status_of(pod).is_some_and(|status| status.state.waiting.is_some())
}

fn waits_for_dependency(pod: &Pod) -> bool {
    let waiting = status_of(pod).and_then(|status| status.state.waiting.as_ref());
    waiting.is_some_and(|waiting| waiting.reason == WAITING_FOR_DEPENDENCY || waiting.reason == DEPENDENCY_FAILED)
}

fn is_requested(pod: &Pod) -> bool {
    pod.metadata.annotations.contains_key(steersman_domain::compose::RUN)
}

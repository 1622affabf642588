//! Suspends a service's scheduled commands while the service is stopped, and runs them on demand.

use super::Project;
use super::services::{Service, is_running};
use crate::api::{ApiRequest, MERGE_PATCH, path_of};
use crate::errors::{Error, Result, WithContext as _};
use serde_json::json;
use std::collections::BTreeSet;
use steersman_compose::{OneOffCommand, SERVICE_LABEL, object_name};
use steersman_domain::{CronJob, Kind};

/// On a CronJob, with the value `true`: it was suspended because its Compose service stopped, and resumes when that
/// service starts again.
pub const SUSPENDED_WITH_SERVICE: &str = "steersman.io/suspended-with-service";

impl Project {
    /// Keeps these services' schedules from starting Jobs. A schedule that is already suspended is left alone, so that
    /// it does not resume with its service.
    pub async fn suspend_schedules(&self, services: &[&Service]) -> Result<()> {
        // One-off containers have no schedules.
        let names = services.iter().filter(|service| service.one_off_of().is_none()).map(|it| it.name().to_owned());
        for schedule in self.schedules_of(&names.collect()).await? {
            if schedule.spec.suspend != Some(true) {
                self.set_suspended(&schedule, true).await?;
            }
        }
        Ok(())
    }

    /// Resumes the schedules that were suspended when these workloads stopped.
    pub(crate) async fn resume_schedules(&self, workloads: &BTreeSet<String>) -> Result<()> {
        for schedule in self.schedules_of(workloads).await? {
            if schedule.metadata.annotations.contains_key(SUSPENDED_WITH_SERVICE) {
                self.set_suspended(&schedule, false).await?;
            }
        }
        Ok(())
    }

    /// Like [`Project::resume_schedules`], after a start that failed for some of the workloads.
    pub(super) async fn resume_schedules_of_running(&self, workloads: &BTreeSet<String>) -> Result<()> {
        let mut running = self.services().await?;
        running.retain(|service| workloads.contains(service.name()) && service.staying_pods().any(is_running));
        self.resume_schedules(&running.iter().map(|service| service.name().to_owned()).collect()).await
    }

    /// Runs a service's schedule now, in a one-off container called `name`. The schedule may be suspended. If
    /// `is_attached`, the container waits for a client to attach before it starts.
    ///
    /// # Errors
    /// If the service has no such schedule, a scheduled run is in progress, or the server rejects the Job.
    pub async fn run_schedule(
        &self,
        service: &str,
        schedule: &str,
        name: &str,
        command: &OneOffCommand,
        is_attached: bool,
    ) -> Result<()> {
        let cron_job = self.find_schedule(service, schedule).await?;
        if let Some(run) = cron_job.status.active.first() {
            return Err(Error::Refused(format!(
                "the schedule {schedule} is already running: wait for it, or stop it with `steer delete job/{} -n {}`",
                run.name, self.namespace
            )));
        }
        self.create_one_off(service, name, cron_job.spec.job_template.spec, command, is_attached).await
    }

    async fn find_schedule(&self, service: &str, schedule: &str) -> Result<CronJob> {
        let workload = object_name(service);
        let prefix = format!("{workload}-");
        let mut names = Vec::new();
        for cron_job in self.list::<CronJob>().await? {
            let is_of_service = cron_job.metadata.labels.get(SERVICE_LABEL).is_some_and(|name| *name == workload);
            let Some(name) = cron_job.metadata.name.strip_prefix(&prefix).filter(|_| is_of_service) else { continue };
            if object_name(name) == object_name(schedule) {
                return Ok(cron_job);
            }
            names.push(name.to_owned());
        }
        let others = if names.is_empty() { String::new() } else { format!(", only {}", names.join(", ")) };
        Err(Error::NotFound(format!("service {service} has no schedule {schedule} in the cluster{others}")))
    }

    async fn schedules_of(&self, workloads: &BTreeSet<String>) -> Result<Vec<CronJob>> {
        if workloads.is_empty() {
            return Ok(Vec::new());
        }
        let mut schedules = match self.list::<CronJob>().await {
            // A user whose role covers only the containers must still be able to stop and start them.
            Err(error) if error.has_status(403) => {
                self.api.host.note(format!("note: the services' schedules were not changed: {error:#}"));
                Vec::new()
            }
            listed => listed?,
        };
        schedules
            .retain(|it| it.metadata.labels.get(SERVICE_LABEL).is_some_and(|name| workloads.contains(name.as_str())));
        Ok(schedules)
    }

    async fn set_suspended(&self, schedule: &CronJob, is_suspended: bool) -> Result<()> {
        let name = &schedule.metadata.name;
        let path = format!("{}/{name}", path_of(Kind::CronJob, Some(&self.namespace)));
        let annotations = json!({SUSPENDED_WITH_SERVICE: is_suspended.then_some("true")});
        let patch = json!({"metadata": {"annotations": annotations}, "spec": {"suspend": is_suspended}});
        let patched = self.api.find(ApiRequest::patch(path, MERGE_PATCH, &patch).idempotent()).await;
        let verb = if is_suspended { "suspend" } else { "resume" };
        patched.map(drop).with_context(|| format!("cannot {verb} the schedule {name}"))
    }
}

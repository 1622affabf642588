//! Turns a service's scheduled commands into CronJobs.

use super::object::named;
use super::one_off::{OneOffCommand, one_off_template};
use super::other_keys::EXTENSION;
use super::pod::Pod;
use super::report::Report;
use super::{Object, names};
use steersman_domain::{CronJob, PodTemplateSpec, Shared};

/// Kubernetes appends 11 characters to a CronJob's name to name its Jobs, which can have 63.
const MAX_NAME_BYTES: usize = 52;

/// Returns a CronJob for each schedule. `template` is the service's finished pod template.
pub(super) fn cron_jobs(pod: &Pod<'_>, template: &PodTemplateSpec, report: &mut Report) -> Vec<Object> {
    let place = pod.service.extensions.get(EXTENSION).map_or(&pod.service.keys.place, |written| &written.place);
    let mut objects = Vec::new();
    for schedule in &pod.schedules {
        let name = names::schedule_name(&pod.name, &schedule.name);
        if name.len() > MAX_NAME_BYTES {
            let problem = format!("the CronJob name {name} is longer than {MAX_NAME_BYTES} characters");
            report.refuse(place, format!("{EXTENSION}: {problem}: shorten the schedule's name"));
            continue;
        }
        // That service would send its traffic to the pods of the schedule.
        if pod.has_sibling_named(&name) {
            report.refuse(place, format!("{EXTENSION}: the CronJob {name} has the same name as a service: rename one"));
            continue;
        }
        let command = OneOffCommand { arguments: schedule.command.clone(), ..OneOffCommand::default() };
        let mut cron_job = CronJob { metadata: named(&name), ..CronJob::default() };
        cron_job.spec.schedule = schedule.cron.as_str().into();
        cron_job.spec.time_zone = schedule.timezone.as_deref().map(Into::into);
        cron_job.spec.concurrency_policy = "Forbid".into();
        cron_job.spec.job_template.spec.backoff_limit = Some(0);
        cron_job.spec.job_template.spec.active_deadline_seconds = schedule.timeout_seconds.map(i64::from);
        let mut job_template = one_off_template(template, &name, &command);
        if let Some(arguments) = pod.schedule_arguments.get(&schedule.name) {
            Shared::make_mut(&mut job_template.spec.containers[0]).args.clone_from(arguments);
        }
        cron_job.spec.job_template.spec.template = Shared::new(job_template);
        objects.push(Object::new(place, &cron_job));
    }
    objects
}

//! Builds the CronJobs that submit jobs, and the Deployments that run workers.

use std::sync::Arc;
use steersman_domain::fencing::UNREACHABLE;
use steersman_domain::jobs::{QUEUE, escape_argument, offered_label};
use steersman_domain::{Container, CronJob, Deployment, PodTemplateSpec, RestartPolicy, Toleration};

/// How long a pod stays on a node after the node becomes unreachable. Functions have no local data to wait for.
const UNREACHABLE_TOLERATION_SECS: i64 = 10;

/// The label that selects the pods of a set of workers.
const WORKER_LABEL: &str = "app.kubernetes.io/name";

/// Returns a container that runs a function, and passes it `parameters` (JSON) unchanged.
pub fn function_container(function: &str, parameters: &str) -> Container {
    Container {
        name: "main".into(),
        image: function.into(),
        args: vec![escape_argument(parameters).into()],
        ..Container::default()
    }
}

fn template(function: &str, parameters: &str) -> PodTemplateSpec {
    let mut template = PodTemplateSpec::default();
    let spec = &mut template.spec;
    spec.containers = vec![Arc::new(function_container(function, parameters))];
    spec.runtime_class_name = "task".into();
    spec.node_selector.insert(offered_label(function), "true".into());
    spec.enable_service_links = Some(false);
    spec.tolerations = vec![Arc::new(Toleration {
        key: UNREACHABLE.into(),
        operator: "Exists".into(),
        effect: "NoExecute".into(),
        toleration_seconds: Some(UNREACHABLE_TOLERATION_SECS),
        ..Toleration::default()
    })];
    template
}

/// Returns a CronJob, without a name or namespace, that submits a job on a schedule. A run is skipped while the previous
/// one is unfinished. See [`requests`](super::requests) for how its Jobs reach the queue.
pub fn cron_job(job_type: &str, schedule: &str, time_zone: &str, parameters: &str) -> CronJob {
    let mut template = template(job_type, parameters);
    template.spec.restart_policy = RestartPolicy::Never;
    let mut cron = CronJob::default();
    cron.metadata.labels.insert(QUEUE, job_type.into());
    cron.spec.schedule = schedule.into();
    cron.spec.time_zone = Some(time_zone.into());
    cron.spec.concurrency_policy = "Forbid".into();
    cron.spec.job_template.metadata.labels = cron.metadata.labels.clone();
    cron.spec.job_template.spec.template = Arc::new(template);
    cron
}

/// Returns a Deployment, without a namespace, that keeps `replicas` copies of a function running.
pub fn workers(worker_type: &str, replicas: u16, parameters: &str) -> Deployment {
    let mut template = template(worker_type, parameters);
    template.metadata.labels.insert(WORKER_LABEL, worker_type.into());
    let mut deployment = Deployment::default();
    deployment.metadata.name = worker_type.into();
    deployment.metadata.labels = template.metadata.labels.clone();
    deployment.spec.replicas = Some(replicas.into());
    deployment.spec.selector.match_labels = template.metadata.labels.clone();
    deployment.spec.template = Arc::new(template);
    deployment
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pod::config::expand;

    #[test]
    fn parameters_survive_variable_expansion() {
        for text in ["DO $$ BEGIN END $$; $(PASSWORD)", "$", "$$$(PASSWORD)", "$($(PASSWORD))$"] {
            let container = function_container("f", text);
            assert_eq!(expand(&container.args[0], |_| Some("hush")), text);
        }
    }
}

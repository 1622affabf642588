//! `compose top`, `pause` and `unpause`.

use super::format::print_table;
use super::report;
use super::target::{IfStopped, ProjectFlags};
use crate::container_streams::actions::perform;
use anyhow::Context as _;
use clap::Args;
use steersman_domain::compose;
use steersman_domain::container_action::{Action, Process};
use steersman_projects::project::services::is_running;

#[derive(Debug, Args)]
pub(super) struct Selected {
    /// Services to act on. Default: all
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

impl Selected {
    /// Prints the processes in the running containers.
    pub(super) async fn top(self, flags: &ProjectFlags) -> anyhow::Result<()> {
        let Some(found) = flags.find(&self.services, IfStopped::Fail).await? else { return Ok(()) };
        let mut rows = Vec::new();
        for service in found.select(&self.services) {
            for (pod, number) in service.staying_pods().zip(1_usize..).filter(|(pod, _)| is_running(pod)) {
                let listed = perform(&found.project, pod, &Action::ListProcesses).await;
                let listed = listed.with_context(|| format!("cannot list the processes of {}", service.key))?;
                for Process { user, id, parent, cpu_seconds: seconds, command, .. } in
                    serde_json::from_slice::<Vec<_>>(&listed)?
                {
                    let time = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
                    let key = service.key.clone();
                    rows.push(vec![key, number.to_string(), user, id.to_string(), parent.to_string(), time, command]);
                }
            }
        }
        if rows.is_empty() {
            return Ok(());
        }
        print_table(&["SERVICE", "#", "UID", "PID", "PPID", "TIME", "CMD"], rows.into_iter())
    }

    /// Freezes or thaws the running containers.
    pub(super) async fn set_paused(self, flags: &ProjectFlags, is_paused: bool) -> anyhow::Result<()> {
        let Some(found) = flags.find(&self.services, IfStopped::Fail).await? else { return Ok(()) };
        let project = &found.project;
        if is_paused {
            flags.confirm(project, "`pause` freezes its services").await?;
        }
        let action = if is_paused { Action::Pause } else { Action::Unpause };
        for service in found.select(&self.services) {
            let pods = Vec::from_iter(service.staying_pods().filter(|pod| is_running(pod)));
            for pod in &pods {
                perform(project, pod, &action).await.with_context(|| format!("service {}", service.key))?;
                project.record_pause(pod, is_paused).await?;
            }
            if pods.iter().any(|pod| compose::is_paused(pod) != is_paused) {
                report(project, service, if is_paused { "Paused" } else { "Unpaused" });
            }
        }
        Ok(())
    }
}

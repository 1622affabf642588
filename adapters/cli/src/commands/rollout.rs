//! `steer rollout`: manages rollouts of Deployments, StatefulSets and DaemonSets, with kubectl's messages.

mod history;
mod status;

use crate::client::{self, Api, ApiRequest, Discovery, Resource, STRATEGIC_PATCH, TargetFlags};
use crate::out;
use anyhow::{bail, ensure};
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use steersman_domain::{Kind, Object};
use steersman_projects::typed;

/// Subcommands of `rollout`.
#[derive(Debug, Subcommand)]
pub enum Rollout {
    /// Watch a rollout until it completes
    Status(status::Status),
    /// List the revisions
    History(history::History),
    /// Roll back to an earlier revision
    Undo(history::Undo),
    /// Pause the rollout of template changes
    Pause(WorkloadArgs),
    /// Resume a paused rollout
    Resume(WorkloadArgs),
    /// Replace all pods with a rolling restart
    Restart(WorkloadArgs),
}

/// Arguments that select workloads.
#[derive(Debug, Args)]
pub struct WorkloadArgs {
    /// TYPE NAME or TYPE/NAME…
    #[arg(required = true, value_name = "RESOURCE")]
    what: Vec<String>,
    #[command(flatten)]
    target: TargetFlags,
}

/// A workload in its current state.
struct Workload {
    resource: Resource,
    path: String,
    name: String,
    namespace: String,
    object: Object,
    /// The object as the server has sent it, for the parts that are written back or passed on.
    json: Value,
}

/// Runs a subcommand of `rollout`.
///
/// # Errors
/// When the server rejects the request, or a rollout fails.
pub async fn run(rollout: Rollout) -> anyhow::Result<()> {
    match rollout {
        Rollout::Status(status) => status::run(status).await,
        Rollout::History(history) => history::show(history).await,
        Rollout::Undo(undo) => history::undo(undo).await,
        Rollout::Pause(args) => change(&args, pause).await,
        Rollout::Resume(args) => change(&args, resume).await,
        Rollout::Restart(args) => change(&args, restart).await,
    }
}

/// Returns the selected workloads.
async fn workloads(args: &WorkloadArgs, api: &Api) -> anyhow::Result<Vec<Workload>> {
    let namespace = args.target.namespace(&api.namespace);
    let mut found = Vec::new();
    for target in client::resolve(&args.what, &Discovery::load(api).await?)? {
        let mut kinds = [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet].into_iter();
        let Some(kind) = kinds.find(|kind| target.resource.is("apps", kind.info().kind)) else {
            bail!(
                "{} do not support rollouts: only deployments, statefulsets and daemonsets do",
                target.resource.qualified()
            );
        };
        if target.names.is_empty() {
            bail!("specify the {0}, as {0}/NAME", kind.info().singular);
        }
        for name in target.names {
            let path = target.resource.path(Some(&namespace), Some(&name));
            let json = api.json(ApiRequest::get(path.clone())).await?;
            found.push(Workload {
                resource: target.resource.clone(),
                path,
                name,
                namespace: namespace.clone(),
                object: typed::object(kind, &json),
                json,
            });
        }
    }
    Ok(found)
}

async fn change(
    args: &WorkloadArgs,
    make_patch: fn(&Workload) -> anyhow::Result<(Value, &'static str)>,
) -> anyhow::Result<()> {
    let api = Api::new(&args.target.client)?;
    for workload in workloads(args, &api).await? {
        let (patch, outcome) = make_patch(&workload)?;
        api.json(ApiRequest::patch(workload.path.clone(), STRATEGIC_PATCH, &patch).idempotent()).await?;
        out::println(format!("{} {outcome}", workload.resource.object_ref(&workload.name)))?;
    }
    Ok(())
}

impl Workload {
    fn paused(&self) -> bool {
        matches!(&self.object, Object::Deployment(deployment) if deployment.spec.paused)
    }

    fn check_pausable(&self) -> anyhow::Result<()> {
        ensure!(
            self.object.kind() == Kind::Deployment,
            "{} {:?} cannot be paused: only deployments can",
            self.resource.qualified(),
            self.name
        );
        Ok(())
    }
}

fn pause(workload: &Workload) -> anyhow::Result<(Value, &'static str)> {
    workload.check_pausable()?;
    if workload.paused() {
        bail!("deployments.apps {:?} is already paused", workload.name);
    }
    Ok((json!({"spec": {"paused": true}}), "paused"))
}

fn resume(workload: &Workload) -> anyhow::Result<(Value, &'static str)> {
    workload.check_pausable()?;
    if !workload.paused() {
        bail!("deployments.apps {:?} is not paused", workload.name);
    }
    Ok((json!({"spec": {"paused": null}}), "resumed"))
}

fn restart(workload: &Workload) -> anyhow::Result<(Value, &'static str)> {
    if workload.paused() {
        bail!("can't restart paused deployment {:?} (run rollout resume first)", workload.name);
    }
    // Whole seconds, as in kubectl. Two restarts within one second count as one.
    let now = format!("{:.0}", jiff::Timestamp::now());
    let annotations = json!({"kubectl.kubernetes.io/restartedAt": now});
    Ok((json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}), "restarted"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workload(paused: bool) -> Workload {
        let json = json!({"spec": {"paused": paused}});
        let object = typed::object(Kind::Deployment, &json);
        let path = String::new();
        let name = "web".to_owned();
        let namespace = "default".to_owned();
        Workload { resource: Resource::default(), path, name, namespace, object, json }
    }

    #[test]
    fn redundant_pause_and_resume_are_rejected() {
        assert!(pause(&workload(false)).is_ok() && resume(&workload(true)).is_ok());
        let error = pause(&workload(true)).expect_err("paused").to_string();
        assert_eq!(error, "deployments.apps \"web\" is already paused");
        assert!(resume(&workload(false)).is_err() && restart(&workload(true)).is_err());
        let (patch, _) = restart(&workload(false)).expect("good");
        let at = &patch["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"];
        assert!(at.as_str().expect("a time").parse::<jiff::Timestamp>().is_ok());
    }
}

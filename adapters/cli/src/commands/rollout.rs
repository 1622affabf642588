//! `steer rollout`: manages rollouts of deployments, with kubectl's messages.

mod history;
mod offer;
mod status;

use crate::client::{self, Api, ApiRequest, Discovery, Resource, STRATEGIC_PATCH, TargetFlags};
use crate::out;
use anyhow::bail;
use clap::{Args, Subcommand};
pub use offer::offer_after_load;
use serde_json::{Value, json};

/// Subcommands of `rollout`.
#[derive(Debug, Subcommand)]
pub enum Rollout {
    /// Watch a rollout until it completes
    Status(status::Status),
    /// List the revisions
    History(history::History),
    /// Return to an earlier revision
    Undo(history::Undo),
    /// Pause the rollout of template changes
    Pause(DeploymentArgs),
    /// Resume a paused rollout
    Resume(DeploymentArgs),
    /// Replace all pods with a rolling restart
    Restart(DeploymentArgs),
}

/// Arguments that select deployments.
#[derive(Debug, Args)]
pub struct DeploymentArgs {
    /// TYPE NAME or TYPE/NAME…
    #[arg(required = true, value_name = "RESOURCE")]
    what: Vec<String>,
    #[command(flatten)]
    target: TargetFlags,
}

/// A deployment in its current state.
struct Deployment {
    resource: Resource,
    path: String,
    name: String,
    namespace: String,
    object: Value,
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

/// Returns the selected deployments.
async fn deployments(args: &DeploymentArgs, api: &Api) -> anyhow::Result<Vec<Deployment>> {
    let namespace = args.target.namespace(&api.namespace);
    let mut found = Vec::new();
    for target in client::resolve(&args.what, &Discovery::load(api).await?)? {
        if !target.resource.is("apps", "Deployment") {
            bail!("{} do not support rollouts: only deployments.apps do", target.resource.qualified());
        }
        if target.names.is_empty() {
            bail!("specify the deployment, as deployment/NAME");
        }
        for name in target.names {
            let path = target.resource.path(Some(&namespace), Some(&name));
            let object = api.json(ApiRequest::get(path.clone())).await?;
            found.push(Deployment {
                resource: target.resource.clone(),
                path,
                name,
                namespace: namespace.clone(),
                object,
            });
        }
    }
    Ok(found)
}

async fn change(
    args: &DeploymentArgs,
    make_patch: fn(&Deployment) -> anyhow::Result<(Value, &'static str)>,
) -> anyhow::Result<()> {
    let api = Api::new(&args.target.client)?;
    for deployment in deployments(args, &api).await? {
        let (patch, outcome) = make_patch(&deployment)?;
        api.json(ApiRequest::patch(deployment.path.clone(), STRATEGIC_PATCH, &patch).idempotent()).await?;
        out::println(format!("{} {outcome}", deployment.resource.object_ref(&deployment.name)))?;
    }
    Ok(())
}

impl Deployment {
    fn paused(&self) -> bool {
        self.object["spec"]["paused"] == true
    }
}

fn pause(deployment: &Deployment) -> anyhow::Result<(Value, &'static str)> {
    if deployment.paused() {
        bail!("deployments.apps {:?} is already paused", deployment.name);
    }
    Ok((json!({"spec": {"paused": true}}), "paused"))
}

fn resume(deployment: &Deployment) -> anyhow::Result<(Value, &'static str)> {
    if !deployment.paused() {
        bail!("deployments.apps {:?} is not paused", deployment.name);
    }
    Ok((json!({"spec": {"paused": null}}), "resumed"))
}

fn restart(deployment: &Deployment) -> anyhow::Result<(Value, &'static str)> {
    if deployment.paused() {
        bail!("can't restart paused deployment {:?} (run rollout resume first)", deployment.name);
    }
    // Whole seconds, as in kubectl. Two restarts within one second count as one.
    let now = format!("{:.0}", jiff::Timestamp::now());
    let annotations = json!({"kubectl.kubernetes.io/restartedAt": now});
    Ok((json!({"spec": {"template": {"metadata": {"annotations": annotations}}}}), "restarted"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deployment(paused: bool) -> Deployment {
        let object = json!({"spec": {"paused": paused}});
        let path = String::new();
        let name = "web".to_owned();
        let namespace = "default".to_owned();
        Deployment { resource: Resource::default(), path, name, namespace, object }
    }

    #[test]
    fn redundant_pause_and_resume_are_rejected() {
        assert!(pause(&deployment(false)).is_ok() && resume(&deployment(true)).is_ok());
        let error = pause(&deployment(true)).expect_err("paused").to_string();
        assert_eq!(error, "deployments.apps \"web\" is already paused");
        assert!(resume(&deployment(false)).is_err() && restart(&deployment(true)).is_err());
        let (patch, _) = restart(&deployment(false)).expect("good");
        let at = &patch["spec"]["template"]["metadata"]["annotations"]["kubectl.kubernetes.io/restartedAt"];
        assert!(at.as_str().expect("a time").parse::<jiff::Timestamp>().is_ok());
    }
}

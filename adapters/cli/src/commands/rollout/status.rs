//! `steer rollout status`: shows with kubectl's messages what a rollout waits for, until it
//! completes.

use super::{Workload, WorkloadArgs, workloads};
use crate::client::{Api, ApiRequest, has_status};
use crate::out;
use crate::pods::selector_of;
use anyhow::bail;
use clap::Args;
use std::collections::BTreeSet;
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::{Key, Object, Pod};
use steersman_projects::diagnosis::Reporter;
use steersman_projects::follow::rollout::{Progress, progress};
use steersman_projects::typed;
use steersman_projects::watchdog::{self, OnStall};

/// The arguments of `rollout status`.
#[derive(Debug, Args)]
pub struct Status {
    #[command(flatten)]
    which: WorkloadArgs,
    /// Watch until the rollout completes
    #[arg(short, long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = clap::ArgAction::Set)]
    watch: bool,
    /// How long to wait before giving up, such as `30s` or `2m`; 0 waits forever. Default: give up after 10 minutes
    /// without progress
    #[arg(long, value_parser = steersman_domain::spans::read)]
    timeout: Option<Duration>,
    /// Fail if this is not the revision being rolled out
    #[arg(long, value_name = "N", default_value_t = 0)]
    revision: i64,
}

pub(super) async fn run(status: Status) -> anyhow::Result<()> {
    let Some(limit) = status.timeout.filter(|limit| !limit.is_zero()) else { return follow_all(&status).await };
    match tokio::time::timeout(limit, follow_all(&status)).await {
        Ok(followed) => followed,
        Err(_) => bail!("timed out after {limit:?} waiting for the rollout"),
    }
}

async fn follow_all(status: &Status) -> anyhow::Result<()> {
    let api = Api::new(&status.which.target.client)?;
    let on_stall = if status.timeout.is_some() { OnStall::KeepWaiting } else { OnStall::GiveUp };
    for workload in workloads(&status.which, &api).await? {
        let key = Key::new(workload.object.kind(), &workload.namespace, &workload.name);
        watchdog::guard(&api, &[key], on_stall, Box::pin(follow(&api, &workload, status))).await?;
    }
    Ok(())
}

async fn follow(api: &Api, workload: &Workload, status: &Status) -> anyhow::Result<()> {
    let kind = workload.object.kind();
    let mut json = workload.json.clone();
    let list = workload.resource.path(Some(&workload.namespace), None);
    let list = ApiRequest::get(list).query("fieldSelector", format!("metadata.name={}", workload.name));
    let mut printed = String::new();
    let mut printed_ports = BTreeSet::new();
    let mut reporter = Reporter::new(&api.host);
    let own = [Key::new(kind, &workload.namespace, &workload.name)];
    'relist: loop {
        if report(api, &own, &typed::object(kind, &json), status, &mut printed, &mut reporter).await? {
            break;
        }
        let mut watch = api.watch(list.clone(), typed::resource_version(&json));
        loop {
            let next = {
                let next = watch.next();
                tokio::pin!(next);
                loop {
                    tokio::select! {
                        biased;
                        changed = &mut next => break changed,
                        () = tokio::time::sleep(CLOSED_PORT_DELAY) => print_closed_ports(api, workload, &mut printed_ports).await?,
                    }
                    if reporter.is_due() {
                        reporter.print(api, &own).await;
                    }
                }
            };
            match next {
                Ok((event, _)) if event == "DELETED" => bail!("object has been deleted"),
                Ok((_, changed)) => {
                    if report(api, &own, &typed::object(kind, &changed), status, &mut printed, &mut reporter).await? {
                        break 'relist;
                    }
                }
                // The revision was compacted: list again and watch from there.
                Err(error) if has_status(&error, 410) => break,
                Err(error) => return Err(error.into()),
            }
        }
        json = api.json(ApiRequest::get(workload.path.clone())).await?;
    }
    Ok(())
}

/// Reports the progress, and the causes if the rollout has failed. Returns whether the wait is over.
async fn report(
    api: &Api,
    own: &[Key],
    object: &Object,
    status: &Status,
    printed: &mut String,
    reporter: &mut Reporter,
) -> anyhow::Result<bool> {
    let result = report_progress(object, status, printed);
    if result.is_err() {
        reporter.print(api, own).await;
    }
    result
}

/// Time without changes after which the pods are checked for closed ports.
const CLOSED_PORT_DELAY: Duration = Duration::from_secs(2);

/// Prints each closed port that keeps pods from becoming ready, once.
async fn print_closed_ports(api: &Api, workload: &Workload, printed: &mut BTreeSet<String>) -> anyhow::Result<()> {
    let Ok(selector) = selector_of(&workload.resource, &workload.json) else { return Ok(()) };
    let pods = format!("/api/v1/namespaces/{}/pods", workload.namespace);
    for pod in api.list(&ApiRequest::get(pods).query("labelSelector", selector)).await? {
        let Some(line) = closed_port(&typed::resource::<Pod>(&pod)) else { continue };
        if printed.insert(line.clone()) {
            out::println(line)?;
        }
    }
    Ok(())
}

/// Returns the port that keeps a pod from becoming ready, as named in its condition.
fn closed_port(pod: &Pod) -> Option<String> {
    let ready = condition(&pod.status.conditions, "Ready")?;
    let (_, reason) = ready.message.split_once("; container ")?;
    Some(format!("pod {:?} is not ready: container {reason}", pod.metadata.name.as_str()))
}

/// Prints new progress. Returns whether the rollout is complete.
fn report_progress(object: &Object, status: &Status, printed: &mut String) -> anyhow::Result<bool> {
    match progress(object, status.revision) {
        Progress::Failed(reason) => bail!(reason),
        Progress::Done(message) => out::println(message).map(|()| true),
        Progress::Waiting(message) => {
            if message != *printed {
                out::println(&message)?;
                *printed = message;
            }
            Ok(!status.watch)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_port_that_holds_a_pod_back_is_named() {
        let pod = |message: &str| {
            typed::resource::<Pod>(&json!({"metadata": {"name": "web-1"}, "status": {"conditions": [
            {"type": "Ready", "status": "False", "message": message}]}}))
        };
        let unready = "containers with unready status: [web]";
        let port = pod(&format!("{unready}; container web: port 8080 does not accept connections"));
        let expected = "pod \"web-1\" is not ready: container web: port 8080 does not accept connections";
        assert_eq!((closed_port(&port).as_deref(), closed_port(&pod(unready))), (Some(expected), None));
    }
}

//! The two forms of `logs` that reach ended pods: a workload since some time, and a pod or workload that is deleted.

use super::merge;
use super::{Logs, containers, log_request};
use crate::client::{self, Api, ApiRequest, Discovery, has_status};
use crate::out;
use crate::pods::pods_of;
use anyhow::bail;
use serde::Deserialize as _;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::pod_logs::{LogRun, RunList, owner};
use steersman_domain::{Pod, Str, Time};
use steersman_projects::pod_logs::{self, LogSource, RunLines};

/// The groups and kinds that nodes record as the owners of pods, and that have a selector.
const WORKLOADS: [[&str; 2]; 5] =
    [["apps", "Deployment"], ["apps", "ReplicaSet"], ["apps", "StatefulSet"], ["apps", "DaemonSet"], ["batch", "Job"]];

/// The object that the command names.
enum Subject {
    Pod(String),
    Workload(Str),
}

impl Subject {
    /// Returns `None` for a selector, and for a kind that owns no pods.
    async fn of(logs: &Logs, api: &Api) -> anyhow::Result<Option<Self>> {
        let Some(target) = logs.what.first() else { return Ok(None) };
        if !target.contains('/') {
            return Ok(Some(Subject::Pod(target.clone())));
        }
        let (resource, name) = client::resolve_one(std::slice::from_ref(target), &Discovery::load(api).await?)?;
        if resource.is("", "Pod") {
            return Ok(Some(Subject::Pod(name)));
        }
        let is_workload = WORKLOADS.iter().any(|[group, kind]| resource.is(group, kind));
        Ok(is_workload.then(|| Subject::Workload(owner(&resource.kind, &name))))
    }

    fn request(&self, namespace: &str) -> ApiRequest {
        match self {
            Subject::Pod(name) => pod_logs::list_request(namespace).query("pod", name.as_str()),
            Subject::Workload(owner) => pod_logs::list_request(namespace).query("owner", owner.as_str()),
        }
    }
}

/// The work that [`print_workload`] leaves.
#[derive(PartialEq, Eq)]
pub(super) enum Remaining {
    Nothing,
    /// The log of a live pod has to be printed.
    LivePod,
}

/// Prints the lines of all pods of a workload, if the command has a time to start from. With `--follow` it leaves the
/// current runs of live pods to its caller.
pub(super) async fn print_workload(logs: &Logs, api: &Api, namespace: &str) -> anyhow::Result<Remaining> {
    if logs.previous || (logs.since.is_none() && logs.since_time.is_none()) {
        return Ok(Remaining::LivePod);
    }
    let Some(subject @ Subject::Workload(_)) = Subject::of(logs, api).await? else { return Ok(Remaining::LivePod) };
    let target = &logs.what[0];
    let Some(list) = pod_logs::list(api, logs.with_since(subject.request(namespace))).await? else {
        out::eprintln(
            "Warning: terminated pods are omitted: the server does not keep their logs, or you are not allowed to read \
             them",
        );
        return Ok(Remaining::LivePod);
    };
    warn_of_gaps(&list);
    let live = match pods_of(api, namespace, target).await {
        Ok((pods, _)) => pods,
        Err(error) if is_dispensable(&error, logs) && has_runs(api, &subject, namespace, &list).await? => Vec::new(),
        Err(error) => return Err(error),
    };
    let mut selected = of_containers(logs, list.runs.iter().collect());
    // A container that no pod has is an error, as it is without --since.
    if selected.is_empty() && !list.runs.is_empty() {
        let Some(object) = live.first() else {
            bail!("the selected container of {target} has no logs in that time range")
        };
        containers(logs, object)?;
    }
    let mut lines = Vec::new();
    for object in &live {
        let pod = Pod::deserialize(object)?;
        if logs.follow {
            selected.retain(|run| !is_current(&pod, run));
        } else if !list.silent_nodes.contains(&pod.spec.node_name)
            && !list.runs.iter().any(|run| run.id.uid == pod.metadata.uid)
        {
            lines.extend(unlisted_lines(logs, api, &pod, object).await?);
        }
    }
    let follows_pod = logs.follow && !live.is_empty();
    if selected.is_empty() && lines.is_empty() && !follows_pod && !list.silent_nodes.is_empty() {
        bail!("no logs for {target} were found on the nodes that responded");
    }
    let since = start_of(logs, &list)?;
    lines.extend(selected.into_iter().map(|run| RunLines::of_run(run, since, None, logs.tail_lines())));
    merge::print(logs, api, namespace, lines).await?;
    Ok(if follows_pod { Remaining::LivePod } else { Remaining::Nothing })
}

/// Returns true if the runs can be printed despite this error. They need neither the object nor the right to read it.
fn is_dispensable(error: &anyhow::Error, logs: &Logs) -> bool {
    has_status(error, 404) || (has_status(error, 403) && !logs.follow)
}

/// Returns whether a workload has runs of any age. Otherwise its name is probably misspelt.
async fn has_runs(api: &Api, subject: &Subject, namespace: &str, recent: &RunList) -> anyhow::Result<bool> {
    if !recent.runs.is_empty() {
        return Ok(true);
    }
    Ok(pod_logs::list(api, subject.request(namespace)).await?.is_some_and(|all| !all.runs.is_empty()))
}

/// Returns whether a run is the one that the route of Kubernetes reads.
fn is_current(pod: &Pod, run: &LogRun) -> bool {
    let restarts = pod.status.container(&run.id.container).map_or(0, |status| status.restart_count.0);
    run.id.uid == pod.metadata.uid && i64::from(run.id.attempt) >= i64::from(restarts)
}

/// Reads a live pod for which its node lists no runs, such as a function pod.
async fn unlisted_lines(logs: &Logs, api: &Api, pod: &Pod, object: &Value) -> anyhow::Result<Vec<RunLines>> {
    let name = &pod.metadata.name;
    let path = format!("/api/v1/namespaces/{}/pods/{name}/log", pod.metadata.namespace);
    let mut lines = Vec::new();
    for container in containers(logs, object)? {
        let request = log_request(logs, &path, &container);
        let request = if logs.timestamps { request } else { request.query("timestamps", "true") };
        match pod_logs::read_live(api, request).await {
            Ok(text) => {
                lines.push(RunLines::of_text(LogSource { pod: name.clone(), container: container.into() }, text))
            }
            Err(error) if has_status(&error, 400) || has_status(&error, 404) => {
                out::eprintln(format!("Warning: skipping pod/{name}: {error}"));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(lines)
}

/// Prints the log of a deleted pod, or of the last pod of a deleted workload. Returns `not_found` if there is none.
pub(super) async fn print_deleted(
    logs: &Logs,
    api: &Api,
    namespace: &str,
    not_found: anyhow::Error,
) -> anyhow::Result<()> {
    let Some(subject) = Subject::of(logs, api).await? else { return Err(not_found) };
    let Some(list) = pod_logs::list(api, subject.request(namespace)).await? else { return Err(not_found) };
    warn_of_gaps(&list);
    let Some(newest) = list.runs.last() else { return Err(not_found) };
    let mut by_container: BTreeMap<&Str, Vec<&LogRun>> = BTreeMap::new();
    for run in of_containers(logs, list.runs.iter().filter(|run| run.id.uid == newest.id.uid).collect()) {
        by_container.entry(&run.id.container).or_default().push(run);
    }
    if by_container.is_empty() {
        bail!("the selected container of pod {} has no logs: try -c {}", newest.origin.pod, newest.id.container);
    }
    out::eprintln(format!("Using the log that node {} kept for pod/{}", newest.node, newest.origin.pod));
    let since = start_of(logs, &list)?;
    let mut lines = Vec::new();
    for mut runs in by_container.into_values() {
        runs.sort_by_key(|run| run.id.attempt);
        // The only run of a container that has crashed once is what --previous showed while the pod existed.
        if logs.previous && runs.len() > 1 {
            runs.pop();
        }
        lines.extend(runs.last().map(|run| RunLines::of_run(run, since, None, logs.tail_lines())));
    }
    merge::print(logs, api, namespace, lines).await
}

/// Returns the runs of the containers that the command selects.
fn of_containers<'r>(logs: &Logs, mut runs: Vec<&'r LogRun>) -> Vec<&'r LogRun> {
    let known: BTreeSet<&str> = runs.iter().copied().map(|run| run.id.container.as_str()).collect();
    let known = Vec::from_iter(known).join(", ");
    match logs.container.as_ref().or(logs.what.get(1)) {
        Some(requested) => {
            let had_runs = !runs.is_empty();
            runs.retain(|run| run.id.container == requested.as_str());
            if had_runs && runs.is_empty() {
                out::eprintln(format!(
                    "Warning: no logs were kept for container {requested}; logs are available for {known}"
                ));
            }
        }
        None if logs.all_containers => {}
        None => {
            let count = runs.len();
            runs.retain(|run| run.id.container == run.origin.default_container);
            if runs.len() < count {
                out::eprintln(format!("Showing only the default container; --all-containers shows: {known}"));
            }
        }
    }
    runs
}

/// Returns the time of the oldest line to print. A span counts from the time of the server, as for a live pod.
fn start_of(logs: &Logs, list: &RunList) -> anyhow::Result<Option<Time>> {
    if let Some(span) = logs.since {
        let micros = i64::try_from(span.as_micros()).unwrap_or(i64::MAX);
        return Ok(Some(Time::from_micros(list.now.0.micros().saturating_sub(micros).max(0))));
    }
    Ok(logs.since_time.as_deref().map(Time::parse).transpose()?)
}

fn warn_of_gaps(list: &RunList) {
    for gap in pod_logs::gaps(list) {
        out::eprintln(format!("Warning: {gap}"));
    }
}

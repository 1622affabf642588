//! `steer logs`: prints the logs of containers, for one pod or for all that a selector matches. `history` adds the
//! pods that have ended.

mod history;
mod merge;

use crate::client::{Api, ApiRequest, TargetFlags, has_status};
use crate::out;
use crate::pods::{container_names, default_container, pods_of};
use anyhow::{Context as _, bail};
use clap::Args;
use history::Remaining;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use steersman_projects::typed;
use tokio::task::JoinSet;

/// Maximum containers to follow, each with its own connection.
const MAX_STREAMS: usize = 50;
/// Default number of lines per container with a selector, as in kubectl.
const DEFAULT_SELECTOR_TAIL: i64 = 10;

/// The arguments of `logs`.
#[derive(Debug, Args)]
pub struct Logs {
    /// POD, the NAME of a service or workload, TYPE/NAME, or POD CONTAINER
    #[arg(value_name = "RESOURCE", required_unless_present = "selector", conflicts_with = "selector", num_args = 0..=2)]
    what: Vec<String>,
    #[command(flatten)]
    target: TargetFlags,
    /// Show logs from all pods that match this label selector
    #[arg(short = 'l', long)]
    selector: Option<String>,
    /// Container name. Default: the container in the pod's annotation, or else the first one
    #[arg(short, long, conflicts_with = "all_containers")]
    container: Option<String>,
    /// Show logs from all containers, including init containers
    #[arg(long)]
    all_containers: bool,
    /// Stream new lines as they are written
    #[arg(short, long)]
    follow: bool,
    /// Show logs from the container's previous run
    #[arg(short, long)]
    previous: bool,
    /// Show only lines newer than this, such as `5m`. For a workload, this covers all its pods, including deleted ones
    #[arg(long, value_name = "SPAN", value_parser = steersman_domain::spans::read)]
    since: Option<Duration>,
    /// Show only lines since this time (RFC 3339)
    #[arg(long, value_name = "TIME", conflicts_with = "since")]
    since_time: Option<String>,
    /// Number of lines to show from the end of the log; -1 shows all
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = clap::value_parser!(i64).range(-1..))]
    tail: Option<i64>,
    /// Prefix each line with a timestamp
    #[arg(long)]
    timestamps: bool,
    /// Prefix each line with the pod and container name, even if there is only one container
    #[arg(long)]
    prefix: bool,
    /// Ask a Steersman server to redact the values of any of the pod's Secrets that you are not allowed to read
    #[arg(long, hide = true)]
    hide_secrets: bool,
}

impl Logs {
    /// Returns the number of last lines to show; `None` for all.
    fn tail_lines(&self) -> Option<u64> {
        let default = self.selector.is_some().then_some(DEFAULT_SELECTOR_TAIL);
        self.tail.or(default).and_then(|tail| u64::try_from(tail).ok())
    }

    /// Adds `--since` and `--since-time` to a request.
    fn with_since(&self, request: ApiRequest) -> ApiRequest {
        // Spans below a second become one second, since zero would mean no limit.
        let since = self.since.map(|since| since.as_secs().max(1).to_string());
        request
            .query("sinceSeconds", since.unwrap_or_default())
            .query("sinceTime", self.since_time.clone().unwrap_or_default())
    }
}

/// A container whose log is read.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Source {
    pod: String,
    container: String,
}

/// Runs `logs`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(mut logs: Logs) -> anyhow::Result<()> {
    let api = Arc::new(Api::new(&logs.target.client)?);
    let printed = Box::pin(print(&logs, Arc::clone(&api))).await;
    if printed.as_ref().is_err_and(|error| has_status(error, 404))
        && let Some(word) = logs.what.first()
        && let Some(meant) = crate::lookup::for_logs(&api, &logs.target, word).await
    {
        logs.what[0] = meant.resource.object_ref(&meant.name);
        logs.target.namespace = Some(meant.namespace);
        return Box::pin(print(&logs, api)).await;
    }
    // A deleted object, such as the Job of a release that was undone, can be found only by its logs.
    if printed.as_ref().is_err_and(|error| has_status(error, 404))
        && let Some(namespace) = crate::lookup::project_namespace(&logs.target)
    {
        logs.target.namespace = Some(namespace);
        let of_project = Box::pin(print(&logs, api)).await;
        if !of_project.as_ref().is_err_and(|error| has_status(error, 404) || has_status(error, 403)) {
            return of_project;
        }
    }
    printed
}

async fn print(logs: &Logs, api: Arc<Api>) -> anyhow::Result<()> {
    let namespace = logs.target.namespace(&api.namespace);
    if history::print_workload(logs, &api, &namespace).await? == Remaining::Nothing {
        return Ok(());
    }
    let pods_path = format!("/api/v1/namespaces/{namespace}/pods");
    let pods = match pods(logs, &api, &namespace, &pods_path).await {
        Err(error) if has_status(&error, 404) => return history::print_deleted(logs, &api, &namespace, error).await,
        pods => pods?,
    };
    let printed = print_live(logs, &api, &namespace, &pods).await;
    // A node removes a pod before its object is deleted.
    let is_terminating = matches!(&pods[..], [pod] if typed::metadata(pod).deletion_timestamp.is_some());
    match printed {
        Err(error) if has_status(&error, 404) || (is_terminating && has_status(&error, 400)) => {
            history::print_deleted(logs, &api, &namespace, error).await
        }
        printed => printed,
    }
}

async fn print_live(logs: &Logs, api: &Arc<Api>, namespace: &str, pods: &[Value]) -> anyhow::Result<()> {
    let pods_path = format!("/api/v1/namespaces/{namespace}/pods");
    let mut sources = Vec::new();
    for pod in pods {
        let name = typed::metadata(pod).name;
        for container in containers(logs, pod)? {
            sources.push(Source { pod: name.to_string(), container });
        }
    }
    if sources.is_empty() {
        crate::out::eprintln(format!("No resources found in {namespace} namespace."));
        return Ok(());
    }
    if logs.follow && sources.len() > MAX_STREAMS {
        bail!("cannot follow {} containers (the limit is {MAX_STREAMS}): select fewer with -l or -c", sources.len());
    }
    let with_prefix = logs.prefix || (logs.selector.is_some() && sources.len() > 1);
    let mut streams = JoinSet::new();
    for source in sources {
        let call = log_request(logs, &format!("{pods_path}/{}/log", source.pod), &source.container);
        let prefix = if with_prefix { format!("[pod/{}/{}] ", source.pod, source.container) } else { String::new() };
        let copying = copy(Arc::clone(api), call, prefix);
        if logs.follow {
            streams.spawn(copying);
        } else {
            copying.await?;
        }
    }
    while let Some(ended) = streams.join_next().await {
        ended.context("cannot read a log")??;
    }
    Ok(())
}

async fn copy(api: Arc<Api>, call: ApiRequest, prefix: String) -> anyhow::Result<()> {
    let mut lines = api.lines(call).await?;
    let mut start = prefix.as_str();
    while let Some(piece) = lines.next_piece().await? {
        let end = if piece.ends_line { "\n" } else { "" };
        // Raw bytes, as the program wrote them.
        out::print([start.as_bytes(), &piece.bytes, end.as_bytes()].concat())?;
        start = if piece.ends_line { &prefix } else { "" };
    }
    Ok(())
}

fn log_request(logs: &Logs, path: &str, container: &str) -> ApiRequest {
    let flag = |name: bool| if name { "true" } else { "" };
    logs.with_since(ApiRequest::get(path))
        .query("container", container)
        .query("follow", flag(logs.follow))
        .query("previous", flag(logs.previous))
        .query("timestamps", flag(logs.timestamps))
        .hide_secrets(logs.hide_secrets)
        .query("tailLines", logs.tail_lines().map(|tail| tail.to_string()).unwrap_or_default())
        .accept("*/*")
}

/// Returns the selected pods.
async fn pods(logs: &Logs, api: &Api, namespace: &str, pods_path: &str) -> anyhow::Result<Vec<Value>> {
    if let Some(selector) = &logs.selector {
        return Ok(api.list(&ApiRequest::get(pods_path).query("labelSelector", selector.as_str())).await?);
    }
    let target = logs.what.first().context("specify a pod")?;
    let (mut found, _) = pods_of(api, namespace, target).await?;
    if found.len() > 1 {
        let first = found[0]["metadata"]["name"].as_str().unwrap_or_default();
        crate::out::eprintln(format!("Found {} pods, using pod/{first}; for all of them use -l SELECTOR", found.len()));
        found.truncate(1);
    }
    Ok(found)
}

/// Returns the selected containers of a pod.
fn containers(logs: &Logs, pod: &Value) -> anyhow::Result<Vec<String>> {
    let names = |field| container_names(pod, field);
    let init = names("initContainers");
    let regular = names("containers");
    let requested = logs.container.as_ref().or(logs.what.get(1));
    if let Some(requested) = requested {
        if !init.contains(requested)
            && !regular.contains(requested)
            && !names("ephemeralContainers").contains(requested)
        {
            let name = typed::metadata(pod).name;
            let all = [init, regular].concat().join(", ");
            bail!("container {requested} is not valid for pod {name}: it has {all}");
        }
        return Ok(vec![requested.clone()]);
    }
    if logs.all_containers {
        return Ok([init, regular].concat());
    }
    Ok(vec![default_container(pod)?])
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;
    use serde_json::json;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        logs: Logs,
    }

    fn logs(words: &str) -> Logs {
        Line::try_parse_from(std::iter::once("logs").chain(words.split_whitespace())).expect("good").logs
    }

    #[test]
    fn containers_are_chosen_or_found_missing() {
        let pod = json!({"metadata": {"name": "p"}, "spec": {
            "initContainers": [{"name": "i"}], "containers": [{"name": "a"}, {"name": "b"}]}});
        assert_eq!(containers(&logs("p"), &pod).expect("the first"), ["a"]);
        assert_eq!(containers(&logs("p -c i"), &pod).expect("named"), ["i"]);
        assert_eq!(containers(&logs("p b"), &pod).expect("named"), ["b"]);
        assert_eq!(containers(&logs("p --all-containers"), &pod).expect("all"), ["i", "a", "b"]);
        let error = containers(&logs("p -c x"), &pod).expect_err("unknown").to_string();
        assert_eq!(error, "container x is not valid for pod p: it has i, a, b");
    }

    #[test]
    fn flags_become_parameters() {
        let text = format!("{:?}", log_request(&logs("p -f -p --since 90s --tail 5 --timestamps"), "/log", "c"));
        for part in [
            "(\"follow\", \"true\")",
            "(\"previous\", \"true\")",
            "(\"sinceSeconds\", \"90\")",
            "(\"tailLines\", \"5\")",
        ] {
            assert!(text.contains(part), "{part} in {text}");
        }
        let all = format!("{:?}", log_request(&logs("-l a=b --tail -1"), "/log", "c"));
        assert!(!all.contains("tailLines"), "{all}");
        assert!(format!("{:?}", log_request(&logs("-l a=b"), "/log", "c")).contains("(\"tailLines\", \"10\")"));
    }
}

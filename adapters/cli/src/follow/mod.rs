//! Watches the workloads of a cluster, in this process or through its API, and shows their
//! progress.

mod problems;
pub mod progress;
pub(crate) mod rollout;
mod state;

use crate::client::{Api, ApiRequest, has_status};
use crate::diagnosis::Reporter;
use crate::lists;
use crate::out;
use crate::project::path_of;
use crate::typed;
use anyhow::bail;
use progress::{Progress, Screen, Workloads, unkept_volumes};
use state::WORKLOAD_KINDS;
use std::collections::BTreeSet;
use std::io::IsTerminal as _;
use std::sync::Arc;
use steersman_application::client::{Client, Selection};
use steersman_domain::ports::{self, Scope, StoreError};
use steersman_domain::{Kind, Object, Pod, Stored, Uid};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

/// Maximum queued changes. When the queue is full, the watches wait.
const MAX_QUEUED_CHANGES: usize = 256;
/// Maximum namespaces that are watched one by one, each with a connection for every kind. Beyond it, all are watched.
const MAX_NAMESPACES: usize = 20;

/// A watch event, the end of a complete list of a kind, or a timer.
enum Change {
    Event(String, Object),
    Listed,
    /// The time for a diagnosis.
    Due,
}

/// Access to the cluster.
#[derive(Clone)]
pub enum Source {
    /// In this process.
    InProcess(Arc<dyn Client>),
    /// Through its API.
    Remote(Arc<Api>),
}

/// Options that select workloads and the end of the watch.
#[derive(Debug, Clone, Default)]
pub struct FollowOptions {
    /// Watch only these workloads; `None` watches all.
    pub only: Option<Workloads>,
    /// Return when all workloads are ready; otherwise run until dropped.
    pub until_ready: bool,
    /// The API through which the causes of failures are found.
    pub explain_with: Option<Arc<Api>>,
}

/// Shows the progress of workloads on standard output, redrawn on a terminal.
///
/// # Errors
/// When the server cannot be watched. With `until_ready`, also when a workload fails, with its
/// reason.
pub async fn follow(source: Source, options: FollowOptions) -> anyhow::Result<()> {
    show(source, options, std::io::stdout().is_terminal()).await
}

/// Like [`follow`], but never redraws, for a command that prints other lines meanwhile.
pub(crate) async fn follow_in_lines(source: Source, options: FollowOptions) -> anyhow::Result<()> {
    show(source, options, false).await
}

async fn show(source: Source, options: FollowOptions, terminal: bool) -> anyhow::Result<()> {
    let (sender, mut changes) = mpsc::channel(MAX_QUEUED_CHANGES);
    // Dropping this future also ends the tasks.
    let mut readers = JoinSet::new();
    for kind in WORKLOAD_KINDS {
        match &source {
            Source::InProcess(client) => {
                readers.spawn(watch_in_process(Arc::clone(client), kind, sender.clone()));
            }
            Source::Remote(api) => {
                for path in paths(kind, options.only.as_ref()) {
                    readers.spawn(watch_remote(Arc::clone(api), kind, path, sender.clone()));
                }
            }
        }
    }
    drop(sender);
    let lists = readers.len();
    if lists == 0 && !options.until_ready {
        return std::future::pending().await;
    }
    let mut progress = Progress::new(options.only);
    let mut listed = 0;
    let mut reporter = Reporter::default();
    let api = options.explain_with.as_deref();
    loop {
        let change = tokio::select! {
            biased;
            Some(change) = changes.recv() => change,
            // A reader only ends with an error while the receiver exists.
            Some(ended) = readers.join_next() => return ended?,
            () = sleep_until(reporter.due), if api.is_some() && !progress.is_ready() => Change::Due,
            else => return Ok(()),
        };
        match change {
            Change::Listed => listed += 1,
            Change::Due => explain(api, &mut reporter, &mut progress, terminal).await?,
            Change::Event(kind, object) => {
                if progress.is_ready() {
                    reporter.rest();
                }
                if let Some(warning) = progress.new_warning(&object) {
                    warn(&warning, &mut progress, terminal)?;
                }
                let lines = progress.observe(&kind, &object);
                if !terminal {
                    lines.iter().try_for_each(out::println)?;
                } else if changes.is_empty() {
                    // Redraw only when the queue is empty, so that a thousand pods do not cause a
                    // thousand frames.
                    out::print(progress.redraw(screen()))?;
                }
            }
        }
        if options.until_ready && listed >= lists && changes.is_empty() {
            let failed = progress.failed();
            if !failed.is_empty() {
                reporter.rewind();
                explain(api, &mut reporter, &mut progress, terminal).await?;
                bail!("not all workloads became ready: {}", failed.join("; "));
            }
            if progress.is_ready() {
                return Ok(());
            }
        }
    }
}

/// Prints the new causes of the workloads that fail or stand still, above the frame.
async fn explain(
    api: Option<&Api>,
    reporter: &mut Reporter,
    progress: &mut Progress,
    terminal: bool,
) -> anyhow::Result<()> {
    let Some(api) = api else { return Ok(()) };
    let news = reporter.news(api, &progress.stuck()).await;
    if terminal && !news.is_empty() {
        return out::print([progress.erase(), news, progress.redraw(screen())].concat());
    }
    news.lines().for_each(out::eprintln);
    Ok(())
}

/// Prints a warning above the frame.
fn warn(warning: &str, progress: &mut Progress, terminal: bool) -> anyhow::Result<()> {
    out::print(progress.erase())?;
    out::eprintln(warning);
    if terminal { out::print(progress.redraw(screen())) } else { Ok(()) }
}

/// Returns the current size of the terminal, which users may change.
fn screen() -> Screen {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
    // A terminal that reports no size is assumed to have the usual one.
    let (columns, rows) = size.map_or((80, 24), |size| (size.ws_col.into(), size.ws_row.into()));
    Screen { columns, rows, colour: out::coloured() }
}

/// Returns the collections of a kind that hold some workloads. Their user may have roles only in their namespaces.
fn paths(kind: Kind, only: Option<&Workloads>) -> Vec<String> {
    let namespaces: Option<BTreeSet<&str>> =
        only.map(|workloads| workloads.iter().map(|(_, namespace, _)| namespace.as_str()).collect());
    match namespaces {
        Some(names) if names.len() <= MAX_NAMESPACES => {
            names.into_iter().map(|name| path_of(kind, Some(name))).collect()
        }
        Some(_) | None => vec![path_of(kind, None)],
    }
}

/// Sends every change of a collection, starting with a list. Lists again when the watch revision was
/// compacted.
async fn watch_remote(api: Arc<Api>, kind: Kind, path: String, sender: mpsc::Sender<Change>) -> anyhow::Result<()> {
    loop {
        let chunks = api.chunks(&ApiRequest::get(&path)).await?;
        let revision = typed::resource_version(&chunks[0]).to_owned();
        let objects = chunks.iter().flat_map(lists::items).map(|json| typed::object(kind, &json));
        let listed = objects.map(|object| Change::Event("ADDED".to_owned(), object)).chain([Change::Listed]);
        for change in listed {
            if sender.send(change).await.is_err() {
                return Ok(());
            }
        }
        let mut watch = api.watch(ApiRequest::get(&path), &revision);
        loop {
            match watch.next().await {
                Ok((event, json)) => {
                    if sender.send(Change::Event(event, typed::object(kind, &json))).await.is_err() {
                        return Ok(());
                    }
                }
                Err(error) if has_status(&error, 410) => break,
                Err(error) => return Err(error),
            }
        }
    }
}

/// Like [`watch_remote`], for a cluster in this process.
async fn watch_in_process(client: Arc<dyn Client>, kind: Kind, sender: mpsc::Sender<Change>) -> anyhow::Result<()> {
    let selection = Selection { scope: Scope::kind(kind), ..Selection::default() };
    let mut failing = BTreeSet::new();
    loop {
        let page = client.list(&selection).await?;
        let mut watch = client.watch(&selection, page.revision).await?;
        let mut batch: Vec<Change> = Vec::new();
        for stored in &page.items {
            batch.extend(convert_event("ADDED", stored, &mut failing));
        }
        batch.push(Change::Listed);
        loop {
            for change in batch.drain(..) {
                if sender.send(change).await.is_err() {
                    return Ok(());
                }
            }
            let changes = match watch.next().await {
                Ok(changes) => changes,
                Err(StoreError::Compacted { .. }) => break,
                Err(error) => return Err(error.into()),
            };
            for change in &changes {
                batch.extend(match change {
                    ports::Change::Put { before: Some(before), after } if is_same_link(before, after) => None,
                    ports::Change::Put { after, .. } => convert_event("MODIFIED", after, &mut failing),
                    ports::Change::Delete { last, .. } => convert_event("DELETED", last, &mut failing),
                });
            }
        }
    }
}

/// Returns whether a ReplicaSet stays with its controller. It then only links its pods to that workload.
fn is_same_link(before: &Stored, after: &Stored) -> bool {
    let [old, new] = [before, after].map(|stored| stored.object.meta());
    after.key.kind == Kind::ReplicaSet
        && old.uid == new.uid
        && new.controller().is_some()
        && old.controller() == new.controller()
}

/// Converts an event. Pods that belong to a workload are only included if they have or had a
/// problem, since most pods of a large workload have none.
fn convert_event(event: &str, stored: &Stored, failing: &mut BTreeSet<Uid>) -> Option<Change> {
    if let Some(pod) = stored.typed::<Pod>().filter(|pod| pod.metadata.controller().is_some()) {
        let uid = &pod.metadata.uid;
        let was_failing = failing.remove(uid);
        let has_problem = state::problem(pod).is_some() || unkept_volumes(pod).is_some();
        if event != "DELETED" && has_problem {
            failing.insert(uid.clone());
        } else if !was_failing {
            return None;
        }
    }
    Some(Change::Event(event.to_owned(), stored.object.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::{plain_client, serve, test_response};
    use serde_json::{Value, json};

    fn web(available: i64, reason: &str) -> Value {
        json!({"kind": "Deployment", "metadata": {"namespace": "default", "name": "web", "uid": "u"}, "spec": {"replicas": 1},
            "status": {"replicas": 1, "updatedReplicas": 1, "availableReplicas": available,
                "conditions": [{"type": "Progressing", "reason": reason}]}})
    }

    /// Watches a cluster that lists `first` and then delivers `then`.
    async fn followed(first: Value, then: Value) -> anyhow::Result<()> {
        let (address, _) = serve(move |_, uri| match (uri.contains("deployments"), uri.contains("watch=true")) {
            (true, false) => test_response(
                200,
                &json!({"kind": "DeploymentList", "metadata": {"resourceVersion": "1"}, "items": [first]}).to_string(),
            ),
            (true, true) => test_response(200, &format!("{}\n", json!({"type": "MODIFIED", "object": then}))),
            (false, false) => {
                test_response(200, r#"{"kind": "List", "metadata": {"resourceVersion": "1"}, "items": []}"#)
            }
            // An event of another kind. Without any event, the watch would count as unsupported.
            (false, true) => test_response(200, "{\"type\": \"BOOKMARK\", \"object\": {\"kind\": \"Pod\"}}\n"),
        })
        .await;
        let following = follow(
            Source::Remote(Arc::new(plain_client(address))),
            FollowOptions { until_ready: true, ..FollowOptions::default() },
        );
        tokio::time::timeout(std::time::Duration::from_secs(10), following).await.expect("it ends")
    }

    #[tokio::test]
    async fn following_ends_when_all_is_ready() {
        followed(web(0, "ReplicaSetUpdated"), web(1, "NewReplicaSetAvailable")).await.expect("ready");
        followed(web(1, "NewReplicaSetAvailable"), web(1, "NewReplicaSetAvailable")).await.expect("ready at once");
    }

    #[tokio::test]
    async fn following_fails_with_the_reason() {
        let error = followed(web(0, "ReplicaSetUpdated"), web(0, "ProgressDeadlineExceeded")).await.expect_err("fails");
        let want = "deployment/web: deployment \"web\" exceeded its progress deadline";
        assert!(error.to_string().ends_with(want), "{error}");
    }

    #[test]
    fn only_the_namespaces_of_the_workloads_are_watched() {
        let of = |count: usize| {
            let in_namespace = |n| ["a", "b"].map(|name| ("job".to_owned(), format!("n{n}"), name.to_owned()));
            paths(Kind::Pod, Some(&(0..count).flat_map(in_namespace).collect()))
        };
        assert!(of(0).is_empty());
        assert_eq!(of(2), ["/api/v1/namespaces/n0/pods", "/api/v1/namespaces/n1/pods"]);
        assert_eq!(of(MAX_NAMESPACES + 1), ["/api/v1/pods"]);
    }

    #[tokio::test]
    async fn a_server_that_is_gone_ends_the_following() {
        let unreachable = plain_client("127.0.0.1:1".parse().expect("an address"));
        assert!(follow(Source::Remote(Arc::new(unreachable)), FollowOptions::default()).await.is_err());
    }

    #[test]
    fn owned_pods_are_reported_from_failure_until_recovery() {
        let pod = |waiting: Value| {
            let object = json!({"metadata": {"name": "p", "namespace": "n", "uid": "u", "ownerReferences": [{"apiVersion": "apps/v1",
                "kind": "ReplicaSet", "name": "r", "uid": "r", "controller": true}]},
                "status": {"phase": "Running", "containerStatuses": [{"name": "c", "state": {"waiting": waiting}}]}});
            let object = Object::from_value(Kind::Pod, object).expect("a pod");
            Stored::new(steersman_domain::Key::new(Kind::Pod, "n", "p"), steersman_domain::Revision(1), object)
        };
        let healthy = pod(json!({"reason": "ContainerCreating"}));
        let unhealthy = pod(json!({"reason": "CrashLoopBackOff"}));
        let mut failing = BTreeSet::new();
        let mut is_reported = |event, stored| convert_event(event, stored, &mut failing).is_some();
        assert_eq!(
            [&healthy, &unhealthy, &unhealthy, &healthy, &healthy].map(|stored| is_reported("MODIFIED", stored)),
            [false, true, true, true, false]
        );
        assert_eq!(
            [
                is_reported("MODIFIED", &unhealthy),
                is_reported("DELETED", &unhealthy),
                is_reported("DELETED", &unhealthy)
            ],
            [true, true, false]
        );
    }
}

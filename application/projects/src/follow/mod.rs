//! Watches the workloads of a cluster, in this process or through its API, and shows their
//! progress.

mod problems;
pub mod progress;
pub mod rollout;
mod state;

use crate::api::{ApiClient, ApiRequest, path_of};
use crate::diagnosis::Reporter;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::ports::LiveDisplay;
use crate::{lists, typed};
use futures_util::FutureExt as _;
use futures_util::future::join_all;
use progress::{Progress, Workloads, unkept_volumes};
use state::WORKLOAD_KINDS;
pub(crate) use state::describe_problem;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_application::client::{Client, Selection};
use steersman_domain::ports::{self, Scope, StoreError};
use steersman_domain::{Kind, Object, Pod, Stored, Uid};
use tokio::sync::mpsc;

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
    /// A reader has stopped with this error.
    Failed(Error),
}

/// Access to the cluster.
#[derive(Clone)]
pub enum Source {
    /// In this process.
    InProcess(Arc<dyn Client>),
    /// Through its API.
    Remote(ApiClient),
}

/// Options that select workloads and the end of the watch.
#[derive(Debug, Clone, Default)]
pub struct FollowOptions {
    /// Watch only these workloads; `None` watches all.
    pub only: Option<Workloads>,
    /// Return when all workloads are ready; otherwise run until dropped.
    pub until_ready: bool,
    /// The API through which the causes of failures are found.
    pub explain_with: Option<ApiClient>,
}

/// Shows the progress of workloads on the output's live display, or as plain lines if it has none.
///
/// # Errors
/// When the server cannot be watched. With `until_ready`, also when a workload fails, with its
/// reason.
pub async fn follow(host: &Host, source: Source, options: FollowOptions) -> Result<()> {
    show(source, options, View { host, live: host.output.live_display() }).await
}

/// Like [`follow`], but never redraws, for a command that prints other lines meanwhile.
pub async fn follow_in_lines(host: &Host, source: Source, options: FollowOptions) -> Result<()> {
    show(source, options, View { host, live: None }).await
}

async fn show(source: Source, options: FollowOptions, view: View<'_>) -> Result<()> {
    let (sender, changes) = mpsc::channel(MAX_QUEUED_CHANGES);
    let mut readers = Vec::new();
    for kind in WORKLOAD_KINDS {
        match &source {
            Source::InProcess(client) => {
                let watching = watch_in_process(Arc::clone(client), kind, sender.clone());
                readers.push(forward_error(watching, sender.clone()).boxed());
            }
            Source::Remote(api) => {
                for path in paths(kind, options.only.as_ref()) {
                    readers.push(forward_error(watch_remote(api, kind, path, sender.clone()), sender.clone()).boxed());
                }
            }
        }
    }
    drop(sender);
    let lists = readers.len();
    if lists == 0 && !options.until_ready {
        return std::future::pending().await;
    }
    // The readers keep running while the display waits for a diagnosis.
    let reading = join_all(readers).then(|_| std::future::pending());
    tokio::select! {
        biased;
        ended = Box::pin(display(changes, lists, options, view)) => ended,
        ended = reading => ended,
    }
}

/// Queues a reader's error behind the changes that it has already sent.
async fn forward_error(reader: impl Future<Output = Result<()>>, sender: mpsc::Sender<Change>) {
    if let Err(error) = reader.await {
        let _display_has_ended = sender.send(Change::Failed(error)).await;
    }
}

/// Shows the changes from the readers, each of which sends one of the `lists` first.
async fn display(
    mut changes: mpsc::Receiver<Change>,
    lists: usize,
    options: FollowOptions,
    mut view: View<'_>,
) -> Result<()> {
    let mut progress = Progress::new(options.only);
    let mut listed = 0;
    let mut reporter = Reporter::new(view.host);
    let api = options.explain_with.as_ref();
    loop {
        let change = tokio::select! {
            biased;
            Some(change) = changes.recv() => change,
            () = view.host.sleep(reporter.time_until_due()), if api.is_some() && !progress.is_ready() => Change::Due,
            else => return Ok(()),
        };
        match change {
            Change::Failed(error) => return Err(error),
            Change::Listed => listed += 1,
            Change::Due => view.explain(api, &mut reporter, &mut progress).await?,
            Change::Event(kind, object) => {
                if progress.is_ready() {
                    reporter.reset_pause();
                }
                if let Some(warning) = progress.new_warning(&object) {
                    view.warn(&warning, &progress)?;
                }
                let lines = progress.observe(&kind, &object);
                match &mut view.live {
                    None => lines.iter().try_for_each(|line| view.host.line(line))?,
                    // Redraw only when the queue is empty, so that a thousand pods do not cause a
                    // thousand frames.
                    Some(live) if changes.is_empty() => live.draw("", &mut progress.rows())?,
                    Some(_) => {}
                }
            }
        }
        if options.until_ready && listed >= lists && changes.is_empty() {
            let failed = progress.failed();
            if !failed.is_empty() {
                reporter.rewind();
                view.explain(api, &mut reporter, &mut progress).await?;
                return Err(Error::NotReady(format!("not all workloads became ready: {}", failed.join("; "))));
            }
            if progress.is_ready() {
                return Ok(());
            }
        }
    }
}

/// Where progress is shown: on a live display if there is one, and otherwise as plain lines.
struct View<'a> {
    host: &'a Host,
    live: Option<Box<dyn LiveDisplay>>,
}

impl View<'_> {
    /// Prints the new causes of the workloads that fail or stand still, above the frame.
    async fn explain(
        &mut self,
        api: Option<&ApiClient>,
        reporter: &mut Reporter,
        progress: &mut Progress,
    ) -> Result<()> {
        let Some(api) = api else { return Ok(()) };
        let findings = reporter.new_findings(api, &progress.stuck()).await;
        match &mut self.live {
            Some(live) if !findings.is_empty() => live.draw(&findings, &mut progress.rows())?,
            Some(_) | None => findings.lines().for_each(|line| self.host.note(line)),
        }
        Ok(())
    }

    /// Prints a warning above the frame.
    fn warn(&mut self, warning: &str, progress: &Progress) -> std::io::Result<()> {
        let Some(live) = &mut self.live else {
            self.host.note(warning);
            return Ok(());
        };
        live.erase()?;
        self.host.note(warning);
        live.draw("", &mut progress.rows())
    }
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
async fn watch_remote(api: &ApiClient, kind: Kind, path: String, sender: mpsc::Sender<Change>) -> Result<()> {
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
                Err(error) if error.has_status(410) => break,
                Err(error) => return Err(error),
            }
        }
    }
}

/// Like [`watch_remote`], for a cluster in this process.
async fn watch_in_process(client: Arc<dyn Client>, kind: Kind, sender: mpsc::Sender<Change>) -> Result<()> {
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
    use crate::testing::{stub_client, test_response};
    use serde_json::{Value, json};

    fn web(available: i64, reason: &str) -> Value {
        json!({"kind": "Deployment", "metadata": {"namespace": "default", "name": "web", "uid": "u"}, "spec": {"replicas": 1},
            "status": {"replicas": 1, "updatedReplicas": 1, "availableReplicas": available,
                "conditions": [{"type": "Progressing", "reason": reason}]}})
    }

    /// Watches a cluster that lists `first` and then delivers `then`.
    async fn followed(first: Value, then: Value) -> Result<()> {
        let api = stub_client(move |_, uri| match (uri.contains("deployments"), uri.contains("watch=true")) {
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
        });
        let following = follow(
            &api.host,
            Source::Remote(api.clone()),
            FollowOptions { until_ready: true, ..FollowOptions::default() },
        );
        #[expect(clippy::disallowed_methods, reason = "the test clock never advances, so a hang needs a real timer")]
        let limited = tokio::time::timeout(std::time::Duration::from_secs(10), following);
        limited.await.expect("it ends")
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
        let unreachable = stub_client(|_, _| test_response(503, "unavailable"));
        assert!(
            follow(&unreachable.host, Source::Remote(unreachable.clone()), FollowOptions::default()).await.is_err()
        );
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

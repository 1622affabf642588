//! The loop that records each Compose project's bind mounts on its namespace.

use super::server::{Server, change, options};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::backups::recorded_binds;
use steersman_application::client::{ApiError, Client as _, Part, Selection};
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::ports::{Scope, Task};
use steersman_domain::selector::{Requirement, Selector};
use steersman_domain::{Job, Key, Kind, Object, Pod, Str};

/// The minimum time between two passes. It is shorter than the life of any pod that has had time to write data.
const PASS_INTERVAL: Duration = Duration::from_millis(250);

/// Returns the task that keeps the records up to date. Every server runs it, and writes only what differs.
pub fn record_bind_mounts(server: Server) -> Task {
    Box::pin(async move {
        loop {
            if let Err(error) = record_and_wait(&server).await {
                tracing::debug!(%error, "failed to record the bind mounts of Compose projects");
            }
            server.clock.sleep(PASS_INTERVAL).await;
        }
    })
}

/// Updates the records, and then waits until a project's pod changes.
async fn record_and_wait(server: &Server) -> Result<(), ApiError> {
    let labels = Selector(vec![Requirement::Exists(PROJECT_LABEL.into())]);
    let selection = Selection { scope: Scope::kind(Kind::Pod), labels, ..Selection::default() };
    let page = server.api.list(&selection).await?;
    let mut by_namespace = BTreeMap::<Str, Vec<Arc<Pod>>>::new();
    for pod in page.items.iter().filter_map(|stored| stored.typed::<Pod>()) {
        by_namespace.entry(pod.metadata.namespace.clone()).or_default().push(pod.clone());
    }
    let revision = page.revision;
    drop(page);
    // A namespace that cannot be updated must not keep the others from being recorded.
    let mut result = Ok(());
    for (namespace, pods) in by_namespace {
        result = result.and(record(server, namespace, &pods).await);
    }
    result?;
    server.api.watch(&selection, revision).await?.next().await?;
    Ok(())
}

async fn record(server: &Server, namespace: Str, pods: &[Arc<Pod>]) -> Result<(), ApiError> {
    let key = Key::cluster(Kind::Namespace, &namespace);
    let jobs = server.all::<Job>(Some(namespace)).await?;
    let update = |object: &mut Object| recorded_binds::update(object.meta_mut(), pods, &jobs);
    change(&*server.api, &key, Part::Main, &options("backup"), &update).await.map(drop)
}

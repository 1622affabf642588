//! Finds the cluster and its containers.

use super::super::target::{IfStopped, ProjectFlags};
use crate::client::ApiClient;
use anyhow::{Context as _, ensure};
use steersman_projects::project::containers::Container;
use steersman_projects::project::services::is_running;

/// Connects to the cluster, and starts it if it is stopped. Returns nothing if this machine has never had one.
pub(super) async fn connect() -> anyhow::Result<Option<ApiClient>> {
    ProjectFlags::of_shim().connect(IfStopped::Start, &[]).await
}

pub(super) async fn all_containers() -> anyhow::Result<Vec<Container>> {
    match connect().await? {
        Some(api) => Ok(Container::all(&api).await?),
        None => Ok(Vec::new()),
    }
}

pub(super) async fn find(name: &str) -> anyhow::Result<Container> {
    Container::find(&all_containers().await?, name)?.cloned().with_context(|| format!("No such container: {name}"))
}

/// Returns a container that a command is about to enter, and says which remote cluster it is in.
pub(super) async fn find_running(name: &str) -> anyhow::Result<Container> {
    let container = find(name).await?;
    ensure!(is_running(&container.pod), "container {name} is not running");
    container.project.api.announce(&container.project.namespace, &[]);
    Ok(container)
}

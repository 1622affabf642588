//! Waits for applied workloads to become ready.

use crate::api::ApiClient;
use crate::apply::project;
use crate::errors::Result;
use crate::follow::progress::{Workloads, key_of, workloads};
use crate::follow::{FollowOptions, Source, follow};
use crate::project::Project;
use crate::project::published::{self, Publisher};
use crate::project::waiting::{Until, Wait};
use crate::sources::Sources;
use crate::watchdog::{self, OnStall};
use steersman_domain::Key;

/// Shows the progress of the workloads of applied sources until all are ready. `namespace` is the default one.
///
/// # Errors
/// When a workload cannot become ready, or a published port is taken.
pub async fn wait(
    source: Source,
    api: &ApiClient,
    sources: &Sources,
    namespace: &str,
    on_stall: OnStall,
) -> Result<()> {
    let only = workloads(&sources.documents(), namespace);
    let keys: Vec<Key> = only.iter().filter_map(|(kind, namespace, name)| key_of(kind, namespace, name)).collect();
    let began = api.host.now().truncated();
    watchdog::guard(api, &keys, on_stall, Box::pin(until_ready(source, api, sources, only))).await?;
    Box::pin(published::confirm(api, &Publisher::of_manifests(&sources.manifests, namespace), began)).await
}

async fn until_ready(source: Source, api: &ApiClient, sources: &Sources, only: Workloads) -> Result<()> {
    let only = Some(only);
    let following =
        follow(&api.host, source, FollowOptions { only, until_ready: true, explain_with: Some(api.clone()) });
    let Some(compose) = &sources.compose else { return following.await };
    // To its workload, a service that has ended for good or is unhealthy is only not ready yet.
    let workloads = compose.translation.objects.iter().filter(|object| object.is_workload());
    let services = workloads.map(|workload| workload.name().to_owned()).collect();
    let wait = Wait {
        services,
        until: Until::Ready,
        resting: Default::default(),
        ignores_other_services: false,
        on_stall: OnStall::KeepWaiting,
    };
    let project = Project::of(api, compose);
    let began = api.host.now().truncated();
    tokio::try_join!(biased; following, Box::pin(wait.follow(&project)))?;
    project::ports::confirm(&project, compose, began).await
}

//! Waits for applied workloads to become ready.

use crate::api::ApiClient;
use crate::apply::project;
use crate::follow::progress::workloads;
use crate::follow::{FollowOptions, Source, follow};
use crate::project::Project;
use crate::project::waiting::{Until, Wait};
use crate::sources::Sources;

/// Shows the progress of the workloads of applied sources until all are ready. `namespace` is the default one.
///
/// # Errors
/// When a workload cannot become ready, or a published port is taken.
pub async fn wait(source: Source, api: &ApiClient, sources: &Sources, namespace: &str) -> anyhow::Result<()> {
    let only = Some(workloads(&sources.documents(), namespace));
    let following =
        follow(&api.host, source, FollowOptions { only, until_ready: true, explain_with: Some(api.clone()) });
    let Some(compose) = &sources.compose else { return following.await };
    // To its workload, a service that has ended for good or is unhealthy is only not ready yet.
    let workloads = compose.translation.objects.iter().filter(|object| object.is_workload());
    let services = workloads.map(|workload| workload.name().to_owned()).collect();
    let wait = Wait { services, until: Until::Ready, resting: Default::default(), ignores_other_services: false };
    let project = Project::of(api, compose);
    let began = api.host.now().truncated();
    tokio::try_join!(biased; following, Box::pin(wait.run(&project)))?;
    project::ports::confirm(&project, compose, began).await
}

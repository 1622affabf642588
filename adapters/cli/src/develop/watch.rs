//! `--watch`: applies a Compose project again whenever a service needs new pods, and shows logs and findings meanwhile.

use super::Watcher;
use crate::client::ApiClient;
use crate::out;
use crate::project_logs::{Logs, Prefix, Selection};
use futures_util::future::LocalBoxFuture;
use steersman_projects::apply::ApplyOptions;
use steersman_projects::apply::project::images::Pull;
use steersman_projects::apply::project::{self, Orphans, ReconcileOptions};
use steersman_projects::follow::progress::workloads;
use steersman_projects::follow::{FollowOptions, Source, follow_in_lines};
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::sources::Compose;

/// Watches a project that has been applied, until the future is dropped.
///
/// # Errors
/// When the files or the cluster cannot be watched any longer.
pub fn watch_project<'a>(
    api: &'a ApiClient,
    compose: &'a mut Compose,
    watcher: Watcher,
    images: &'a dyn NodeImages,
    options: ApplyOptions,
) -> LocalBoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move { watch(api, compose, watcher, images, options, Orphans::RemoveOwn).await })
}

/// Like [`watch_project`], with a choice of what happens to orphaned services.
pub(crate) async fn watch(
    api: &ApiClient,
    compose: &mut Compose,
    mut watcher: Watcher,
    images: &dyn NodeImages,
    options: ApplyOptions,
    orphans: Orphans,
) -> anyhow::Result<()> {
    out::eprintln(format!("watching the files of {}", watcher.services().join(", ")));
    compose.is_followed = true;
    let project = Project::of(api, compose);
    let selection = Selection { since: Some(watcher.since.clone()), prefix: Prefix::Service, ..Selection::default() };
    // Each saved file would otherwise ask the registries.
    let intent = ReconcileOptions { orphans, pull: Pull::Missing, ..ReconcileOptions::default() };
    tokio::select! {
        biased;
        ended = Logs::new(&project, selection).follow_all() => ended,
        ended = roll_out(&project, compose, &mut watcher, images, options, &intent) => ended,
    }
}

async fn roll_out(
    project: &Project,
    compose: &mut Compose,
    watcher: &mut Watcher,
    images: &dyn NodeImages,
    options: ApplyOptions,
    intent: &ReconcileOptions,
) -> anyhow::Result<()> {
    let api = &project.api;
    loop {
        // The display begins anew for each rollout, so that a failure which comes back is explained again.
        let only = Some(workloads(&compose.documents(), &compose.translation.namespace));
        let following = FollowOptions { only, until_ready: false, explain_with: Some(api.clone()) };
        tokio::select! {
            biased;
            ended = follow_in_lines(&api.host, Source::Remote(api.clone()), following) => return Ok(ended?),
            changed = Box::pin(watcher.next_rollout(api, compose, images)) => changed?,
        }
        if let Err(error) = Box::pin(project::apply(project, compose, images, options, intent)).await {
            crate::errors::print_once(&error.into());
        }
    }
}

//! `--watch`: applies a Compose project again whenever a service needs new pods, and shows logs and findings meanwhile.

use super::ApplyOptions;
use super::project::images::Pull;
use super::project::{self, Intent, Orphans};
use crate::client::Api;
use crate::commands::develop::{NodeImages, Watcher};
use crate::follow::progress::workloads;
use crate::follow::{FollowOptions, Source, follow_in_lines};
use crate::out;
use crate::project::Project;
use crate::project::logs::{Logs, Prefix, Selection};
use crate::sources::Compose;
use futures_util::future::LocalBoxFuture;
use std::sync::Arc;

/// Watches a project that has been applied, until the future is dropped.
///
/// # Errors
/// When the files or the cluster cannot be watched any longer.
pub fn watch_project<'a>(
    api: &'a Arc<Api>,
    compose: &'a mut Compose,
    watcher: Watcher,
    images: &'a dyn NodeImages,
    options: ApplyOptions,
) -> LocalBoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move { watch(api, compose, watcher, images, options, Orphans::RemoveOwn).await })
}

/// Like [`watch_project`], with a choice of the fate of orphans.
pub(crate) async fn watch(
    api: &Arc<Api>,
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
    let intent = Intent { orphans, pull: Pull::Missing, ..Intent::default() };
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
    intent: &Intent,
) -> anyhow::Result<()> {
    let api = &project.api;
    loop {
        // The display begins anew for each rollout, so that a failure which comes back is explained again.
        let only = Some(workloads(&compose.documents(), &compose.translation.namespace));
        let following = FollowOptions { only, until_ready: false, explain_with: Some(Arc::clone(api)) };
        tokio::select! {
            biased;
            ended = follow_in_lines(Source::Remote(Arc::clone(api)), following) => return ended,
            changed = Box::pin(watcher.next_rollout(api, compose, images)) => changed?,
        }
        if let Err(error) = Box::pin(project::apply(project, compose, images, options, intent)).await {
            crate::errors::print_once(&error);
        }
    }
}

//! `--watch`: applies a Compose project again whenever a service needs new pods, and shows logs and findings meanwhile.

use super::{ApplyOptions, project};
use crate::client::Api;
use crate::commands::develop::{NodeImages, Watcher, logs};
use crate::follow::progress::workloads;
use crate::follow::{FollowOptions, Source, follow_in_lines};
use crate::out;
use crate::sources::Compose;
use futures_util::future::LocalBoxFuture;
use std::sync::Arc;
use steersman_compose::project_selector;

/// Watches a project that has been applied, until the future is dropped.
///
/// # Errors
/// When the files or the cluster cannot be watched any longer.
pub fn watch<'a>(
    api: &'a Arc<Api>,
    compose: &'a mut Compose,
    mut watcher: Watcher,
    images: &'a dyn NodeImages,
    options: ApplyOptions,
) -> LocalBoxFuture<'a, anyhow::Result<()>> {
    Box::pin(async move {
        out::eprintln(format!("watching the files of {}", watcher.services().join(", ")));
        let namespace = compose.translation.namespace.clone();
        let selector = project_selector(&compose.project);
        let since = watcher.since.clone();
        tokio::select! {
            biased;
            ended = logs::print(Arc::clone(api), &namespace, &selector, &since) => ended,
            ended = roll_out(api, compose, &mut watcher, images, options) => ended,
        }
    })
}

async fn roll_out(
    api: &Arc<Api>,
    compose: &mut Compose,
    watcher: &mut Watcher,
    images: &dyn NodeImages,
    options: ApplyOptions,
) -> anyhow::Result<()> {
    loop {
        // The display begins anew for each rollout, so that a failure which comes back is explained again.
        let only = Some(workloads(&compose.documents(), &compose.translation.namespace));
        let following = FollowOptions { only, until_ready: false, explain_with: Some(Arc::clone(api)) };
        tokio::select! {
            biased;
            ended = follow_in_lines(Source::Remote(Arc::clone(api)), following) => return ended,
            changed = Box::pin(watcher.next_rollout(api, compose, images)) => changed?,
        }
        if let Err(error) = Box::pin(project::apply(api, compose, options)).await {
            crate::errors::print_once(&error);
        }
    }
}

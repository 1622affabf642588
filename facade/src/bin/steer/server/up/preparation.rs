//! Builds the project of `steer up`.
//!
//! Builds precede the start if they can, so that a failed one leaves no cluster behind. The built-in builder is a pod, so
//! its builds have to wait for the cluster.

use super::UpOptions;
use super::folder::{self, Need};
use steersman_cli::develop::{BuiltInBuilder, Watcher};
use steersman_projects::Sources;

pub(super) enum Preparation {
    /// The images are built. With `--watch`, this is the watcher of the project's files.
    Done(Option<Box<Watcher>>),
    NeedsCluster,
}

impl Preparation {
    pub(super) async fn before_start(
        sources: &mut Sources,
        options: &UpOptions,
        need: &mut Need,
    ) -> anyhow::Result<Self> {
        if sources.compose.as_ref().is_some_and(|compose| BuiltInBuilder::is_needed_for(&compose.project)) {
            return Ok(Preparation::NeedsCluster);
        }
        let watcher = folder::prepare(sources, &options.node_store(), options.watch, need).await?;
        Ok(Preparation::Done(watcher.map(Box::new)))
    }

    pub(super) async fn finish(
        self,
        sources: &mut Sources,
        options: &UpOptions,
        need: &mut Need,
    ) -> anyhow::Result<Option<Watcher>> {
        match self {
            Preparation::Done(watcher) => Ok(watcher.map(|watcher| *watcher)),
            // The project has been released in the meantime.
            Preparation::NeedsCluster if sources.compose.is_none() => Ok(None),
            Preparation::NeedsCluster => folder::prepare(sources, &options.node_store(), options.watch, need).await,
        }
    }
}

//! The flags with which `compose up`, `create` and `run` build and apply a project.

use crate::compose_flags::VolumeChangeFlag;
use clap::Args;
use std::collections::BTreeSet;
use steersman_compose::object_name;
use steersman_projects::apply::ApplyOptions;
use steersman_projects::apply::project::images::Pull;
use steersman_projects::apply::project::{Orphans, ReconcileOptions};
use steersman_projects::images::{Builds, build_images};
use steersman_projects::ports::NodeImages;
use steersman_projects::sources::Compose;

/// The images that an apply pulls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
enum PullFlag {
    /// Follow each service's `pull_policy`
    #[default]
    Policy,
    /// Pull all images
    Always,
    /// Pull only images that are missing from the node
    Missing,
    /// Never pull images
    Never,
}

impl From<PullFlag> for Pull {
    fn from(flag: PullFlag) -> Self {
        match flag {
            PullFlag::Policy => Pull::Policy,
            PullFlag::Always => Pull::Always,
            PullFlag::Missing => Pull::Missing,
            PullFlag::Never => Pull::Never,
        }
    }
}

/// The flags that `up` and `run` share.
#[derive(Debug, Default, Args)]
pub(super) struct StartFlags {
    /// Build images before starting. Default: build only images that are missing from the node
    #[arg(long, conflicts_with = "no_build")]
    build: bool,
    /// Do not build images, even if they are missing
    #[arg(long)]
    no_build: bool,
    /// Which images to pull before starting
    #[arg(long, value_enum, default_value_t)]
    pull: PullFlag,
    /// Do not print which images are being pulled
    #[arg(long)]
    quiet_pull: bool,
    /// Send this machine's credentials for the images' registries to the nodes, as a Secret in the project
    #[arg(long)]
    with_registry_auth: bool,
    /// Do not start the services' dependencies
    #[arg(long)]
    pub(super) no_deps: bool,
    /// Remove services that are no longer in the Compose files
    #[arg(long)]
    remove_orphans: bool,
    #[command(flatten)]
    volumes: VolumeChangeFlag,
}

impl StartFlags {
    /// Returns the defaults, for a command that has only these two flags.
    pub(super) fn with(no_deps: bool, volumes: VolumeChangeFlag) -> Self {
        StartFlags { no_deps, volumes, ..StartFlags::default() }
    }

    /// Returns a flag that is set and only makes sense with the local files.
    pub(super) fn local_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--build", self.build),
            ("--pull", self.pull != PullFlag::Policy),
            ("--with-registry-auth", self.with_registry_auth),
            ("--remove-orphans", self.remove_orphans),
        ];
        flags.into_iter().find(|(_, is_set)| *is_set).map(|(name, _)| name)
    }

    /// Returns the services that the verb concerns: the named ones with their dependencies, or all.
    pub(super) fn services(&self, compose: &Compose, named: &[String]) -> BTreeSet<String> {
        match named {
            [] => compose.project.services.keys().cloned().collect(),
            _ if self.no_deps => named.iter().cloned().collect(),
            _ => compose.project.with_dependencies(named),
        }
    }

    pub(super) fn intent(&self, compose: &Compose, services: &BTreeSet<String>) -> ReconcileOptions {
        let is_all = services.len() == compose.project.services.len();
        ReconcileOptions {
            only: (!is_all).then(|| services.iter().map(|key| object_name(key)).collect()),
            is_up: true,
            orphans: if self.remove_orphans { Orphans::Remove } else { Orphans::Keep },
            pull: self.pull.into(),
            ..ReconcileOptions::default()
        }
    }

    pub(super) fn apply_options(&self) -> ApplyOptions {
        ApplyOptions { allows_volume_change: self.volumes.allow_volume_change, ..ApplyOptions::QUIET }
    }

    pub(super) fn add_registry_auth(&self, compose: &mut Compose) -> anyhow::Result<()> {
        if self.with_registry_auth { Ok(compose.add_registry_auth()?) } else { Ok(()) }
    }

    pub(super) async fn build(
        &self,
        compose: &mut Compose,
        services: &BTreeSet<String>,
        images: &dyn NodeImages,
    ) -> anyhow::Result<()> {
        compose.pulls_quietly = self.quiet_pull;
        self.add_registry_auth(compose)?;
        let builds = match (self.build, self.no_build) {
            (true, _) => Builds::All,
            (_, true) => Builds::None,
            (false, false) => Builds::Missing,
        };
        Ok(build_images(compose, images, builds, services).await?)
    }
}

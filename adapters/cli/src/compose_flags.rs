//! The Compose flags that `apply`, `deploy`, `delete`, `convert` and `up` share.

use crate::client::ClientFlags;
use crate::environments;
use clap::Args;
use std::path::PathBuf;
use steersman_projects::project::Project;
use steersman_projects::releases::guard::confirm_change;
use steersman_projects::sources::ComposeOptions;

/// The flags that only Compose files use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct ComposeFlags {
    /// Enable the services in this Compose profile; can be repeated. Default: $COMPOSE_PROFILES
    #[arg(long = "profile", value_name = "NAME", help_heading = "Compose")]
    pub profiles: Vec<String>,
    /// File to read Compose variables from; can be repeated. Default: `.env` next to the Compose file
    #[arg(long = "env-file", value_name = "FILE", help_heading = "Compose")]
    pub env_files: Vec<PathBuf>,
    /// Send this machine's credentials for the images' registries to the nodes, as a Secret in the project
    #[arg(long, help_heading = "Compose")]
    pub with_registry_auth: bool,
}

impl ComposeFlags {
    /// Returns the options for loading the project.
    pub fn options(&self) -> ComposeOptions {
        let ComposeFlags { profiles, env_files, with_registry_auth } = self.clone();
        ComposeOptions { profiles, env_files, with_registry_auth, ..ComposeOptions::default() }
    }

    /// Like [`Self::options`], with the files and variables of the environment that `client` selects.
    pub(crate) fn options_for(&self, client: &ClientFlags) -> ComposeOptions {
        ComposeOptions {
            environment: client.environment.clone(),
            known_environments: environments::known_names(),
            ..self.options()
        }
    }
}

/// The flag that overrides the check that data stays attached.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct VolumeChangeFlag {
    /// Continue even if a path that holds data would get another volume, or none. The old volume is kept, unless it is
    /// temporary
    #[arg(long)]
    pub(crate) allow_volume_change: bool,
}

/// The flag that lets a development command change a released project.
#[derive(Debug, Clone, Copy, Default, Args)]
pub(crate) struct ReleasedFlag {
    /// Do not ask for confirmation before changing a Compose project that was released with `steer deploy`
    #[arg(long, global = true, help_heading = "Compose")]
    allow_released: bool,
}

impl ReleasedFlag {
    /// Asks for confirmation if the project is released and the flag is not set. `effect` says what the command does.
    pub(crate) async fn confirm(self, project: &Project, effect: &str) -> anyhow::Result<()> {
        if self.allow_released { Ok(()) } else { Ok(confirm_change(project, effect).await?) }
    }
}

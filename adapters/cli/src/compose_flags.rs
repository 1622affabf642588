//! The Compose flags that `apply`, `deploy`, `delete`, `convert` and `up` share.

use clap::Args;
use std::path::PathBuf;
use steersman_projects::sources::ComposeOptions;

/// The flags that only Compose files use.
#[derive(Debug, Clone, Default, PartialEq, Eq, Args)]
pub struct ComposeFlags {
    /// Include the services of this profile of a Compose file; can be repeated. Default: $COMPOSE_PROFILES
    #[arg(long = "profile", value_name = "NAME", help_heading = "Compose")]
    pub profiles: Vec<String>,
    /// File with the variables of a Compose file; can be repeated. Default: `.env` beside that file
    #[arg(long = "env-file", value_name = "FILE", help_heading = "Compose")]
    pub env_files: Vec<PathBuf>,
    /// Pass this machine's accounts for the registries of the images on to the nodes, as a Secret of the project
    #[arg(long, help_heading = "Compose")]
    pub with_registry_auth: bool,
}

impl ComposeFlags {
    /// Returns the options for loading the project.
    pub fn options(&self) -> ComposeOptions {
        let ComposeFlags { profiles, env_files, with_registry_auth } = self.clone();
        ComposeOptions { profiles, env_files, with_registry_auth }
    }
}

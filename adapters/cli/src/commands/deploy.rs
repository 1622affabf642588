//! `steer deploy`: an apply with a record and a verdict (ADR 0062).

use crate::client::{Api, ClientFlags, TargetFlags};
use crate::compose_flags::ComposeFlags;
use crate::host;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;
use steersman_domain::spans;
use steersman_projects::DeployOptions;
use steersman_projects::ports::NodeImages;

/// The arguments of `deploy`.
#[derive(Debug, Args)]
pub struct Deploy {
    /// Compose file, manifest or directory; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR", default_value = ".")]
    files: Vec<PathBuf>,
    /// Include subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// The name of a project of manifests. Default: that of their folder
    #[arg(short, long, value_name = "NAME")]
    project: Option<String>,
    /// Time limit for the migrations, and again for the pods to become ready
    #[arg(long, value_name = "SPAN", default_value = "5m", value_parser = spans::read)]
    timeout: Duration,
    /// Time in which a crash, or a clear rise of errors at the gateway, still undoes the release
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = spans::read)]
    observe: Duration,
    /// Release a preview with this name, which has its own namespace, host names and empty volumes
    #[arg(long, value_name = "NAME", help_heading = "Previews")]
    preview: Option<String>,
    /// Time after which the preview is deleted with its volumes. Each deploy renews it. Default: 7d
    #[arg(long, requires = "preview", value_name = "SPAN", value_parser = spans::read, help_heading = "Previews")]
    expires: Option<Duration>,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    compose: ComposeFlags,
}

impl Deploy {
    /// Returns the flags that select the cluster.
    pub fn client(&self) -> &ClientFlags {
        &self.target.client
    }
}

/// Runs `deploy`. `images` receives the results of builds.
///
/// # Errors
/// When a file has a mistake, a build fails, the cluster refuses an object, or the release does not succeed.
pub async fn run(deploy: Deploy, images: &dyn NodeImages) -> anyhow::Result<()> {
    let api = Api::new(deploy.client())?;
    let options = DeployOptions {
        files: deploy.files,
        recursive: deploy.recursive,
        compose: deploy.compose.options(),
        project: deploy.project,
        namespace: deploy.target.namespace,
        timeout: deploy.timeout,
        observe: deploy.observe,
        preview: deploy.preview,
        expires: deploy.expires,
    };
    steersman_projects::deploy(&api, images, &options, host::ctrl_c()).await
}

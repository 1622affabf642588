//! `steer deploy`: an apply with a record and a verdict (ADR 0062).

use crate::client::{Api, ClientFlags, TargetFlags};
use crate::compose_flags::{ComposeFlags, VolumeChangeFlag};
use crate::{environments, host};
use anyhow::Context as _;
use clap::Args;
use std::path::PathBuf;
use std::time::Duration;
use steersman_domain::spans;
use steersman_projects::images::Builds;
use steersman_projects::ports::NodeImages;
use steersman_projects::releases::history::Waivers;
use steersman_projects::{DeployOptions, Environment, PromotionSource};

/// The arguments of `deploy`.
#[derive(Debug, Args)]
pub struct Deploy {
    /// Compose file, manifest or directory; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR", default_value = ".")]
    files: Vec<PathBuf>,
    /// Include subdirectories
    #[arg(short = 'R', long)]
    recursive: bool,
    /// Project name, when deploying manifests. Default: the name of their folder
    #[arg(short, long, value_name = "NAME")]
    project: Option<String>,
    /// How long to wait for migrations to finish, and then again for pods to become ready
    #[arg(long, value_name = "SPAN", default_value = "5m", value_parser = spans::read)]
    timeout: Duration,
    /// How long to watch the release after the rollout. A repeated crash, a failed site check, a clear rise in failed
    /// requests or a new error in the diagnosis rolls it back
    #[arg(long, value_name = "SPAN", default_value = "30s", value_parser = spans::read)]
    observe: Duration,
    /// Allow the release to stop serving a hostname, or some of its paths, even though it still gets traffic; can be
    /// repeated
    #[arg(long, value_name = "HOST")]
    drop_host: Vec<String>,
    /// Allow the release to do without a file that the current release was made from, such as compose.override.yaml;
    /// can be repeated
    #[arg(long, value_name = "FILE")]
    drop_file: Vec<PathBuf>,
    /// Allow these variables to lose the values that they have in the current release; can be repeated
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    drop_variable: Vec<String>,
    /// Leave these objects in the cluster although the files no longer have them, such as rolebinding/bob; can be
    /// repeated
    #[arg(long, value_name = "KIND/NAME,...", value_delimiter = ',')]
    keep_object: Vec<String>,
    /// Print the changes and check whether the cluster would accept them, without building or changing anything
    #[arg(long, conflicts_with = "preview")]
    dry_run: bool,
    /// Promote this environment's current release: deploy its images and files with the target's variables, without
    /// building. Your checkout must be at that release's commit
    #[arg(long, value_name = "ENVIRONMENT", value_parser = environments::find, conflicts_with_all = ["preview", "no_build"])]
    from: Option<Environment>,
    /// Promote the images even if your files may differ from that release's
    #[arg(long, requires = "from")]
    allow_other_files: bool,
    /// Do not build images. Services with `build` run the image that the cluster or its registry already has
    #[arg(long)]
    no_build: bool,
    /// Judge the release by its pods alone: send no test requests, ignore routing errors and failed requests, and only
    /// report what the diagnosis finds
    #[arg(long)]
    no_site_checks: bool,
    /// Do not check that the hostnames' DNS records point to the environment's addresses
    #[arg(long)]
    no_dns_check: bool,
    #[command(flatten)]
    volumes: VolumeChangeFlag,
    /// Deploy even if the git checkout does not contain the current release's commit
    #[arg(long)]
    allow_stale_checkout: bool,
    /// Deploy a preview with this name. A preview gets its own namespace, hostnames and empty volumes, and reads
    /// its variables from `.env.preview`
    #[arg(long, value_name = "NAME", help_heading = "Previews")]
    preview: Option<String>,
    /// How long until the preview and its volumes are deleted. Each deploy resets the timer. Default: 7d
    #[arg(long, requires = "preview", value_name = "SPAN", value_parser = spans::read, help_heading = "Previews")]
    expires: Option<Duration>,
    /// Give the preview this env file, secret file or Secret manifest even though the live project uses the same secret
    /// values; can be repeated
    #[arg(long, requires = "preview", value_name = "FILE", help_heading = "Previews")]
    share_file: Vec<PathBuf>,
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

    /// Returns whether the images come from another environment.
    pub fn is_promotion(&self) -> bool {
        self.from.is_some()
    }
}

/// Runs `deploy`. `images` receives the results of builds.
///
/// # Errors
/// When a file has a mistake, a build fails, the cluster refuses an object, or the release does not succeed.
pub async fn run(deploy: Deploy, images: &dyn NodeImages) -> anyhow::Result<()> {
    let api = Api::new(deploy.client())?;
    let addresses = deploy.target.client.environment.iter().flat_map(|environment| environment.addresses.clone());
    let options = DeployOptions {
        site_addresses: if deploy.no_dns_check { Vec::new() } else { addresses.collect() },
        files: deploy.files,
        recursive: deploy.recursive,
        compose: deploy.compose.options_for(&deploy.target.client),
        project: deploy.project,
        namespace: deploy.target.namespace,
        timeout: deploy.timeout,
        observe: deploy.observe,
        preview: deploy.preview,
        expires: deploy.expires,
        shared_files: deploy.share_file,
        builds: if deploy.no_build { Builds::None } else { Builds::All },
        allow_stale_checkout: deploy.allow_stale_checkout,
        allow_volume_change: deploy.volumes.allow_volume_change,
        dropped_files: deploy.drop_file,
        dropped_variables: deploy.drop_variable,
        kept_objects: deploy.keep_object,
        dry_run: deploy.dry_run,
        waivers: Waivers { dropped_hosts: deploy.drop_host, no_site_checks: deploy.no_site_checks },
    };
    let Some(from) = &deploy.from else {
        return Ok(steersman_projects::deploy(&api, images, &options, host::ctrl_c()).await?);
    };
    let flags = ClientFlags { environment: Some(from.clone()), ..ClientFlags::default() };
    let source_api = Api::new(&flags).with_context(|| format!("cannot connect to {}", from.name))?;
    let source = PromotionSource {
        name: &from.name,
        api: &source_api,
        namespace: &from.namespace,
        allow_other_files: deploy.allow_other_files,
    };
    Ok(steersman_projects::promote(&api, images, source, &options, host::ctrl_c()).await?)
}

//! `steer apply`: brings the cluster to the state in the manifests, like kubectl's client-side
//! apply. An annotation keeps the last manifest, so that the next apply can detect removed fields.

use crate::client::{Api, ApiClient, ClientFlags, TargetFlags, is_loopback};
use crate::compose_flags::{ComposeFlags, ReleasedFlag};
use crate::develop::{self, watch_project};
use crate::host;
use anyhow::bail;
use clap::{Args, ValueEnum};
use std::path::PathBuf;
use std::time::Duration;
use steersman_compose::Purpose;
use steersman_projects::addresses::{Promise, show_addresses, verify_addresses};
use steersman_projects::apply::{ApplyOptions, FieldValidation, check_override_file};
use steersman_projects::follow::Source;
use steersman_projects::images::find_images;
use steersman_projects::may_be_tunnelled;
use steersman_projects::ports::NodeImages;
use steersman_projects::project::Project;
use steersman_projects::sources::{Sources, is_project};
use steersman_projects::watchdog::OnStall;

/// The arguments of `apply`.
#[derive(Debug, Args)]
pub struct Apply {
    #[command(flatten)]
    files: ManifestArgs,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    how: ApplyFlags,
    /// Wait for all workloads to be ready and all jobs to complete, showing their progress, then print the Ingress URLs
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// How long to wait before giving up, such as `30s` or `2m`. Default: give up after 10 minutes without progress
    #[arg(long, requires = "wait", value_name = "SPAN", value_parser = steersman_domain::spans::read)]
    timeout: Option<Duration>,
    #[command(flatten)]
    compose: ComposeFlags,
    #[command(flatten)]
    released: ReleasedFlag,
    /// Keep running and stream service logs. Syncs, restarts or rebuilds services according to their `develop` sections
    #[arg(long, conflicts_with_all = ["dry_run", "wait"], help_heading = "Compose")]
    watch: bool,
}

impl Apply {
    /// Returns the flags that select the cluster.
    pub fn client(&self) -> &ClientFlags {
        &self.target.client
    }
}

/// Options that control how objects are applied.
#[derive(Debug, Clone, Copy, Args)]
struct ApplyFlags {
    /// Validate the request on the server and show the result, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// How the server handles unknown fields
    #[arg(long, value_enum, default_value_t = Validate::Strict)]
    validate: Validate,
    /// Apply a Compose project even if a path that holds data would get another volume, or none. The old volume is kept,
    /// unless it is temporary
    #[arg(long)]
    allow_volume_change: bool,
}

impl ApplyFlags {
    fn options(self) -> ApplyOptions {
        let validate = match self.validate {
            Validate::Strict => FieldValidation::Strict,
            Validate::Warn => FieldValidation::Warn,
            Validate::Ignore => FieldValidation::Ignore,
        };
        ApplyOptions {
            dry_run: self.dry_run,
            validate,
            allows_volume_change: self.allow_volume_change,
            ..ApplyOptions::PLAIN
        }
    }
}

/// Manifests to read.
#[derive(Debug, Clone, Default, Args)]
pub struct ManifestArgs {
    /// Manifest, Compose file or directory, or `-` for standard input; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", required = true)]
    pub files: Vec<PathBuf>,
    /// Include subdirectories
    #[arg(short = 'R', long)]
    pub recursive: bool,
}

/// Server policy for unknown fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Validate {
    /// Reject the object
    Strict,
    /// Accept it with a warning
    Warn,
    /// Accept it silently
    Ignore,
}

/// Selects the cluster and reads the sources. An environment or a remote cluster gets a release's stricter rules.
async fn load(apply: &Apply) -> anyhow::Result<(Api, Sources)> {
    let paths = &apply.files.files;
    let mut options = apply.compose.options_for(apply.client());
    // A mistake in a file is reported even if there is no cluster.
    let api = Api::new(apply.client());
    let is_remote = match &api {
        Ok(api) if options.environment.is_none() => {
            let has_project = paths.iter().any(|path| is_project(&api.host, path));
            !is_loopback(api.server()) || has_project && may_be_tunnelled(api).await
        }
        Ok(_) | Err(_) => false,
    };
    if is_remote || options.environment.is_some() {
        options.purpose = Purpose::Release;
    }
    let namespace = apply.target.namespace.as_deref();
    let sources = Sources::read(host::local(), paths, apply.files.recursive, &options, namespace)?;
    let api = api?;
    if let Some(compose) = &sources.compose {
        compose.note_devices();
        if is_remote {
            check_override_file(&api, compose, paths).await?;
        }
    }
    Ok((api, sources))
}

/// Runs `apply` for all documents, even when one fails. `images` receives the results of builds.
///
/// # Errors
/// The error itself when there is one, else the number of errors, each already printed.
pub async fn run(apply: Apply, images: &dyn NodeImages) -> anyhow::Result<()> {
    let requested = apply.target.namespace.as_deref();
    let (api, mut sources) = load(&apply).await?;
    if !apply.how.dry_run {
        api.announce(
            &sources.namespace(&apply.target.namespace(&api.namespace)),
            &sources.file_names(&api.host, &apply.files.files),
        );
        if let Some(compose) = &sources.compose {
            let effect = "`steer apply` replaces its services with those in your local files, outside any release";
            apply.released.confirm(&Project::of(&api, compose), effect).await?;
        }
    }
    let watcher = if apply.how.dry_run {
        find_images(&mut sources, images).await;
        None
    } else {
        develop::prepare(&mut sources, images, apply.watch).await?
    };
    if let Some(compose) = &mut sources.compose {
        compose.is_followed = apply.wait || watcher.is_some();
        compose.is_awaited = apply.wait;
    }
    steersman_projects::apply(&api, &mut sources, requested, images, apply.how.options()).await?;
    if let Some(watcher) = watcher
        && let Some(compose) = &mut sources.compose
    {
        show_addresses(&api, &compose.documents(), &compose.translation.namespace).await;
        return watch_project(&api, compose, watcher, images, apply.how.options()).await;
    }
    if !apply.wait {
        return Ok(());
    }
    let documents = sources.documents();
    let namespace = apply.target.namespace(&api.namespace);
    let on_stall = if apply.timeout.is_some() { OnStall::KeepWaiting } else { OnStall::GiveUp };
    let ready = steersman_projects::wait(Source::Remote(ApiClient::clone(&api)), &api, &sources, &namespace, on_stall);
    match apply.timeout {
        None => ready.await?,
        Some(limit) => match tokio::time::timeout(limit, ready).await {
            Ok(ready) => ready?,
            Err(_) => {
                bail!("not all workloads are ready after {limit:?}: run `steer why` to see what they are waiting for")
            }
        },
    }
    Ok(verify_addresses(&api, &documents, &namespace, Promise::Valid).await?)
}

//! The commands that start and stop servers and nodes. This file has `steer server`: the API server
//! and the controllers, without a node.

mod acme_flags;
pub(crate) mod admission_file;
pub(crate) mod agent;
pub(crate) mod authentication_flags;
mod builder_flags;
mod data_removal;
mod device_flags;
pub(crate) mod down;
mod eviction_flags;
pub(crate) mod findings_flags;
pub(crate) mod host_check;
pub(crate) mod image_flags;
mod log_flags;
pub(crate) mod network;
pub(crate) mod node_store;
pub(crate) mod parent;
pub(crate) mod repository_flags;
pub(crate) mod restart;
pub(crate) mod settings;
mod sysctl_flags;
pub(crate) mod test_cluster;
pub(crate) mod token_file;
pub(crate) mod up;

use crate::config::Start;
use clap::Args;
use settings::{Serve, ServeOptions};
use std::process::Stdio;
use steersman_serving::dashboard;
use steersman_serving::notify;
use steersman_serving::stop::{self, PodShutdown};
use up::background;

/// The arguments of `server`.
#[derive(Debug, Args)]
pub(crate) struct Server {
    /// Run in the background, and return once the API is ready. Use `steer down` to stop it
    #[arg(long)]
    detach: bool,
    #[command(flatten)]
    serve: Serve,
}

/// Options of `server`, with defaults applied.
#[derive(Debug)]
pub(crate) struct ServerOptions {
    /// True to run in the background.
    detach: bool,
    pub(crate) serve: ServeOptions,
}

impl Server {
    /// Applies the defaults.
    ///
    /// # Errors
    /// As [`Serve::options`].
    pub(crate) fn options(self) -> anyhow::Result<ServerOptions> {
        Ok(ServerOptions { detach: self.detach, serve: self.serve.options()? })
    }
}

/// Runs a server until the first stop signal, then stops it gracefully. A second signal stops it
/// immediately.
///
/// # Errors
/// When the address or the data directory is in use.
pub(crate) fn run_server(server: ServerOptions, start: Option<Start>) -> anyhow::Result<()> {
    let options = server.serve;
    if server.detach && !background::detach_if_background() {
        return background::detach("server", &options.data_dir, Stdio::null());
    }
    let builder = options.builder()?.nodes(0);
    stop::block_on(async move |mut stop| {
        let listener = dashboard::bind(options.dashboard, options.listen).await?;
        let Some(cluster) = stop::start(builder, &mut stop).await? else { return Ok(()) };
        if let Some(start) = &start {
            start.save(&options.data_dir);
        }
        let _dashboard = dashboard::open(listener, &cluster, false, None)?;
        let _watchdog = notify::ready(&format!("the API listens on {}", cluster.url().unwrap_or_default()));
        let result = stop::wait_for_stop(&cluster, &mut stop).await;
        stop::shut_down(cluster, &mut stop, PodShutdown::Terminate).await;
        result
    })
}

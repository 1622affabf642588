//! `steer server`: runs the API server and the controllers, without a node.

use crate::stop::{self, PodShutdown};
use crate::up::{Serve, ServeOptions};
use crate::{dashboard, notify};
use clap::Args;

/// The arguments of `server`.
#[derive(Debug, Args)]
pub(crate) struct Server {
    #[command(flatten)]
    serve: Serve,
}

impl Server {
    /// Applies the defaults.
    ///
    /// # Errors
    /// As [`Serve::options`].
    pub(crate) fn options(self) -> anyhow::Result<ServeOptions> {
        self.serve.options()
    }
}

/// Runs a server until the first stop signal, then stops it gracefully. A second signal stops it
/// immediately.
///
/// # Errors
/// When the address or the data directory is in use.
pub(crate) fn run_server(options: &ServeOptions) -> anyhow::Result<()> {
    let builder = options.builder()?.nodes(0);
    stop::block_on(async move |mut stop| {
        let listener = dashboard::bind(options).await?;
        let Some(cluster) = stop::start(builder, &mut stop).await? else { return Ok(()) };
        let _dashboard = dashboard::open(listener, &cluster, false)?;
        let _watchdog = notify::ready(&format!("the API listens on {}", cluster.url().unwrap_or_default()));
        let result = stop::wait_for_stop(&cluster, &mut stop).await;
        stop::shut_down(cluster, &mut stop, PodShutdown::Terminate).await;
        result
    })
}

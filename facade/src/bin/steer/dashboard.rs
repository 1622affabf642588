//! `steer dashboard`: a link to the dashboard of a server, or a dashboard on this machine.

use crate::mirror::Mirror;
use bytes::Bytes;
use hyper::{Request, Response, StatusCode};
use std::sync::Arc;
use steersman_cli::commands::dashboard::{Dashboard, Origin};
use steersman_cli::mirror::Source;
use steersman_cli::run_client;
use steersman_http::{Body, Transport};
use steersman_serving::dashboard;
use steersman_serving::stop::{self, StopSignals};

/// The API of a context. A dashboard outlasts credentials, which the source reads again.
struct Context(Source);

#[async_trait::async_trait]
impl Transport for Context {
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, String> {
        let sending = async {
            let api = self.0.api(false).await?;
            let response = api.forward(request.clone()).await?;
            if response.status() != StatusCode::UNAUTHORIZED {
                return Ok(response);
            }
            // The kubeconfig may have a renewed grant by now.
            self.0.api(true).await?.forward(request).await
        };
        sending.await.map(|response| response.map(Body::from)).map_err(|error: anyhow::Error| format!("{error:#}"))
    }
}

/// Prints a link, and serves its dashboard until a signal arrives if no other process does.
///
/// # Errors
/// When the cluster cannot be reached, or its user may see nothing.
pub(crate) fn run(args: Dashboard) -> anyhow::Result<()> {
    match run_client(args.print_link())? {
        Origin::Linked => Ok(()),
        Origin::NewMirror => Mirror::of(args.client, args.files)?.run(),
        Origin::ThisProcess => stop::block_on(async move |mut stop: StopSignals| {
            let source = Source::new(&args.client)?;
            let namespace = source.context.namespace.clone();
            let _dashboard = dashboard::open_remote(Arc::new(Context(source)), &namespace, args.is_read_only()).await?;
            stop.signalled().await;
            Ok(())
        }),
    }
}

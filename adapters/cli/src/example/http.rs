//! A small HTTP/1.1 server for the examples. It responds with the name of its pod and a version.
//!
//! It shuts down without losing a request. At SIGTERM it accepts the connections in the backlog,
//! stops listening and completes running requests. For a short time it still serves requests that
//! were already on their way over idle connections. All these responses carry `Connection: close`.

use super::upstream;
use anyhow::Context as _;
use clap::Args;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::header::{CONNECTION, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use steersman_network::http_server::{self, Handler, Settings};
use tokio::net::TcpListener;
use tokio::sync::watch;

/// Maximum size of the request headers in bytes; browsers send under a tenth of it.
const MAX_HEADER_BYTES: usize = 16 * 1024;
/// Maximum concurrent connections. Each may open a second one to the upstream, and both stay well
/// below the usual limit of open files.
const MAX_CONNECTIONS: usize = 400;
/// Idle timeout of a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Time during shutdown in which idle connections are still served, since a request may be on its
/// way.
const DRAIN_PERIOD: Duration = Duration::from_millis(300);

/// The arguments of `http`.
#[derive(Debug, Args)]
pub struct Serve {
    /// Port to listen on (all addresses); 0 picks a free port
    #[arg(long, env = "PORT")]
    port: u16,
    /// Version to include in responses
    #[arg(long, default_value = "v1")]
    version: String,
    /// Server to query for the second line of every response, as HOST:PORT
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    upstream: Option<String>,
    /// Milliseconds to wait before each response
    #[arg(long, value_name = "MS", default_value_t = 0)]
    delay_ms: u64,
    /// Log every request
    #[arg(long)]
    verbose: bool,
}

/// Contents of the responses.
#[derive(Debug)]
struct Page {
    /// Name of the pod.
    name: String,
    serve: Serve,
}

fn host_and_port(text: &str) -> Result<String, String> {
    let (host, port) = text.rsplit_once(':').ok_or("write HOST:PORT")?;
    if host.is_empty() || host.starts_with("$(") {
        return Err("no host given: a service must exist before the pods that use its variables".to_owned());
    }
    port.parse::<u16>().map_err(|_| format!("invalid port {port:?}"))?;
    Ok(text.to_owned())
}

/// Serves until SIGTERM or SIGINT.
pub(super) fn run(serve: Serve) -> anyhow::Result<ExitCode> {
    super::runtime()?.block_on(async {
        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, serve.port))
            .await
            .with_context(|| format!("cannot listen on port {}", serve.port))?;
        let name = ["POD_NAME", "HOSTNAME"].iter().find_map(|name| std::env::var(name).ok().filter(|v| !v.is_empty()));
        let page = Page { name: name.unwrap_or_else(|| "localhost".to_owned()), serve };
        let address = listener.local_addr()?;
        writeln!(io::stdout(), "{} {} listens on {address}", page.name, page.serve.version)?;
        let (stop, stopped) = watch::channel(false);
        let serving = serve_all(listener, Arc::new(page), stopped);
        let signalled = async move {
            tokio::select! {
                biased;
                _ = terminate.recv() => {}
                _ = tokio::signal::ctrl_c() => {}
            }
            // An error means that the server task has already ended.
            let _sent = stop.send(true);
        };
        let ((), ()) = tokio::join!(serving, signalled);
        Ok(ExitCode::SUCCESS)
    })
}

/// Accepts and serves connections until `stopped` is set, then shuts down gracefully.
async fn serve_all(listener: TcpListener, page: Arc<Page>, mut stopped: watch::Receiver<bool>) {
    let mut settings = Settings::default();
    settings.max_connections = MAX_CONNECTIONS;
    settings.max_header_bytes = Some(MAX_HEADER_BYTES);
    settings.header_timeout = IDLE_TIMEOUT;
    settings.linger = Some(DRAIN_PERIOD);
    settings.suits_scripts = true;
    let handler = Handler::new(stopped.clone(), move |stopped, request| respond(page.clone(), request, stopped));
    // An error means that the sender is gone, which is a stop too.
    let stop = async move { drop(stopped.wait_for(|stop| *stop).await) };
    http_server::serve(listener, settings, handler, stop).await;
}

async fn respond(page: Arc<Page>, request: Request<Incoming>, stopped: watch::Receiver<bool>) -> Response<String> {
    let (head, mut body) = request.into_parts();
    // The connection can carry the next request only after this body has been read.
    while let Some(Ok(_)) = body.frame().await {}
    let (status, text) = status_and_text(&page, &head.method, head.uri.path()).await;
    let mut response = Response::new(text);
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if *stopped.borrow() {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}

/// Returns the status and the text of the response.
async fn status_and_text(page: &Page, method: &Method, path: &str) -> (StatusCode, String) {
    if path == "/healthz" {
        return (StatusCode::OK, "ok\n".to_owned());
    }
    if page.serve.delay_ms > 0 {
        tokio::time::sleep(Duration::from_millis(page.serve.delay_ms)).await;
    }
    let first = format!("{} {}\n", page.name, page.serve.version);
    let (status, text) = match &page.serve.upstream {
        None => (StatusCode::OK, first),
        Some(upstream) => match upstream::fetch(upstream).await {
            Ok(second) => (StatusCode::OK, format!("{first}{second}\n")),
            Err(error) => (StatusCode::BAD_GATEWAY, format!("{first}upstream error: {error}\n")),
        },
    };
    if page.serve.verbose {
        // The server keeps running when its log is closed.
        let _written = writeln!(io::stdout(), "{method} {path} {status}");
    }
    (status, text)
}

#[cfg(test)]
#[path = "http_tests.rs"]
mod tests;

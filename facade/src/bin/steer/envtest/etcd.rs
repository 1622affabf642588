//! `etcd`: responds to the health checks of test frameworks and stores nothing. The API server has
//! the objects in its memory.

use super::flags::Flags;
use crate::server::parent::Parent;
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Response, StatusCode, Uri};
use std::future::{pending, ready};
use steersman_cli::out;
use steersman_network::http_server::{self, Handler, Settings};
use steersman_serving::stop;
use tokio::net::TcpListener;

const HELP: &str = "\
Steersman in place of etcd, for envtest. It responds to /health and stores nothing:
kube-apiserver from the same directory has the objects in its memory.

Flags:
  --listen-client-urls URLS   Addresses of /health. Default: http://localhost:2379

Other flags are accepted and have no effect.";

/// Serves health checks until a stop signal, or until the parent process ends.
///
/// # Errors
/// When an address is invalid or in use.
pub(super) fn run(mut flags: Flags) -> anyhow::Result<()> {
    if flags.take_help() {
        return out::println(HELP);
    }
    if flags.take("version").is_some() {
        return out::println(format!("etcd replacement of Steersman {}", env!("CARGO_PKG_VERSION")));
    }
    let parent = Parent::current();
    let mut urls = flags.take_list("listen-client-urls");
    if urls.is_empty() {
        urls.push("http://localhost:2379".into());
    }
    stop::block_on(async move |mut stop| {
        for url in &urls {
            let listener = listen(url).await.with_context(|| format!("cannot listen on {url}"))?;
            let handler = Handler::new((), |(), request| ready(respond(request.uri().path())));
            tokio::spawn(http_server::serve(listener, Settings::default(), handler, pending()));
        }
        parent.ended_or_signalled(&mut stop).await;
        Ok(())
    })
}

async fn listen(url: &str) -> anyhow::Result<TcpListener> {
    let url: Uri = url.parse()?;
    ensure!(url.scheme_str() == Some("http"), "only http://HOST:PORT is supported");
    let host = match url.host().unwrap_or_default().trim_matches(['[', ']']) {
        // The tests run on this machine, so no other one needs access.
        "0.0.0.0" | "localhost" => "127.0.0.1",
        host => host,
    };
    Ok(TcpListener::bind((host, url.port_u16().context("the port is missing")?)).await?)
}

fn respond(path: &str) -> Response<Full<Bytes>> {
    let (status, body) = match path {
        "/health" | "/livez" | "/readyz" => (StatusCode::OK, r#"{"health":"true","reason":""}"#),
        _ => (StatusCode::NOT_FOUND, r#"{"error":"this is Steersman in place of etcd: it serves only /health"}"#),
    };
    let mut response = Response::new(Full::from(body));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

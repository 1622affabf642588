//! Registries that throttle, drop connections or depend on a host that is down.

use super::{BASIC, Fixture, is_layer};
use crate::has;
use crate::registry::{Registry, Response};
use std::io::Read as _;
use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicUsize, Ordering};
use steersman_domain::ports::ImageError;

/// Makes the registry send layer downloads to `base_url`, as registries with a CDN do.
fn redirect_layers(f: &Fixture, base_url: String) {
    let image = f.image.clone();
    f.registry.filter(move |request, response| match is_layer(request, &image) {
        true => Response::error(307, "").header(format!("location: {base_url}{}?signature=private", request.path)),
        false => response,
    });
}

/// Starts a server that closes each connection during the TLS handshake, as a filtering firewall does.
fn closing_server() -> String {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let host = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let _closed = stream.shutdown(std::net::Shutdown::Write);
            let _drained = stream.read_to_end(&mut Vec::new());
        }
    });
    host
}

#[tokio::test]
async fn a_pull_survives_throttling_without_retry_after() {
    let f = Fixture::new();
    let requests = AtomicUsize::new(0);
    f.filter_layers(move |response| match requests.fetch_add(1, Ordering::Relaxed) {
        0 | 1 => Response::error(429, "rate exceeded"),
        _ => response,
    });
    f.pull(&f.name, &[]).await.unwrap();
    assert_eq!(f.layer_ranges().len(), 3);
}

#[tokio::test]
async fn a_download_continues_for_as_long_as_it_makes_progress() {
    let f = Fixture::new();
    f.filter_layers(|response| Response { cut_at: Some(25_000), ..response });
    f.pull(&f.name, &[]).await.unwrap();
    assert_eq!(f.layer_ranges().len(), 13);
}

#[tokio::test]
async fn errors_name_the_download_host() {
    let f = Fixture::new();
    let closing = closing_server();
    redirect_layers(&f, format!("https://{closing}"));
    let error = f.failure(&f.name).await;
    has(&error, &format!("redirected to {closing}, which failed: the connection was closed during the TLS handshake"));
    assert!(!error.contains("insecure-registry") && !error.contains("private"), "{error}");

    let cdn = Registry::start();
    cdn.push("team/app:1", &f.image);
    redirect_layers(&f, format!("http://{}", cdn.host()));
    cdn.filter(|_, _| Response::error(403, "blocked by policy"));
    let error = f.failure(&f.name).await;
    has(&error, &format!("redirected to {}, which failed: 403 Forbidden: blocked by policy", cdn.host()));
    assert!(!error.contains("imagePullSecrets"), "{error}");

    cdn.filter(|_, response| Response { cut_at: Some(0), ..response });
    has(&f.failure(&f.name).await, &format!("{} (via {}): the connection was closed", cdn.host(), f.registry.host()));
}

#[tokio::test]
async fn a_failed_anonymous_pull_still_reports_rejected_credentials() {
    for status in [404, 429] {
        let f = Fixture::new();
        let challenge = format!("www-authenticate: Bearer realm=\"http://{}/token\"", f.registry.host());
        f.registry.filter(move |request, _| {
            match (request.path.starts_with("/token"), request.header("authorization")) {
                (true, BASIC) => Response::error(401, "password expired"),
                (true, _) => Response::ok(r#"{"token": "anonymous"}"#),
                (false, "") => Response::error(401, "").header(&challenge),
                (false, _) => Response::error(status, "not for guests").header("retry-after: 900"),
            }
        });
        let error = f.pull(&f.name, &[("ada", "secret")]).await.unwrap_err();
        assert_eq!(matches!(error, ImageError::Throttled { .. }), status == 429, "{error}");
        ["not for guests", "signing in failed", "password expired"].iter().for_each(|it| has(&error.to_string(), it));
        assert!(!f.failure(&f.name).await.contains("signing in"));
    }
}

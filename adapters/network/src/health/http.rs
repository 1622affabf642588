//! HTTP requests of probes and lifecycle hooks. Redirects are followed on the same host; one to
//! another host counts as success, as in Kubernetes. Only the head of a response is read.

use super::{ProbedPod, connect};
use crate::outbound::{Client, Dial, Error, Stream};
use crate::tls::{self, Trust};
use bytes::Bytes;
use http::{HeaderName, HeaderValue, Request, Uri, header};
use std::io;
use std::sync::Arc;
use steersman_domain::Str;

/// Maximum number of redirects.
const MAX_REDIRECTS: usize = 10;

pub(super) async fn get(
    pod: ProbedPod,
    host: &str,
    mut port: u16,
    mut tls: bool,
    path: &str,
    headers: &[(Str, Str)],
) -> Result<(), String> {
    let mut path = path.to_owned();
    let origin_host = if host.is_empty() { pod.ip.to_string() } else { host.to_owned() };
    let mut redirect: Option<Uri> = None;
    for _ in 0..=MAX_REDIRECTS {
        // The error of a redirected request names a port and a path that the probe does not have.
        let failure = |error: String| match &redirect {
            Some(to) => format!("redirected to {to}: {error}"),
            None => error,
        };
        let (status, location) = send_request(pod, host, port, tls, &path, headers).await.map_err(failure)?;
        let Some(to) = location.filter(|_| (300..400).contains(&status)) else {
            return if (200..400).contains(&status) {
                Ok(())
            } else {
                Err(failure(format!("HTTP probe failed with statuscode: {status}")))
            };
        };
        let to = resolve_redirect(&to, tls, &path);
        let to: Uri = to.parse().map_err(|error| format!("invalid redirect to {to:?}: {error}"))?;
        if to.host().is_some_and(|other| other != origin_host) {
            return Ok(());
        }
        if let Some(scheme) = to.scheme_str() {
            tls = scheme == "https";
            port = to.port_u16().unwrap_or(if tls { 443 } else { 80 });
        }
        path = to.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string);
        redirect = Some(to);
    }
    Err(format!("stopped after {MAX_REDIRECTS} redirects"))
}

/// Resolves the target of a redirect against the requested path: either a full URL, or an absolute
/// path. Source: RFC 3986, section 5.2.
fn resolve_redirect(to: &str, tls: bool, from: &str) -> String {
    let to = to.split('#').next().unwrap_or_default();
    let has_prefix = |prefix: &str| to.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    if has_prefix("http://") || has_prefix("https://") {
        return to.to_owned();
    }
    if to.starts_with("//") {
        return format!("{}:{to}", if tls { "https" } else { "http" });
    }
    let from = from.split('?').next().unwrap_or_default();
    let (to, query) = match to.split_once('?') {
        Some((to, query)) => (to, format!("?{query}")),
        None => (to, String::new()),
    };
    let merged = match to {
        "" => from.to_owned(),
        to if to.starts_with('/') => to.to_owned(),
        to => format!("{}/{to}", from.rsplit_once('/').map_or("", |(dir, _)| dir)),
    };
    let mut parts = Vec::new();
    for part in merged.split('/').skip(1) {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    if merged.ends_with("/.") || merged.ends_with("/..") {
        parts.push("");
    }
    format!("/{}{query}", parts.join("/"))
}

/// Returns the status, and the target of a redirect.
async fn send_request(
    pod: ProbedPod,
    host: &str,
    port: u16,
    tls: bool,
    path: &str,
    headers: &[(Str, Str)],
) -> Result<(u16, Option<String>), String> {
    let name = if host.is_empty() { pod.ip.to_string() } else { host.to_owned() };
    let invalid_path = |error: http::Error| format!("invalid path {path:?}: {error}");
    let url = Uri::builder().scheme(if tls { "https" } else { "http" }).authority(format!("{}:{port}", pod.ip));
    let mut request = Request::get(url.path_and_query(path).build().map_err(invalid_path)?)
        .header(header::HOST, format!("{name}:{port}"))
        .header(header::USER_AGENT, concat!("steersman/", env!("CARGO_PKG_VERSION")))
        .header(header::ACCEPT, "*/*")
        .header(header::CONNECTION, "close")
        .body(Bytes::new())
        .map_err(invalid_path)?;
    for (name, value) in headers {
        let name = HeaderName::try_from(name.as_str()).map_err(|error| format!("header {name:?}: {error}"))?;
        let value = HeaderValue::try_from(value.as_str()).map_err(|error| format!("header {name}: {error}"))?;
        request.headers_mut().insert(name, value);
    }
    // Probes accept any certificate, as in Kubernetes. They never use a proxy.
    let client = Client::builder(|| Ok(Arc::new(tls::client(Trust::Any).with_no_client_auth())))
        .server_name(name)
        .dial(Target { pod, host: host.to_owned(), port })
        .build();
    // A kept connection would hide that the pod accepts no new ones.
    let response = client.send_on_new_connection(request).await.map_err(|error| match error {
        Error::Configuration(reason) | Error::Dial { reason, .. } => reason,
        Error::Handshake(error) => format!("TLS handshake on port {port} failed: {error}"),
        error => format!("HTTP request failed: {error}"),
    })?;
    let location = response.headers().get(header::LOCATION).and_then(|to| to.to_str().ok()).map(str::to_owned);
    Ok((response.status().as_u16(), location))
}

/// The server of a probe. Its addresses are checked, and a container is reached from inside its network.
struct Target {
    pod: ProbedPod,
    host: String,
    port: u16,
}

#[async_trait::async_trait]
impl Dial for Target {
    async fn dial(&self) -> io::Result<Box<dyn Stream>> {
        Ok(Box::new(connect(self.pod, &self.host, self.port).await.map_err(io::Error::other)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;
    use std::sync::Mutex;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    const POD: ProbedPod = ProbedPod { ip: Ipv4Addr::LOCALHOST, is_confined: false };

    /// Starts a server that sends the next of these responses on each connection. Returns its port
    /// and the received requests.
    async fn server(responses: Vec<String>) -> (u16, Arc<Mutex<Vec<String>>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let requests = Arc::new(Mutex::new(Vec::new()));
        let heads = requests.clone();
        tokio::spawn(async move {
            for answer in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut head = vec![0; 4096];
                let length = stream.read(&mut head).await.unwrap();
                heads.lock().unwrap().push(String::from_utf8_lossy(&head[..length]).into_owned());
                stream.write_all(answer.replace("PORT", &port.to_string()).as_bytes()).await.unwrap();
            }
        });
        (port, requests)
    }

    async fn probe(responses: &[&str]) -> (Result<(), String>, Vec<String>) {
        let (port, heads) = server(responses.iter().map(ToString::to_string).collect()).await;
        let headers = [("X-Probe".into(), "yes".into()), ("Host".into(), "web.example".into())];
        let outcome = get(POD, "", port, false, "/healthz?x=1", &headers).await;
        let heads = heads.lock().unwrap().clone();
        (outcome, heads)
    }

    #[tokio::test]
    async fn the_status_decides() {
        let (outcome, heads) = probe(&["HTTP/1.1 204 No Content\r\n\r\n"]).await;
        assert_eq!(outcome, Ok(()));
        assert!(heads[0].starts_with("GET /healthz?x=1 HTTP/1.1\r\n"), "{}", heads[0]);
        let lower = heads[0].to_ascii_lowercase();
        assert!(lower.contains("x-probe: yes") && lower.contains("host: web.example"), "{lower}");
        let (outcome, _) = probe(&["HTTP/1.1 503 Busy\r\nContent-Length: 4\r\n\r\nbody"]).await;
        assert_eq!(outcome, Err("HTTP probe failed with statuscode: 503".into()));
        let early = "HTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
        assert_eq!(probe(&[early]).await.0, Ok(()));
        assert!(probe(&["SSH-2.0-x\r\n"]).await.0.unwrap_err().contains("HTTP request failed"));
    }

    #[tokio::test]
    async fn redirects_are_followed_only_on_the_same_host() {
        let busy = "HTTP/1.1 500 Bad\r\nContent-Length: 0\r\n\r\n";
        for to in ["/other", "other", "http://127.0.0.1:PORT/other"] {
            let moved = format!("HTTP/1.1 302 Found\r\nLocation: {to}\r\nContent-Length: 0\r\n\r\n");
            let (outcome, heads) = probe(&[&moved, busy]).await;
            let error = outcome.unwrap_err();
            assert!(error.starts_with("redirected to "), "{error}");
            assert!(error.ends_with("/other: HTTP probe failed with statuscode: 500"), "{error}");
            assert!(heads[1].starts_with("GET /other HTTP/1.1\r\n"), "{}", heads[1]);
        }
        let away = "HTTP/1.1 302 Found\r\nLocation: http://169.254.169.254/latest\r\nContent-Length: 0\r\n\r\n";
        assert_eq!(probe(&[away]).await.0, Ok(()), "not followed");
        let round = "HTTP/1.1 302 Found\r\nLocation: /\r\nContent-Length: 0\r\n\r\n";
        assert!(probe(&[round; 11]).await.0.unwrap_err().contains("10 redirects"));
    }

    #[tokio::test]
    async fn a_failed_connection_names_its_step() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
        let closed = socket.local_addr().unwrap().port();
        let error = get(POD, "", closed, false, "/", &[]).await.unwrap_err();
        assert!(error.starts_with(&format!("cannot connect to 127.0.0.1:{closed}: Connection refused")), "{error}");

        let (plain, _) = server(vec!["HTTP/1.1 400 Bad Request\r\n\r\n".into()]).await;
        let error = get(POD, "", plain, true, "/", &[]).await.unwrap_err();
        assert!(error.starts_with(&format!("TLS handshake on port {plain} failed: ")), "{error}");
    }

    #[test]
    fn a_redirect_is_read_as_browsers_read_it() {
        for (to, expected) in [
            ("other", "/a/other"),
            ("other?y=2", "/a/other?y=2"),
            ("?y=2", "/a/b?y=2"),
            ("", "/a/b"),
            ("/other#top", "/other"),
            ("../other", "/other"),
            ("../../..", "/"),
            ("./c/.", "/a/c/"),
            ("//elsewhere/x", "http://elsewhere/x"),
            ("HTTPS://elsewhere/x", "HTTPS://elsewhere/x"),
            ("other.example", "/a/other.example"),
        ] {
            assert_eq!(resolve_redirect(to, false, "/a/b?x=1"), expected, "{to}");
        }
    }

    #[tokio::test]
    async fn a_path_cannot_smuggle_a_header() {
        let outcome = get(POD, "", 1, false, "/a HTTP/1.1\r\nX: y", &[]).await;
        assert!(outcome.is_err(), "{outcome:?}");
    }

    #[tokio::test]
    async fn a_confined_pod_names_no_host_on_the_loopback() {
        let (port, heads) = server(vec!["HTTP/1.1 204 No Content\r\n\r\n".into()]).await;
        let pod = ProbedPod { is_confined: true, ..POD };
        for host in ["127.0.0.1", "localhost", "127.1", "0.0.0.0", "::ffff:127.0.0.1"] {
            let error = get(pod, host, port, false, "/", &[]).await.unwrap_err();
            assert!(error.contains("closed to this pod"), "{host}: {error}");
        }
        assert!(heads.lock().unwrap().is_empty());
        assert_eq!(get(POD, "localhost", port, false, "/", &[]).await, Ok(()));
    }
}

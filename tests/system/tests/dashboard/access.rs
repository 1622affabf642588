//! Access control of the dashboard's listener, without a browser.

use super::{cluster, origin};
use serde_json::Value;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;
use steersman_tests::steer::{Options, SteerUp, binary};

/// Sends a request with additional headers and returns the status, the headers and the body.
fn request(origin: &str, line: &str, head: &[&str], body: &str) -> (u16, String, String) {
    let address = origin.trim_start_matches("http://");
    let mut stream = TcpStream::connect(address).expect("it listens");
    stream.set_read_timeout(Some(Duration::from_secs(20))).expect("a timeout");
    let host =
        if head.iter().any(|line| line.starts_with("Host: ")) { String::new() } else { format!("Host: {address}\r\n") };
    let lines: String = head.iter().map(|line| format!("{line}\r\n")).collect();
    let length = body.len();
    write!(stream, "{line} HTTP/1.1\r\n{host}{lines}Content-Length: {length}\r\nConnection: close\r\n\r\n{body}")
        .expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("an answer");
    let (head, body) = response.split_once("\r\n\r\n").expect("a head");
    let code = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a code");
    (code, head.to_owned(), body.to_owned())
}

const SAME_ORIGIN: &str = "Sec-Fetch-Site: same-origin";

/// Signs in and returns the header lines with which a browser proves the session: the cookie, and then the page key.
fn sign_in(origin: &str, body: &str) -> Result<String, String> {
    let (code, head, body) = request(origin, "POST /session", &[SAME_ORIGIN, "Content-Type: application/json"], body);
    if code != 201 {
        return Err(body);
    }
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).expect("a cookie");
    assert!(cookie.contains("HttpOnly") && cookie.contains("SameSite=Strict"), "{cookie}");
    let user: Value = serde_json::from_str(&body).expect("JSON");
    let page_key = user["pageKey"].as_str().expect("a page key");
    Ok(format!("Cookie: {}\r\nSteersman-Page-Key: {page_key}", cookie.split(';').next().expect("a pair")))
}

fn steer(up: &SteerUp, words: &[&str]) -> String {
    let output = std::process::Command::new(binary())
        .args(words)
        .env("KUBECONFIG", up.kubeconfig())
        .output()
        .expect("steer starts");
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn key(link: &str) -> &str {
    link.trim().rsplit('/').next().expect("a key")
}

#[test]
fn only_same_origin_requests_are_accepted() {
    let tokens = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(tokens.path(), "look-token,ann,1,steersman:viewers\nother-token,prometheus,2,system:monitoring\n")
        .expect("written");
    let path = tokens.path().display().to_string();
    let (up, link) = cluster(Options::with(&["--nodes", "0", "--token-auth-file", &path]));
    let site = origin(&link);

    // Static files are public, with a restrictive content security policy.
    let (code, head, page) = request(site, "GET /", &[], "");
    assert!(code == 200 && page.contains("<title>Steersman</title>"), "{head}");
    assert!(
        head.contains("default-src 'none'; script-src 'self'") && head.contains("frame-ancestors 'none'"),
        "{head}"
    );
    assert_eq!(request(site, "GET /js/../../Cargo.toml", &[], "").0, 404);
    // The host name of another site that resolves to this address.
    assert_eq!(request(site, "GET /", &["Host: example.com"], "").0, 421);

    // There is no session yet, and a link works only once.
    assert_eq!(request(site, "GET /api/v1/pods", &[SAME_ORIGIN], "").0, 401);
    let body = format!("{{\"link\":\"{}\"}}", key(&link));
    assert_eq!(
        request(site, "POST /session", &["Origin: http://example.com"], &body).0,
        403,
        "cross-site sign-in is rejected"
    );
    let cookie = sign_in(site, &body).expect("the link is new");
    assert!(sign_in(site, &body).expect_err("it was used").contains("run `steer dashboard` for a new one"));

    // The cookie works only here, and only from the dashboard's own pages.
    assert_eq!(request(site, "GET /api/v1/pods", &[SAME_ORIGIN, &cookie], "").0, 200);
    for subresource in ["exec", "proxy/"] {
        let line = format!("GET /api/v1/namespaces/default/pods/p/{subresource}");
        assert_eq!(request(site, &line, &[SAME_ORIGIN, &cookie], "").0, 403, "no pod serves from this origin");
    }
    for foreign in [
        "Sec-Fetch-Site: cross-site",
        "Sec-Fetch-Site: same-site",
        "Sec-Fetch-Site: none",
        "Origin: http://example.com",
        "X-Nothing: said",
    ] {
        assert_eq!(request(site, "GET /api/v1/pods", &[foreign, &cookie], "").0, 403, "{foreign}");
        assert_eq!(request(site, "GET /cluster", &[foreign, &cookie], "").0, 403, "{foreign}");
    }
    check_handshakes(site, &cookie);
    check_partial_credentials(site, &cookie);
    let api = format!("{}/api/v1/pods", up.url());
    let curl = ["--silent", "--insecure", "--output", "/dev/null", "--write-out", "%{http_code}", &api];
    let headers = cookie.lines().flat_map(|line| ["--header", line]);
    let output = std::process::Command::new("curl").args(curl).args(headers).output().expect("curl starts");
    assert_eq!(String::from_utf8_lossy(&output.stdout), "401", "the API knows no cookies");
    // A page cannot impersonate another user.
    let (_, _, who) = request(
        site,
        "POST /apis/authentication.k8s.io/v1/selfsubjectreviews",
        &[SAME_ORIGIN, &cookie, "Impersonate-User: eve", "Content-Type: application/json"],
        "{\"kind\":\"SelfSubjectReview\",\"apiVersion\":\"authentication.k8s.io/v1\"}",
    );
    assert!(who.contains("steersman-admin") && !who.contains("eve"), "{who}");

    // Read-only: everything except Secrets, and no changes.
    let viewer = steer(&up, &["dashboard", "--view"]);
    let by_link = sign_in(site, &format!("{{\"link\":\"{}\"}}", key(&viewer))).expect("a new link");
    let by_token = sign_in(site, "{\"token\":\"look-token\"}").expect("a known token");
    for cookie in [&by_link, &by_token] {
        assert_eq!(request(site, "GET /api/v1/nodes", &[SAME_ORIGIN, cookie], "").0, 200);
        assert_eq!(request(site, "GET /api/v1/secrets", &[SAME_ORIGIN, cookie], "").0, 403);
        assert_eq!(request(site, "GET /yaml/api/v1/namespaces/default/secrets/a", &[SAME_ORIGIN, cookie], "").0, 403);
        let (code, message) = handshake(site, "exec", &format!("Origin: {site}"), cookie);
        assert!(code == 403 && message.contains("pods/exec"), "{message}");
        assert_eq!(request(site, "GET /apis/steersman.io/v1/state", &[SAME_ORIGIN, cookie], "").0, 403);
        let (code, _, message) = request(site, "DELETE /api/v1/namespaces/default/pods/a", &[SAME_ORIGIN, cookie], "");
        assert!(code == 403 && message.contains("cannot delete"), "{message}");
        let (_, _, session) = request(site, "GET /session", &[SAME_ORIGIN, cookie], "");
        assert_eq!(serde_json::from_str::<Value>(&session).expect("JSON")["canWrite"], false);
    }
    assert!(sign_in(site, "{\"token\":\"other-token\"}").expect_err("it may not read").contains("steersman:viewers"));
    assert!(sign_in(site, "{\"token\":\"guess\"}").expect_err("an unknown token").contains("invalid token"));
    assert_eq!(request(site, "POST /session", &[SAME_ORIGIN], "no json").0, 400);

    // After signing out, the cookie is invalid.
    assert_eq!(request(site, "DELETE /session", &[SAME_ORIGIN, &cookie], "").0, 200);
    assert_eq!(request(site, "GET /api/v1/pods", &[SAME_ORIGIN, &cookie], "").0, 401);
}

/// Asks for a WebSocket to a pod that does not exist, and returns the status and the body.
fn handshake(site: &str, subresource: &str, origin: &str, cookie: &str) -> (u16, String) {
    let line = format!("GET /api/v1/namespaces/default/pods/p/{subresource}?command=sh&stdout=true");
    let key = "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==";
    let head = ["Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", key, origin, cookie];
    let (code, _, body) = request(site, &line, &head, "");
    (code, body)
}

/// Checks that only `exec` opens a WebSocket, and only for the dashboard's own pages with a session.
fn check_handshakes(site: &str, cookie: &str) {
    let own = format!("Origin: {site}");
    assert_eq!(handshake(site, "exec", &own, cookie).0, 404, "the API looks for the pod");
    assert_eq!(handshake(site, "exec", &own, "Cookie: none=1").0, 401);
    // Pages on another port of this host get the cookie attached, too.
    for origin in ["Origin: http://127.0.0.1:1", "Origin: null", SAME_ORIGIN] {
        assert_eq!(handshake(site, "exec", origin, cookie).0, 403, "{origin}");
    }
    for subresource in ["attach", "portforward", "proxy/", "proxy/exec"] {
        assert_eq!(handshake(site, subresource, &own, cookie).0, 403, "{subresource}");
    }
}

/// Checks that a service on another port, which receives the cookie, can neither use nor end the session.
fn check_partial_credentials(site: &str, session: &str) {
    let (cookie, page_key) = session.split_once("\r\n").expect("two headers");
    let own = format!("Origin: {site}");
    for partial in [cookie, page_key, &format!("{cookie}\r\nSteersman-Page-Key: guess")] {
        for line in ["GET /api/v1/secrets", "GET /yaml/api/v1/secrets", "GET /session", "GET /cluster", "GET /logs"] {
            assert_eq!(request(site, line, &[&own, partial], "").0, 401, "{line}");
        }
        assert_eq!(handshake(site, "exec", &own, partial).0, 401);
        request(site, "DELETE /session", &[&own, partial], "");
    }
    let (code, _, user) = request(site, "GET /session", &[&own, session], "");
    assert!(code == 200 && !user.contains("pageKey"), "{user}");
    let as_protocol =
        session.replace("Steersman-Page-Key: ", "Sec-WebSocket-Protocol: v4.channel.k8s.io, steersman-page-key.");
    assert_eq!(handshake(site, "exec", &own, &as_protocol).0, 404, "the API looks for the pod");
}

#[test]
fn a_port_in_use_is_an_error_only_if_set_explicitly() {
    let (up, link) = cluster(Options::with(&["--nodes", "0"]));
    let taken = origin(&link).trim_start_matches("http://").to_owned();
    let data = tempfile::tempdir().expect("a folder");
    let start = |words: &[&str]| {
        let mut command = std::process::Command::new(binary());
        command.args(["server", "--listen", "127.0.0.1:0", "--data-dir"]).arg(data.path()).args(words);
        let output = command.output().expect("steer starts");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    let message = start(&["--dashboard", &taken]);
    assert!(
        message.contains(&format!("the dashboard cannot listen on {taken}")) && message.contains("`off`"),
        "{message}"
    );
    drop(up);
    let off = crate::start(Options::with(&["--nodes", "0", "--dashboard", "off"]));
    let message = steer(&off, &["dashboard"]);
    assert!(message.contains("this server has no dashboard") && !off.output().contains("dashboard:"), "{message}");
}

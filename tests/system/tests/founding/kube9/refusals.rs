//! Invalid and unauthorized requests: each is rejected with a message and has no side effects.

use super::{address, exchange, send, shared, start};
use serde_json::{Value, json};
use std::process::Command;
use steersman_tests::steer::binary;

#[test]
fn bad_bodies_are_refused_and_name_the_field() {
    let up = shared();
    let node = |body: Value| ("/nodes/", body);
    let pod = |body: Value| ("/pods/", body);
    for ((path, body), says) in [
        (node(json!({})), "name is missing"),
        (node(json!({"name": "x"})), "cpu_cores_avail is missing"),
        (node(json!({"name": "x", "cpu_cores_avail": "4"})), "cpu_cores_avail must be an integer above 0"),
        (node(json!({"name": "x", "cpu_cores_avail": -1})), "cpu_cores_avail must be"),
        (node(json!({"name": "x\u{1b}[2J", "cpu_cores_avail": 1})), "name must be a string"),
        (node(json!({"name": "x", "cpu_cores_avail": 1, "node_type": "boss"})), "node_type must be"),
        (node(json!([])), "the body must be an object"),
        (pod(json!({"name": "x", "cpu_cores_req": 1})), "containers is missing"),
        (pod(json!({"name": "x", "cpu_cores_req": 1, "containers": []})), "containers must be a list of 1"),
        (
            pod(json!({"name": "x", "cpu_cores_req": 1, "containers": [{"cpu_req": 0}]})),
            "containers[0].cpu_req must be",
        ),
        (pod(json!({"name": "x", "cpu_cores_req": 1, "containers": [{"name": "a\nb"}]})), "containers[0].name must be"),
        (
            pod(json!({"name": "x", "cpu_cores_req": 1, "containers": [{}], "volumes": [{"path": "/../etc"}]})),
            "volumes[0].path",
        ),
        (
            pod(json!({"name": "x", "cpu_cores_req": 1, "containers": [{}], "config": [{"key": "a=b"}]})),
            "config[0].key",
        ),
        (("/nodes/1/heartbeat", json!({"pod_ids": "all"})), "pod_ids must be a list of IDs"),
    ] {
        let refused = send(up, "POST", path, Some(body), 400);
        assert!(refused["error"].as_str().is_some_and(|error| error.starts_with(says)), "{says}: {refused}");
    }
    for path in [
        "/nodes/0",
        "/nodes/-1",
        "/nodes/abc",
        "/nodes/99999999999999999999",
        "/nodes/%3Cb%3E",
        "/pods/x",
        "/pods/7/health",
    ] {
        let unknown = send(up, "GET", path, None, 404);
        assert!(unknown["error"].is_string(), "{path}: {unknown}");
    }
}

#[test]
fn bodies_that_are_no_json_are_refused() {
    let up = shared();
    let json = "Content-Type: application/json";
    let post = |kind: &str, body: &[u8]| exchange(address(up), "POST /nodes/", &["Host: localhost", kind], body);
    let body = br#"{"name": "", "cpu_cores_avail": 1}"#;
    for (kind, body, says) in [
        (json, &b""[..], "the body is empty"),
        (json, b"{\"name\"", "the body is not JSON"),
        (json, b"\xff\xfe", "not UTF-8"),
        ("Content-Type: text/plain", body, "Content-Type application/json"),
        ("Accept: */*", body, "Content-Type application/json, but the header is missing"),
        // Valid input except for the name.
        (
            "Content-Type: Application/JSON; charset=utf-8",
            b"\xef\xbb\xbf{\"name\": \"\",\r\n\"cpu_cores_avail\": 1}\r\n",
            "name must be",
        ),
    ] {
        let (status, _, text) = post(kind, body);
        assert!(status == 400 && text.contains(says), "{says}: {status} {text}");
    }
    let large = vec![b' '; (1 << 20) + 1];
    let (status, _, text) = post(json, &large);
    assert!(status == 413 && text.contains("the body is larger than"), "{status} {text}");
}

#[test]
fn cross_origin_requests_and_clients_without_the_token_are_refused() {
    let up = shared();
    let host_header = format!("Host: {}", address(up));
    let codes = |lines: &[&str]| exchange(address(up), "GET /nodes/", lines, b"").0;
    assert_eq!(codes(&[&host_header]), 200);
    assert_eq!(codes(&["Host: evil.example"]), 403);
    assert_eq!(codes(&[&host_header, "Origin: http://evil.example"]), 403);
    assert_eq!(codes(&[&host_header, &format!("Origin: http://{}", address(up))]), 200);

    let mut open = Command::new(binary());
    let open =
        open.args(["kube9", "--listen", "0.0.0.0:0"]).env_remove("STEERSMAN_KUBE9_TOKEN").output().expect("steer runs");
    let stderr = String::from_utf8_lossy(&open.stderr);
    assert!(!open.status.success() && stderr.contains("set --token"), "{stderr}");

    let up = start(&["--token", "secret"]);
    let ask = |token: &str| exchange(address(&up), "GET /nodes/", &["Host: localhost", token], b"").0;
    assert_eq!((ask("Accept: */*"), ask("Authorization: Bearer wrong")), (401, 401));
    assert_eq!(ask("Authorization: Bearer secret"), 200);
    let body = br#"{"name": "guarded", "cpu_cores_avail": 1}"#;
    let lines = ["Host: localhost", "Authorization: Bearer secret", "Content-Type: application/json"];
    let (status, _, made) = exchange(address(&up), "POST /nodes/", &lines, body);
    assert_eq!(status, 201, "its nodes have the token, too: {made}");
}

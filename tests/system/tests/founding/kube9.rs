//! Kube-9 with its original API: each section of its documentation, over HTTP against the real
//! binary.

mod guide;
mod refusals;

use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::OnceLock;
use std::time::Duration;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::{eventually, until};

/// Timeout for operations that take about a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(60);

fn start(args: &[&str]) -> SteerUp {
    SteerUp::start_command("kube9", Options::with(args))
}

/// The service shared by tests without destructive actions; it stops with the test process.
fn shared() -> &'static SteerUp {
    static SERVICE: OnceLock<SteerUp> = OnceLock::new();
    SERVICE.get_or_init(|| start(&[]))
}

fn address(up: &SteerUp) -> &str {
    up.url().trim_start_matches("http://")
}

/// Status, headers and body of a response.
type Response = (u16, String, String);

/// Sends a request with these headers.
fn exchange(address: &str, first: &str, lines: &[&str], body: &[u8]) -> Response {
    let mut stream = TcpStream::connect(address).expect("the service listens");
    stream.set_read_timeout(Some(TIMEOUT * 2)).expect("a limit");
    let mut head = format!("{first} HTTP/1.1\r\nConnection: close\r\nContent-Length: {}\r\n", body.len());
    lines.iter().for_each(|line| head.push_str(&format!("{line}\r\n")));
    stream.write_all(format!("{head}\r\n").as_bytes()).expect("sent");
    // A server that rejects a body may close the connection early.
    let _cut = stream.write_all(body);
    let mut response = Vec::new();
    let read = stream.read_to_end(&mut response);
    let response = String::from_utf8_lossy(&response).into_owned();
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{first}: {response:?} ({read:?})"));
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status");
    (status, head.to_owned(), body.to_owned())
}

fn request_at(address: &str, method: &str, path: &str, body: Option<&Value>) -> (u16, Value) {
    let host = format!("Host: {address}");
    let mut lines = vec![host.as_str()];
    lines.extend(body.map(|_| "Content-Type: application/json"));
    let body = body.map(Value::to_string).unwrap_or_default();
    let (status, _, text) = exchange(address, &format!("{method} {path}"), &lines, body.as_bytes());
    (status, serde_json::from_str(&text).unwrap_or(Value::String(text)))
}

fn get(up: &SteerUp, path: &str) -> Value {
    let (status, value) = request_at(address(up), "GET", path, None);
    assert_eq!(status, 200, "{path}: {value}");
    value
}

#[track_caller]
fn send(up: &SteerUp, method: &str, path: &str, body: Option<Value>, wanted: u16) -> Value {
    let (status, value) = request_at(address(up), method, path, body.as_ref());
    assert_eq!(status, wanted, "{method} {path}: {value}");
    value
}

#[track_caller]
fn node(up: &SteerUp, name: &str, cores: u32) -> Value {
    send(up, "POST", "/nodes/", Some(json!({"name": name, "cpu_cores_avail": cores})), 201)
}

fn pod_of(name: &str, cores: u32, command: Value) -> Value {
    json!({"name": name, "cpu_cores_req": cores, "containers": [{"command": command}]})
}

#[track_caller]
fn wait_for(up: &SteerUp, path: &str, field: &str, wanted: &Value) -> Value {
    eventually(TIMEOUT, &format!("{field} of {path} is {wanted}"), || {
        let (_, value) = request_at(address(up), "GET", path, None);
        if value.pointer(field) == Some(wanted) { Ok(value) } else { Err(value.to_string()) }
    })
}

#[track_caller]
fn has_fields(value: &Value, fields: &str) {
    let has: BTreeSet<&str> = value.as_object().expect("an object").keys().map(String::as_str).collect();
    let missing: Vec<&str> = fields.split(' ').filter(|field| !has.contains(field)).collect();
    assert!(missing.is_empty(), "{missing:?} are missing: {value}");
}

/// Sections 2 and 3: models and routes.
#[test]
fn every_route_returns_its_fields() {
    let up = shared();
    assert_eq!(get(up, "/"), "Kube_9 API is running!");
    assert_eq!(get(up, "/test_db"), "Database Connected!");
    let made = node(up, "Fields <b>1</b>", 3);
    has_fields(&made, "id name node_type cpu_cores status container_id node_ip message");
    assert_eq!((&made["name"], &made["node_type"]), (&json!("Fields <b>1</b>"), &json!("worker")));
    let id = made["id"].clone();
    let common = "id name node_type cpu_cores_total cpu_cores_avail health_status components";
    let added = "docker_container_id recovery_attempts max_recovery_attempts last_heartbeat container";
    let nodes = get(up, "/nodes/");
    let listed = nodes.as_array().expect("a list").iter().find(|node| node["id"] == id).expect("it is listed");
    has_fields(listed, &format!("{common} hosted_pods {added}"));
    let full = get(up, &format!("/nodes/{id}"));
    has_fields(&full, &format!("{common} pod_ids {added}"));
    has_fields(&full["container"], "id status ip port");
    assert_eq!(full["components"].as_object().expect("components").len(), 4);
    has_fields(&get(up, "/nodes/health")[0], "node_id node_name node_type health_status pods_count component_status");

    let master =
        send(up, "POST", "/nodes/", Some(json!({"name": "m", "cpu_cores_avail": 64, "node_type": "Master"})), 201);
    let health = get(up, "/nodes/health");
    let health =
        health.as_array().expect("a list").iter().find(|node| node["node_id"] == master["id"]).expect("listed");
    has_fields(&health["component_status"], "kubelet kube_proxy api_server scheduler controller_manager etcd");

    let mut body = pod_of("fields", 2, json!("sleep 1000"));
    body["volumes"] = json!([{}]);
    body["config"] = json!([{"type": "secret", "value": "hush"}]);
    body["colour"] = json!("blue");
    let made = send(up, "POST", "/pods/", Some(body), 200);
    assert_eq!(made["ignored_fields"], json!(["colour"]));
    has_fields(&made["pod_details"], "id name ip_address node type status containers_count runtime");
    assert_eq!((&made["pod_details"]["node"], &made["pod_details"]["status"]), (&full["name"], &json!("running")));
    let pod_id = made["pod_details"]["id"].clone();
    let pod = get(up, &format!("/pods/{pod_id}"));
    let common =
        "id name cpu_cores_req node health_status ip_address type containers volumes config has_volumes has_config";
    has_fields(&pod, &format!("{common} docker_network_id"));
    has_fields(&pod["node"], "id name type");
    has_fields(&pod["containers"][0], "id name image status cpu memory docker_id docker_status");
    has_fields(&pod["volumes"][0], "id name type size path docker_volume");
    assert_eq!(pod["config"][0]["value"], "******");
    assert!(pod["ip_address"].as_str().is_some_and(|ip| ip.starts_with("10.244.")), "{pod}");
    has_fields(&get(up, "/pods/")[0], common);
    let health = get(up, &format!("/pods/{pod_id}/health"));
    assert_eq!((&health["pod_id"], &health["status"]), (&json!(pod_id.to_string()), &json!("running")));
    has_fields(&health["containers"][0], "name image status start_time");
    assert_eq!(get(up, &format!("/nodes/{id}"))["cpu_cores_avail"], 1);
    let refused = send(up, "DELETE", &format!("/nodes/{id}"), None, 400);
    assert!(refused["error"].as_str().is_some_and(|error| error.contains("has 1 pods")), "{refused}");
    send(up, "DELETE", &format!("/pods/{pod_id}"), None, 200);
    assert_eq!(get(up, &format!("/nodes/{id}"))["cpu_cores_avail"], 3);
    send(up, "DELETE", &format!("/nodes/{id}"), None, 200);
    send(up, "GET", &format!("/nodes/{id}"), None, 404);
}

#[test]
fn the_openapi_document_has_exactly_the_routes_that_are_served() {
    let up = shared();
    let wanted = "get /, get /test_db, post /nodes/, get /nodes/, get /nodes/health, get /nodes/{id}, delete /nodes/{id}, \
                  post /nodes/{id}/heartbeat, post /nodes/{id}/simulate/failure, post /nodes/{id}/deregister, \
                  post /nodes/{id}/force_cleanup, post /pods/, get /pods/, get /pods/{id}, delete /pods/{id}, \
                  get /pods/{id}/health, get /openapi.json";
    let document = get(up, "/openapi.json");
    let paths = document["paths"].as_object().expect("paths");
    let operations = paths.iter().flat_map(|(path, item)| {
        item.as_object().into_iter().flat_map(serde_json::Map::keys).map(move |method| format!("{method} {path}"))
    });
    let operations: BTreeSet<String> = operations.collect();
    assert_eq!(operations, wanted.split(", ").map(str::to_owned).collect());
    for operation in &operations {
        let (method, path) = operation.split_once(' ').expect("two words");
        let path = path.replace("{id}", "999999");
        let (status, response) = request_at(address(up), &method.to_uppercase(), &path, None);
        let is_route = !response["error"].as_str().is_some_and(|error| error.starts_with("no route "));
        assert!(status != 405 && is_route, "{operation}: {status} {response}");
    }
    let node = &document["paths"]["/nodes/"]["post"]["requestBody"]["content"]["application/json"]["schema"];
    assert_eq!(node["required"], json!(["name", "cpu_cores_avail"]));
    for path in ["/nodes", "/pods"] {
        let (status, head, _) = exchange(address(up), &format!("POST {path}?a=1"), &["Host: localhost"], b"");
        assert!(status == 308 && head.to_lowercase().contains(&format!("location: {path}/?a=1")), "{head}");
    }
    let (status, head, _) = exchange(address(up), "PUT /nodes/", &["Host: localhost"], b"");
    assert!(status == 405 && head.to_lowercase().contains("allow: post, get"), "{head}");
}

/// Section 4: the node service, and pods as processes.
#[test]
fn a_node_serves_its_own_routes_and_runs_pods_as_processes() {
    let up = start(&[]);
    node(&up, "own", 2);
    let port = get(&up, "/nodes/1")["container"]["port"].clone();
    let node_address = format!("127.0.0.1:{port}");
    let at = |method: &str, path: &str, body: Value| {
        request_at(&node_address, method, path, Some(&body).filter(|b| !b.is_null()))
    };
    let status = at("GET", "/status", Value::Null).1;
    has_fields(&status, "id name node_type cpu_cores_total cpu_cores_avail health_status pod_ids components");
    assert!(at("GET", "/", Value::Null).1.as_str().is_some_and(|text| text.contains("running")));

    let dir = tempfile::tempdir().expect("a folder");
    let file = dir.path().join("said").display().to_string();
    let spec = json!({
        "name": "direct", "cpu_cores_req": 1, "environment": {"WORD": "a $HOME <b>"},
        "containers": [{"command": format!("printf %s \"$WORD\" > {file}; exec sleep 1000")}],
    });
    let (code, ran) = at("POST", "/run_pod", json!({"pod_id": 7, "pod_spec": spec}));
    assert_eq!(
        (code, &ran["status"], &ran["pod_status"]["containers"][0]["status"]),
        (200, &json!("success"), &json!("running"))
    );
    eventually(TIMEOUT, "the command has run", || match std::fs::read_to_string(&file) {
        Ok(content) if content == "a $HOME <b>" => Ok(()),
        other => Err(format!("{other:?}")),
    });
    assert_eq!(get(&up, "/pods/7")["name"], "direct", "the service knows it, too");
    assert_eq!(at("POST", "/pods", json!({"pod_id": 8})).0, 200);
    assert_eq!(at("GET", "/pods", Value::Null).1, json!({"pod_ids": [7, 8]}));
    assert_eq!(at("GET", "/status", Value::Null).1["cpu_cores_avail"], 0);
    let (code, full) = at("POST", "/pods", json!({"pod_id": 9}));
    assert!(
        code == 400 && full["error"].as_str().is_some_and(|e| e.contains("does not have enough capacity")),
        "{full}"
    );
    assert_eq!(at("POST", "/pods", json!({})).0, 400);
    assert_eq!(at("GET", "/pods/7/status", Value::Null).1["status"], "running");
    assert_eq!(at("GET", "/pods/9/status", Value::Null).0, 404);
    assert_eq!(at("DELETE", "/pods/7", Value::Null).0, 200);
    assert_eq!(at("PATCH", "/components/kube_proxy", json!({"status": "tired"})).0, 200);
    assert_eq!(get(&up, "/nodes/1")["components"]["kube_proxy"], "tired");
    assert_eq!(at("PATCH", "/components/engine", json!({"status": "x"})).0, 404);
    assert_eq!(at("POST", "/heartbeat", Value::Null).0, 200);
    assert_eq!(at("POST", "/api/update_node_id", json!({"node_id": 1})).1["node_id"], 1);
    assert_eq!(at("POST", "/api/update_node_id", json!({"node_id": 2})).0, 400);
}

/// Sections 5 and 7: best fit, failure, recovery, and moved pods.
#[test]
fn a_node_recovers_three_times_and_then_its_pods_move() {
    let up = start(&["--recovery-interval", "300ms", "--heartbeat-interval", "1s"]);
    node(&up, "a", 4);
    let made = |name: &str, cores, command| {
        let pod = send(&up, "POST", "/pods/", Some(pod_of(name, cores, command)), 200);
        pod["pod_details"]["node"].clone()
    };
    assert_eq!(made("first", 2, json!("sleep 1000")), "a");
    assert_eq!(made("second", 2, json!("sleep 1000")), "a");
    let full = send(&up, "POST", "/pods/", Some(pod_of("third", 1, Value::Null)), 400);
    assert!(full["error"].as_str().is_some_and(|error| error.contains("no node fits")), "{full}");
    assert_eq!(get(&up, "/pods/").as_array().map(Vec::len), Some(2), "nothing is left of it");
    node(&up, "b", 2);

    let process = || get(&up, "/nodes/1")["container"]["id"].as_str().and_then(|id| id.parse::<u32>().ok());
    for attempt in 1..=3 {
        if attempt == 1 {
            // As in the original documentation, the container of the node is killed.
            assert!(process::signal(process().expect("a process"), Signal::KILL));
        } else {
            send(&up, "POST", "/nodes/1/simulate/failure", None, 200);
        }
        wait_for(&up, "/nodes/1", "/recovery_attempts", &json!(attempt));
        wait_for(&up, "/nodes/1", "/health_status", &json!("healthy"));
    }
    assert_eq!(get(&up, "/pods/1/health")["status"], "running", "pods outlive the process of their node");
    send(&up, "POST", "/nodes/1/force_cleanup", None, 400);
    send(&up, "POST", "/nodes/1/simulate/failure", None, 200);
    wait_for(&up, "/nodes/1", "/health_status", &json!("permanently_failed"));
    let pods = eventually(TIMEOUT, "one pod moves, and one waits", || {
        let pods = get(&up, "/pods/");
        let states: BTreeSet<String> = pods
            .as_array()
            .into_iter()
            .flatten()
            .map(|pod| format!("{} on {}", pod["health_status"], pod["node"]["name"]))
            .collect();
        let wanted = ["\"pending\" on null", "\"running\" on \"b\""].map(str::to_owned);
        if states == wanted.into() { Ok(pods) } else { Err(pods.to_string()) }
    });
    let waits =
        pods.as_array().into_iter().flatten().find(|pod| pod["node"].is_null()).expect("one waits")["id"].clone();
    node(&up, "c", 2);
    wait_for(&up, &format!("/pods/{waits}"), "/node/name", &json!("c"));

    let reply = send(&up, "POST", "/nodes/1/heartbeat", Some(json!({})), 200);
    assert_eq!((&reply["should_stop_heartbeat"], &reply["should_terminate"]), (&json!(true), &json!(true)));
    send(&up, "POST", "/nodes/1/force_cleanup", None, 200);
    send(&up, "DELETE", "/nodes/1", None, 200);
    let gone = send(&up, "POST", "/nodes/1/heartbeat", Some(json!({"pod_ids": []})), 404);
    assert_eq!((&gone["node_status"], &gone["should_stop_heartbeat"]), (&json!("non_existent"), &json!(true)));
}

#[test]
fn a_node_that_falls_silent_is_started_again() {
    let up = start(&["--heartbeat-timeout", "4s", "--recovery-interval", "100ms"]);
    node(&up, "silent", 1);
    let process = get(&up, "/nodes/1")["container"]["id"].as_str().and_then(|id| id.parse().ok()).expect("a process");
    assert!(process::signal(process, Signal::STOP));
    until(
        TIMEOUT,
        "another process takes its place",
        || !process::is_running(process),
        || get(&up, "/nodes/1").to_string(),
    );
    wait_for(&up, "/nodes/1", "/health_status", &json!("healthy"));
    assert_ne!(get(&up, "/nodes/1")["recovery_attempts"], 0);
}

/// Section 9: start, shutdown and leftovers.
#[test]
fn nodes_and_pods_survive_a_restart_and_nothing_is_left_behind() {
    let mut up = start(&[]);
    node(&up, "kept", 2);
    let mark = format!("kube9-{}", std::process::id());
    let command = format!(": {mark}; while :; do sleep 0.2; done");
    send(&up, "POST", "/pods/", Some(pod_of("kept", 1, json!(command))), 200);
    let running = || process::find_by_args(|words| words.iter().any(|word| word.contains(&mark)));
    assert!(!running().is_empty());
    let data = up.data();
    assert!(up.stop(Signal::INT).success(), "{}", up.output());
    assert!(running().is_empty(), "{:?} are left", running());
    assert!(process::using_dir(data.path()).is_empty(), "{:?} are left", process::using_dir(data.path()));

    let up = SteerUp::start_command("kube9", Options { data: Some(data), ..Options::default() });
    wait_for(&up, "/nodes/1", "/health_status", &json!("healthy"));
    until(TIMEOUT, "the pod runs again", || !running().is_empty(), || get(&up, "/pods/1").to_string());
    assert_eq!(get(&up, "/nodes/1")["recovery_attempts"], 0, "a restart is no failure");
    assert_eq!(node(&up, "new", 1)["id"], 2);

    // After a crash the pod processes keep running, and the next start adopts them.
    let mut up = up;
    let before = running();
    let data = up.data();
    up.stop(Signal::KILL);
    let up = SteerUp::start_command("kube9", Options { data: Some(data), ..Options::default() });
    wait_for(&up, "/nodes/1", "/health_status", &json!("healthy"));
    assert_eq!(running().first(), before.first(), "the same process");
}

#[test]
fn a_finished_pod_reports_its_exit_code_and_releases_its_cores() {
    let up = shared();
    let made = node(up, "ending", 50);
    let ended = |name: &str, command: Value| {
        let made = send(up, "POST", "/pods/", Some(pod_of(name, 50, command)), 200)["pod_details"]["id"].clone();
        let path = format!("/pods/{made}");
        eventually(TIMEOUT, "it ends", || {
            let pod = get(up, &path);
            if pod["containers"][0]["exit_code"].is_null() { Err(pod.to_string()) } else { Ok(pod) }
        })
    };
    let well = ended("well", json!(["true"]));
    assert_eq!((&well["health_status"], &well["containers"][0]["exit_code"]), (&json!("succeeded"), &json!(0)));
    let badly = ended("badly", json!("exit 7"));
    assert_eq!((&badly["health_status"], &badly["containers"][0]["exit_code"]), (&json!("failed"), &json!(7)));
    assert_eq!(badly["containers"][0]["docker_status"], "exited (7)");
    let program = "/no/such/\u{1b}]0;<b>\u{7}";
    let refused = send(up, "POST", "/pods/", Some(pod_of("refused", 50, json!([program]))), 500);
    assert!(refused["error"].as_str().is_some_and(|error| error.contains("the node rejected pod")), "{refused}");
    assert!(!up.output().contains(['\u{1b}', '\u{7}']), "untrusted text has no control characters: {:?}", up.output());
    let pods = get(up, "/pods/");
    let stays = pods.as_array().into_iter().flatten().find(|pod| pod["name"] == "refused").expect("it stays");
    assert_eq!(stays["health_status"], "failed");
    until(
        TIMEOUT,
        "all cores are free",
        || get(up, &format!("/nodes/{}", made["id"]))["cpu_cores_avail"] == 50,
        String::new,
    );
}

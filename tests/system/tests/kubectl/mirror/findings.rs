//! Findings that reach people, from a server and from its mirror: `why --watch`, metrics and alerts.

use super::{SHOP, User, kubectl, options};
use crate::{TIMEOUT, apply, has};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::SystemTime;
use steersman_domain::Time;
use steersman_tests::kubectl::Running;
use steersman_tests::process::Signal;
use steersman_tests::steer::{SteerUp, free_address};
use steersman_tests::wait::until;

const METRICS: [&str; 3] = ["get", "--raw", "/metrics"];
const SERIES: &str = r#"steersman_finding{group="",kind="Pod",name="large",namespace="default",reason="InsufficientResources",severity="error"} 1"#;

/// Stands in for Alertmanager. It needs a password, and refuses its first request.
struct Receiver {
    flags: String,
    alerts: mpsc::Receiver<Value>,
}

impl Receiver {
    fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let url = format!("http://ann:a%40b@{}", listener.local_addr().expect("bound"));
        let (sender, alerts) = mpsc::channel();
        std::thread::spawn(move || {
            for (index, stream) in listener.incoming().flatten().enumerate() {
                let mut reader = BufReader::new(&stream);
                let head: Vec<String> =
                    (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
                let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                let body: Vec<Value> = serde_json::from_reader(reader.take(length.unwrap_or(0))).unwrap_or_default();
                let needed = ["POST /api/v2/alerts HTTP/1.1", "authorization: Basic YW5uOmFAYg=="].map(String::from);
                let is_accepted = index > 0 && needed.iter().all(|line| head.contains(line));
                let status = if is_accepted { 200 } else { 503 };
                let _gone = write!(&stream, "HTTP/1.1 {status} X\r\ncontent-length: 0\r\n\r\n");
                for alert in body.into_iter().filter(|alert| is_accepted && alert["labels"]["name"] == "large") {
                    let _test_has_ended = sender.send(alert);
                }
            }
        });
        Receiver {
            flags: format!("--findings-webhook={url} --findings-labels=cluster=test --findings-interval=1"),
            alerts,
        }
    }

    fn next(&self) -> Value {
        self.alerts.recv_timeout(TIMEOUT).expect("an alert")
    }
}

fn has_ended(alert: &Value) -> bool {
    let end = Time::parse(alert["endsAt"].as_str().expect("a text")).expect("a time");
    end.secs().unsigned_abs() <= SystemTime::UNIX_EPOCH.elapsed().expect("after 1970").as_secs()
}

/// Returns the types of the events of `--watch -o json` about the pod `large`.
fn events(watch: &Running) -> Vec<Value> {
    let lines: Vec<Value> = watch.stdout().lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    lines.iter().filter(|line| line["finding"]["object"]["name"] == "large").map(|line| line["type"].clone()).collect()
}

#[test]
fn a_finding_is_reported_outlasts_an_outage_and_is_resolved() {
    let of_server = Receiver::start();
    let of_mirror = Receiver::start();
    let mut options = options();
    options.listen = Some(free_address());
    options.args.extend(of_server.flags.split(' ').map(String::from));
    let mut up = SteerUp::start_with(options.clone());
    up.kubectl().wait_for(TIMEOUT, "nodes", "{.items[*].status.conditions[?(@.type=='Ready')].status}", "True");
    apply(&up.kubectl(), SHOP);
    let user = User::new(up.kubeconfig());
    let (_mirror, own) = user.mirror(&of_mirror.flags);
    let watch_of_all = Running::start(user.command("why --watch -o json"));
    let watch_of_pod = Running::start(user.command("why --watch pod/large"));

    let labels = json!({"alertname": "SteersmanFinding", "severity": "error", "reason": "InsufficientResources",
        "kind": "Pod", "namespace": "default", "name": "large", "cluster": "test"});
    for (receiver, k) in [(&of_server, up.kubectl()), (&of_mirror, kubectl(&own))] {
        let alert = receiver.next();
        assert!(alert["labels"] == labels && !has_ended(&alert), "{alert}");
        has(&alert["annotations"]["summary"].to_string(), "pod/large: a pod fits on no node");
        k.wait_for_output(TIMEOUT, &METRICS, &[SERIES, "steersman_findings_webhook_failures_total 1"]);
        assert!(!k.ok(&["get", "--raw", "/metrics?findings=false"]).contains("steersman_finding"));
    }
    watch_of_all.wait_for_output(TIMEOUT, "fits on no node");
    watch_of_pod.wait_for_output(TIMEOUT, "New: Error pod/large: a pod fits on no node");

    options.data = Some(up.data());
    up.stop(Signal::KILL);
    for watch in [&watch_of_all, &watch_of_pod] {
        until(TIMEOUT, "the watch notes the outage", || watch.stderr().contains("stay open"), || watch.stderr());
    }
    has(&kubectl(&own).ok(&METRICS), SERIES);
    let up = SteerUp::start_with(options);
    up.kubectl().wait_for_output(TIMEOUT, &METRICS, &[SERIES]);
    assert!(!has_ended(&of_server.next()), "a new process sends the open findings again");
    assert!(!of_mirror.alerts.try_iter().any(|alert| has_ended(&alert)));
    assert_eq!(events(&watch_of_all), ["New"]);

    up.kubectl().ok(&["delete", "pod", "large"]);
    for receiver in [&of_server, &of_mirror] {
        until(TIMEOUT, "the alert ends", || has_ended(&receiver.next()), String::new);
    }
    assert!(!up.kubectl().ok(&METRICS).contains(SERIES));
    watch_of_pod.wait_for_output(TIMEOUT, "Resolved: Error pod/large");
    until(TIMEOUT, "the end", || events(&watch_of_all) == ["New", "Resolved"], || watch_of_all.stdout());
}

#[test]
fn malformed_webhooks_and_labels_are_refused() {
    let user = User::new(std::path::Path::new("/absent"));
    for url in ["localhost:9093", "ftp://localhost", "http://localhost:99999", "http://:9093"] {
        user.sees(&format!("mirror --findings-webhook={url}"), "expected a URL such as");
    }
    for label in ["cluster", "cluster=", "my-cluster=a"] {
        user.sees(&format!("mirror --findings-labels={label}"), "write NAME=VALUE");
    }
    user.sees("mirror --findings-labels=severity=page", "the label severity is already set on every alert");
    user.sees("why --watch http://shop.localhost", "--watch does not accept a URL");
}

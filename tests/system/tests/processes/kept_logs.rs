//! Logs that outlive their pods: read by workload and by name, with a grant, and until the disk is short.

use super::TIMEOUT;
use serde_json::{Value, json};
use std::path::Path;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

const NODE: [&str; 4] = ["--default-runtime", "process", "--node-name", "near"];

fn steer(kubeconfig: &Path) -> Kubectl {
    Kubectl::new(&binaries()[0], kubeconfig).with_program(binary()).in_namespace("shop")
}

fn pod_spec(node: &str, script: &str) -> Value {
    let container = json!({"name": "app", "image": "none", "command": ["sh", "-c", script]});
    json!({"nodeSelector": {"kubernetes.io/hostname": node}, "terminationGracePeriodSeconds": 1, "containers": [container]})
}

/// Applies a workload `web`.
fn apply(k: &Kubectl, kind: &str, spec: &Value) {
    let labels = json!({"app": kind});
    let spec = json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": spec}});
    let object = json!({"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": "web"}, "spec": spec});
    k.ok_with(&["apply", "-f", "-"], &object.to_string());
}

/// Runs a Job `migrate` to its end, and deletes it with its pod.
fn migrate(k: &Kubectl, node: &str, script: &str) {
    let mut spec = pod_spec(node, script);
    spec["restartPolicy"] = "Never".into();
    let spec = json!({"template": {"spec": spec}});
    let job = json!({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"}, "spec": spec});
    k.ok_with(&["apply", "-f", "-"], &job.to_string());
    k.wait_for(TIMEOUT, "job/migrate", "{.status.succeeded}", "1");
    k.ok(&["delete", "job", "migrate", "--cascade=foreground"]);
}

fn start_shop() -> (SteerUp, Kubectl) {
    let up = SteerUp::start_with(Options::with(&NODE));
    up.kubectl().ok(&["create", "namespace", "shop"]);
    let k = up.kubectl().in_namespace("shop");
    (up, k)
}

fn wait_for_log(steer: &Kubectl, args: &[&str], expected: &str) {
    until(TIMEOUT, expected, || steer.run(args).stdout == expected, || steer.run(args).to_string());
}

#[test]
fn a_password_in_a_deleted_pods_spec_stays_masked_after_the_history_is_gone() {
    let up = SteerUp::start_with(Options::with(&[&NODE[..], &["--history-size=1Mi"]].concat()));
    up.kubectl().ok(&["create", "namespace", "shop"]);
    let k = up.kubectl().in_namespace("shop");
    migrate(&k, "near", "echo connecting with --password=hunter2-hunter2; echo retrying hunter2-hunter2");
    let deleted = k.ok(&["create", "configmap", "later", "--output=jsonpath={.metadata.resourceVersion}"]);
    let past = format!("/api/v1/namespaces/shop/pods?resourceVersion={deleted}&resourceVersionMatch=Exact");
    let list_past = || k.run(&["get", "--raw", &past]).to_string();
    let data = json!({"filler": "x".repeat(500_000)});
    let large = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"generateName": "large-"}, "data": data});
    let has_left = || {
        let name = k.ok_with(&["create", "-f", "-", "--output=name"], &large.to_string());
        k.ok(&["delete", name.trim()]);
        list_past().contains("too old")
    };
    until(TIMEOUT, "the deletion leaves the history", has_left, list_past);
    let path = "/apis/steersman.io/v1/namespaces/shop/logs";
    let runs: Value = serde_json::from_str(&k.wait_for_output(TIMEOUT, &["get", "--raw", path], &["migrate"])).unwrap();
    let [pod, uid] = ["pod", "uid"].map(|field| runs["runs"][0][field].as_str().unwrap());
    let page = k.ok(&["get", "--raw", &format!("{path}/{pod}?node=near&uid={uid}&container=app&attempt=0")]);
    assert!(!format!("{runs} {page}").contains("hunter2"), "only the encoded text has it: {runs} {page}");
    let masked = "connecting with --password=***\nretrying ***\n";
    wait_for_log(&steer(up.kubeconfig()), &["logs", pod, "--hide-secrets"], masked);
}

#[test]
fn a_grant_reads_the_crash_of_a_replaced_pod_on_another_node() {
    let (up, k) = start_shop();
    let far = Agent::join(&up, "far");
    let grant = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(
        &grant,
        up.kubectl().with_program(binary()).ok(&["access", "grant", "ann", "--role=view", "--namespace=shop"]),
    )
    .expect("written");
    let ann = steer(grant.path());

    apply(&k, "Deployment", &pod_spec("far", "echo \"error: no database $$$$\"; exit 3"));
    let pods = k.wait_for_output(TIMEOUT, &["get", "pods", "--output=json"], &["CrashLoopBackOff"]);
    let pod = serde_json::from_str::<Value>(&pods).expect("JSON")["items"][0].take();
    let [crashed, revision] = ["name", "resourceVersion"].map(|field| pod["metadata"][field].as_str().expect("text"));
    apply(&k, "Deployment", &pod_spec("near", "echo serving; exec sleep 600"));
    k.ok(&["wait", "--for=delete", "pod", crashed, "--timeout=30s"]);

    let history = ann.wait_for_output(TIMEOUT, &["logs", "deploy/web", "--since=24h", "--timestamps"], &["serving"]);
    let (times, lines): (Vec<&str>, Vec<&str>) = history.lines().filter_map(|line| line.split_once(' ')).unzip();
    assert!(times.is_sorted(), "{history}");
    let errors: Vec<&str> = lines.into_iter().filter(|line| line.starts_with("error: no database")).collect();
    assert_eq!(ann.ok(&["logs", "deploy/web"]), "serving\n");
    assert_eq!(ann.ok(&["logs", crashed]).trim(), errors[errors.len() - 1]);
    assert_eq!(ann.ok(&["logs", crashed, "-p"]).trim(), errors[errors.len().saturating_sub(2)]);
    let prefixed = ann.ok(&["logs", "deploy/web", "--since=24h", "--prefix"]);
    assert!(prefixed.starts_with(&format!("[pod/{crashed}/app] error")), "{prefixed}");
    assert_eq!(ann.ok(&["logs", "deploy/web", "--since=24h", "--tail=1"]).lines().count(), 1);
    k.fails(&["get", "--raw", &format!("/api/v1/namespaces/shop/pods/{crashed}/log")], &["NotFound"]);
    ann.fails(&["logs", "deploy/wbe", "--since=24h"], &["NotFound"]);
    let ann_kubectl = Kubectl::new(&binaries()[0], grant.path());
    ann_kubectl.fails(&["get", "--raw", "/apis/steersman.io/v1/namespaces/default/logs"], &["Forbidden", "pods/log"]);

    let why = ann.run(&["why", "deploy/web", "--at", revision]);
    assert!(why.stdout.contains("error: no database"), "{why}");
    let diagnosis = k.ok(&["get", "--raw", &format!("/apis/steersman.io/v1/diagnosis?at={revision}")]);
    assert!(diagnosis.contains("error: no database"), "{diagnosis}");

    let _restart = far.crash();
    let partial = ann.run(&["logs", "deploy/web", "--since=24h"]);
    assert!(partial.stdout == "serving\n" && partial.stderr.contains("node far did not respond"), "{partial}");
}

#[test]
fn deleted_workloads_keep_their_logs_but_not_for_a_later_namespace() {
    let (up, k) = start_shop();
    let steer = steer(up.kubeconfig());
    // With their times, these lines need two pages.
    migrate(&k, "near", "seq 10000");
    migrate(&k, "near", "printf second");
    let numbers: String = (1..=10_000).map(|number| format!("{number}\n")).collect();
    assert!(steer.ok(&["logs", "job/migrate", "--since=1h"]) == numbers + "second\n");
    assert_eq!(steer.ok(&["logs", "job/migrate"]), "second\n");
    assert_eq!(steer.ok(&["logs", "job/migrate", "--since-time=2100-01-01T00:00:00Z"]), "");

    let since = ["logs", "statefulset/web", "--since=1h"];
    apply(&k, "StatefulSet", &pod_spec("near", "echo one; exec sleep 600"));
    wait_for_log(&steer, &since, "one\n");
    apply(&k, "StatefulSet", &pod_spec("near", "echo two; exec sleep 600"));
    wait_for_log(&steer, &since, "one\ntwo\n");

    let list = k.ok(&["get", "--raw", "/apis/steersman.io/v1/namespaces/shop/logs?pod=web-0"]);
    let list: Value = serde_json::from_str(&list).expect("JSON");
    let uid = list["runs"][0]["uid"].as_str().expect("a UID");
    let page = format!("/apis/steersman.io/v1/namespaces/shop/logs/web-0?node=near&uid={uid}&container=app&attempt=0");
    k.ok(&["get", "--raw", &page]);
    k.ok(&["delete", "namespace", "shop"]);
    k.ok(&["create", "namespace", "shop"]);
    for args in [&since[..], &["logs", "web-0"]] {
        steer.fails(args, &["NotFound"]);
    }
    k.fails(&["get", "--raw", &page], &["NotFound"]);
}

#[test]
fn kept_logs_outlast_a_restart_but_not_a_full_disk_or_their_size() {
    for limit in ["--eviction-hard=nodefs.available<100%", "--pod-log-retention-size=1Ki"] {
        let (mut up, k) = start_shop();
        migrate(&k, "near", "echo done");
        let mut restart = |more: &[&str]| {
            let data = up.data();
            up.stop(Signal::INT);
            up = SteerUp::start_with(Options { data: Some(data), ..Options::with(&[&NODE[..], more].concat()) });
            steer(up.kubeconfig())
        };
        wait_for_log(&restart(&[]), &["logs", "job/migrate"], "done\n");
        restart(&[limit]);
        let archive = up.data().path().join("nodes/near/kept-logs");
        let count = || std::fs::read_dir(&archive).expect("the archive").count();
        until(TIMEOUT, "the log is deleted", || count() == 0, || up.output());
    }
}

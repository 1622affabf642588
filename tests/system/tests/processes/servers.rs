//! Several servers of one cluster, with a shared PostgreSQL database or a replicated store: all
//! respond, one leads, and another takes over when the leader crashes or pauses.

mod history;
mod last_server;
mod members;
mod quorum;
mod rejoining;

use super::TIMEOUT;
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_tests::agent::{Agent, token};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::postgres::Postgres;
use steersman_tests::process::{Signal, signal};
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::{eventually, until};

/// Files that servers with a shared database need in common.
const SHARED_FILES: [&str; 3] = ["ca.crt", "ca.key", "encryption.keys"];

/// Store of the servers.
pub(super) enum Backend {
    Database(String, #[allow(dead_code, reason = "it ends with the servers")] Postgres),
    Raft,
}

impl Backend {
    pub(super) fn on_postgres(name: &str) -> Self {
        let postgres = Postgres::start();
        Backend::Database(postgres.url(name), postgres)
    }

    /// Starts a server, by default without nodes.
    pub(super) fn first(&self, more: &[&str]) -> SteerUp {
        let store_args: &[&str] = match self {
            Backend::Database(url, _) => &["--store", url],
            // The default store.
            Backend::Raft => &[],
        };
        Self::start(store_args, more, Arc::new(tempfile::tempdir().expect("a folder")))
    }

    /// Starts another server of the same cluster.
    pub(super) fn another(&self, like: &SteerUp, more: &[&str]) -> SteerUp {
        let data = Arc::new(tempfile::tempdir().expect("a folder"));
        match self {
            Backend::Database(url, _) => {
                for file in SHARED_FILES {
                    std::fs::copy(like.data().path().join(file), data.path().join(file)).expect("copied");
                }
                Self::start(&["--store", url], more, data)
            }
            Backend::Raft => Self::start(&["--join", like.url(), "--token", &server_token(like)], more, data),
        }
    }

    fn start(store_args: &[&str], more: &[&str], data: Arc<tempfile::TempDir>) -> SteerUp {
        let nodes: &[&str] = if more.contains(&"--nodes") { &[] } else { &["--nodes", "0"] };
        // Some tests restart a server at its address.
        let options = Options::with(&[store_args, nodes, more].concat());
        SteerUp::start_with(Options { data: Some(data), listen: Some(free_address()), ..options })
    }

    /// Waits until the cluster tolerates the loss of any of three servers.
    pub(super) fn wait_for_voters(&self, kubectl: &Kubectl) {
        if let Backend::Raft = self {
            let voters = || kubectl.ok(&["get", "--raw", "/apis/steersman.io/v1/servers"]);
            until(TIMEOUT, "all have a vote", || voters().matches("\"role\":\"voter\"").count() == 2, voters);
        }
    }
}

/// Creates a join token for a server.
pub(crate) fn server_token(server: &SteerUp) -> String {
    let made = cluster(server, &["add", "--token-only"]).unwrap_or_else(|output| panic!("{output}"));
    made.trim().to_owned()
}

/// Runs a subcommand of `steer cluster` on this server; returns its output or its error.
fn cluster(server: &SteerUp, words: &[&str]) -> Result<String, String> {
    let mut command = std::process::Command::new(binary());
    command.arg("cluster").args(words).arg("--kubeconfig").arg(server.kubeconfig());
    let done = command.output().expect("it starts");
    let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
    if done.status.success() { Ok(text(&done.stdout)) } else { Err(text(&done.stderr)) }
}

/// Returns whether a server reports itself as leader.
fn is_leader(kubectl: &Kubectl) -> bool {
    let metrics = kubectl.run(&["get", "--raw", "/metrics"]);
    metrics.stdout.contains("leader_election_master_status{name=\"steersman\"} 1")
}

/// Waits until exactly one of the servers leads, and returns its position.
fn wait_for_leader(servers: &[&Kubectl]) -> usize {
    eventually(TIMEOUT, "one leads", || {
        let leaders: Vec<usize> = (0..servers.len()).filter(|at| is_leader(servers[*at])).collect();
        if let [leader] = leaders[..] { Ok(leader) } else { Err(format!("{leaders:?}")) }
    })
}

/// Returns the latest revision on a server.
fn revision(kubectl: &Kubectl) -> String {
    kubectl
        .ok(&["get", "--raw", "/api/v1/namespaces?limit=1"])
        .split("\"resourceVersion\":\"")
        .nth(1)
        .map_or_else(|| panic!("a list has a revision"), |rest| rest.split('"').next().unwrap_or_default().to_owned())
}

/// Waits until a server has received a heartbeat of a node.
fn wait_for_heartbeat(kubectl: &Kubectl, node: &str) {
    let get = ["get", "lease", "-n", "kube-node-lease", node, "-o", "jsonpath={.spec.renewTime}"];
    let renewed = || kubectl.ok(&get);
    // A node is ready before it creates its lease.
    let before = kubectl.wait_for_output(TIMEOUT, &get, &["Z"]);
    until(TIMEOUT, "its heartbeats arrive", || renewed() != before, || before.clone());
}

fn deployment(name: &str, replicas: u32) -> String {
    format!(
        "{{\"apiVersion\": \"apps/v1\", \"kind\": \"Deployment\", \"metadata\": {{\"name\": \"{name}\"}}, \"spec\": \
         {{\"replicas\": {replicas}, \"selector\": {{\"matchLabels\": {{\"app\": \"{name}\"}}}}, \"template\": \
         {{\"metadata\": {{\"labels\": {{\"app\": \"{name}\"}}}}, \"spec\": {{\"runtimeClassName\": \"simulated\", \"containers\": [{{\"name\": \"main\", \
         \"image\": \"none\"}}]}}}}}}}}"
    )
}

#[test]
fn a_server_without_the_shared_keys_reports_it() {
    let backend = Backend::on_postgres("strangers");
    let Backend::Database(url, _) = &backend else { unreachable!("it is one") };
    let first = backend.first(&[]);
    let stranger = tempfile::tempdir().expect("a folder");
    for words in ["restore the key file", "copy ca.crt and ca.key"] {
        let mut command = std::process::Command::new(binary());
        command.args(["up", "--listen", "127.0.0.1:0", "--store", url, "--data-dir"]).arg(stranger.path());
        let refused = command.output().expect("it starts");
        let output = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && output.contains(words), "{output}");
        let keys = first.data().path().join("encryption.keys");
        std::fs::copy(keys, stranger.path().join("encryption.keys")).expect("copied");
    }
}

#[test]
fn database_servers_fail_over() {
    check_failover(&Backend::on_postgres("servers"));
}

#[test]
fn raft_servers_fail_over() {
    check_failover(&Backend::Raft);
}

/// The time it takes depends on the load of the machine, so it is left to `docs/benchmarks.md`.
fn check_failover(backend: &Backend) {
    let mut first = backend.first(&[]);
    let second = backend.another(&first, &["--simulated-nodes", "2"]);
    let third = backend.another(&second, &[]);
    let [a, b, c] = [&first, &second, &third].map(SteerUp::kubectl);
    wait_for_leader(&[&a, &b, &c]);

    // A write through one server is immediately visible on the others.
    for round in 0..5 {
        for (writer, reader) in [(&a, &b), (&b, &c), (&c, &a)] {
            let name = format!("map-{round}");
            writer.ok(&["create", "configmap", &name]);
            reader.ok(&["delete", "configmap", &name, "--wait=false"]);
        }
    }
    // All servers know the heartbeats of nodes that are connected to a follower.
    a.ok_with(&["apply", "-f", "-"], &deployment("web", 3));
    for kubectl in [&a, &b, &c] {
        kubectl.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "3");
        wait_for_heartbeat(kubectl, "simulated-0001");
    }
    let explain =
        |kubectl: &Kubectl| kubectl.ok(&["get", "--raw", "/apis/apps/v1/namespaces/default/deployments/web/explain"]);
    assert_eq!(explain(&c), explain(&a), "explanations come from the leader");

    backend.wait_for_voters(&a);
    first.stop(Signal::KILL);
    b.ok_with(&["apply", "-f", "-"], &deployment("late", 1));
    let made = || c.run(&["get", "replicasets", "-l", "app=late", "-o", "name"]).stdout;
    until(TIMEOUT, "another server leads", || !made().is_empty(), made);
    wait_for_leader(&[&b, &c]);
    b.wait_for(TIMEOUT, "deployment/late", "{.status.readyReplicas}", "1");
}

#[test]
fn a_paused_database_leader_changes_nothing_when_it_resumes() {
    check_paused_leader(&Backend::on_postgres("stopped"));
}

#[test]
fn a_paused_raft_leader_changes_nothing_when_it_resumes() {
    check_paused_leader(&Backend::Raft);
}

fn check_paused_leader(backend: &Backend) {
    // By default it would keep less history than the others.
    let first = backend.first(&["--history-revisions", "1000"]);
    let a = first.kubectl();
    until(TIMEOUT, "the first leads", || is_leader(&a), || first.output());
    let second = backend.another(&first, &["--simulated-nodes", "2"]);
    let third = backend.another(&first, &[]);
    let b = second.kubectl();
    let c = third.kubectl();
    backend.wait_for_voters(&a);
    a.ok_with(&["apply", "-f", "-"], &deployment("web", 2));
    b.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");

    assert!(signal(first.pid(), Signal::STOP));
    until(TIMEOUT, "another leads", || is_leader(&b) || is_leader(&c), || second.output());
    let then = revision(&b);
    b.ok(&["scale", "deployment/web", "--replicas=200"]);
    b.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "200");
    let pods = |kubectl: &Kubectl| kubectl.run(&["get", "pods", "-o", "name"]).stdout;
    // Waits until the cluster settles, so that later changes come from the resumed server.
    let mut seen = (revision(&b), Instant::now());
    let before = eventually(TIMEOUT, "the cluster is at rest", || {
        let now = revision(&b);
        if now != seen.0 {
            seen = (now, Instant::now());
        }
        if seen.1.elapsed() > Duration::from_secs(1) { Ok(seen.0.clone()) } else { Err(seen.0.clone()) }
    });
    let running = b.ok(&["get", "pods", "-o", "name"]);
    let passed = before.parse::<u64>().ok().zip(then.parse::<u64>().ok()).map_or(0, |(now, then)| now - then);
    assert!(passed > 1000, "more than the first would keep: {passed}");
    let past = format!("/api/v1/namespaces?resourceVersionMatch=Exact&resourceVersion={then}");
    b.ok(&["get", "--raw", &past]);
    assert!(signal(first.pid(), Signal::CONT));
    let leaders = || [&a, &b, &c].into_iter().filter(|kubectl| is_leader(kubectl)).count();
    until(TIMEOUT, "it has caught up, and one leads", || pods(&a) == running && leaders() == 1, || first.output());
    // Nodes may still write events and the status of pods, and the leader updates the endpoints of
    // the API. With its old state, the resumed server would delete pods or scale the ReplicaSet.
    let resources = "resource=pods&resource=replicasets.apps&resource=deployments.apps";
    let changes = b.ok(&["get", "--raw", &format!("/apis/steersman.io/v1/changes?from={before}&{resources}")]);
    let changes: serde_json::Value = serde_json::from_str(&changes).expect("JSON");
    for change in changes["items"].as_array().expect("a list") {
        let mut paths = change["differences"].as_array().into_iter().flatten().map(|d| d["path"].as_str());
        let is_status = paths.all(|path| path.is_some_and(|path| path.starts_with("status")));
        assert!(change["type"] == "MODIFIED" && is_status, "{change}");
    }
    // On an overloaded machine it may have won a new election.
    if !is_leader(&a) {
        b.ok(&["get", "--raw", &past]);
    }
    // It works like the other one.
    a.ok(&["scale", "deployment/web", "--replicas=1"]);
    b.wait_for(TIMEOUT, "deployment/web", "{.status.replicas}", "1");
}

#[test]
fn a_node_fails_over_and_its_pods_are_reached_through_any_server() {
    let backend = Backend::Raft;
    let mut first = backend.first(&[]);
    let second = backend.another(&first, &[]);
    let _third = backend.another(&first, &[]);
    backend.wait_for_voters(&first.kubectl());
    let a = first.kubectl();
    let b = second.kubectl();
    let both = format!("{},{}", first.url(), second.url());
    let _agent = Agent::start_at(&both, &token(&first), "worker");
    let pod = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "talker"}, "spec": {"runtimeClassName": "process",
        "containers": [{"name": "main", "image": "none", "command": ["sh", "-c", "echo hello; exec sleep 600"]}]}}"#;
    b.ok_with(&["apply", "-f", "-"], pod);
    for kubectl in [&a, &b] {
        kubectl.wait_for(TIMEOUT, "pod/talker", "{.status.phase}", "Running");
        let log = || kubectl.run(&["logs", "talker"]).stdout;
        until(TIMEOUT, "its log is read", || log() == "hello\n", log);
        assert_eq!(kubectl.ok_with(&["exec", "--stdin", "talker", "--", "cat"], "again"), "again");
    }
    b.ok_with(&["apply", "-f", "-"], &pod.replace("talker", "quitter").replace("exec sleep 600", "exit 3"));
    for kubectl in [&a, &b] {
        kubectl.wait_for_output(TIMEOUT, &["get", "--raw", "/apis/steersman.io/v1/diagnosis"], &["code 3: hello"]);
    }
    first.stop(Signal::KILL);
    b.ok(&["delete", "pod", "talker", "--grace-period=1", "--timeout=60s"]);
}

#[test]
fn a_node_fails_over_to_discovered_servers() {
    let backend = Backend::Raft;
    let mut first = backend.first(&[]);
    let second = backend.another(&first, &[]);
    let _third = backend.another(&first, &[]);
    backend.wait_for_voters(&first.kubectl());
    let agent = Agent::join(&first, "worker");
    let known = || std::fs::read_to_string(agent.data().join("servers")).unwrap_or_default();
    until(TIMEOUT, "it knows all three", || known().lines().count() == 3, known);
    first.stop(Signal::KILL);
    let b = second.kubectl();
    let runs = |name: &str| {
        let pod = format!(
            r#"{{"apiVersion": "v1", "kind": "Pod", "metadata": {{"name": "{name}"}}, "spec": {{"runtimeClassName": "process",
            "containers": [{{"name": "main", "image": "none", "command": ["sleep", "600"]}}]}}}}"#
        );
        b.ok_with(&["apply", "-f", "-"], &pod);
        b.wait_for(TIMEOUT, &format!("pod/{name}"), "{.status.phase}", "Running");
    };
    runs("before");
    // Also after a restart, when only the address of the stopped server is known.
    let again = agent.crash();
    let _agent = again(&first);
    runs("after");
}

#[test]
fn steer_fails_over_when_the_server_of_its_kubeconfig_is_gone() {
    let backend = Backend::Raft;
    let mut first = backend.first(&[]);
    let others = [backend.another(&first, &[]), backend.another(&first, &[])];
    backend.wait_for_voters(&first.kubectl());
    let known = || std::fs::read_to_string(first.kubeconfig()).unwrap_or_default();
    until(TIMEOUT, "the others are named", || others.iter().all(|other| known().contains(other.url())), known);
    first.kubectl().ok(&["create", "configmap", "kept"]);
    first.stop(Signal::KILL);
    let steer = |words: &[&str]| {
        let mut command = std::process::Command::new(binary());
        let done = command.args(words).arg("--kubeconfig").arg(first.kubeconfig()).output().expect("it starts");
        assert!(done.status.success(), "{words:?}: {}", String::from_utf8_lossy(&done.stderr));
        String::from_utf8_lossy(&done.stdout).into_owned()
    };
    // There may be no leader yet: writes with an unknown outcome are retried.
    steer(&["delete", "configmap", "kept"]);
    let left = steer(&["get", "configmaps"]);
    assert!(!left.contains("kept"), "{left}");
}

#[test]
fn a_change_of_leader_gives_a_silent_node_no_more_time() {
    const GRACE: Duration = Duration::from_secs(12);
    let backend = Backend::Raft;
    let grace = ["--node-monitor-grace-period", "12"];
    let first = backend.first(&grace);
    let second = backend.another(&first, &grace);
    let third = backend.another(&first, &grace);
    let [a, b, c] = [&first, &second, &third].map(SteerUp::kubectl);
    backend.wait_for_voters(&a);
    let agent = Agent::join(&first, "worker");
    let ready = "{.status.conditions[?(@.type==\"Ready\")].status}";
    b.wait_for(TIMEOUT, "node/worker", ready, "True");
    for follower in [&b, &c] {
        wait_for_heartbeat(follower, "worker");
    }
    // Killed and not restarted.
    let _gone = agent.crash();
    std::thread::sleep(GRACE * 2 / 3);
    let mut servers = [first, second, third];
    let kubectls = [&a, &b, &c];
    let leader = wait_for_leader(&kubectls);
    let killed = Instant::now();
    servers[leader].stop(Signal::KILL);
    kubectls[(leader + 1) % 3].wait_for(TIMEOUT, "node/worker", ready, "Unknown");
    let took = killed.elapsed();
    assert!(took < GRACE, "its grace period restarted: {took:?}");
}

#[test]
fn functions_and_reported_metrics_are_reached_through_any_server() {
    let backend = Backend::on_postgres("functions");
    let first = backend.first(&[]);
    let a = first.kubectl();
    until(TIMEOUT, "the first leads", || is_leader(&a), || first.output());
    let second = backend.another(&first, &["--nodes", "1", "--node-name", "second"]);
    let b = second.kubectl();
    let pod = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "echo"}, "spec": {"runtimeClassName": "task",
        "containers": [{"name": "main", "image": "workers/echo_worker"}]}}"#;
    a.ok_with(&["apply", "-f", "-"], pod);
    a.wait_for(TIMEOUT, "pod/echo", "{.spec.nodeName} {.status.containerStatuses[0].ready}", "second true");
    for kubectl in [&a, &b] {
        let path = "/api/v1/namespaces/default/pods/echo/ask";
        let output = kubectl.ok_with(&["create", "--raw", path, "-f", "-"], "\"hello\"");
        assert_eq!(output.trim(), "\"ECHO: hello\"");
    }
    // Autoscalers read them on the leader.
    let path = "/apis/external.metrics.k8s.io/v1beta1/namespaces/default/queue";
    b.ok_with(&["create", "--raw", path, "-f", "-"], "{\"value\": \"12\"}");
    for kubectl in [&a, &b] {
        let output = kubectl.ok(&["get", "--raw", path]);
        assert!(output.contains("\"value\":\"12\""), "{output}");
    }
}

#[test]
fn a_removed_server_closes_its_watches_and_exits() {
    let backend = Backend::Raft;
    let first = backend.first(&[]);
    let mut second = backend.another(&first, &[]);
    let _third = backend.another(&first, &[]);
    let a = first.kubectl();
    let b = second.kubectl();
    backend.wait_for_voters(&a);
    let watching = b.start(&["get", "configmaps", "--watch", "--output=name"]);
    a.ok(&["create", "configmap", "before"]);
    watching.wait_for_output(TIMEOUT, "configmap/before");
    let members = a.ok(&["get", "--raw", "/apis/steersman.io/v1/servers"]);
    let members: serde_json::Value = serde_json::from_str(&members).expect("JSON");
    let mut members = members["servers"].as_array().into_iter().flatten();
    let name = members.find(|member| member["address"] == second.url()).expect("it is one")["name"].clone();
    let name = name.as_str().expect("a text");
    let output = cluster(&first, &["remove", name]).expect_err("two would be left");
    assert!(output.contains("add another server first"), "{output}");
    cluster(&first, &["remove", name, "--force"]).expect("it may go");
    a.ok(&["create", "configmap", "after"]);
    // The reason is in its output, since test servers run `steer up`.
    let ended = second.wait_for_exit(TIMEOUT);
    assert!(
        !ended.success() && second.output().contains("this server was removed from the cluster"),
        "{}",
        second.output()
    );
    watching.finish(TIMEOUT);
}

/// Returns the error of `steer` when a server cannot start with these arguments.
fn start_error(words: &[&str], data: &std::path::Path) -> String {
    // A server that starts anyway, or waits forever, is stopped.
    let mut command = std::process::Command::new("timeout");
    command.arg(TIMEOUT.as_secs().to_string()).arg(binary()).args(["server", "--data-dir"]).arg(data).args(words);
    if !words.contains(&"--listen") {
        command.args(["--listen", "127.0.0.1:0"]);
    }
    let refused = command.output().expect("it starts");
    assert!(!refused.status.success(), "{}", String::from_utf8_lossy(&refused.stdout));
    String::from_utf8_lossy(&refused.stderr).into_owned()
}

#[test]
fn a_failed_join_reports_the_reason() {
    let first = Backend::Raft.first(&[]);
    let mut stranger = Backend::Raft.first(&[]);
    let new = tempfile::tempdir().expect("a folder");
    let join = |server: &SteerUp, token: &str| start_error(&["--join", server.url(), "--token", token], new.path());
    let good = server_token(&first);
    let output = start_error(&["--join", first.url()], new.path());
    assert!(output.contains("joining needs a token: run `steer cluster add`"), "{output}");
    let output = join(&first, &token(&first));
    assert!(output.contains("this token is for a node, not for a server"), "{output}");
    let output = join(&first, &format!("{good}x"));
    assert!(output.contains("invalid, expired or already used: create a new one with `steer cluster add`"), "{output}");
    let output = join(&stranger, &good);
    assert!(output.contains("is for a different cluster"), "{output}");
    let output = start_error(&["--join", first.url(), "--token", &good], stranger.data().path());
    assert!(output.contains("in use by another process"), "two servers with one directory: {output}");
    stranger.stop(Signal::TERM);
    let output = start_error(&["--join", first.url(), "--token", &good], stranger.data().path());
    assert!(output.contains("already holds the state of a cluster"), "{output}");
    // The failed attempts neither used up the token nor left any data.
    let second = Backend::start(&["--join", first.url(), "--token", &good], &[], Arc::new(new));
    let output = start_error(&["--join", first.url(), "--token", &good], tempfile::tempdir().expect("a folder").path());
    assert!(output.contains("the join token is invalid, expired or already used"), "{output}");
    let k = second.kubectl();
    k.fails(
        &["get", "--raw", "/apis/steersman.io/v1/inheritance"],
        &["only joining servers may read the cluster keys"],
    );
}

//! Process lifecycle under failures: under load, after SIGKILL, and when `steer` itself crashes.

mod access;
mod alerts;
mod authority;
mod background;
mod backups;
mod claims;
mod clocks;
mod cluster_settings;
mod compose;
mod credentials;
mod dns;
mod durability;
mod failing_disk;
mod faults;
mod former_nodes;
mod grants;
mod host_check;
mod hosts;
mod identity;
mod inspection;
mod kept_logs;
mod leave_pods;
mod missing_server;
mod moves;
mod node_pages;
mod pod_certificates;
mod postgres;
mod power;
mod prometheus;
mod recovery;
mod revisions;
mod rotation;
mod secrets;
mod servers;
mod states;
mod trends;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::load::{Load, LoadConfig, Phase, fetch};
use steersman_tests::manifests::Web;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

/// Timeout for operations that take about a second on an idle machine.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns a version that is unique on this machine, so that processes can be identified by it.
fn version(of: &str) -> String {
    format!("{of}-{}", std::process::id())
}

/// Returns the processes that serve this version.
fn serving(version: &str) -> BTreeSet<u32> {
    let ours = |words: &[String]| {
        let program = words.first().is_some_and(|word| Path::new(word).ends_with("steer"));
        program && words.get(1).is_some_and(|word| word == "example") && words.iter().any(|word| word == version)
    };
    process::find_by_args(ours).into_iter().collect()
}

/// Applies a web workload, waits until it is ready, and returns the service address.
fn serve(kubectl: &Kubectl, web: &Web<'_>) -> SocketAddr {
    kubectl.ok_with(&["apply", "-f", "-"], &web.yaml());
    kubectl.ok(&["rollout", "status", &format!("deployment/{}", web.name), "--timeout=60s"]);
    let address = kubectl.service_address(web.name, 8080);
    eventually(TIMEOUT, "the service answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
    address
}

/// Waits until a load has received this many more responses.
fn wait_for_responses(load: &Load, more: u64) {
    let before = load.succeeded();
    until(TIMEOUT, "the load is answered", || load.succeeded() >= before + more, || format!("{}", load.succeeded()));
}

/// Returns name, UID and restarts of every pod, one per line.
fn pods(kubectl: &Kubectl) -> BTreeSet<String> {
    let path =
        "{range .items[*]}{.metadata.name} {.metadata.uid} {.status.containerStatuses[0].restartCount}{\"\\n\"}{end}";
    let found = kubectl.ok(&["get", "pods", "--output", &format!("jsonpath={path}")]);
    found.lines().map(str::to_owned).collect()
}

#[test]
fn a_killed_process_loses_only_requests_in_flight() {
    let up = SteerUp::start();
    let k = up.kubectl();
    let version = version("killed");
    let address = serve(&k, &Web { replicas: 3, version: &version, ..Web::named("web") });
    let shape = LoadConfig::default();
    let load = Load::start(address, shape);
    wait_for_responses(&load, 200);
    let before = serving(&version);
    let victim = *before.first().expect("three serve");
    assert!(process::signal(victim, Signal::KILL));
    until(
        TIMEOUT,
        "another process serves in its place",
        || {
            let now = serving(&version);
            now.len() == 3 && !now.contains(&victim)
        },
        || format!("{before:?} then {:?}", serving(&version)),
    );
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "3");
    wait_for_responses(&load, 200);
    let report = load.stop();
    assert!(report.lost.len() <= shape.clients, "each client can have had one request with the victim: {report}");
    assert_eq!(report.lost_in(Phase::Response), report.lost.len(), "{report}");
    let restarts: Vec<String> = pods(&k).iter().filter(|pod| pod.ends_with(" 1")).cloned().collect();
    assert_eq!(restarts.len(), 1, "healed in place, once: {:?}", pods(&k));
}

#[test]
fn a_rolling_update_under_load_loses_nothing() {
    let up = SteerUp::start();
    let k = up.kubectl();
    let old = version("old");
    let new = version("new");
    let web = Web { replicas: 3, version: &old, ..Web::named("web") };
    let address = serve(&k, &web);
    let load = Load::start(address, LoadConfig::default());
    wait_for_responses(&load, 200);
    k.ok_with(&["apply", "-f", "-"], &Web { version: &new, ..web }.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    until(
        TIMEOUT,
        "no process of the old version runs",
        || serving(&old).is_empty(),
        || format!("{:?}", serving(&old)),
    );
    wait_for_responses(&load, 200);
    let report = load.stop();
    assert!(report.lost.is_empty(), "{report}");
    for version in [&old, &new] {
        assert!(report.lines.keys().any(|line| line.ends_with(version.as_str())), "nothing from {version}: {report}");
    }
    let last = fetch(address).expect("the new version answers");
    assert!(last.trim_end().ends_with(&new), "{last}");
}

#[test]
fn a_rolling_update_behind_a_plain_port_loses_nothing() {
    let up = SteerUp::start();
    let k = up.kubectl();
    let old = version("plain-old");
    let new = version("plain-new");
    let web = Web { replicas: 3, version: &old, ..Web::named("web") };
    k.ok_with(&["apply", "-f", "-"], &web.service().replace(", appProtocol: http", ""));
    k.ok_with(&["apply", "-f", "-"], &web.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let address = k.service_address("web", 8080);
    eventually(TIMEOUT, "the service answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
    let load = Load::start(address, LoadConfig::default());
    wait_for_responses(&load, 200);
    k.ok_with(&["apply", "-f", "-"], &Web { version: &new, ..web }.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    until(
        TIMEOUT,
        "no process of the old version runs",
        || serving(&old).is_empty(),
        || format!("{:?}", serving(&old)),
    );
    wait_for_responses(&load, 200);
    let report = load.stop();
    assert!(report.lost.is_empty(), "{report}");
    assert!(report.lines.keys().any(|line| line.ends_with(new.as_str())), "{report}");
}

#[test]
fn keep_alive_connections_survive_a_scale_down_and_a_restart() {
    let up = SteerUp::start();
    let k = up.kubectl();
    let version = version("kept");
    let address = serve(&k, &Web { replicas: 3, version: &version, ..Web::named("web") });
    let load = Load::start(address, LoadConfig { keep_alive: true, ..LoadConfig::default() });
    wait_for_responses(&load, 200);
    k.ok(&["scale", "deployment/web", "--replicas=1"]);
    until(TIMEOUT, "one process is left", || serving(&version).len() == 1, || format!("{:?}", serving(&version)));
    k.ok(&["rollout", "restart", "deployment/web"]);
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    wait_for_responses(&load, 200);
    let report = load.stop();
    assert!(report.lost.is_empty(), "{report}");
}

#[test]
fn a_crash_of_steer_leaves_processes_that_are_adopted_with_their_real_exit_codes() {
    let mut up = SteerUp::start();
    let k = up.kubectl();
    let version = version("adopted");
    let address = serve(&k, &Web { version: &version, ..Web::named("web") });
    let go = up.data().path().join("go");
    let script = format!("until [ -e {} ]; do sleep 0.05; done; exit 7", go.display());
    k.ok(&["run", "ends", "--image=none", "--restart=Never", "--command", "--", "sh", "-c", &script]);
    k.ok(&["wait", "--for=condition=Ready", "pod/ends", "--timeout=30s"]);
    let waiting = || process::find_by_args(|words| words.last() == Some(&script) && words[0].ends_with("sh"));
    // A shell that is forking its next `sleep` appears twice.
    until(TIMEOUT, "its shell runs", || waiting().len() == 1, || format!("{:?}", waiting()));
    let before = pods(&k);
    let served = serving(&version);
    let data = up.data();
    up.stop(Signal::KILL);
    assert_eq!(serving(&version), served, "processes outlive the crash");
    std::fs::write(&go, "").expect("write");
    until(TIMEOUT, "the waiting process has ended, unseen", || waiting().is_empty(), || format!("{:?}", waiting()));

    let args = Options::with(&["--default-runtime", "process"]).args;
    let up = SteerUp::start_with(Options { args, data: Some(data), ..Options::default() });
    let k = up.kubectl();
    k.wait_for(TIMEOUT, "pod/ends", "{.status.containerStatuses[0].state.terminated.exitCode}", "7");
    k.wait_for(TIMEOUT, "pod/ends", "{.status.phase}", "Failed");
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!(pods(&k), before, "the same pods, and none was restarted");
    assert_eq!(serving(&version), served, "the same processes");
    eventually(TIMEOUT, "the service answers again", || fetch(address).map_err(|reason| format!("{reason:?}")));
}

/// Makes every pod of this workload wait until a file with its name exists in a directory.
fn gated(web: &Web<'_>, gates: &Path) -> String {
    let test = format!("test -e {}/$POD_NAME", gates.display());
    let probe = format!("{{exec: {{command: [sh, -c, '{test}']}}, periodSeconds: 1, failureThreshold: 1}}");
    format!("{}          readinessProbe: {probe}\n", web.deployment())
}

#[test]
fn a_rollout_resumes_after_a_crash_of_steer() {
    let mut up = SteerUp::start();
    let k = up.kubectl();
    let old = version("before");
    let new = version("after");
    let web = Web { replicas: 3, version: &old, ..Web::named("web") };
    k.ok_with(&["apply", "-f", "-"], &web.deployment());
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    let gates = tempfile::tempdir().expect("a folder");
    k.ok_with(&["apply", "-f", "-"], &gated(&Web { version: &new, ..web }, gates.path()));
    let numbers = || (serving(&old).len(), serving(&new).len());
    let reach = |wanted: (usize, usize)| {
        until(TIMEOUT, &format!("{wanted:?} are old and new"), || numbers() == wanted, || format!("{:?}", numbers()));
    };
    // Pods that are already open have their file.
    let open = |k: &Kubectl| {
        let path = format!("jsonpath={{.items[?(@.spec.containers[0].args[3]==\"{new}\")].metadata.name}}");
        for pod in k.ok(&["get", "pods", "--output", &path]).split_whitespace() {
            std::fs::write(gates.path().join(pod), "").expect("written");
        }
    };
    reach((3, 1));
    open(&k);
    reach((2, 2));
    let before = pods(&k);
    let was_old = serving(&old);
    let was_new = serving(&new);
    let data = up.data();
    up.stop(Signal::KILL);

    let args = Options::with(&["--default-runtime", "process"]).args;
    let up = SteerUp::start_with(Options { args, data: Some(data), ..Options::default() });
    let k = up.kubectl();
    // The unready pod becomes ready, and another one replaces an old pod.
    open(&k);
    reach((1, 3));
    assert!(serving(&old).is_subset(&was_old), "old pods were not restarted");
    assert!(serving(&new).is_superset(&was_new), "new pods are not replaced again");
    open(&k);
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    reach((0, 3));
    assert!(serving(&new).is_superset(&was_new));
    until(TIMEOUT, "old pods are gone", || pods(&k).len() == 3, || format!("{:?}", pods(&k)));
    assert_eq!(pods(&k).intersection(&before).count(), 2, "{before:?} then {:?}", pods(&k));

    let history = k.ok(&["rollout", "history", "deployment/web"]);
    let revisions: Vec<&str> = history.lines().filter_map(|line| line.split_whitespace().next()).skip(2).collect();
    assert_eq!(revisions, ["1", "2"], "{history}");
    for (revision, version) in [("1", &old), ("2", &new)] {
        let yaml = k.ok(&["rollout", "history", "deployment/web", "--revision", revision, "--output", "yaml"]);
        assert!(yaml.contains(version.as_str()), "{yaml}");
    }
}

#[test]
fn an_interrupt_stops_processes_and_keeps_objects() {
    let mut up = SteerUp::start();
    let k = up.kubectl();
    let version = version("kept-objects");
    serve(&k, &Web { version: &version, ..Web::named("web") });
    let names = |k: &Kubectl| k.ok(&["get", "pods", "--output", "jsonpath={.items[*].metadata.uid}"]);
    let before = names(&k);
    let data = up.data();
    let status = up.stop(Signal::INT);
    assert!(status.success(), "{status}:\n{}", up.output());
    assert_eq!(serving(&version), BTreeSet::new());

    let args = Options::with(&["--default-runtime", "process"]).args;
    let up = SteerUp::start_with(Options { args, data: Some(data), ..Options::default() });
    let k = up.kubectl();
    // The stored status may be that of before the interrupt.
    until(TIMEOUT, "two processes serve", || serving(&version).len() == 2, || up.output());
    k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!(names(&k), before, "the same pods start again");
}

#[test]
fn a_second_interrupt_kills_slow_pods() {
    let mut up = SteerUp::start();
    let k = up.kubectl();
    let mark = version("stubborn");
    let script = format!("trap '' TERM; while :; do sleep 0.05; done; {mark}");
    k.ok(&["run", "stubborn", "--image=none", "--command", "--", "sh", "-c", &script]);
    k.ok(&["wait", "--for=condition=Ready", "pod/stubborn", "--timeout=30s"]);
    let stubborn = || process::find_by_args(|words| words.last() == Some(&script) && words[0].ends_with("sh"));
    // A shell that is forking its next `sleep` appears twice.
    assert!(!stubborn().is_empty());
    let before = pods(&k);
    let data = up.data();
    assert!(process::signal(up.pid(), Signal::INT));
    until(TIMEOUT, "it says that it stops", || up.output().contains("stopping 1 pod (up to "), || up.output());
    let started = Instant::now();
    assert!(up.stop(Signal::INT).success(), "{}", up.output());
    // Its grace period is thirty seconds.
    assert!(started.elapsed() < Duration::from_secs(10), "{:?}", started.elapsed());
    assert_eq!(stubborn(), Vec::<u32>::new(), "nothing is left running");

    let args = Options::with(&["--default-runtime", "process"]).args;
    let up = SteerUp::start_with(Options { args, data: Some(data), ..Options::default() });
    let k = up.kubectl();
    k.ok(&["wait", "--for=condition=Ready", "pod/stubborn", "--timeout=30s"]);
    let uid = before.first().expect("one").split(' ').nth(1);
    let again = pods(&k);
    assert_eq!(again.first().expect("one").split(' ').nth(1), uid, "the same pod runs again: {again:?}");
    k.ok(&["delete", "pod", "stubborn", "--now"]);
}

#[test]
fn clusters_avoid_the_addresses_of_a_crashed_one() {
    let mut up = SteerUp::start();
    let version = version("left");
    let address = serve(&up.kubectl(), &Web { version: &version, ..Web::named("web") });
    let data = up.data();
    up.stop(Signal::KILL);
    let other = SteerUp::start();
    let elsewhere = serve(&other.kubectl(), &Web { version: &version, ..Web::named("web") });
    assert_ne!(address, elsewhere);
    let restarts = "jsonpath={.items[*].status.containerStatuses[0].restartCount}";
    assert_eq!(other.kubectl().ok(&["get", "pods", "--output", restarts]), "0 0", "no port was taken");
    let args = Options::with(&["--default-runtime", "process"]).args;
    let up = SteerUp::start_with(Options { args, data: Some(data), ..Options::default() });
    up.kubectl().wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    eventually(TIMEOUT, "the service answers at its address", || {
        fetch(address).map_err(|reason| format!("{reason:?}"))
    });
    assert_eq!(up.kubectl().ok(&["get", "pods", "--output", restarts]), "0 0", "none was restarted");
}

#[test]
fn a_cluster_with_closed_output_keeps_running_and_stops_cleanly() {
    let data = tempfile::tempdir().expect("a temporary folder");
    let manifest = data.path().join("web.yaml");
    let version = version("unread");
    std::fs::write(&manifest, Web { version: &version, ..Web::named("web") }.yaml()).expect("writable");
    let mut command = std::process::Command::new(binary());
    command.args(["up", "--listen", "127.0.0.1:0", "--default-runtime", "process", "--data-dir"]).arg(data.path());
    command.arg("-f").arg(&manifest).stdin(std::process::Stdio::null());
    let mut child = command
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .expect("steer starts");
    // As when a terminal is closed, or when `| head` has ended.
    drop((child.stdout.take(), child.stderr.take()));
    until(TIMEOUT, "the manifest is applied", || serving(&version).len() == 2, || format!("{:?}", child.id()));
    assert!(process::signal(child.id(), Signal::HUP));
    let status = eventually(TIMEOUT, "steer ends", || match child.try_wait() {
        Ok(Some(status)) => Ok(status),
        other => Err(format!("{other:?}")),
    });
    assert!(status.success() && serving(&version).is_empty(), "{status}: {:?} are left", serving(&version));
}

#[test]
fn a_data_directory_serves_one_steer() {
    let up = SteerUp::start();
    let data = up.data();
    let mut second = std::process::Command::new(binary());
    second.arg("up").arg("--data-dir").arg(data.path()).args(["--listen", "127.0.0.1:0"]);
    let second = second.stdin(std::process::Stdio::null()).output().expect("steer starts");
    let stderr = String::from_utf8_lossy(&second.stderr);
    assert!(!second.status.success(), "{stderr}");
    assert!(stderr.contains(&data.path().display().to_string()) && stderr.contains("in use"), "{stderr}");
    drop(data);
    assert_eq!(up.kubectl().ok(&["get", "--raw", "/readyz"]).trim_end(), "ok", "the first serves on");
}

#[test]
fn the_shop_example_runs() {
    let shop = steersman_tests::tree::root().join("docs/examples/shop.yaml");
    let shop = shop.to_str().expect("a path in UTF-8");
    let up = SteerUp::start_with(Options::with(&["-f", shop, "--wait"]));
    let k = up.kubectl();
    until(TIMEOUT, "all of it is made", || up.output().contains("deployment.apps/shop-web created"), || up.output());
    for tier in ["shop-api", "shop-web"] {
        k.ok(&["rollout", "status", &format!("deployment/{tier}"), "--timeout=60s"]);
    }
    let address = k.service_address("shop-web", 8080);
    let body = eventually(TIMEOUT, "the shop answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
    let tiers: Vec<&str> = body.lines().collect();
    assert!(tiers.len() == 2 && tiers[0].starts_with("shop-web-") && tiers[1].starts_with("shop-api-"), "{body:?}");
}

//! Pods that keep running without `steer`, after a requested stop and after a crash.

use super::{TIMEOUT, pods, serve, serving, version};
use std::os::unix::net::UnixDatagram;
use std::process::Command;
use steersman_tests::manifests::Web;
use steersman_tests::process::{Signal, write_script};
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::until;

const LEAVE_PODS: [&str; 3] = ["--default-runtime", "process", "--leave-pods"];

#[test]
fn pods_survive_an_update_and_stop_with_steer_down() {
    let mut up = SteerUp::start_with(Options::with(&LEAVE_PODS));
    let version = version("leaving");
    serve(&up.kubectl(), &Web { version: &version, ..Web::named("web") });
    let before = pods(&up.kubectl());
    let processes = serving(&version);
    let data = up.data();
    assert!(up.stop(Signal::TERM).success(), "{}", up.output());
    assert_eq!(serving(&version), processes, "they serve without it");

    let again = || Options { data: Some(data.clone()), ..Options::with(&LEAVE_PODS) };
    let mut up = SteerUp::start_with(again());
    up.kubectl().wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "2");
    assert_eq!((pods(&up.kubectl()), serving(&version)), (before, processes), "the same pods, none restarted");

    let down = || {
        let mut command = Command::new(binary());
        let output = command.args(["down", "--data-dir"]).arg(data.path()).output().expect("steer starts");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
    };
    let (success, output) = down();
    assert!(!success && output.contains("in use by another process"), "a server that runs keeps its pods: {output}");
    up.stop(Signal::KILL);
    assert_eq!(serving(&version).len(), 2, "they outlive a crash");
    // Fails at first, since the killed process may still hold the directory.
    let (success, output) = down();
    assert!(success && output.matches("pod default/web-").count() == 2, "{output}");
    assert!(serving(&version).is_empty(), "{output}");
    let (success, output) = down();
    assert!(success && output.starts_with("nothing is running in "), "{output}");

    let up = SteerUp::start_with(again());
    until(TIMEOUT, "the next start runs them again", || serving(&version).len() == 2, || up.output());
}

#[test]
fn a_shutdown_of_the_host_stops_the_pods_that_a_restart_leaves() {
    let host = tempfile::tempdir().expect("a directory");
    let _service_manager = UnixDatagram::bind(host.path().join("notify")).expect("a socket");
    let state = host.path().join("state");
    write_script(&host.path().join("systemctl"), &format!("#!/bin/sh\nexec cat '{}'\n", state.display()));
    let path = format!("{}:{}", host.path().display(), std::env::var("PATH").expect("a search path"));
    let environment = vec![("PATH", path.into()), ("NOTIFY_SOCKET", host.path().join("notify").into())];
    let service =
        |data| SteerUp::start_with(Options { data, environment: environment.clone(), ..Options::with(&LEAVE_PODS) });

    let mut up = service(None);
    let version = version("shutdown");
    serve(&up.kubectl(), &Web { version: &version, ..Web::named("web") });
    std::fs::write(&state, "running\n").expect("written");
    assert!(up.stop(Signal::TERM).success(), "{}", up.output());
    assert_eq!(serving(&version).len(), 2, "{}", up.output());

    let mut up = service(Some(up.data()));
    // An agent stops only the pods that it has adopted, and it runs commands only in those.
    for pod in up.kubectl().ok(&["get", "pods", "--output=name"]).lines() {
        let is_adopted = || up.kubectl().run(&["exec", pod, "--", "true"]).status == Some(0);
        until(TIMEOUT, "the pod is adopted", is_adopted, || up.output());
    }
    std::fs::write(&state, "stopping\n").expect("written");
    assert!(up.stop(Signal::TERM).success(), "{}", up.output());
    assert_eq!(serving(&version).len(), 0, "{}", up.output());
}

#[test]
#[ignore = "needs root"]
fn down_removes_the_cgroups_that_a_killed_server_has_left() {
    let version = version("cgroups");
    let node = format!("left-{}", std::process::id());
    let cgroups = || {
        let found =
            Command::new("find").args(["/sys/fs/cgroup", "-maxdepth", "3", "-name", &format!("*-{node}")]).output();
        String::from_utf8_lossy(&found.expect("find starts").stdout).into_owned()
    };
    let mut up = SteerUp::start_with(Options::with(&["--default-runtime", "process", "--node-name", &node]));
    serve(&up.kubectl(), &Web { version: &version, ..Web::named("web") });
    up.stop(Signal::KILL);
    assert_ne!(cgroups(), "");
    let mut down = Command::new(binary());
    down.args(["down", "--data-dir"]).arg(up.data().path());
    until(TIMEOUT, "down succeeds", || down.output().expect("steer starts").status.success(), || up.output());
    assert_eq!(cgroups(), "");
}

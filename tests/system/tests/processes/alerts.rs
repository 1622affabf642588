//! The alerts of a server that stops and starts again, or cannot deliver them.

use super::TIMEOUT;
use super::cluster_settings::receiver;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::until;

/// Returns a pod with a shell that runs a command at SIGTERM, and is killed after some seconds.
fn pod(name: &str, at_signal: &str, grace: u32) -> String {
    let script = format!("trap \"{at_signal}\" TERM; while sleep 0.1; do :; done");
    format!(
        "---\n{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{terminationGracePeriodSeconds: {grace}, \
         runtimeClassName: process, containers: [{{name: main, image: none, command: [sh, -c, '{script}']}}]}}}}\n"
    )
}

#[test]
fn a_stop_and_a_restart_give_no_alert() {
    let (address, requests) = receiver();
    let webhook = format!("--findings-webhook=ntfy+http://{address}/hidden-topic");
    let mut options = Options::with(&["--dashboard=off", "--findings-interval=1", &webhook]);
    let mut up = SteerUp::start_with(options.clone());
    let pods = [pod("quick", "exit 143", 30), pod("deaf", "", 1), pod("slow", "", 3)].concat();
    up.kubectl().ok_with(&["apply", "-f", "-"], &pods);
    up.kubectl().wait_for(TIMEOUT, "pods", "{.items[*].status.containerStatuses[0].ready}", "true true true");
    options.data = Some(up.data());
    up.stop(Signal::TERM);

    let up = SteerUp::start_with(options);
    up.kubectl().wait_for(TIMEOUT, "pods", "{.items[*].status.containerStatuses[0].restartCount}", "1 1 1");
    up.kubectl().ok(&["annotate", "pod", "deaf", "steersman.io/accepted-findings=malformed"]);
    let first = requests.recv_timeout(TIMEOUT).expect("a message");
    assert!(first.contains("title: Steersman: 1 warning\n") && first.contains("has no effect"), "{first}");
    assert!(!up.output().contains("hidden-topic"));
}

#[test]
fn a_webhook_that_keeps_failing_is_a_finding() {
    let webhook = format!("--findings-webhook=ntfy+http://{}/hidden-topic", free_address());
    let up = SteerUp::start_with(Options::with(&["--dashboard=off", "--findings-interval=1", &webhook]));
    up.kubectl().ok_with(&["apply", "-f", "-"], &pod("noisy", "exit", 1));
    up.kubectl().ok(&["annotate", "pod", "noisy", "steersman.io/accepted-findings=malformed"]);
    let steer = up.kubectl().with_program(binary());
    let why = || steer.run(&["why"]).stdout;
    until(TIMEOUT * 3, "the failure is reported", || why().contains("alerts are not reaching ntfy+127.0.0.1"), why);
    let status = steer.run(&["cluster", "status"]);
    assert!((status.stdout + &status.stderr).contains("alerts are not reaching") && !why().contains("hidden-topic"));
}

//! Probes of real processes: exec, TCP and HTTP.

use crate::{TIMEOUT, apply, each, has};
use std::time::{Duration, Instant};
use steersman_tests::kubectl::Kubectl;

const READY: &str = "{.status.conditions[?(@.type=='Ready')].status}";
const RESTARTS: &str = "{.status.containerStatuses[0].restartCount}";

/// Creates a pod with a listening program and a probed directory in which another program creates a
/// file.
fn pod(name: &str, file: &str, probes: &str) -> String {
    format!(
        "apiVersion: v1
kind: Pod
metadata:
  name: {name}
spec:
  runtimeClassName: process
  terminationGracePeriodSeconds: 1
  volumes:
  - name: work
    emptyDir: {{}}
  initContainers:
  - name: make
    command: [sh, -c, 'touch $0/{file}', /mnt]
    volumeMounts:
    - {{name: work, mountPath: /mnt}}
  containers:
  - name: main
    command: [steer, example, http, --port, '8080']
    volumeMounts:
    - {{name: work, mountPath: /mnt}}
{probes}"
    )
}

/// Waits until an event of a pod contains these words.
#[track_caller]
fn wait_for_event(k: &Kubectl, pod: &str, words: &str) {
    let of = format!("involvedObject.name={pod}");
    let began = Instant::now();
    loop {
        let events = k.ok(&["get", "events", "--field-selector", &of, "--output", "jsonpath={.items[*].message}"]);
        if events.contains(words) {
            return;
        }
        assert!(began.elapsed() < TIMEOUT, "no {words:?} in:\n{events}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_command_decides_whether_a_pod_is_ready() {
    each("readiness", |k| {
        let probe = "    readinessProbe:
      exec: {command: [sh, -c, 'test -e $0/ready', /mnt]}
      periodSeconds: 1
      failureThreshold: 1
";
        apply(k, &pod("web", "other", probe));
        k.wait_for(TIMEOUT, "pod/web", "{.status.phase}", "Running");
        k.wait_for(TIMEOUT, "pod/web", READY, "False");
        wait_for_event(k, "web", "Readiness probe failed: the command exited with code 1");
        k.ok(&["delete", "pod", "web"]);
        apply(k, &pod("web", "ready", probe));
        k.wait_for(TIMEOUT, "pod/web", READY, "True");
        has(&k.ok(&["describe", "pod", "web"]), "Readiness:");
    });
}

#[test]
fn a_failed_probe_names_the_closed_port() {
    each("dead-port", |k| {
        let probe = "    readinessProbe:
      tcpSocket: {port: 9}
      periodSeconds: 1
";
        apply(k, &pod("web", "file", probe));
        wait_for_event(k, "web", "Readiness probe failed: cannot connect to 127.");
        wait_for_event(k, "web", ":9: Connection refused");
        k.wait_for(TIMEOUT, "pod/web", READY, "False");
        k.wait_for(TIMEOUT, "pod/web", RESTARTS, "0");
    });
}

#[test]
fn a_failed_liveness_probe_restarts_the_container() {
    each("liveness", |k| {
        let probes = "    livenessProbe:
      httpGet: {path: /work, port: 8080}
      periodSeconds: 1
      failureThreshold: 2
    startupProbe:
      tcpSocket: {port: 8080}
      periodSeconds: 1
      failureThreshold: 60
";
        apply(k, &pod("well", "file", probes));
        apply(k, &pod("ill", "file", probes).replace("'8080']", "'8080', --delay-ms, '60000']"));
        k.wait_for(TIMEOUT, "pod/well", READY, "True");
        k.wait_for(TIMEOUT, "pod/ill", RESTARTS, "1");
        wait_for_event(k, "ill", "Liveness probe failed: no response within 1 s");
        wait_for_event(k, "ill", "Container main failed liveness probe, will be restarted");
        k.wait_for(TIMEOUT, "pod/well", RESTARTS, "0");
        k.wait_for(TIMEOUT, "pod/well", "{.status.containerStatuses[0].started}", "true");
    });
}

//! Pods with images, from the registry to the running program. The images are built from Debian's
//! programs, and a registry on loopback serves them.

#![cfg(test)]

mod applications;
mod archives;
mod backups;
#[path = "../dashboard/browser.rs"]
#[expect(dead_code, reason = "the tests of the dashboard use the rest")]
mod browser;
mod builder;
mod catalog;
mod cloud;
mod collectors;
mod compose;
mod configuration;
mod copies;
mod csi;
mod develop;
mod device_plugins;
mod devices;
mod draining;
mod fields;
mod gateway;
mod host_routes;
mod image;
mod image_volumes;
mod isolation;
mod lost;
mod monitoring;
mod network;
mod own_host;
mod parts;
mod pods;
mod pressure;
mod propagation;
mod provisioning;
mod pulls;
mod recovery;
mod registry;
mod releases;
mod resize;
mod restarts;
mod restrictions;
mod rootless;
mod routed;
mod router;
mod runtime;
mod sent_images;
mod sharing;
mod tutorial;
mod why;

use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use steersman_tests::kubectl::{Kubectl, Output};
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::wait::eventually;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Returns the options of a cluster that finds the images of `docker.io` in the catalog.
fn options(more: &[&str]) -> Options {
    let mirror = format!("http://{}", catalog::registry().host());
    Options::with(&[&["--dashboard", "off", "--registry-mirror", &mirror], more].concat())
}

fn cluster() -> (SteerUp, Kubectl) {
    let up = SteerUp::start_with(options(&[]));
    let kubectl = up.kubectl();
    (up, kubectl)
}

/// Returns a pod whose container `main` waits in BusyBox. Fields of `spec` and `container` replace
/// its own.
fn pod(name: &str, spec: Value, container: Value) -> Value {
    let merge = |mut base: Value, more: Value| {
        base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        base
    };
    let main = merge(json!({"name": "main", "image": "busybox:1", "command": ["sleep", "600"]}), container);
    let spec = merge(json!({"terminationGracePeriodSeconds": 0, "containers": [main]}), spec);
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec})
}

#[track_caller]
fn apply(k: &Kubectl, objects: &[Value]) {
    k.ok_with(&["apply", "-f", "-"], &json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string());
}

/// Creates objects, and waits until the pods among them are ready.
#[track_caller]
fn start(k: &Kubectl, objects: &[Value]) {
    apply(k, objects);
    for object in objects.iter().filter(|object| object["kind"] == "Pod") {
        wait_until_ready(k, object["metadata"]["name"].as_str().unwrap());
    }
}

#[track_caller]
fn wait_until_ready(k: &Kubectl, pod: &str) {
    wait_for_status(k, pod, |status| {
        status["conditions"].as_array().into_iter().flatten().any(|c| c["type"] == "Ready" && c["status"] == "True")
    });
}

#[track_caller]
fn wait_for_status(k: &Kubectl, pod: &str, holds: impl Fn(&Value) -> bool) -> Value {
    eventually(TIMEOUT, &format!("the status of {pod}"), || {
        let output = k.run(&["get", "pod", pod, "--output", "json"]);
        let status = serde_json::from_str::<Value>(&output.stdout).map_err(|_| output.to_string())?["status"].take();
        if holds(&status) { Ok(status) } else { Err(status.to_string()) }
    })
}

/// Waits until the first container of a pod waits for a reason, and returns the message.
#[track_caller]
fn waiting_message(k: &Kubectl, pod: &str, reason: &str) -> String {
    let waiting = |status: &Value| status["containerStatuses"][0]["state"]["waiting"].clone();
    waiting(&wait_for_status(k, pod, |status| waiting(status)["reason"] == reason))["message"].to_string()
}

fn try_shell(k: &Kubectl, pod: &str, script: &str) -> Output {
    k.run(&["exec", pod, "--", "sh", "-c", script])
}

/// Runs a script in a pod, and returns its output without the last line end.
#[track_caller]
fn shell(k: &Kubectl, pod: &str, script: &str) -> String {
    let output = try_shell(k, pod, script);
    assert_eq!(output.status, Some(0), "{output}");
    output.stdout.trim_end().to_owned()
}

/// Repeats a script until its output has a text.
#[track_caller]
fn shell_until(k: &Kubectl, pod: &str, script: &str, text: &str) {
    eventually(TIMEOUT, text, || {
        let output = try_shell(k, pod, script);
        if output.stdout.contains(text) { Ok(()) } else { Err(output.to_string()) }
    });
}

/// Repeats a request from the host until its response has a text.
#[track_caller]
fn get_until(address: SocketAddr, text: &str) {
    eventually(TIMEOUT, text, || {
        let mut stream = TcpStream::connect(address).map_err(|error| error.to_string())?;
        let mut response = String::new();
        let _shown_by_the_response =
            stream.write_all(b"GET / HTTP/1.0\r\n\r\n").and_then(|()| stream.read_to_string(&mut response));
        if response.contains(text) { Ok(()) } else { Err(response) }
    });
}

#[track_caller]
fn has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in:\n{text}");
}

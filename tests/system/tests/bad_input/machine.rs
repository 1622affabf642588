//! Problems of the machine: ports and directories in use, and programs that cannot run.

use crate::{TIMEOUT, assert_error, cluster, kubectl, steer, steer_fails};
use serde_json::Value;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use steersman_tests::load::fetch;
use steersman_tests::manifests::Web;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, free_port};
use steersman_tests::wait::eventually;

/// Returns the message of a service condition once it has this status.
fn ports_bound(k: &steersman_tests::kubectl::Kubectl, service: &str, status: &str) -> String {
    eventually(TIMEOUT, &format!("PortsBound is {status}"), || {
        let found = k.json(&["get", "service", service]);
        let all = found["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let wanted = |c: &&Value| c["type"] == "PortsBound" && c["status"] == status;
        all.iter().find(wanted).map(|c| c["message"].as_str().unwrap_or_default().to_owned()).ok_or(found.to_string())
    })
}

#[test]
fn a_service_port_in_use_is_reported_and_other_addresses_are_served() {
    let k = kubectl("held");
    let held = TcpListener::bind((Ipv4Addr::UNSPECIFIED, 0)).expect("a free port");
    let port = held.local_addr().expect("an address").port();
    let web = Web { replicas: 1, ..Web::named("web") };
    let service = web.service().replace("port: 8080", &format!("port: {port}"));
    let service = service.replace("spec:\n", "spec:\n  type: LoadBalancer\n");
    k.ok_with(&["apply", "-f", "-"], &format!("{service}---\n{}", web.deployment()));
    k.ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);

    let message = ports_bound(&k, "web", "False");
    let cause = format!("0.0.0.0:{port}");
    for word in [cause.as_str(), "stop the program", "change the Service port"] {
        assert!(message.contains(word), "no {word:?} in {message}");
    }
    let events = eventually(TIMEOUT, "an event reports it", || {
        let events = k.ok(&["get", "events", "--field-selector", "involvedObject.name=web,type=Warning"]);
        if events.contains("PortBlocked") { Ok(events) } else { Err(events) }
    });
    assert!(events.contains(&cause), "{events}");
    let reason = steer(cluster().kubeconfig(), &["why", "service/web", "--namespace", k.namespace()]);
    assert!(reason.stdout.contains(&cause), "{reason}");

    let node_port = k.ok(&["get", "service", "web", "--output", "jsonpath={.spec.ports[0].nodePort}"]);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, node_port.parse().expect("a port")));
    eventually(TIMEOUT, "the service answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
}

#[test]
fn an_api_port_in_use_is_reported() {
    let held = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a free port");
    let address: SocketAddr = held.local_addr().expect("an address");
    let data = tempfile::tempdir().expect("a temporary folder");
    let location = data.path().to_str().expect("UTF-8");
    for command in ["up", "server"] {
        let args = [command, "--data-dir", location, "--listen", &address.to_string()];
        let words = [&address.to_string(), "in use", "--listen"];
        let output = steer_fails(cluster().kubeconfig(), &args, &words);
        assert_eq!(output.stderr.matches("in use").count(), 1, "reported once: {output}");
    }
    let output = steer(cluster().kubeconfig(), &["up", "--data-dir", location, "--listen", "localhost"]);
    assert_ne!(output.status, Some(0), "{output}");
    assert_error(&output, &["--listen", "localhost"]);
}

#[test]
fn a_data_directory_in_use_is_reported_with_its_holder() {
    let data = cluster().data();
    let location = data.path().to_str().expect("UTF-8");
    for command in ["up", "server"] {
        let args = [command, "--data-dir", location, "--listen", "127.0.0.1:0"];
        let pid = cluster().pid().to_string();
        steer_fails(cluster().kubeconfig(), &args, &[location, "in use", &pid, "--data-dir"]);
    }
    assert_eq!(cluster().kubectl().ok(&["get", "--raw", "/readyz"]).trim_end(), "ok", "the first serves on");
}

#[test]
fn an_invalid_data_directory_is_reported() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let file = dir.path().join("file");
    std::fs::write(&file, "").expect("written");
    let location = file.to_str().expect("UTF-8");
    steer_fails(cluster().kubeconfig(), &["up", "--data-dir", location, "--listen", "127.0.0.1:0"], &[location]);
}

#[test]
fn a_damaged_store_is_reported_and_left_unchanged() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let sqlite = format!("sqlite:{}", dir.path().join("objects.db").display());
    for (location, file) in [(&["--store", &sqlite][..], "objects.db"), (&[], "raft/log-0000000000000001")] {
        let mut up = SteerUp::start_with(Options::with(location));
        let data = up.data();
        assert!(up.stop(Signal::TERM).success(), "{}", up.output());
        let store = if location.is_empty() { data.path().join(file) } else { dir.path().join(file) };
        let mut bytes = std::fs::read(&store).expect("a store");
        // The file is padded with zeros after the last write.
        let written = bytes.iter().rposition(|byte| *byte != 0).expect("something was written");
        let middle = if location.is_empty() { written / 2 } else { bytes.len() / 2 };
        bytes[middle..middle + 4096].fill(b'?');
        std::fs::write(&store, &bytes).expect("written");
        let data = data.path().to_str().expect("UTF-8");
        let args = [&["up", "--data-dir", data, "--listen", "127.0.0.1:0"], location].concat();
        steer_fails(cluster().kubeconfig(), &args, &[file.rsplit('/').next().unwrap_or(file), "restore a copy"]);
        assert_eq!(std::fs::read(&store).expect("still there"), bytes, "the file is unchanged");
    }
}

/// Returns the contents of all files in a directory.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = std::fs::read_dir(dir).expect("a folder").map(|entry| entry.expect("an entry").path());
    files.map(|path| (path.clone(), std::fs::read(path).expect("a file"))).collect()
}

#[test]
fn a_data_directory_of_a_newer_version_is_reported_and_left_unchanged() {
    let mut up = SteerUp::start_with(Options::default());
    let data = up.data();
    assert!(up.stop(Signal::TERM).success(), "{}", up.output());
    let member = data.path().join("member.json");
    let original = std::fs::read_to_string(&member).expect("it says which server this is");
    assert!(original.contains("\"format\":1,"), "{original}");
    let newer = original.replace("\"format\":1,", "\"format\":2,");
    std::fs::write(&member, &newer).expect("written");
    let location = data.path().to_str().expect("UTF-8");
    let log = data.path().join("raft");
    let before = contents(&log);
    // Another cluster has taken its address block meanwhile.
    let addresses = data.path().join("addresses");
    let block = std::fs::read_to_string(&addresses).expect("it has one");
    for command in ["up", "server"] {
        let args = [command, "--data-dir", location, "--listen", "127.0.0.1:0"];
        let words =
            [location, "by a newer version of steer: it has format 2", "supports up to 1", "install the newer version"];
        steer_fails(cluster().kubeconfig(), &args, &words);
        let is_kept = contents(&log) == before && std::fs::read_to_string(&member).is_ok_and(|now| now == newer);
        let is_kept = is_kept && std::fs::read_to_string(&addresses).is_ok_and(|now| now == block);
        assert!(is_kept, "the newer version finds it as it was");
    }
    std::fs::write(&member, original).expect("written");
    let _again = SteerUp::start_with(Options { data: Some(data), ..Options::default() });
}

#[test]
fn an_unreachable_server_and_a_broken_kubeconfig_are_reported() {
    let dir = tempfile::tempdir().expect("a temporary folder");
    let path = dir.path().join("kubeconfig");
    let good = std::fs::read_to_string(cluster().kubeconfig()).expect("text");
    let nowhere = format!("https://127.0.0.1:{}", free_port());
    std::fs::write(&path, good.replace(cluster().url(), &nowhere)).expect("written");
    steer_fails(&path, &["get", "pods"], &["cannot reach", &nowhere]);
    std::fs::write(&path, "clusters: [").expect("written");
    steer_fails(&path, &["get", "pods"], &[path.to_str().expect("UTF-8"), "malformed", "line 1"]);
    let gone = dir.path().join("gone");
    steer_fails(&gone, &["get", "pods"], &[gone.to_str().expect("UTF-8"), "steer up"]);
}

/// A pod that runs a program once.
fn pod_running(name: &str, program: &str) -> String {
    format!(
        "apiVersion: v1
kind: Pod
metadata: {{name: {name}}}
spec:
  restartPolicy: Never
  containers:
    - {{name: main, command: [{program:?}]}}
"
    )
}

#[test]
fn a_missing_or_non_executable_program_is_named_in_the_pod_status() {
    let k = kubectl("programs");
    let dir = tempfile::tempdir().expect("a temporary folder");
    let gone = dir.path().join("gone");
    let plain = dir.path().join("plain");
    std::fs::write(&plain, "no program").expect("written");
    for (name, program, code, words) in
        [("gone", &gone, "127", "no such"), ("plain", &plain, "126", "permission denied")]
    {
        let program = program.to_str().expect("UTF-8");
        k.ok_with(&["apply", "-f", "-"], &pod_running(name, program));
        k.wait_for(TIMEOUT, &format!("pod/{name}"), "{.status.phase}", "Failed");
        let path = "{.status.containerStatuses[0].state.terminated}";
        let ended = k.ok(&["get", "pod", name, "--output", &format!("jsonpath={path}")]);
        let ended: Value = serde_json::from_str(&ended).unwrap_or_else(|error| panic!("{error}: {ended}"));
        assert_eq!(ended["exitCode"].to_string(), code, "{ended}");
        let message = ended["message"].as_str().unwrap_or_default();
        assert!(message.contains(program) && message.contains(words), "{ended}");
        let events = k.ok(&["get", "events", "--field-selector", &format!("involvedObject.name={name},type=Warning")]);
        assert!(events.contains(program), "{events}");
    }
}

#[test]
fn an_unavailable_runtime_is_reported_with_a_fix() {
    // Without `--default-runtime`, a pod with an image and no runtime class needs containers, which
    // this node does not offer.
    let up = SteerUp::start_with(Options::with(&["--runtimes", "process"]));
    let k = up.kubectl();
    let image = pod_running("waits", "true").replace("{name: main,", "{name: main, image: nginx,");
    k.ok_with(&["apply", "-f", "-"], &image);
    let path = "{.status.conditions[?(@.type==\"PodScheduled\")].message}";
    let message = eventually(TIMEOUT, "the pod has a pending reason", || {
        let message = k.ok(&["get", "pod", "waits", "--output", &format!("jsonpath={path}")]);
        if message.is_empty() { Err(message) } else { Ok(message) }
    });
    for word in ["container", "runtimeClassName", "--default-runtime"] {
        assert!(message.contains(word), "no {word:?} in {message}");
    }
}

//! A server without the others: its wait for them, their new addresses, its recovery, and the move of a single one.

use super::super::TIMEOUT;
use super::{Backend, cluster};
use serde_json::json;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use steersman_tests::agent::Agent;
use steersman_tests::kubectl::Running;
use steersman_tests::process::{Signal, using_dir};
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::until;
use tempfile::TempDir;

fn three_voters() -> [SteerUp; 3] {
    let first = Backend::Raft.first(&["--server-name", "a"]);
    let [second, third] = ["b", "c"].map(|name| Backend::Raft.another(&first, &["--server-name", name]));
    Backend::Raft.wait_for_voters(&first.kubectl());
    [first, second, third]
}

fn cut_the_power(mut server: SteerUp) -> Arc<TempDir> {
    server.stop(Signal::KILL);
    server.data()
}

fn start(data: Arc<TempDir>, address: &str, more: &[&str]) -> SteerUp {
    let options = Options::with(&[&["--nodes", "0"], more].concat());
    SteerUp::start_with(Options { data: Some(data), listen: Some(address.to_owned()), ..options })
}

#[test]
fn the_first_server_names_those_it_waits_for_and_all_learn_their_new_addresses() {
    let servers = three_voters();
    servers[0].kubectl().ok(&["create", "configmap", "before"]);
    let awaited = format!("b at {}", servers[1].url());
    let old_url = servers[0].url().to_owned();
    let [a, b, c] = servers.map(cut_the_power);
    let addresses = [(); 3].map(|()| free_address());
    let url = format!("https://{}", addresses[0]);
    let kubeconfig = a.path().join("kubeconfig");
    let text = std::fs::read_to_string(&kubeconfig).expect("it exists");
    std::fs::write(&kubeconfig, text.replace(&old_url, &url)).expect("written");
    let servers = std::thread::scope(|scope| {
        let first = scope.spawn(|| start(a, &addresses[0], &[]));
        let status = || {
            let mut steer = Command::new(binary());
            let output =
                steer.args(["cluster", "status", "--kubeconfig"]).arg(&kubeconfig).output().expect("it starts");
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
        };
        until(TIMEOUT, "it names the others", || status().contains(&awaited), status);
        let second = scope.spawn(|| start(b, &addresses[1], &["--join", &url]));
        let third = start(c, &addresses[2], &["--join", &url]);
        [first.join().expect("it starts"), second.join().expect("it starts"), third]
    });
    servers[2].kubectl().ok(&["get", "configmap", "before"]);
    let members = || cluster(&servers[1], &["members"]).unwrap_or_else(|error| error);
    until(TIMEOUT, "all addresses are new", || addresses.iter().all(|address| members().contains(address)), members);
}

#[test]
fn the_last_server_goes_on_with_every_write_that_it_has_acknowledged() {
    let servers = three_voters();
    let map = |number| format!("---\napiVersion: v1\nkind: ConfigMap\nmetadata: {{name: map-{number}}}\n");
    servers[0].kubectl().ok_with(&["create", "-f", "-"], &(0..20).map(map).collect::<String>());
    let [survivor, ..] = servers.map(cut_the_power);
    for (flags, expected) in [(&["--dry-run"][..], "nothing has changed"), (&[], "start the server again")] {
        let mut steer = Command::new(binary());
        steer.args(["state", "recover", "--data-dir"]).arg(survivor.path()).args(flags).env_clear();
        let printed = String::from_utf8_lossy(&steer.output().expect("it starts").stdout).into_owned();
        assert!(printed.contains("it will continue without") && printed.contains(expected), "{printed}");
    }
    let k = start(survivor, &free_address(), &[]);
    assert_eq!(k.kubectl().ok(&["get", "configmaps", "-o", "name"]).matches("/map-").count(), 20);
}

#[test]
fn a_server_that_was_left_out_of_a_recovery_advises_against_a_second_one() {
    let servers = three_voters();
    let [left_out_at, _, survivor_at] = servers.each_ref().map(|server| server.url().replace("https://", ""));
    let [left_out, _, survivor] = servers.map(cut_the_power);
    let steer = |words: &[&str], data: &TempDir| {
        let mut steer = Command::new(binary());
        steer.args(words).arg("--data-dir").arg(data.path()).env_clear();
        steer
    };
    assert!(steer(&["state", "recover"], &survivor).output().expect("it starts").status.success());
    let _survivor = start(survivor, &survivor_at, &[]);
    let waiting = Running::start(steer(&["up", "--nodes", "0", "--listen", &left_out_at], &left_out));
    let logged = || waiting.stderr();
    until(TIMEOUT, "it warns", || logged().contains("do not run `steer state recover` here"), logged);
}

#[test]
fn a_single_server_hands_over_to_a_new_machine_and_ends_its_pods() {
    let mut old = Backend::Raft.first(&["--server-name", "old", "--nodes", "1", "--leave-pods"]);
    let k = old.kubectl();
    let claim = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}});
    k.ok_with(&["create", "-f", "-"], &claim.to_string());
    let volumes = json!([{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]);
    let spec = json!({"runtimeClassName": "process", "terminationGracePeriodSeconds": 1, "volumes": volumes});
    let overrides = format!("--overrides={}", json!({"spec": spec}));
    k.ok(&["run", "sleeper", "--image=none", &overrides, "--command", "--", "sleep", "1000"]);
    k.wait_for(TIMEOUT, "pod/sleeper", "{.status.phase}", "Running");
    let new = Backend::Raft.another(&old, &["--server-name", "new"]);
    let _agent = Agent::join(&old, "other");
    k.wait_for(TIMEOUT, "node/other", r#"{.status.conditions[?(@.type=="Ready")].status}"#, "True");
    let refusal = cluster(&new, &["remove", "old"]).expect_err("the volume would stay behind");
    assert!(refusal.contains("claim default/data"), "{refusal}");
    let remove = || cluster(&new, &["remove", "old", "--force"]);
    steersman_tests::wait::eventually(TIMEOUT, "the new server has caught up", remove);
    old.wait_for_exit(TIMEOUT + Duration::from_secs(30));
    let left = || using_dir(old.data().path());
    until(TIMEOUT, "its pods have ended", || left().is_empty(), || format!("{:?}", left()));
    let k = new.kubectl();
    let overrides = r#"--overrides={"spec": {"runtimeClassName": "process", "nodeName": "other"}}"#;
    k.ok(&["run", "later", "--image=none", "--restart=Never", overrides, "--command", "--", "true"]);
    k.wait_for(TIMEOUT, "pod/later", "{.status.phase}", "Succeeded");
    assert!(cluster(&new, &["status"]).expect("a status").contains("servers: 1, voters: 1"));
}

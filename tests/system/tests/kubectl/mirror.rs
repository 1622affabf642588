//! `steer mirror` of a Steersman cluster and of a dump. `cargo xtask suite kubernetes` has the same for Kubernetes.

mod findings;
mod renewal;

use crate::{TIMEOUT, apply, has};
use std::path::{Path, PathBuf};
use std::process::Command;
use steersman_tests::kubectl::{Kubectl, Running};
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::eventually;

const SHOP: &str = "
apiVersion: v1
kind: Pod
metadata: {name: large}
spec: {containers: [{name: main, image: web, resources: {requests: {cpu: 1000}}}]}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: settings}, data: {colour: blue}}
---
{apiVersion: v1, kind: Secret, metadata: {name: key}, stringData: {password: open-sesame}}
";

/// A kubeconfig, and a directory for recordings.
struct User(PathBuf, tempfile::TempDir);

impl User {
    fn new(kubeconfig: &Path) -> Self {
        User(kubeconfig.into(), tempfile::tempdir().expect("a directory"))
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env("KUBECONFIG", &self.0).env("XDG_STATE_HOME", self.1.path());
        command
    }

    /// Waits until a command prints a text, and returns all that it has printed.
    fn sees(&self, line: &str, text: &str) -> String {
        eventually(TIMEOUT, &format!("steer {line} prints {text:?}"), || {
            let output = self.command(line).output().expect("steer starts");
            let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            if printed.contains(text) { Ok(printed) } else { Err(printed) }
        })
    }

    /// Returns a running mirror and its kubeconfig.
    fn mirror(&self, flags: &str) -> (Running, PathBuf) {
        let mirror = Running::start(self.command(format!("mirror --dashboard=127.0.0.1:0 {flags}").trim()));
        mirror.wait_for_output(TIMEOUT * 2, "dashboard: ");
        let ready = mirror.stdout();
        let kubeconfig = ready.lines().find_map(|line| line.split_once("kubeconfig: ")).expect(&ready).1.into();
        (mirror, kubeconfig)
    }
}

fn options() -> Options {
    Options::with(&["--nodes=0", "--simulated-nodes=1", "--default-runtime=simulated"])
}

fn kubectl(kubeconfig: &Path) -> Kubectl {
    Kubectl::new(steersman_tests::kubectl::binaries().last().expect("a kubectl"), kubeconfig)
}

#[test]
fn a_recording_outlasts_its_source_and_its_mirror() {
    let listen = Some(free_address());
    let mut up = SteerUp::start_with(Options { listen: listen.clone(), ..options() });
    let k = up.kubectl();
    apply(&k, SHOP);
    let user = User::new(up.kubeconfig());
    let (mirror, own) = user.mirror("");
    user.sees("history configmap/settings", "has not changed since");
    user.sees("mirror", &format!("its mirror is already running as process {}", mirror.pid()));
    k.ok(&["patch", "configmap", "settings", "-p", r#"{"data": {"colour": "green"}}"#]);
    has(&user.sees("history configmap/settings", "data.colour: blue -> green"), "kubectl-patch");
    user.sees("why", "fits on no node");
    user.sees("why pod/large", "Insufficient cpu");
    let copy = kubectl(&own);
    copy.fails(&["delete", "configmap", "settings"], &["read-only mirror"]);
    k.ok(&["patch", "secret", "key", "-p", r#"{"stringData": {"password": "open-sesame-2"}}"#]);
    user.sees("history secret/key", "source-revision");
    copy.fails(&["exec", "large", "--", "true"], &[]);
    assert_eq!(copy.ok(&["get", "secret", "key", "-o", "jsonpath={.data}"]), r#"{"password":""}"#);

    let data = Some(up.data());
    up.stop(Signal::TERM);
    has(&user.sees("why", "Warning: showing the state as of"), "fits on no node");
    for line in ["why -n default", "why -n default pod/large"] {
        has(&user.sees(line, "the last mirrored state"), "Error pod/large: a pod fits on no node");
    }
    drop(mirror);
    user.sees("mirror -n default", "the recording covers other namespaces");
    // A recording of 0.1.2 does not name its user.
    std::fs::remove_file(own.with_file_name("user")).expect("removed");
    let (_mirror, _) = user.mirror("");
    user.sees("history configmap/settings", "blue -> green");
    let up = SteerUp::start_with(Options { data, listen, ..options() });
    up.kubectl().ok(&["delete", "configmap", "settings"]);
    user.sees("history configmap/settings", "deleted");
    for file in std::fs::read_dir(own.parent().expect("a directory")).expect("readable").flatten() {
        let content = String::from_utf8_lossy(&std::fs::read(file.path()).unwrap_or_default()).into_owned();
        assert!(!content.contains("open-sesame") && !content.contains("b3Blbi1zZXNhbWU"), "{file:?}");
    }
}

#[test]
fn a_mirror_says_what_it_may_not_see_and_keeps_its_size() {
    let up = SteerUp::start_with(options());
    let k = up.kubectl();
    apply(&k, SHOP);
    let created = User::new(up.kubeconfig()).command("access grant ann --role view --namespace default").output();
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("ann"), created.expect("steer starts").stdout).expect("written");
    let ann = User::new(&dir.path().join("ann"));
    let (_mirror, _) = ann.mirror("--history-size=1Mi");
    ann.sees("get secrets --at 0s", "secrets are not mirrored: you may not list them");
    ann.sees("get pods -A --at 0s", "Warning: the mirror has only the namespaces default");
    ann.sees("why", "Not checked: ");

    k.ok(&["label", "configmap", "settings", "early=change"]);
    ann.sees("history configmap/settings", "early");
    for round in 0..4 {
        let text = round.to_string().repeat(400_000);
        let map = format!(
            r#"{{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {{"name": "large-{round}"}}, "data": {{"a": "{text}"}}}}"#
        );
        k.ok_with(&["create", "-f", "-"], &map);
    }
    ann.sees("history configmap/settings", "has not changed since");
}

#[test]
fn a_dump_is_served_with_its_logs() {
    let user = User::new(Path::new("/absent"));
    let pod = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web", "namespace": "default"}, "spec": {"containers": [{"name": "main"}]}}"#;
    let log = "logs for container main of pod default/web ====";
    let dump = user.1.path().join("dump.txt");
    std::fs::write(&dump, format!("{pod}\n==== START {log}\nlistening\n==== END {log}\n")).expect("written");
    let verdict = "It is too early to tell.\nPending: pod/web is not ready yet\nNot checked: ";
    user.sees(&format!("why -f {}", dump.display()), verdict);
    let (_mirror, own) = user.mirror(&format!("-f {}", dump.display()));
    let copy = kubectl(&own);
    has(&copy.ok(&["get", "pods"]), "web");
    has(&copy.ok(&["logs", "web"]), "listening");
    // The mirror adds nothing of its own, such as the default roles.
    copy.ok(&["get", "--raw", "/apis/steersman.io/v1/diagnosis"]);
    has(&copy.ok(&["get", "--raw", "/apis/steersman.io/v1/revisions"]), r#""newest":{"resourceVersion":"1""#);
    copy.fails(&["get", "nodes"], &["the dump has none"]);
}

#[test]
fn a_dump_serves_custom_objects_without_their_definitions() {
    let user = User::new(Path::new("/absent"));
    let dump = user.1.path().join("dump.yaml");
    let widget = "{apiVersion: example.com/v1, kind: Widget, metadata: {name: blue, namespace: default}}";
    std::fs::write(&dump, widget).expect("written");
    let (_mirror, own) = user.mirror(&format!("-f {}", dump.display()));
    User::new(&own).sees("get widgets", "blue");
}

#[test]
fn users_with_entries_of_one_name_have_their_own_mirrors() {
    let up = SteerUp::start_with(options());
    let k = up.kubectl();
    let mut user = User::new(up.kubeconfig());
    let (_first, first) = user.mirror("");
    let admin = k.ok(&["config", "view", "--raw", "--output=json"]);
    let mut kubeconfig: serde_json::Value = serde_json::from_str(&admin).expect("JSON");
    user.0 = user.1.path().join("other");
    std::fs::write(&user.0, admin).expect("written");
    user.sees("mirror", "its mirror is already running");

    kubeconfig["users"][0]["user"]["as"] = "ann".into();
    std::fs::write(&user.0, kubeconfig.to_string()).expect("written");
    user.sees("get pods -n kube-system --at 0s", "Forbidden");

    k.ok(&["create", "serviceaccount", "ann"]);
    k.ok(&["create", "rolebinding", "ann", "--clusterrole=view", "--serviceaccount=default:ann"]);
    let mut sign_in = |duration: &str| {
        let token = k.ok(&["create", "token", "ann", "--duration", duration]);
        kubeconfig["users"][0]["user"] = serde_json::json!({"token": token.trim()});
        std::fs::write(&user.0, kubeconfig.to_string()).expect("written");
    };
    sign_in("1h");
    user.sees("get pods", "No resources found");
    user.sees("get pods -n kube-system --at 0s", "Forbidden");
    let (_second, second) = user.mirror("");
    assert_ne!(first, second);
    sign_in("2h");
    user.sees("get pods -A --at 0s", "the mirror has only the namespaces default");
}

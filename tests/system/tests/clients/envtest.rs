//! `steer envtest-assets`, started with the flags and certificates that controller-runtime and
//! kube-api-test use.

use crate::{TIMEOUT, has, ok, run, steer, tool};
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use steersman_tests::kubectl::{Output, Running, binaries};
use steersman_tests::process;
use steersman_tests::steer::free_port;
use steersman_tests::wait::eventually;

const RSA: &str = "rsa:2048";
const ECDSA: &str = "ec -pkeyopt ec_paramgen_curve:P-256";

/// A directory with the assets in `bin`, and certificates.
struct Assets(tempfile::TempDir);

impl Assets {
    fn new() -> Self {
        let assets = Assets(tempfile::tempdir().expect("a directory"));
        let mut command = steer(&["envtest-assets", "bin"]);
        command.current_dir(assets.0.path());
        assert_eq!(PathBuf::from(ok(command).trim()), assets.0.path().canonicalize().expect("exists").join("bin"));
        assets
    }

    /// Returns a command for a program of the assets, without a kubectl on `PATH`.
    fn program(&self, name: &str, args: &str) -> Command {
        let mut command = Command::new(self.0.path().join("bin").join(name));
        command.args(args.split_whitespace()).current_dir(self.0.path()).env_clear();
        command.env("HOME", self.0.path()).env("PATH", self.0.path().join("bin"));
        command
    }

    /// Creates `NAME.crt` and `NAME.key`; self-signed and marked as a CA unless `options` differ.
    fn certificate(&self, name: &str, key: &str, subject: &str, options: &str) {
        let line =
            format!("req -x509 -nodes -newkey {key} -subj {subject} -keyout {name}.key -out {name}.crt {options}");
        let mut openssl = Command::new(tool("openssl"));
        openssl.args(line.split_whitespace()).current_dir(self.0.path());
        ok(openssl);
    }

    /// Starts `kube-apiserver` for the user in `admin.crt`, and waits until it responds.
    fn start(&self, args: &str, controllers: &str) -> ApiServer<'_> {
        let port = free_port();
        let mut command = self.program("kube-apiserver", &format!("--secure-port {port} {args}"));
        command.env("STEERSMAN_CONTROLLERS", controllers);
        let server = ApiServer { assets: self, port, running: Running::start(command) };
        eventually(TIMEOUT, "the API server responds", || {
            let output = server.kubectl_as("admin", "--request-timeout=5s get ns default");
            if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
        });
        server
    }

    /// Starts a server as controller-runtime does: ECDSA, with an authority for clients.
    fn start_as_controller_runtime(&self, controllers: &str) -> ApiServer<'_> {
        self.certificate("ca", ECDSA, "/CN=ca", "");
        let issued = "-CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE";
        self.certificate("admin", ECDSA, "/O=system:masters/CN=admin", issued);
        let args = "--allow-privileged=true --authorization-mode=RBAC --bind-address=127.0.0.1 --cert-dir=. \
            --client-ca-file=ca.crt --disable-admission-plugins=ServiceAccount --etcd-servers=http://127.0.0.1:1 \
            --service-cluster-ip-range=10.0.0.0/24";
        self.start(args, controllers)
    }
}

struct ApiServer<'a> {
    assets: &'a Assets,
    port: u16,
    running: Running,
}

impl ApiServer<'_> {
    fn command_as(&self, user: &str, args: &str) -> Command {
        let line = format!(
            "--client-certificate={user}.crt --client-key={user}.key --certificate-authority=apiserver.crt \
             --server=https://127.0.0.1:{} {args}",
            self.port
        );
        self.assets.program("kubectl", &line)
    }

    fn kubectl_as(&self, user: &str, args: &str) -> Output {
        run(self.command_as(user, args))
    }

    #[track_caller]
    fn kubectl(&self, args: &str) -> String {
        ok(self.command_as("admin", args))
    }

    #[track_caller]
    fn get(&self, object: &str) -> Value {
        serde_json::from_str(&self.kubectl(&format!("get {object} -o json"))).expect("JSON")
    }

    #[track_caller]
    fn apply(&self, object: &Value) {
        std::fs::write(self.assets.0.path().join("object.json"), object.to_string()).expect("written");
        self.kubectl("apply -f object.json");
    }
}

fn deployment() -> Value {
    let template =
        json!({"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "web", "image": "nginx"}]}});
    json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"},
        "spec": {"selector": {"matchLabels": {"app": "web"}}, "template": template}})
}

#[test]
fn only_the_loops_of_the_api_server_run() {
    let assets = Assets::new();
    let server = assets.start_as_controller_runtime("");
    assert_eq!(server.get("service/kubernetes")["spec"]["clusterIP"], "10.0.0.1");
    server.apply(&deployment());
    server.apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "gone"}}));
    server.kubectl("delete namespace gone --wait=false");
    let owner = json!({"apiVersion": "v1", "kind": "Secret", "name": "missing", "uid": "1"});
    server.apply(
        &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "orphan", "ownerReferences": [owner]}}),
    );
    // The loops have seen the writes above once they have restored the Service.
    server.kubectl("delete service kubernetes --wait=false");
    eventually(TIMEOUT, "the Service is restored", || {
        let output = server.kubectl_as("admin", "get service kubernetes");
        if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
    });
    let others = "get replicasets,pods,serviceaccounts,configmaps,nodes,runtimeclasses -o name";
    assert_eq!(server.kubectl(others), "configmap/orphan\n");
    assert_eq!(server.get("namespace/gone")["status"]["phase"], "Terminating");
}

#[test]
fn pods_need_no_node_account_or_runtime() {
    let assets = Assets::new();
    let server = assets.start_as_controller_runtime("0");
    let pod = |name: &str, mut spec: Value| {
        spec["containers"] =
            json!([{"name": "main", "image": "example.com/any:1", "securityContext": {"privileged": true}}]);
        server.apply(&json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}));
        server.get(&format!("pod/{name}"))
    };
    let plain = pod("plain", json!({}));
    assert_eq!(
        ["serviceAccountName", "runtimeClassName", "volumes"].map(|field| &plain["spec"][field]),
        [&Value::Null; 3]
    );
    let bound = pod("bound", json!({"nodeName": "missing", "serviceAccountName": "missing"}));
    assert_eq!(bound["status"], json!({"phase": "Pending", "qosClass": "BestEffort"}));
    server.kubectl("delete pod bound --grace-period=0");
}

#[test]
fn controllers_run_if_asked_for() {
    let assets = Assets::new();
    let server = assets.start_as_controller_runtime("1");
    server.apply(&deployment());
    server.kubectl("rollout status deployment/web");
    server.kubectl("get serviceaccount default");
}

#[test]
fn self_signed_rsa_certificates_work_as_in_kube_api_test() {
    let assets = Assets::new();
    let leaf = "-addext basicConstraints=CA:FALSE";
    assets.certificate("apiserver", RSA, "/CN=example.org", &format!("{leaf} -addext subjectAltName=IP:127.0.0.1"));
    assets.certificate("admin", RSA, "/O=system:masters/CN=admin", "");
    assets.certificate("stranger", ECDSA, "/O=system:masters/CN=admin", leaf);
    let args = "--feature-gates A=true --cert-dir . --etcd-servers http://0.0.0.0:1 --authorization-mode RBAC -v 2 \
        --disable-admission-plugins ServiceAccount,LimitRanger --client-ca-file admin.crt \
        --audit-log-path audit.log --allow-privileged";
    let server = assets.start(args, "");
    assert_ne!(server.kubectl_as("stranger", "get ns default").status, Some(0));
    has(&server.kubectl_as("admin", "config view").stderr, "this command needs kubectl on PATH");
    // With a real kubectl behind the link.
    let mut real = server.command_as("admin", "get --raw /readyz");
    let dirs = [assets.0.path().join("bin"), binaries()[0].parent().expect("a directory").to_owned()];
    real.env("PATH", std::env::join_paths(dirs).expect("no colons"));
    assert_eq!(ok(real), "ok");

    eventually(TIMEOUT, "the audit log has the requests", || {
        let log = std::fs::read_to_string(assets.0.path().join("audit.log")).map_err(|error| error.to_string())?;
        if log.contains(r#""username":"admin""#) { Ok(()) } else { Err(log) }
    });

    assert!(process::signal(server.running.pid(), Signal::TERM));
    let output = server.running.finish(TIMEOUT);
    assert_eq!(output.status, Some(0), "{output}");
    let ignored: Vec<&str> =
        output.stderr.lines().filter_map(|line| line.strip_prefix("warning: ")?.split(' ').next()).collect();
    assert_eq!(ignored, ["--disable-admission-plugins=LimitRanger", "--feature-gates"]);
}

#[test]
fn etcd_is_healthy() {
    let assets = Assets::new();
    let port = free_port();
    let _etcd =
        Running::start(assets.program("etcd", &format!("-data-dir . --listen-client-urls http://0.0.0.0:{port}")));
    let mut stream =
        eventually(TIMEOUT, "etcd listens", || TcpStream::connect(("127.0.0.1", port)).map_err(|e| e.to_string()));
    stream.write_all(b"GET /health HTTP/1.1\r\nhost: etcd\r\nconnection: close\r\n\r\n").expect("sent");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 200") && response.contains(r#""health":"true""#), "{response}");
}

#[test]
fn help_lists_flags_at_the_start_of_lines() {
    let assets = Assets::new();
    let help = ok(assets.program("kube-apiserver", "--help"));
    let lists = |flag: &str| help.lines().any(|line| line.trim_start().starts_with(flag));
    assert!(lists("--secure-port") && !lists("--insecure-port"), "{help}");
    has(&ok(assets.program("etcd", "--help")), "--listen-client-urls");
}

#[test]
fn invalid_flags_are_named() {
    let assets = Assets::new();
    for (args, message) in [
        ("--secure-port=x", "invalid value \"x\" for --secure-port"),
        ("serve", "unexpected argument \"serve\""),
        ("--tls-cert-file=a.crt", "no serving certificate"),
        ("--cert-dir=. --client-ca-file=missing.crt", "cannot read missing.crt"),
        ("--cert-dir=. --service-cluster-ip-range=10.0.0.0", "invalid service CIDR"),
    ] {
        let output = run(assets.program("kube-apiserver", args));
        assert!(output.status == Some(1) && output.stderr.contains(message), "{output}");
    }
}

#[test]
fn assets_replace_their_own_links_but_no_other_program() {
    let assets = Assets::new();
    let bin = assets.0.path().join("bin");
    let again = || run(steer(&["envtest-assets", bin.to_str().expect("UTF-8")]));
    assert_eq!(again().status, Some(0));
    let versioned = std::fs::read_dir(bin.join("k8s")).expect("exists").next().expect("one").expect("readable");
    let version = ok(assets.program(&format!("k8s/{}/kube-apiserver", versioned.file_name().display()), "--version"));
    has(&version, versioned.file_name().to_string_lossy().split('-').next().expect("a version"));
    std::fs::remove_file(bin.join("etcd")).expect("removed");
    std::fs::write(bin.join("etcd"), "real").expect("written");
    has(&again().stderr, "etcd exists and is not a link to steer");
    assert_eq!(std::fs::read_to_string(bin.join("etcd")).expect("kept"), "real");
}

#[test]
fn assets_serve_the_version_of_their_flag_or_of_their_directory() {
    let assets = Assets::new();
    let fill = |args: &[&str]| {
        let mut command = steer(&["envtest-assets"]);
        command.args(args).current_dir(assets.0.path());
        run(command)
    };
    let served = |program: &str| ok(assets.program(program, "--version"));
    has(&served("kube-apiserver"), &format!("v{}.0", steersman::KubernetesVersion::LATEST));
    for (dir, expected) in [("1.36.1-linux-amd64", "v1.36.0"), ("1.31.0-linux-amd64", "v1.34.0")] {
        assert_eq!(fill(&[&format!("bin/{dir}")]).status, Some(0));
        has(&served(&format!("{dir}/kube-apiserver")), expected);
    }
    has(&fill(&["bin", "--kubernetes-version", "1.20"]).stderr, "choose a version from 1.34");

    assert_eq!(fill(&["bin", "--kubernetes-version", "1.35.x"]).status, Some(0));
    let mut by_name = Command::new("kube-apiserver");
    by_name.arg("--version").env("PATH", assets.0.path().join("bin"));
    has(&ok(by_name), "v1.35.0");
    assets.certificate("admin", RSA, "/O=system:masters/CN=admin", "");
    for (flag, expected) in [("", "v1.35.0"), ("--emulated-version=kube=1.36", "v1.36.0")] {
        let server = assets.start(&format!("--cert-dir . --client-ca-file admin.crt {flag}"), "");
        has(&server.kubectl_as("admin", "version").stdout, expected);
    }
}

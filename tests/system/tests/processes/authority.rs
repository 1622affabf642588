//! The replacement of the cluster's authority by `steer authority`.

use super::credentials::{Witness, create_local_ingress, ingress_certificate};
use super::servers::{Backend, server_token};
use super::{TIMEOUT, serve, version, wait_for_responses};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use steersman_application::client::Client as _;
use steersman_domain::{Key, Kind};
use steersman_http::pki::{Authority, JOINING};
use steersman_http::{RemoteClient, RemoteConfig};
use steersman_tests::agent::{Agent, token};
use steersman_tests::kubectl::{Kubectl, binaries};
use steersman_tests::load::{Load, LoadConfig, fetch};
use steersman_tests::manifests::Web;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::wait::{eventually, until};

fn steer(up: &SteerUp) -> Kubectl {
    up.kubectl().with_program(binary())
}

fn trusted(up: &SteerUp) -> String {
    std::fs::read_to_string(up.data().path().join("ca.crt")).expect("it is there")
}

/// Waits until the status names no dependent that begins with one of these texts.
fn wait_until_ready(steer: &Kubectl, dependents: &[&str]) {
    eventually(TIMEOUT, "they follow", || {
        let status = steer.ok(&["authority", "status"]);
        let is_named = |name: &&str| status.contains(&format!("\n  {name}"));
        if dependents.iter().any(is_named) { Err(status) } else { Ok(()) }
    });
}

/// Stops a server. The returned closure starts it again at its address.
fn stop(mut up: SteerUp, args: &[&str]) -> impl FnOnce() -> SteerUp + use<> {
    let listen = up.url().strip_prefix("https://").map(str::to_owned);
    let options = Options { data: Some(up.data()), listen, ..Options::with(args) };
    up.stop(Signal::TERM);
    move || SteerUp::start_with(options)
}

/// Reads from each server in turn, with its kubeconfig of the moment and a new connection.
struct Administrator {
    is_done: Arc<AtomicBool>,
    thread: Option<JoinHandle<Vec<String>>>,
}

impl Administrator {
    fn start(servers: Vec<Kubectl>) -> Self {
        let is_done = Arc::new(AtomicBool::new(false));
        let stop = is_done.clone();
        let thread = std::thread::spawn(move || {
            let mut failures = Vec::new();
            for server in servers.iter().cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
                let output = server.run(&["get", "--raw", "/api/v1/namespaces/default"]);
                if output.status != Some(0) {
                    failures.push(output.to_string());
                }
                std::thread::sleep(Duration::from_millis(100));
            }
            failures
        });
        Administrator { is_done, thread: Some(thread) }
    }

    fn failures(mut self) -> Vec<String> {
        self.is_done.store(true, Ordering::Relaxed);
        self.thread.take().expect("it runs").join().expect("no panic")
    }
}

impl Drop for Administrator {
    fn drop(&mut self) {
        self.is_done.store(true, Ordering::Relaxed);
    }
}

/// Waits until the pods have these certificates, and have made two more requests since.
fn wait_for_pods(pods: &[Witness], certificates: &str) {
    for pod in pods {
        until(TIMEOUT, "the pod has the certificates", || pod.read("ca.crt") == certificates, || pod.read("ca.crt"));
        let count = || pod.read("results").lines().count();
        let before = count();
        until(TIMEOUT, "the pod makes requests", || count() >= before + 2, || pod.read("results"));
    }
}

#[test]
fn no_request_fails_while_three_servers_and_an_agent_replace_their_authority() {
    let first = Backend::Raft.first(&["--nodes", "1", "--node-name", "near", "--default-runtime", "process"]);
    let second = Backend::Raft.another(&first, &[]);
    let third = Backend::Raft.another(&first, &[]);
    let k = first.kubectl();
    Backend::Raft.wait_for_voters(&k);
    let agent = Agent::join(&first, "far");
    let scratch = tempfile::tempdir().expect("a directory");
    let pods = ["near", "far"].map(|node| Witness::start(&k, scratch.path(), node, true));
    let old = trusted(&first);
    wait_for_pods(&pods, &old);
    let old_token = pods[1].read("token");
    let members = || std::fs::read_to_string(first.data().path().join("peers/ca.crt")).expect("it is there");
    let old_members = members();
    k.ok(&["cordon", "near"]);
    let address = serve(&k, &Web { replicas: 1, version: &version("authority"), ..Web::named("web") });
    let load = Load::start(address, LoadConfig { clients: 1, ..LoadConfig::default() });
    let administrator = Administrator::start([&first, &second, &third].map(SteerUp::kubectl).to_vec());

    // Each step goes to another server.
    steer(&first).ok(&["authority", "add"]);
    wait_for_pods(&pods, &trusted(&first));
    wait_until_ready(&steer(&second), &["server", "node"]);
    steer(&second)
        .fails(&["authority", "switch"], &["pod default/near: may have read ca.crt", "pod default/far", "--force"]);
    steer(&second).ok(&["authority", "switch", "--force"]);
    wait_for_pods(&pods, &trusted(&first));
    wait_until_ready(&steer(&third), &["server", "node"]);
    steer(&third).ok(&["authority", "retire", "--force"]);
    let new = trusted(&first);
    wait_for_pods(&pods, &new);
    wait_for_responses(&load, 10);

    assert_eq!(administrator.failures(), [""; 0]);
    let report = load.stop();
    assert!(report.lost.is_empty(), "{report}");
    for pod in &pods {
        assert!(pod.read("results").lines().all(|line| line == "ok"), "{}", pod.read("results"));
    }
    assert!(!new.contains(old.trim()) && trusted(&second) == new && trusted(&third) == new);
    assert!(!members().contains(old_members.trim()));
    let authority = first.data().path().join("ca.crt");
    let server = ["--server", first.url(), "--certificate-authority", authority.to_str().expect("UTF-8")];
    let request = [&server[..], &["--token", &old_token, "get", "--raw", "/api"]].concat();
    Kubectl::new(&binaries()[0], "/dev/null".as_ref()).fails(&request, &["must be logged in"]);

    // All their connections are new, and the agent still has the token of its join.
    let start_third = stop(third, &["--nodes", "0"]);
    steer(&first).fails(&["authority", "add"], &["did not report its status"]);
    let third = start_third();
    third.kubectl().ok(&["create", "configmap", "after"]);
    let _agent = agent.crash()(&first);
    eventually(TIMEOUT, "the agent serves logs", || {
        let output = k.run(&["logs", "far"]);
        if output.status == Some(0) { Ok(()) } else { Err(output.to_string()) }
    });
    eventually(TIMEOUT, "the service answers", || fetch(address).map_err(|reason| format!("{reason:?}")));
}

/// Returns a client that keeps its connection, with a certificate of the authority that issues now.
fn client_of_ann(up: &SteerUp) -> RemoteClient {
    let authority = Authority::open(up.data().path()).expect("the keys are there");
    let identity = Some(authority.client("ann", "system:masters").expect("issued"));
    let authority = authority.certificate().to_owned();
    RemoteClient::new(&RemoteConfig { server: up.url().to_owned(), authority, identity, token: None }).expect("valid")
}

/// Writes a kubeconfig with a certificate of the authority that issues now.
fn kubectl_of_ann(up: &SteerUp, group: &str, kubeconfig: &Path) -> Kubectl {
    let authority = Authority::open(up.data().path()).expect("the keys are there");
    let identity = authority.client("ann", group).expect("issued");
    std::fs::write(kubeconfig, authority.kubeconfig(up.url(), &[], &identity)).expect("written");
    Kubectl::new(&binaries()[0], kubeconfig)
}

#[test]
fn a_step_is_refused_while_something_depends_on_the_old_authority() {
    let up = Backend::Raft.first(&[]);
    let k = up.kubectl();
    let steer = steer(&up);
    steer.fails(&["authority", "switch"], &["run `steer authority add` first"]);
    let agent = Agent::join(&up, "far");
    k.wait_for_output(TIMEOUT, &["get", "nodes"], &["far", " Ready"]);
    let start_agent = agent.crash();
    let _unused = token(&up);
    k.ok(&["create", "serviceaccount", "robot"]);
    let secret = r#"{"apiVersion": "v1", "kind": "Secret", "type": "kubernetes.io/service-account-token",
        "metadata": {"name": "robot", "annotations": {"kubernetes.io/service-account.name": "robot"}}}"#;
    k.ok_with(&["create", "-f", "-"], secret);
    create_local_ingress(&k);

    steer.ok(&["authority", "add"]);
    steer.fails(&["authority", "retire", "--force"], &["run `steer authority switch` first"]);
    steer.fails(&["authority", "switch"], &["node far: has not confirmed", "join token kube-system/"]);
    steer.fails(&["authority", "switch", "--force"], &["node far: has not confirmed"]);
    let join = ["server", "--listen", "127.0.0.1:0", "--join", up.url(), "--token", &server_token(&up), "--data-dir"];
    let data = tempfile::tempdir().expect("a directory");
    steer.fails(&[&join[..], &[data.path().to_str().expect("UTF-8")]].concat(), &["a CA rotation is in progress"]);
    k.ok(&["delete", "secrets", "-n", "kube-system", "--field-selector=type=steersman.io/join-token"]);
    let _agent = start_agent(&up);
    let joining = kubectl_of_ann(&up, JOINING, &data.path().join("joining"));
    joining.fails(&["get", "--raw", "/apis/steersman.io/v1/inheritance"], &["a CA rotation is in progress"]);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let ann = client_of_ann(&up);
    let read_as_ann = || runtime.block_on(ann.get(&Key::cluster(Kind::Namespace, "default")));
    wait_until_ready(&steer, &[""]);

    steer.ok(&["authority", "switch"]);
    read_as_ann().expect("the old certificate still works");
    wait_until_ready(&steer, &["node", "secret"]);
    steer.fails(&["authority", "retire"], &["client ann at 127.0.0.1: used outdated credentials"]);
    kubectl_of_ann(&up, "system:masters", &data.path().join("new")).ok(&["get", "--raw", "/api"]);

    steer.ok(&["authority", "retire"]);
    let refused = read_as_ann().expect_err("its connection is open, and its authority retired");
    assert!(refused.to_string().contains("was retired"), "{refused}");
    joining.fails(&["get", "--raw", "/apis/steersman.io/v1/inheritance"], &[]);
    let new = trusted(&up);
    k.wait_for(TIMEOUT, "secret/robot", r"{.data.ca\.crt}", &STANDARD.encode(&new));
    for namespace in ["default", "kube-system"] {
        let get = ["get", "configmap", "kube-root-ca.crt", "-n", namespace, "-o", r"jsonpath={.data.ca\.crt}"];
        until(TIMEOUT, "the ConfigMap has the new authority", || k.ok(&get).trim() == new.trim(), || k.ok(&get));
    }
    let ingress = || ingress_certificate(&k.ok(&["get", "secrets", "-n", "kube-system", "-o", "json"]));
    let authority = Authority::open(up.data().path()).expect("the keys are there");
    let is_new = || ingress().is_some_and(|certificate| authority.has_issued(&certificate));
    until(TIMEOUT, "the Ingress has a new certificate", is_new, || format!("{:?}", ingress()));
    let _late = Agent::join(&up, "late");
    k.wait_for_output(TIMEOUT, &["get", "nodes"], &["late"]);
}

#[test]
fn servers_of_one_database_replace_their_authority() {
    let backend = Backend::on_postgres("authority");
    let Backend::Database(url, _) = &backend else { unreachable!("it is a database") };
    let first = backend.first(&[]);
    let second = backend.another(&first, &[]);
    for step in ["add", "switch", "retire"] {
        steer(&second).ok(&["authority", step]);
    }
    let second = stop(second, &["--store", url, "--nodes", "0"])();
    assert_eq!(trusted(&second), trusted(&first));
    second.kubectl().ok(&["create", "configmap", "after"]);
}

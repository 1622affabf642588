//! Alerts, ACME and backups of several servers, of which only the first was started with their flags.

use super::TIMEOUT;
use super::backups::repository::Repository;
use super::servers::{Backend, server_token};
use std::ffi::OsString;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::process::Command;
use std::sync::{Arc, mpsc};
use steersman_tests::netns::Hosts;
use steersman_tests::process::Signal;
use steersman_tests::steer::{Options, SteerUp, binary, free_address};
use steersman_tests::wait::{eventually, until};
use tempfile::TempDir;

const TSIG_SECRET: &str = "bm90LWEtc2VjcmV0";
const INGRESS: &str = "---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: shop}, spec: {
  tls: [{hosts: ['*.shop.test'], secretName: shop-tls}],
  rules: [{host: '*.shop.test', http: {paths: [
    {path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}";

/// Stands in for Alertmanager. Returns its address, and the head and the body of each request.
pub(super) fn receiver() -> (SocketAddr, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("bound");
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let head: Vec<String> =
                (&mut reader).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
            let body = std::io::read_to_string(std::io::Read::take(reader, length.unwrap_or(0))).unwrap_or_default();
            let _gone = write!(&stream, "HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n");
            let _test_has_ended = sender.send(head.join("\n") + &body);
        }
    });
    (address, requests)
}

/// One server, which keeps its address and its data over restarts.
struct Server {
    name: &'static str,
    listen: String,
    data: Arc<TempDir>,
    path: OsString,
}

impl Server {
    fn new(name: &'static str, path: OsString) -> Self {
        Server { name, listen: free_address(), data: Arc::new(tempfile::tempdir().expect("a folder")), path }
    }

    fn start(&self, flags: &[String]) -> SteerUp {
        let mut options = Options::with(&["--nodes=0", "--dashboard=off", "--server-name", self.name]);
        options.args.extend_from_slice(flags);
        options.environment = vec![("PATH", self.path.clone())];
        SteerUp::start_with(Options { data: Some(self.data.clone()), listen: Some(self.listen.clone()), ..options })
    }

    fn join(&self, other: &SteerUp) -> SteerUp {
        self.start(&[format!("--join={}", other.url()), format!("--token={}", server_token(other))])
    }
}

/// Runs a command of `steer` against a server, and returns all that it prints.
fn steer(server: &SteerUp, line: &str) -> String {
    let mut command = Command::new(binary());
    let output =
        command.args(line.split(' ')).arg("--kubeconfig").arg(server.kubeconfig()).output().expect("it starts");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Waits until the output of a command has some texts and lacks others, and returns it.
fn wait_for(server: &SteerUp, line: &str, present: &[&str], absent: &[&str]) -> String {
    eventually(TIMEOUT * 2, line, || {
        let output = steer(server, line);
        let fits = present.iter().all(|text| output.contains(text)) && !absent.iter().any(|text| output.contains(text));
        if fits { Ok(output) } else { Err(output) }
    })
}

#[test]
fn alerts_acme_and_backups_go_on_under_another_leader() {
    let repository = Repository::in_directory();
    let (alerts, requests) = receiver();
    // It is no authority, so an order fails with an Event as soon as it connects.
    let authority = TcpListener::bind("127.0.0.1:0").expect("a port");
    let authority_address = authority.local_addr().expect("bound");
    std::thread::spawn(move || authority.incoming().for_each(drop));
    let key = repository.file("tsig");
    std::fs::write(&key, format!("key \"k\" {{ algorithm hmac-sha256; secret \"{TSIG_SECRET}\"; }};"))
        .expect("written");
    let mut flags = vec![
        format!("--findings-webhook=http://ann:se%40same@{alerts}/hidden-path"),
        "--findings-labels=cluster=test".to_owned(),
        "--findings-interval=1".to_owned(),
        format!("--acme-directory=https://{authority_address}/directory"),
        format!("--acme-dns-server={authority_address}"),
        format!("--acme-dns-key-file={}", key.display()),
        "--acme-dns-names=*.shop.test=default".to_owned(),
        "--backup-schedule-cron=@yearly".to_owned(),
    ];
    flags.extend(repository.flags());
    let mut a = Server::new("a", repository.path()).start(&flags);
    assert!(!steer(&a, "get secrets -n kube-system").contains("steersman-setting"), "it has no server to share with");

    let programs = tempfile::tempdir().expect("a folder");
    let b = Server::new("b", repository.path()).join(&a);
    let c = Server::new("c", programs.path().into()).join(&a);
    let lack = ["server c cannot use the setting for backups", "cannot run restic", "Install restic"];
    wait_for(&a, "cluster status", &lack, &[]);
    wait_for(&a, "why", &lack, &["server b"]);
    let restic = std::path::Path::new(&std::env::var_os("STEERSMAN_RESTIC").expect("it is fetched")).join("restic");
    std::os::unix::fs::symlink(restic, programs.path().join("restic")).expect("linked");
    let is_shared = || steer(&b, "cluster status").matches("set by a, in use on a, b, c").count() == 3;
    until(TIMEOUT, "all have the settings", is_shared, || steer(&b, "cluster status"));
    wait_for(&b, "cluster status", &["voters: 3", "schedule @yearly"], &["cannot use"]);
    let public = steer(&b, "get configmaps -A -o json");
    for credential in ["same", "hidden-path", TSIG_SECRET, "not-a-secret"] {
        assert!(!public.contains(credential), "{credential} in {public}");
    }

    a.stop(Signal::TERM);
    b.kubectl().ok_with(&["apply", "-f", "-"], INGRESS);
    let alert = eventually(TIMEOUT * 2, "an alert about the missing Service", || {
        requests.try_iter().find(|request| request.contains("service/web")).ok_or_else(|| steer(&b, "why"))
    });
    for part in ["POST /hidden-path ", "authorization: Basic YW5uOnNlQHNhbWU=", r#""cluster":"test""#] {
        assert!(alert.contains(part), "{part} in {alert}");
    }
    wait_for(&b, "why ingress/shop", &["no certificate for *.shop.test"], &["Create secret"]);
    let saved = steer(&c, "backup repository save");
    assert!(steer(&b, "backup repository list").contains("on-demand"), "{saved}");

    // The settings outlast their server, until their Secret is deleted.
    wait_for(&b, "cluster remove a --force", &["was removed"], &[]);
    wait_for(&b, "cluster status", &["backups: ", "set by a (removed), in use on b, c"], &[]);
    steer(&b, "delete secret steersman-setting-backups -n kube-system");
    wait_for(&b, "cluster status", &["alerts: ", "acme: "], &["backups: "]);
    wait_for(&c, "backup repository list", &["has no backup repository"], &[]);
    let credentials = c.data().path().join("backup-credentials");
    until(TIMEOUT, "the key is deleted", || !credentials.exists(), String::new);
}

#[test]
fn a_restart_changes_or_removes_a_setting() {
    let (alerts, _requests) = receiver();
    let flags = |label: &str| [format!("--findings-webhook=http://{alerts}"), format!("--findings-labels=v={label}")];
    let without_alerts = ["--forget=findings-webhook,findings-labels".to_owned()];
    let [first, second, third] = ["a", "b", "c"].map(|name| Server::new(name, OsString::new()));
    let mut a = first.start(&flags("1"));
    assert!(steer(&a, "cluster status").contains("label v=1\n  set by a, in use on a\n"));
    a.stop(Signal::TERM);
    a = first.start(&without_alerts);
    assert!(!steer(&a, "cluster status").contains("alerts"), "a single server has only its flags");

    let mut b = second.join(&a);
    let c = third.join(&a);
    wait_for(&c, "cluster status", &["voters: 3"], &[]);
    a.stop(Signal::TERM);
    a = first.start(&flags("1"));
    wait_for(&c, "cluster status", &["label v=1\n  set by a, in use on a, b, c"], &[]);

    b.stop(Signal::TERM);
    b = second.start(&flags("2"));
    let differ = "servers a, b have different flags for alerts";
    wait_for(&c, "cluster status", &["label v=2\n  set by b, in use on b, c", differ], &[]);
    wait_for(&c, "why", &[differ], &[]);

    a.stop(Signal::TERM);
    a = first.start(&without_alerts);
    wait_for(&a, "cluster status", &["label v=2\n  set by b, in use on a, b, c"], &[differ]);
    b.stop(Signal::TERM);
    b = second.start(&without_alerts);
    wait_for(&b, "cluster status", &["voters: 3"], &["alerts"]);
}

#[test]
fn servers_with_one_database_share_their_settings() {
    let (alerts, requests) = receiver();
    let backend = Backend::on_postgres("settings");
    let webhook = format!("--findings-webhook=http://{alerts}");
    let mut a = backend.first(&["--dashboard=off", "--server-name=a", &webhook, "--findings-interval=1"]);
    let b = backend.another(&a, &["--dashboard=off", "--server-name=b"]);
    let record = ["get", "configmap", "steersman-settings", "-n", "kube-system", "-o", "jsonpath={.data.servers}"];
    b.kubectl().wait_for_output(TIMEOUT, &record, &[r#""b":{"alerts":{"from":"a""#]);

    a.stop(Signal::TERM);
    b.kubectl().ok_with(&["apply", "-f", "-"], INGRESS);
    eventually(TIMEOUT * 2, "an alert about the missing Service", || {
        requests.try_iter().find(|request| request.contains("service/web")).ok_or_else(|| steer(&b, "why"))
    });
}

#[test]
fn an_apply_tells_an_ordered_certificate_from_a_failed_or_missing_one() {
    // The site needs ports 80 and 443, which the gateway of a parallel test may hold.
    Hosts::new("orders").on(0, apply_with_each_state_of_the_certificate);
}

fn apply_with_each_state_of_the_certificate() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("ingress.yaml");
    std::fs::write(&file, INGRESS.replace("*.", "www.")).expect("written");
    let apply = format!("apply --wait -f {}", file.display());
    let without_acme = SteerUp::start();
    wait_for(&without_acme, &apply, &["FAIL InvalidCertificate"], &["being ordered"]);
    drop(without_acme);

    // It is no authority, so an order fails with an Event as soon as it connects.
    let authority = TcpListener::bind("127.0.0.1:0").expect("a port");
    let directory = format!("--acme-directory=https://{}/directory", authority.local_addr().expect("bound"));
    std::thread::spawn(move || authority.incoming().for_each(drop));
    let up = SteerUp::start_with(Options::with(&["--dashboard=off", &directory]));
    wait_for(&up, &apply, &["FAIL CertificateFailed: no certificate for www.shop.test"], &["InvalidCertificate"]);
    let before_any_result = eventually(TIMEOUT * 2, "an order without an Event", || {
        steer(&up, "delete events --all");
        let output = steer(&up, &apply);
        if output.contains("the certificate for www.shop.test is being ordered") { Ok(output) } else { Err(output) }
    });
    assert!(!before_any_result.contains("InvalidCertificate"), "{before_any_result}");
}

//! `steer environment` over SSH, from a bare server to a rebuilt one.

mod machine;

use crate::catalog::{buildkit, busybox};
use crate::registry::Registry;
use crate::{TIMEOUT, has};
use machine::Machine;
use std::path::Path;
use steersman_tests::firewalls::Ufw;
use steersman_tests::netns::{Lan, ip};
use steersman_tests::process::write_script;
use steersman_tests::steer::binary;
use steersman_tests::wait::eventually;
use tempfile::TempDir;

const SERVER: &str = "10.214.8.2";
const NODE: &str = "10.214.8.3";
const REPLACEMENT: &str = "10.214.8.4";
const COMPOSE_FILE: &str = r#"name: shop
services:
  web:
    build: .
    command: httpd -f -h /site
    stop_grace_period: 0s
    volumes: ["data:/site/data"]
    x-steersman: {host: shop.example.com, port: 80}
volumes:
  data:
"#;

const CREATE_CERTIFICATE: &str = r#"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=shop -days 90 \
    -addext subjectAltName=DNS:shop.example.com -keyout site.key -out site.crt
echo "{apiVersion: v1, kind: Secret, metadata: {name: web-tls}, type: kubernetes.io/tls,
    data: {tls.crt: $(base64 -w0 site.crt), tls.key: $(base64 -w0 site.key)}}" > secret.yaml
cd shop; steer apply -e production -f ../secret.yaml"#;

struct Laptop(Machine);

impl Laptop {
    fn steer(&self, line: &str) -> Result<String, String> {
        self.0.run(&format!("cd shop; steer {line}"))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        self.steer(line).unwrap_or_else(|output| panic!("`steer {line}` failed:\n{output}"))
    }

    fn set_dns_record(&self, address: &str) {
        self.0.ok(&format!("echo {address} shop.example.com > /etc/hosts"));
    }

    #[track_caller]
    fn wait_for_page(&self, path: &str, text: &str) {
        let script = format!("curl -sS --max-time 5 --cacert site.crt https://shop.example.com/{path}");
        eventually(TIMEOUT, text, || {
            self.0.run(&script).and_then(|page| if page == text { Ok(()) } else { Err(page) })
        });
    }

    #[track_caller]
    fn check_api_is_private(&self, server: &str) {
        assert!(self.0.run(&format!("curl -sSk --max-time 30 https://{server}:6443/version")).is_err());
    }
}

/// Returns a shared directory, a laptop with the project, and three bare machines whose services get some variables.
fn boot(lan: &Lan, name: &str, variables: &str) -> (TempDir, Laptop, [Machine; 3]) {
    let shared = tempfile::tempdir().unwrap();
    let systemctl = include_str!("provisioning/systemctl.sh").replace("@ENVIRONMENT@", variables);
    write_script(&shared.path().join("systemctl"), &systemctl);
    let hostname = format!("{}-{name}", std::process::id());
    let [laptop, machines @ ..] = [0, 1, 2, 3].map(|host| Machine::boot(lan, host, &hostname, shared.path()));
    laptop.ok(&format!("install {} /usr/local/bin/steer", binary().display()));
    laptop.ok(&format!("mkdir shop; echo '{COMPOSE_FILE}' > shop/compose.yaml"));
    laptop.ok(r"printf 'FROM busybox:1\nRUN mkdir /site && echo Tea > /site/index.html' > shop/Dockerfile");
    (shared, Laptop(laptop), machines)
}

fn cut_power(lan: &Lan, server: Machine) {
    drop(server);
    lan.on(1, || ip(&["link", "set", "lan", "down"]));
    // Otherwise, each connection would wait for its timeout.
    lan.on(0, || ip(&["route", "add", "unreachable", SERVER]));
}

fn check_init(lan: &Lan, laptop: &Laptop, server: &Machine, shared: &Path) {
    let init = format!(
        "environment init production root@{SERVER} --acme-directory off --backup-repository {}/backups",
        shared.display()
    );
    has(&laptop.ok(&format!("{init} --dry-run")), "by copying this program");
    server.ok("test ! -e /usr/local/bin/steer && test ! -e /etc/steersman");
    let ufw = lan.on(1, || Ufw::enable(&[22, 80]));
    has(&laptop.steer(&init).unwrap_err(), "allow incoming TCP port 443");
    lan.on(1, || ufw.iptables("-P INPUT ACCEPT"));
    let process = server.ok("systemctl show steersman");
    has(&laptop.ok(&init), "environment production is ready");
    assert_eq!(server.ok("systemctl show steersman"), process);
    assert_eq!(laptop.0.ok("stat -c %a .config/steersman/recovery/*"), "600");
    laptop.check_api_is_private(SERVER);
}

fn check_deploy(laptop: &Laptop) {
    let deploy = "deploy -e production --observe 1s";
    laptop.set_dns_record(NODE);
    has(&laptop.steer(deploy).unwrap_err(), &format!("change it to {SERVER}"));
    laptop.set_dns_record(SERVER);
    laptop.0.ok(CREATE_CERTIFICATE);
    has(&laptop.ok(deploy), "with the built-in builder");
    laptop.wait_for_page("", "Tea");
    laptop.ok("compose -e production exec -T web sh -c 'echo 12 > /site/data/stock'");
}

fn check_add_node_and_upgrade(laptop: &Laptop) {
    let containers = "get pods -e production -o yaml | grep -e containerID -e startedAt";
    let before = laptop.ok(containers);
    has(&laptop.ok(&format!("environment add-node production ada@{NODE}")), "-debian-2");
    laptop.check_api_is_private(SERVER);
    let request = "wget -O- http://$KUBERNETES_SERVICE_HOST:$KUBERNETES_SERVICE_PORT 2>&1 || true";
    has(&laptop.ok(&format!("compose -e production exec -T web sh -c '{request}'")), "HTTP/1");
    assert!(!laptop.ok("environment upgrade production").contains("install"));
    laptop.0.ok("echo another build >> /usr/local/bin/steer");
    let output = laptop.ok("environment upgrade production");
    assert_eq!(output.matches("] install steer").count(), 2, "{output}");
    assert_eq!(laptop.ok(containers), before);
}

#[test]
#[ignore = "needs root"]
fn a_server_is_set_up_extended_upgraded_and_rebuilt_over_ssh() {
    let lan = Lan::new("ssh", 4);
    let registry = lan.on(0, || Registry::start_on("10.214.8.1", None));
    registry.push("library/busybox:1", &busybox());
    registry.push("library/buildkit:1", &buildkit());
    // BuildKit needs the media type of the index that a tag points to.
    registry.filter(|_, response| response.header("Content-Type: application/vnd.oci.image.index.v1+json"));
    let variables = format!("STEERSMAN_REGISTRY_MIRROR=http://{} STEERSMAN_BUILDER_IMAGE=buildkit:1", registry.host());
    let (shared, laptop, [server, _node, _replacement]) = boot(&lan, "debian", &variables);

    check_init(&lan, &laptop, &server, shared.path());
    check_deploy(&laptop);
    check_add_node_and_upgrade(&laptop);

    let rebuild = format!("environment rebuild production root@{REPLACEMENT}");
    has(&laptop.steer(&rebuild).unwrap_err(), "still has a cluster");
    server.ok("steer backup repository save");
    cut_power(&lan, server);
    has(&laptop.ok(&rebuild), &format!("point your DNS records at {REPLACEMENT}"));
    laptop.set_dns_record(REPLACEMENT);
    laptop.wait_for_page("data/stock", "12");
    assert_eq!(laptop.ok("get nodes -e production").matches(" Ready ").count(), 2);
    // The build cache is not in the backup.
    laptop.ok("compose -e production build");
}

#[test]
#[ignore = "needs root"]
fn commands_fail_over_to_an_added_server() {
    let lan = Lan::new("ssh-servers", 4);
    let (_shared, laptop, [first, _second, _third]) = boot(&lan, "voter", "");
    laptop.ok(&format!("environment init production root@{SERVER} --acme-directory off"));
    for address in [NODE, REPLACEMENT] {
        laptop.ok(&format!("environment add-server production root@{address}"));
    }
    laptop.check_api_is_private(REPLACEMENT);
    laptop.ok(&format!("environment init staging root@{NODE}"));
    cut_power(&lan, first);
    eventually(TIMEOUT, "another server is the leader", || laptop.steer("access grant ann --role view -e production"));
    eventually(TIMEOUT, "the other environment fails over", || laptop.steer("get pods -e staging"));
    has(&laptop.steer("environment upgrade production").unwrap_err(), "needs every machine");
}

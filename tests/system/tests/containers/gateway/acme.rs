//! Certificates from Pebble, the test server of Let's Encrypt, with BIND for DNS-01.

use super::{certificate, curl, curl_until, ingress, with_tls};
use crate::{TIMEOUT, apply};
use serde_json::{Value, json};
use std::path::Path;
use std::process::Command;
use steersman_tests::kubectl::{Kubectl, Running};
use steersman_tests::manifests::Web;
use steersman_tests::netns::Hosts;
use steersman_tests::process::write_script;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::unpacked::{program, set_library_path};
use steersman_tests::wait::until;
use tempfile::TempDir;

/// A name that the DNS server of the cluster resolves to the gateway.
const HOST: &str = "steersman-ingress.kube-system.svc.cluster.local";
/// The address of BIND.
const NAME_SERVER: &str = "127.0.0.1:5300";
const TSIG_KEY: &str =
    r#"key "acme" { algorithm hmac-sha256; secret "c2VzYW1lIHNlc2FtZSBzZXNhbWUgc2VzYW1lIHNlc2E="; };"#;
/// The HMAC key of the external account `customer`.
const EXTERNAL_KEY: &str = "b3BlbiBvcGVuIG9wZW4gb3BlbiBvcGVuIG9wZW4gb3A";

/// The files of the servers around a cluster.
struct Servers {
    dir: TempDir,
    /// The paths of the certificate with which Pebble serves, and of its key.
    identity: [String; 2],
}

fn write(dir: &TempDir, name: &str, text: &str) -> String {
    let path = dir.path().join(name);
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

impl Servers {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let [chain, key] = certificate("localhost", 2999);
        let identity = [write(&dir, "pebble.crt", &chain), write(&dir, "pebble.key", &key)];
        Servers { dir, identity }
    }

    fn cluster(&self, more: &[&str]) -> SteerUp {
        let args = ["--dashboard=off", "--acme-directory=https://localhost:14000/dir"];
        let mut options = Options::with(&[args.as_slice(), more].concat());
        options.environment.push(("SSL_CERT_FILE", self.identity[0].clone().into()));
        SteerUp::start_with(options)
    }

    /// Starts Pebble, which reuses each valid authorization. Returns it, and the file with its root certificate.
    fn pebble(&self, resolver: &str, mut settings: Value) -> (Running, String) {
        let [own, key] = &self.identity;
        let common = json!({"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
            "certificate": own, "privateKey": key, "httpPort": 80, "tlsPort": 443});
        settings.as_object_mut().unwrap().extend(common.as_object().unwrap().clone());
        let settings = write(&self.dir, "pebble.json", &json!({"pebble": settings}).to_string());
        let mut pebble = program("STEERSMAN_PEBBLE", "pebble");
        pebble.args(["-config", &settings, "-dnsserver", resolver]);
        pebble.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0"), ("PEBBLE_AUTHZREUSE", "100")]);
        let pebble = Running::start(pebble);
        let root = curl_until(&["--cacert", own, "https://localhost:15000/roots/0"], "END CERTIFICATE");
        (pebble, write(&self.dir, "root.crt", &root[root.find("-----BEGIN").unwrap()..]))
    }

    /// Starts BIND with the zone `shop.test`, which [`TSIG_KEY`] may update, and `closed.test`, which it may not.
    fn bind(&self) -> Running {
        let zone = "$TTL 60\n@ SOA ns admin 1 60 60 60 60\n@ NS ns\nns A 127.0.0.1\n_acme-challenge.alias CNAME ns\n";
        write(&self.dir, "shop.zone", zone);
        write(&self.dir, "closed.zone", zone);
        let settings = format!(
            r#"{TSIG_KEY}
            options {{ directory "{dir}"; pid-file none; session-keyfile none; recursion no; notify no;
                dnssec-validation no; listen-on port 5300 {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; }};
            controls {{ }};
            zone "shop.test" {{ type primary; file "shop.zone"; update-policy {{ grant acme zonesub TXT; }}; }};
            zone "closed.test" {{ type primary; file "closed.zone"; }};"#,
            dir = self.dir.path().display()
        );
        let root = std::env::var_os("STEERSMAN_BIND").expect("STEERSMAN_BIND is set by `cargo xtask test --all`");
        let settings = write(&self.dir, "named.conf", &settings);
        // It logs to standard error, and `Running` shows only standard output.
        let mut named = Command::new("sh");
        named
            .args(["-c", r#"exec "$0" -g -n 1 -c "$1" 2>&1"#])
            .arg(Path::new(&root).join("usr/sbin/named"))
            .arg(settings);
        set_library_path(&mut named, Path::new(&root));
        let named = Running::start(named);
        named.wait_for_output(TIMEOUT, " running\n");
        named
    }
}

/// Returns an Ingress for a host name, with TLS for these names in a Secret that is named like the Ingress.
fn secured(name: &str, host: &str, names: &[&str]) -> Value {
    let mut ingress = with_tls(ingress(name, &format!("{host}/"), "web", &[]), name);
    ingress["spec"]["tls"][0]["hosts"] = json!(names);
    ingress
}

#[track_caller]
fn wait_for_event(k: &Kubectl, ingress: &str, parts: &[&str]) {
    k.wait_for_output(TIMEOUT, &["get", "events", &format!("--field-selector=involvedObject.name={ingress}")], parts);
}

#[test]
#[ignore = "needs root"]
fn a_certificate_is_ordered_served_and_renewed() {
    Hosts::new("gateway-acme").on(0, || {
        let servers = Servers::new();
        let up = servers.cluster(&[]);
        let k = up.kubectl();
        let dns = ["get", "service", "kube-dns", "-n", "kube-system", "-o", "jsonpath={.spec.clusterIP}:53"];
        let dns = k.wait_for_output(TIMEOUT, &dns, &["127."]);
        let (_pebble, root) = servers.pebble(&dns, json!({"certificateValidityPeriod": 15}));

        k.ok_with(&["apply", "-f", "-"], &Web::named("web").yaml());
        // The second failed validation would be followed by a long wait, so the gateway must listen before the first.
        apply(&k, &[ingress("shop", &format!("{HOST}/"), "web", &[])]);
        curl_until(&["-H", &format!("host: {HOST}"), "127.0.0.1"], "HTTP/1.1 200");
        apply(&k, &[secured("shop", HOST, &[]), secured("lost", "lost.default.svc.cluster.local", &[])]);
        let resolve = format!("{HOST}:443:127.0.0.1");
        let request = ["-v", "--cacert", &root, "--resolve", &resolve, &format!("https://{HOST}")];
        let end = |response: String| response.lines().find(|line| line.contains("expire date")).map(str::to_owned);
        let first = end(curl_until(&request, "HTTP/2 200"));
        let is_renewed =
            || Some(curl(&request)).filter(|it| it.contains("HTTP/2 200")).is_some_and(|it| end(it) != first);
        until(TIMEOUT, "another certificate", is_renewed, || curl(&request));
        wait_for_event(
            &k,
            "lost",
            &["CertificateFailed", "the hostname must point to a node that is reachable on port 80"],
        );
        let counts = ["get", "events", "--field-selector=reason=CertificateIssued", "-o", "jsonpath={.items[*].count}"];
        let is_one_event = || k.ok(&counts).trim().parse::<u32>().is_ok_and(|count| count > 1);
        until(TIMEOUT, "one Event for both certificates", is_one_event, || k.ok(&counts));
        let challenge = curl(&["-H", "host: other.example", "127.0.0.1/.well-known/acme-challenge/a"]);
        assert!(challenge.contains("HTTP/1.1 404"), "{challenge}");
    });
}

#[test]
#[ignore = "needs root"]
fn a_wildcard_is_proved_by_dynamic_updates_for_an_external_account() {
    Hosts::new("gateway-dns01").on(0, || {
        let servers = Servers::new();
        let bind = servers.bind();
        let binding =
            json!({"externalAccountBindingRequired": true, "externalAccountMACKeys": {"customer": EXTERNAL_KEY}});
        let (_pebble, root) = servers.pebble(NAME_SERVER, binding);
        let up = servers.cluster(&[
            "--acme-eab-key-id=customer",
            &format!("--acme-eab-key-file={}", write(&servers.dir, "eab", EXTERNAL_KEY)),
            "--acme-dns-names=*.shop.test=default,shop.test=default,*.closed.test=default",
            &format!("--acme-dns-server={NAME_SERVER}"),
            &format!("--acme-dns-key-file={}", write(&servers.dir, "tsig", TSIG_KEY)),
            "--acme-dns-wait=0",
        ]);
        let k = up.kubectl();
        // The wildcard and its domain need two values at one name.
        let shop = secured("shop", "www.shop.test", &["*.shop.test", "shop.test"]);
        apply(&k, &[shop, secured("closed", "www.closed.test", &[]), secured("alias", "alias.shop.test", &[])]);
        wait_for_event(&k, "shop", &["has a new certificate for *.shop.test, shop.test"]);
        let request = ["-v", "--cacert", &root, "--resolve", "www.shop.test:443:127.0.0.1", "https://www.shop.test"];
        curl_until(&request, "matched cert's \"*.shop.test\"");
        let are_removed = || bind.stdout().matches("deleting an RR at _acme-challenge.shop.test TXT").count() == 2;
        until(TIMEOUT, "both values are removed", are_removed, || bind.stdout());

        wait_for_event(&k, "closed", &["responded with REFUSED for _acme-challenge.www.closed.test."]);
        wait_for_event(&k, "alias", &["_acme-challenge.alias.shop.test. is a CNAME"]);
        let shown = k.ok(&["get", "events", "-o", "yaml"]) + &up.output();
        assert!(!shown.contains("c2VzYW1l") && !shown.contains(EXTERNAL_KEY), "{shown}");
    });
}

#[test]
#[ignore = "needs root"]
fn a_program_writes_the_records_and_no_other_namespace_gets_the_proof() {
    Hosts::new("gateway-dns-program").on(0, || {
        let servers = Servers::new();
        // This name server of Pebble takes its records over HTTP, and gives no name an address.
        let mut names = program("STEERSMAN_PEBBLE", "pebble-challtestsrv");
        names.args(["-dns01", NAME_SERVER, "-management", "127.0.0.1:8055"]);
        names.args(["-defaultIPv4=", "-defaultIPv6=", "-http01=", "-https01=", "-tlsalpn01="]);
        let _names = Running::start(names);
        curl_until(&["127.0.0.1:8055"], "404");
        let (_pebble, _) = servers.pebble(NAME_SERVER, json!({}));

        let log = servers.dir.path().join("log");
        let script = servers.dir.path().join("dns.sh");
        // The script waits until the test has added the record, or has ended.
        let text = format!(
            "#!/bin/sh\necho \"$@\" >> {0}\nwhile [ -e {0} ] && [ ! -e {0}.done ]; do sleep 0.05; done\n",
            log.display()
        );
        write_script(&script, &text);
        let flag = format!("--acme-dns-program={}", script.display());
        let up = servers.cluster(&[&flag, "--acme-dns-names=a.shop.test=default", "--acme-dns-wait=0"]);
        let k = up.kubectl();
        apply(&k, &[secured("shop", "a.shop.test", &[])]);
        let calls = || std::fs::read_to_string(&log).unwrap_or_default();
        until(TIMEOUT, "the program is called", || calls().ends_with('\n'), calls);
        let value = calls().strip_prefix("present _acme-challenge.a.shop.test. ").unwrap().trim().to_owned();
        let record = json!({"host": "_acme-challenge.a.shop.test.", "value": value}).to_string();
        curl_until(&["-d", &record, "127.0.0.1:8055/set-txt"], "200 OK");
        write(&servers.dir, "log.done", "");
        wait_for_event(&k, "shop", &["has a new certificate for a.shop.test"]);
        assert!(calls().ends_with(&format!("cleanup _acme-challenge.a.shop.test. {value}\n")), "{}", calls());

        // The authorization of the shared account is still valid when another namespace takes the name.
        k.ok(&["delete", "ingress", "shop"]);
        let other = k.in_new_namespace("other");
        apply(&other, &[secured("shop", "a.shop.test", &[])]);
        wait_for_event(
            &other,
            "shop",
            &["CertificateFailed", "the hostname must point to a node that is reachable on port 80"],
        );
        other.fails(&["get", "secret", "shop"], &["not found"]);
    });
}

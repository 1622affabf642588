//! Certificates from Pebble, the test server of Let's Encrypt.

use super::{certificate, curl, curl_until, ingress, with_tls};
use crate::{TIMEOUT, apply};
use serde_json::json;
use steersman_tests::kubectl::Running;
use steersman_tests::manifests::Web;
use steersman_tests::netns::Hosts;
use steersman_tests::steer::{Options, SteerUp};
use steersman_tests::unpacked::program;
use steersman_tests::wait::until;

/// A name that the DNS server of the cluster resolves to the gateway.
const HOST: &str = "steersman-ingress.kube-system.svc.cluster.local";

#[test]
#[ignore = "needs root"]
fn a_certificate_is_ordered_served_and_renewed() {
    Hosts::new("gateway-acme").on(0, || {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str, text: &str| {
            std::fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name).to_str().unwrap().to_owned()
        };
        let [chain, key] = certificate("localhost", 2999);
        let own = file("pebble.crt", &chain);
        let mut options = Options::with(&["--dashboard=off", "--acme-directory=https://localhost:14000/dir"]);
        options.environment.push(("SSL_CERT_FILE", own.clone().into()));
        let up = SteerUp::start_with(options);
        let k = up.kubectl();
        let dns = ["get", "service", "kube-dns", "-n", "kube-system", "-o", "jsonpath={.spec.clusterIP}:53"];
        let dns = k.wait_for_output(TIMEOUT, &dns, &["127."]);
        let settings = json!({"pebble": {"listenAddress": "127.0.0.1:14000", "managementListenAddress": "127.0.0.1:15000",
            "certificate": own, "privateKey": file("pebble.key", &key), "httpPort": 80, "tlsPort": 443,
            "certificateValidityPeriod": 15}});
        let mut pebble = program("STEERSMAN_PEBBLE", "pebble");
        pebble.args(["-config", &file("pebble.json", &settings.to_string()), "-dnsserver", &dns]);
        pebble.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "0")]);
        let _pebble = Running::start(pebble);
        let root = curl_until(&["--cacert", &own, "https://localhost:15000/roots/0"], "END CERTIFICATE");
        let root = file("root.crt", &root[root.find("-----BEGIN").unwrap()..]);

        k.ok_with(&["apply", "-f", "-"], &Web::named("web").yaml());
        let secure = |name: &str, host: &str| with_tls(ingress(name, &format!("{host}/"), "web", &[]), name);
        apply(&k, &[secure("shop", HOST), secure("lost", "lost.default.svc.cluster.local")]);
        let resolve = format!("{HOST}:443:127.0.0.1");
        let request = ["-v", "--cacert", &root, "--resolve", &resolve, &format!("https://{HOST}")];
        let end = |response: String| response.lines().find(|line| line.contains("expire date")).map(str::to_owned);
        let first = end(curl_until(&request, "HTTP/2 200"));
        let is_renewed = || Some(curl(&request)).filter(|it| it.contains("HTTP/2 200")).is_some_and(|it| end(it) != first);
        until(TIMEOUT, "another certificate", is_renewed, || curl(&request));
        let events = ["get", "events", "--field-selector=involvedObject.name=lost"];
        k.wait_for_output(TIMEOUT, &events, &["CertificateFailed", "the name must lead to port 80 of a node"]);
        let challenge = curl(&["-H", "host: other.example", "127.0.0.1/.well-known/acme-challenge/a"]);
        assert!(challenge.contains("HTTP/1.1 404"), "{challenge}");
    });
}

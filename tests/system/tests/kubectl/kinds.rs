//! The kinds that charts carry, with kubectl and with `steer`.

use crate::{TIMEOUT, each, has};
use std::process::Command;
use steersman_tests::steer::{Options, SteerUp, binary};
use steersman_tests::tree;
use steersman_tests::wait::until;

const ROLE: &str = "apiVersion: rbac.authorization.k8s.io/v1\nkind: Role\nmetadata: {name: a, labels: {set: a}}\n";
const INGRESS: &str = "apiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: a, labels: {set: a}}
spec: {ingressClassName: other, rules: [{host: a.example}], tls: [{secretName: a}]}\n";
const CONTROLLER: &str = "apiVersion: v1\nkind: ReplicationController\nmetadata: {name: a, labels: {set: a}}
spec: {replicas: 0, template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, command: [sleep, '600']}]}}}\n";

#[test]
fn apply_prunes_with_its_default_list_of_kinds() {
    each("default-prune", |k| {
        let args = ["apply", "--prune", "--selector=set=a", "--filename", "-"];
        let applied = k.run_with(&args, &[ROLE, INGRESS, CONTROLLER].join("---\n"), &[]);
        assert!(applied.stdout.matches("/a created").count() == 3 && !applied.stderr.contains("Warning"), "{applied}");
        has(&k.ok(&["get", "ing"]), "80, 443");
        k.ok(&["scale", "rc/a", "--replicas=1"]);
        k.wait_for(TIMEOUT, "rc/a", "{.status.readyReplicas}", "1");
        has(&k.ok(&["get", "rc", "--field-selector=status.replicas=1", "--output=wide"]), "a=b");
        // The lists of older versions have beta kinds that Kubernetes has removed.
        if k.minor() < 25 {
            return;
        }
        let pruned = k.ok_with(&args, ROLE);
        has(&pruned, "replicationcontroller/a pruned");
        has(&pruned, "ingress.networking.k8s.io/a pruned");
    });
}

#[test]
fn steer_applies_shows_and_deletes_the_output_of_a_chart() {
    let chart = tree::root().join("tests/system/tests/kubectl/rendered_chart.yaml");
    let chart = chart.to_str().expect("UTF-8");
    let args = ["--nodes", "0", "--simulated-nodes", "1", "--default-runtime", "simulated", "--wait", "-f", chart];
    let up = SteerUp::start_with(Options::with(&args));
    until(TIMEOUT, "the chart runs", || up.output().contains("all ready"), || up.output());
    assert!(!up.output().contains("rejected"), "{}", up.output());
    let steer = |args: &[&str]| {
        let output = Command::new(binary()).args(args).env("KUBECONFIG", up.kubeconfig()).output().expect("it starts");
        assert!(output.status.success(), "{args:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    let again = steer(&["apply", "-f", chart]);
    assert!(again.lines().all(|line| line.ends_with(" unchanged")), "{again}");
    has(&steer(&["get", "coupons"]), "PERCENT");
    has(&steer(&["get", "clusterrolebinding", "shop:reader"]), "ClusterRole/shop:reader");
    has(&steer(&["describe", "coupon", "spring"]), "spring");
    let nodes = tree::root().join("docs/examples/simulate/nodes.yaml");
    has(&steer(&["simulate", "-f", chart, "--nodes", nodes.to_str().expect("UTF-8")]), "shop");
    assert_eq!(steer(&["delete", "-f", chart]).lines().count(), again.lines().count());
}

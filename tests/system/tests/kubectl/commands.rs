//! Runs every command of kubectl once, and generates their list in `docs/support.md`.

use crate::{TIMEOUT, has};
use std::collections::BTreeSet;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::SteerUp;
use steersman_tests::support_page::check_table;

const POD: &str = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": {"terminationGracePeriodSeconds": 0,
    "containers": [{"name": "main", "image": "none", "command": ["sh", "-c", "while echo tick; do sleep 0.2; done"]}]}}"#;

/// Commands that do not call the server.
const LOCAL: [&str; 7] = ["alpha", "completion", "config", "kuberc", "kustomize", "options", "plugin"];

/// Commands that run until they are interrupted.
const ENDLESS: [&str; 3] = ["attach", "port-forward", "proxy"];

/// Read-only commands whose data arrives a moment after a write: Events, ReplicaSets and usage.
const DELAYED: [&str; 4] = ["describe", "events", "rollout", "top"];

/// Commands that do not work with kubectl 1.20, and why.
const NOT_IN_OLD: [(&str, &str); 2] =
    [("debug", "uses an API that Kubernetes has removed"), ("events", "has no such command")];

/// Command lines in order, each with a part of its output. [`POD`] is their input.
const SCRIPT: &str = "\
version → Server Version
api-versions → apps/v1
api-resources → deployments
cluster-info → is running at
explain pod.spec.containers → image
auth can-i create pods → yes
apply -f - → pod/p created
wait pod/p --for=condition=Ready --timeout=30s → condition met
diff -f - →
get pods → Running
describe pod p → Started
events --for pod/p → Scheduled
attach p → tick
logs p → tick
exec p -- echo inside → inside
cp p:/etc/passwd DIR/copy →
port-forward p :80 → Forwarding from
proxy --port=0 → Starting to serve
debug p --image=none --container=debugger --profile=baseline -- true →
label pod p a=b → labeled
annotate pod p a=b → annotated
edit pod p → edited
run other --image=none --command -- true → created
create deployment d --image=none --replicas=0 → created
set env deployment/d A=b → updated
patch deployment d -p {\"spec\":{\"minReadySeconds\":1}} → patched
scale deployment d --replicas=0 → scaled
rollout history deployment/d → REVISION
autoscale deployment d --max=2 → autoscaled
expose deployment d --port=80 → exposed
top nodes → CPU
certificate approve jane → approved
replace --force -f - → replaced
delete pods --all → deleted
taint nodes --all a=b:NoSchedule → tainted
cordon NODE → cordoned
drain NODE → drained
uncordon NODE → uncordoned";

fn run(k: &Kubectl, args: &[&str], expected: &str) {
    if ENDLESS.contains(&args[0]) {
        return k.start(args).wait_for_output(TIMEOUT, expected);
    }
    if DELAYED.contains(&args[0]) {
        let has_output = || k.run(args).stdout.contains(expected);
        steersman_tests::wait::until(TIMEOUT, expected, has_output, || k.run(args).to_string());
    }
    let output = k.run_with(args, POD, &[("KUBE_EDITOR", "sed -i /a:.b$/s/b$/c/")]);
    assert!(output.status == Some(0), "{output}");
    has(&output.stdout, expected);
}

#[test]
fn every_command_works_as_the_support_page_says() {
    use base64::Engine as _;
    let lines = || SCRIPT.lines().map(|line| line.split_once(" →").expect("a command and its output"));
    let names: BTreeSet<&str> = lines().filter_map(|(line, _)| line.split(' ').next()).collect();
    for at in 0..steersman_tests::kubectl::binaries().len() {
        let steer = SteerUp::start();
        let k = &steer.kubectls()[at];
        let help = k.ok(&["--help"]);
        let listed = help.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
        for name in listed.filter(|name| !["", "kubectl"].contains(name) && !LOCAL.contains(name)) {
            assert!(names.contains(name), "the script lacks `kubectl {name}`");
        }
        let request = base64::engine::general_purpose::STANDARD.encode(include_str!("../../../tests/wire/jane.csr"));
        let spec = format!("{{request: {request}, signerName: example.com/signer, usages: [client auth]}}");
        let kind = "apiVersion: certificates.k8s.io/v1\nkind: CertificateSigningRequest";
        crate::apply(k, &format!("{kind}\nmetadata: {{name: jane}}\nspec: {spec}"));
        let node = k.ok(&["get", "nodes", "-o", "jsonpath={.items[0].metadata.name}"]);
        let dir = steer.data();
        for (line, expected) in lines() {
            let line = line.replace("NODE", &node).replace("DIR", &dir.path().to_string_lossy());
            let args: Vec<&str> = line.split(' ').collect();
            if k.minor() > 20 || NOT_IN_OLD.iter().all(|(name, _)| *name != args[0]) {
                run(k, &args, expected.trim());
            }
        }
    }
    let everywhere = names.iter().filter(|name| NOT_IN_OLD.iter().all(|(other, _)| other != *name));
    let everywhere: Vec<String> = everywhere.map(|name| format!("`{name}`")).collect();
    let mut text = format!("These commands work with every tested version: {}.\n\n", everywhere.join(", "));
    text.extend(NOT_IN_OLD.map(|(name, reason)| format!("- `{name}` does not work with 1.20, which {reason}.\n")));
    check_table("commands", &text);
}

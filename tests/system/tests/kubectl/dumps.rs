//! `steer why` and `steer simulate` on the files that kubectl and the collectors of support bundles write.

use crate::{TIMEOUT, has};
use serde_json::{Value, json};
use std::process::Command;
use steersman_tests::kubectl::{Output, Running};
use steersman_tests::steer::binary;

struct Bundle(tempfile::TempDir);

impl Bundle {
    fn new() -> Self {
        Bundle(tempfile::tempdir().expect("a directory"))
    }

    fn write(&self, name: &str, content: impl ToString) {
        std::fs::write(self.0.path().join(name), content.to_string()).expect("written");
    }

    fn steer(&self, line: &str) -> Output {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).current_dir(&self.0);
        Running::start(command).finish(TIMEOUT)
    }
}

fn failed(api_version: &str, kind: &str) -> Value {
    let condition = json!({"type": "Ready", "status": "False", "reason": "Failed", "message": "no licence",
        "lastTransitionTime": "2026-01-01T10:00:00Z"});
    json!({"apiVersion": api_version, "kind": kind, "status": {"conditions": [condition]},
        "metadata": {"name": "a", "namespace": "shop", "creationTimestamp": "2026-01-01T09:00:00Z"}})
}

#[test]
fn custom_objects_are_examined_without_their_definitions() {
    let bundle = Bundle::new();
    let mut policy = failed("example.com/v1", "Policy");
    bundle.write("a.json", &policy);
    bundle.write(
        "definition.json",
        json!({"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {"name": "rules.example.com"},
        "spec": {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Policy", "plural": "rules"}}}),
    );
    policy["metadata"] = json!({"name": "global"});
    bundle.write("global.json", policy);
    for flags in
        ["a.json", "a.json -n shop", "a.json policies/a --exit-code", "a.json -f definition.json", "global.json"]
    {
        let output = bundle.steer(&format!("why -f {flags}"));
        assert!(output.status == Some(1) && output.stdout.contains("no licence"), "{output}");
    }
}

#[test]
fn files_without_objects_are_skipped_and_counted() {
    let bundle = Bundle::new();
    bundle.write("version.json", json!({"major": "1"}));
    has(&bundle.steer("why -f .").stderr, "error: ./version.json has no kind");
    bundle.write("errors.json", json!(["forbidden"]));
    bundle.write("cut.json", r#"{"items": ["#);
    bundle.write("old.json", json!({"Items": [{"name": "a", "Spec": {}}]}));
    bundle.write("empty.json", json!({"apiVersion": "v1", "kind": "PodList", "items": null}));
    let items = json!([failed("example.com/v1", "Widget")]);
    for list in [json!({"items": items}), json!({"Items": items}), items] {
        bundle.write("widgets.json", list);
        let output = bundle.steer("why -f .");
        assert!(output.stdout.contains("no licence") && output.stderr.contains("skipped 4 files"), "{output}");
        has(&output.stderr, "cut.json is malformed");
    }
    has(&bundle.steer("why -f widgets.json -f cut.json").stderr, "error: cut.json is malformed");
}

#[test]
fn unknown_kinds_are_not_taken_for_healthy() {
    let bundle = Bundle::new();
    for (object, message) in [
        (json!({"apiVersion": "v1", "kind": "LIST", "items": [failed("v1", "Pod")]}), "use List"),
        (json!({"apiVersion": "v1", "kind": "Status", "code": 403}), "no objects of a known kind were found"),
        (failed("v1", "Pods"), "use Pod"),
        (failed("networking.k8s.io/v1", "INGRESS."), "use Ingress"),
        (failed("app/v1", "Deployment"), "no objects of a known kind were found, only Deployment of app/v1"),
    ] {
        bundle.write("a.json", object);
        let output = bundle.steer("why -f a.json");
        assert!(output.status == Some(1) && output.stderr.contains(message), "{output}");
    }
    bundle.write("b.json", failed("example.com/v1", "Widget"));
    has(&bundle.steer("why -f .").stderr, "not checked: Deployment of app/v1");
}

const WEB: &str = "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: [{name: main, image: web}]}}";

#[test]
fn a_simulation_takes_its_nodes_from_any_form_of_a_dump() {
    let bundle = Bundle::new();
    let node = json!({"metadata": {"name": "worker", "resourceVersion": "7"}, "status": {"allocatable": {"cpu": "4", "memory": "8Gi"}}});
    let nodes = json!({"apiVersion": "v1", "kind": "NodeList", "items": [node]});
    let pods = json!({"apiVersion": "v1", "kind": "PodList", "items": []});
    let log = "logs for container main of pod default/web ====";
    bundle.write("stream.txt", format!("{nodes:#}\n{pods:#}\n==== START {log}\nlistening\n==== END {log}\n"));
    bundle.write("web.yaml", WEB);
    bundle.write("version.json", json!({"major": "1"}));
    // Among manifests, such a file is a mistake.
    has(&bundle.steer("simulate -f . --nodes stream.txt").stderr, "error: ./version.json has no kind");
    bundle.write("nodes.json", nodes);
    for source in ["nodes.json", "stream.txt", "."] {
        let output = bundle.steer(&format!("simulate -f web.yaml --nodes {source} --exit-code"));
        assert!(output.status == Some(0) && output.stdout.contains("worker"), "{output}");
    }
}

#[test]
fn a_blocked_drain_names_the_pod_and_its_budgets() {
    let bundle = Bundle::new();
    bundle.write("nodes", "nodes: [{name: worker, cpu: 4, memory: 8Gi}]");
    bundle.write("web.yaml", WEB);
    for (name, reason) in [("first", "budget first needs 1 healthy"), ("second", "cannot be evicted: first, second")] {
        bundle.write(
            &format!("{name}.json"),
            json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"name": name}, "spec": {"minAvailable": 1, "selector": {}}}),
        );
        let output = bundle.steer("simulate -f . --nodes nodes --drain worker@1m --drain worker@2m --for 3m");
        for part in ["1 pod cannot be evicted", "Ready,SchedulingDisabled", "default/web", reason] {
            assert!(output.stdout.contains(part), "no {part:?}: {output}");
        }
    }
}

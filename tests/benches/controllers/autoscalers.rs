//! Benchmark of one pass of the autoscaler controller, single-threaded and without a store.

use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_application::controllers::workloads::horizontal::Autoscalers;
use steersman_application::controllers::{Moment, Reconciler as _};
use steersman_application::snapshot::Snapshot;
use steersman_domain::usage::{ContainerUsage, NodeUsage, PodUsage, USAGE};
use steersman_domain::{Key, Kind, Lease, MicroTime, Object, Revision, Stored, Time};

/// Number of autoscalers, each with a Deployment. The constants below set its pods and the number
/// of nodes.
const AUTOSCALERS: usize = 1000;
const PODS: usize = 10;
const NODES: usize = 100;
const PASSES: usize = 21;
const NOW: i64 = 1_700_000_000;

fn put(snapshot: &mut Snapshot, kind: Kind, mut value: Value) {
    value["apiVersion"] = json!(kind.info().api_version);
    value["kind"] = json!(kind.info().kind);
    let object = Object::from_value(kind, value).expect("an object");
    let meta = object.meta();
    let key = Key::from_parts(kind, meta.namespace.clone(), meta.name.clone());
    snapshot.put(&Stored::new(key, Revision(1), object));
}

fn owner(kind: &str, name: &str) -> Value {
    json!([{"apiVersion": "apps/v1", "kind": kind, "name": name, "uid": name, "controller": true}])
}

fn build_snapshot(usage_at: i64) -> Snapshot {
    let mut snapshot = Snapshot::default();
    let mut usages: Vec<NodeUsage> = (0..NODES)
        .map(|_| NodeUsage {
            at: MicroTime(Time::from_secs(usage_at)),
            window_ms: 10_000,
            machine: None,
            pods: Vec::new(),
        })
        .collect();
    for n in 0..AUTOSCALERS {
        let app = format!("app-{n:04}");
        let set = format!("set-{n:04}");
        let template = json!({"metadata": {"labels": {"app": app}}});
        let spec = json!({"replicas": PODS, "selector": {"matchLabels": {"app": app}}, "template": template});
        put(
            &mut snapshot,
            Kind::Deployment,
            json!({"metadata": {"name": app, "namespace": "d", "uid": app}, "spec": spec}),
        );
        let of_app = owner("Deployment", &app);
        let meta = json!({"name": set, "namespace": "d", "uid": set, "ownerReferences": of_app});
        put(&mut snapshot, Kind::ReplicaSet, json!({"metadata": meta, "spec": spec}));
        for p in 0..PODS {
            let name = format!("{set}-{p}");
            let node = (n * PODS + p) % NODES;
            let meta =
                json!({"name": name, "namespace": "d", "uid": name, "ownerReferences": owner("ReplicaSet", &set)});
            let container = json!({"name": "main", "image": "i", "resources": {"requests": {"cpu": "100m"}}});
            let ready = json!({"type": "Ready", "status": "True", "lastTransitionTime": "2023-01-01T00:00:00Z"});
            let status = json!({"phase": "Running", "startTime": "2023-01-01T00:00:00Z", "conditions": [ready]});
            let spec = json!({"nodeName": format!("node-{node}"), "containers": [container]});
            put(&mut snapshot, Kind::Pod, json!({"metadata": meta, "spec": spec, "status": status}));
            let container = ContainerUsage {
                name: "main".into(),
                cpu_nano_cores: 50_000_000,
                cpu_nanos: 0,
                memory_bytes: Some(1 << 20),
            };
            let name = name.as_str();
            let pod =
                PodUsage { namespace: "d".into(), name: name.into(), uid: name.into(), containers: vec![container] };
            usages[node].pods.push(pod);
        }
        let target = json!({"type": "Utilization", "averageUtilization": 50});
        let metric = json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
        let to = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": app});
        let spec = json!({"scaleTargetRef": to, "minReplicas": 1, "maxReplicas": 100, "metrics": [metric]});
        put(
            &mut snapshot,
            Kind::HorizontalPodAutoscaler,
            json!({"metadata": {"name": app, "namespace": "d", "uid": format!("h{n}")}, "spec": spec}),
        );
    }
    for (n, usage) in usages.iter().enumerate() {
        let mut lease = Lease::default();
        lease.metadata.name = format!("node-{n}").into();
        lease.metadata.namespace = "kube-node-lease".into();
        lease.metadata.uid = format!("l{n}").as_str().into();
        lease.metadata.annotations.insert(USAGE, serde_json::to_string(usage).expect("JSON").into());
        let key = Key::new(Kind::Lease, "kube-node-lease", &lease.metadata.name);
        snapshot.put(&Stored::new(key, Revision(1), Object::Lease(Arc::new(lease))));
    }
    snapshot
}

/// Prints the duration of a pass.
pub(crate) fn measure() {
    let first = build_snapshot(NOW);
    let second = build_snapshot(NOW + 10);
    let mut controller = Autoscalers::default();
    let mut times = Vec::new();
    let mut seen = 0;
    for pass in 0..PASSES {
        // Every node has a new heartbeat in each pass.
        let snapshot = if pass % 2 == 0 { &first } else { &second };
        let monotonic = Duration::from_secs(15 * (pass as u64 + 1));
        let now = Moment { time: Time::from_secs(NOW).after(monotonic), monotonic };
        let start = Instant::now();
        for key in controller.all(snapshot) {
            let outcome = controller.reconcile(snapshot, &key, now);
            seen += usize::from(outcome.why.iter().any(|reason| reason.starts_with("keeping ")));
        }
        times.push(start.elapsed());
    }
    assert_eq!(seen, AUTOSCALERS * PASSES, "each is at its target");
    times.sort_unstable();
    let middle = times[PASSES / 2].as_secs_f64() * 1e3;
    let max = times[PASSES - 1].as_secs_f64() * 1e3;
    println!(
        "a pass over {AUTOSCALERS} autoscalers of {} pods on {NODES} nodes: {middle:.1} ms in the median, {max:.1} ms at most",
        AUTOSCALERS * PODS
    );
}

//! The cost of the diagnosis of one or two namespaces, at two sizes. Any tenant can ask for it, and alerts wait for it.

use crate::ALLOCATOR;
use serde_json::{Value, json};
use stats_alloc::Region;
use std::time::Duration;
use steersman::simulation::{SimulatedCluster, Simulation, size};

const COUNTED: [&str; 3] = ["steps", "allocations", "allocated bytes"];
/// The ratio between the two sizes.
const SCALE: usize = 4;
/// The tolerated ratio between their counts. Trees get deeper.
const MAX_GROWTH: usize = SCALE + 1;

type Counts = [usize; COUNTED.len()];

struct Case {
    name: &'static str,
    objects: fn(usize) -> Vec<Value>,
    /// The larger size.
    size: usize,
    has_errors: bool,
    /// For the larger size. Each is about twice the count, since every new check adds some.
    budget: Counts,
}

const CASES: [Case; 6] = [
    Case {
        name: "variables of one large key",
        objects: one_large_key,
        size: 800,
        has_errors: false,
        budget: [1_000, 40_000, 2_500_000],
    },
    Case {
        name: "missing keys",
        objects: missing_keys,
        size: 2000,
        has_errors: true,
        budget: [8_800_000, 1_600_000, 320_000_000],
    },
    Case {
        name: "missing ConfigMaps",
        objects: missing_maps,
        size: 1100,
        has_errors: true,
        budget: [1_000, 100_000, 24_000_000],
    },
    Case {
        name: "healthy workloads",
        objects: healthy_workloads,
        size: 240,
        has_errors: false,
        budget: [17_000, 100_000, 12_500_000],
    },
    Case {
        name: "calls to another namespace",
        objects: two_namespaces,
        size: 240,
        has_errors: false,
        budget: [34_000, 200_000, 25_000_000],
    },
    Case {
        name: "crashing workloads",
        objects: crashing_workloads,
        size: 120,
        has_errors: true,
        budget: [190_000, 1_600_000, 220_000_000],
    },
];

fn pod(mut container: Value) -> Value {
    container["name"] = "main".into();
    container["image"] = "web".into();
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "large"}, "spec": {"containers": [container]}})
}

/// Returns a ConfigMap with long keys, and a pod whose variables name as many other keys.
fn missing_keys(count: usize) -> Vec<Value> {
    let data: Value = (0..count).map(|at| (format!("{at:a>250}"), json!(""))).collect();
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "large"}, "data": data});
    let variable = |at| {
        let reference = json!({"name": "large", "key": format!("{at:b>250}")});
        json!({"name": format!("V{at}"), "valueFrom": {"configMapKeyRef": reference}})
    };
    vec![map, pod(json!({"env": (0..count).map(variable).collect::<Value>()}))]
}

/// Returns a ConfigMap whose only key is full of addresses, and a pod whose variables all refer to it.
fn one_large_key(count: usize) -> Vec<Value> {
    let data = json!({"peers": "a:99 ".repeat(count * 5)});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "large"}, "data": data});
    let source = json!({"configMapKeyRef": {"name": "large", "key": "peers"}});
    let variables: Value = (0..count).map(|at| json!({"name": format!("V{at}"), "valueFrom": source})).collect();
    vec![map, pod(json!({"env": variables}))]
}

fn missing_maps(count: usize) -> Vec<Value> {
    let imports: Value = (0..count).map(|at| json!({"configMapRef": {"name": format!("absent-{at}")}})).collect();
    vec![pod(json!({"envFrom": imports}))]
}

/// Returns Deployments with Services, each of which calls the next one.
fn workloads(count: usize, annotations: &Value) -> Vec<Value> {
    let mut objects = Vec::new();
    for at in 0..count {
        let metadata = json!({"name": format!("web-{at}")});
        let labels = json!({"app": metadata["name"]});
        let env = json!([{"name": "NEXT_URL", "value": format!("http://web-{}:80", (at + 1) % count)}]);
        let container = json!({"name": "main", "image": "web", "env": env, "ports": [{"containerPort": 80}]});
        let template =
            json!({"metadata": {"labels": labels, "annotations": annotations}, "spec": {"containers": [container]}});
        let spec = json!({"selector": {"matchLabels": labels}, "template": template});
        objects.push(json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}));
        let spec = json!({"selector": labels, "ports": [{"port": 80}]});
        objects.push(json!({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}));
    }
    objects
}

fn healthy_workloads(count: usize) -> Vec<Value> {
    workloads(count, &json!({}))
}

/// Returns healthy workloads that take turns between two namespaces, so that each calls the other namespace.
fn two_namespaces(count: usize) -> Vec<Value> {
    let namespace_of = |at: usize| ["default", "other"][at % 2];
    let mut objects = healthy_workloads(count);
    for (at, pair) in objects.chunks_mut(2).enumerate() {
        let next = (at + 1) % count;
        let url = format!("http://web-{next}.{}.svc:80", namespace_of(next));
        pair[0]["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"] = url.into();
        for object in pair {
            object["metadata"]["namespace"] = namespace_of(at).into();
        }
    }
    objects.insert(0, json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "other"}}));
    objects
}

fn crashing_workloads(count: usize) -> Vec<Value> {
    workloads(count, &json!({"steersman.io/simulated-run-for": "1s", "steersman.io/simulated-exit-code": "1"}))
}

pub(crate) fn a_diagnosis_costs_no_more_than_a_multiple_of_its_objects() {
    let mut excesses = Vec::new();
    for case in &CASES {
        let [small, large] = [case.size / SCALE, case.size].map(|count| {
            let builder = Simulation::builder().nodes(8, size(64, 256)).heartbeat(Duration::from_secs(300));
            let mut simulation = builder.untraced().start().expect("it starts");
            simulation.run(async |cluster| diagnose(cluster, case, count).await).expect("it ends")
        });
        eprintln!("{}: {small:?} {large:?}", case.name);
        for (column, counted) in COUNTED.into_iter().enumerate() {
            let [before, after, budget] = [small[column], large[column], case.budget[column]];
            if after == 0 || after > budget || after > before * MAX_GROWTH {
                excesses.push(format!("{}: {before} and {after} {counted}, and the budget is {budget}", case.name));
            }
        }
    }
    assert!(excesses.is_empty(), "{excesses:#?}");
}

async fn diagnose(cluster: &SimulatedCluster, case: &Case, count: usize) -> Counts {
    for object in (case.objects)(count) {
        cluster.apply(&object.to_string()).await.expect("it is valid");
    }
    cluster.sleep(Duration::from_secs(50)).await;
    let region = Region::new(ALLOCATOR);
    let diagnosis = cluster.diagnose().await;
    let used = region.change();
    assert_eq!(diagnosis.has_errors(), case.has_errors, "{}: {diagnosis}", case.name);
    [diagnosis.steps(), used.allocations + used.reallocations, used.bytes_allocated]
}

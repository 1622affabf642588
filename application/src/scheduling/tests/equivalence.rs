//! Compares the optimized scheduler with the reference scheduler after random changes.

use super::{context, node};
use crate::scheduling::{Nodes, reference, schedule};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::Placement;
use steersman_domain::{Key, Node, Pod, Quantity, Resource, Str, Taint};

/// Requirements of the pods of a template.
#[derive(Clone, Debug)]
struct Template {
    cpu: i64,
    packing: bool,
    affinity: u8,
    spread: u8,
    extra: u8,
    app: u8,
    owner: u8,
}

impl Template {
    /// Returns a pod to be cloned. Clones share its parts, like the pods of one controller.
    fn pod(&self) -> Pod {
        let app = format!("app{}", self.app);
        let same = json!({"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": "zone"});
        let host = json!({"labelSelector": {"matchLabels": {"app": app}}, "topologyKey": "host"});
        let other = json!({"labelSelector": {"matchLabels": {"app": "app0"}}, "topologyKey": "zone"});
        let required = |terms: Value| json!({"requiredDuringSchedulingIgnoredDuringExecution": terms});
        let preferred = |term: &Value, weight: i32| json!({"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": weight, "podAffinityTerm": term}]});
        let affinity = match self.affinity {
            0 => json!({"podAntiAffinity": required(json!([host]))}),
            1 => json!({"podAffinity": required(json!([same]))}),
            2 => json!({"podAffinity": preferred(&other, 40), "podAntiAffinity": preferred(&host, 7)}),
            3 => json!({"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [
                {"weight": 9, "preference": {"matchExpressions": [
                    {"key": "zone", "operator": "In", "values": ["z1"]}]}}]}}),
            4 => json!({"nodeAffinity": required(json!({"nodeSelectorTerms": [{"matchExpressions": [
                {"key": "zone", "operator": "NotIn", "values": ["z0"]}]}]}))}),
            5 => json!({"nodeAffinity": required(json!({"nodeSelectorTerms": [{"matchFields": [
                {"key": "metadata.name", "operator": "In", "values": ["n003", "n007"]}]}]}))}),
            _ => Value::Null,
        };
        let constraint = |key: &str, when: &str| {
            json!([{"maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": when,
                "labelSelector": {"matchLabels": {"app": app}}}])
        };
        let spread = match self.spread {
            0 => constraint("zone", "DoNotSchedule"),
            1 => constraint("host", "ScheduleAnyway"),
            _ => Value::Null,
        };
        let mut requests = json!({"cpu": format!("{}m", self.cpu), "memory": format!("{}Mi", self.cpu / 2)});
        let mut ports = Value::Null;
        let mut tolerations = Value::Null;
        match self.extra {
            0 => requests["example.com/gpu"] = json!("1"),
            1 => ports = json!([{"containerPort": 80, "hostPort": 80}]),
            2 => tolerations = json!([{"key": "gpu", "operator": "Exists"}]),
            _ => {}
        }
        let spec = json!({
            "schedulerName": if self.packing { "bin-packing" } else { "default-scheduler" },
            "affinity": affinity, "topologySpreadConstraints": spread, "tolerations": tolerations,
            "containers": [{"name": "c", "ports": ports, "resources": {"requests": requests}}],
        });
        let kind = ["ReplicaSet", "StatefulSet", "Job"].get(usize::from(self.owner));
        let owner = |kind| json!([{"kind": kind, "name": app, "uid": format!("{kind}-{app}"), "controller": true}]);
        let meta = json!({"namespace": "ns", "labels": {"app": app}, "ownerReferences": kind.map(owner)});
        let whole = json!({"metadata": meta, "spec": spec});
        serde_json::from_value(whole).expect("a pod")
    }
}

fn templates() -> impl Strategy<Value = Vec<Template>> {
    let one = (50_i64..900, any::<bool>(), 0_u8..16, 0_u8..10, 0_u8..12, 0_u8..4, 0_u8..6).prop_map(
        |(cpu, packing, affinity, spread, extra, app, owner)| Template {
            cpu,
            packing,
            affinity,
            spread,
            extra,
            app,
            owner,
        },
    );
    proptest::collection::vec(one, 1..8)
}

fn machine(at: usize, shape: u8) -> Arc<Node> {
    let mut node = Node::clone(&node(&format!("n{at:03}"), 1000 + 500 * i64::from(shape % 4)));
    let zone = format!("z{}", at % 3);
    let labels = [("zone", zone.clone()), ("topology.kubernetes.io/zone", zone), ("host", format!("n{at:03}"))];
    // Some nodes have no zone.
    node.metadata.labels = labels
        .into_iter()
        .filter(|(key, _)| *key == "host" || shape % 11 != 10)
        .map(|(k, v)| (k, Str::from(v)))
        .collect();
    if shape % 5 == 4 {
        node.status.allocatable.insert("example.com/gpu", Quantity::from_units(2));
        let effect = if shape.is_multiple_of(2) { "NoSchedule" } else { "PreferNoSchedule" };
        node.spec.taints = vec![Taint { key: "gpu".into(), effect: effect.into(), ..Taint::default() }];
    }
    node.spec.unschedulable = shape % 17 == 16;
    Arc::new(node)
}

/// A random change; most add a pod.
type Step = (u8, usize, u8);

fn run_steps(start: usize, templates: &[Template], steps: &[Step]) -> Result<(), TestCaseError> {
    let context = context();
    let mut nodes = Nodes::default();
    (0..start).for_each(|at| {
        nodes.put_node(machine(at, u8::try_from(at % 200).expect("small")));
    });
    let templates: Vec<Pod> = templates.iter().map(Template::pod).collect();
    let mut placed: BTreeMap<Key, ()> = BTreeMap::new();
    for (n, (what, which, shape)) in steps.iter().enumerate() {
        match what {
            0..=69 => {
                let mut pod = templates[which % templates.len()].clone();
                pod.metadata.name = format!("p{n}").into();
                let pod = Arc::new(pod);
                let expected = reference::select_node(&mut nodes, &pod, &context);
                let decision = schedule(&mut nodes, std::slice::from_ref(&pod), &context).remove(0);
                let got = match decision.placement {
                    Placement::Node(node) => Some(node),
                    Placement::Unschedulable(_) | Placement::Preempt(_) => None,
                };
                prop_assert_eq!(&got, &expected, "step {}: {:?}", n, decision.verdicts);
                if got.is_some() {
                    placed.insert(pod.key(), ());
                }
            }
            70..=89 => {
                if let Some(key) = placed.keys().nth(which % placed.len().max(1)).cloned() {
                    placed.remove(&key);
                    prop_assert!(nodes.remove_pod(&key));
                }
            }
            90..=95 => {
                nodes.put_node(machine(which % (start + 20), *shape));
            }
            _ => nodes.remove_node(&format!("n{:03}", which % start)),
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, ..ProptestConfig::default() })]

    #[test]
    fn matches_the_reference_on_small_clusters(
        start in 1_usize..40,
        templates in templates(),
        steps in proptest::collection::vec((0_u8..100, any::<usize>(), any::<u8>()), 1..200),
    ) {
        run_steps(start, &templates, &steps)?;
    }
}

proptest! {
    // Each step compares hundreds of nodes with the reference.
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    #[cfg_attr(not(optimised), ignore = "slow")]
    fn matches_the_reference_on_large_clusters(
        start in 65_usize..260,
        templates in templates(),
        steps in proptest::collection::vec((0_u8..100, any::<usize>(), any::<u8>()), 1..150),
    ) {
        run_steps(start, &templates, &steps)?;
    }
}

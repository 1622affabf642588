//! Rebalancing: moved pods, protected pods, and convergence.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::meta::set_condition;
use steersman_domain::selector::Selector;

const NOW: Time = Time::from_secs(10_000);

/// Returns a pod of a ReplicaSet that has been ready for a long time.
fn serving(owner: &str, at: usize, cpu: i64, node: &str) -> Pod {
    let mut pod = pod(&format!("{owner}-{at}"), cpu);
    (pod.metadata.namespace, pod.metadata.uid) = ("default".into(), format!("{owner}-{at}").as_str().into());
    pod.metadata.creation_timestamp = Some(Time::from_secs(0));
    let uid = owner.into();
    let controller = Some(true);
    pod.metadata.owner_references =
        vec![OwnerReference { kind: "ReplicaSet".into(), uid, controller, ..OwnerReference::default() }];
    pod.spec.node_name = node.into();
    pod.status.phase = PodPhase::Running;
    set_condition(&mut pod.status.conditions, Condition::new("Ready", true, "", "", Time::from_secs(0)));
    pod
}

fn cluster(sizes: &[i64], pods: &[Pod]) -> Nodes {
    let mut nodes = Nodes::default();
    for (at, cpu) in sizes.iter().enumerate() {
        nodes.put_node(node(&format!("n{}", at + 1), *cpu));
    }
    for pod in pods {
        nodes.put_pod(&Arc::new(pod.clone()));
    }
    nodes
}

fn plan(nodes: &mut Nodes) -> Plan {
    let settings = Rebalancing::default();
    rebalance(nodes, (&context(), &settings), settings.at_once, NOW)
}

fn moves_of(plan: &Plan) -> Vec<String> {
    plan.moves.iter().map(|m| format!("{} {} -> {}", m.pod.metadata.name, m.from, m.to)).collect()
}

/// Returns four pods on the first of two nodes.
fn crowded() -> Vec<Pod> {
    (0..4).map(|at| serving("web", at, 200, "n1")).collect()
}

#[test]
fn pods_move_to_a_new_node_until_balanced() {
    let mut nodes = cluster(&[1000, 1000], &crowded());
    let first = plan(&mut nodes);
    assert_eq!(moves_of(&first), ["web-0 n1 -> n2", "web-1 n1 -> n2"]);
    assert!(first.moves[0].why.starts_with("n1 is "), "{}", first.moves[0].why);
    assert_eq!(plan(&mut nodes), first, "planning changes nothing");
    for step in first.moves {
        let mut moved = Pod::clone(&step.pod);
        moved.spec.node_name = step.to;
        nodes.put_pod(&Arc::new(moved));
    }
    assert_eq!(plan(&mut nodes), Plan::default());
}

#[test]
fn measured_usage_moves_pods_until_balanced() {
    let small = |at: usize| {
        let mut pod = serving("web", at, 10, "n1");
        let requests = &mut Arc::make_mut(&mut pod.spec.containers[0]).resources.requests;
        requests.insert("memory", Quantity::from_bytes(1 << 20));
        pod
    };
    let pods: Vec<Pod> = (0..4).map(small).collect();
    let mut nodes = cluster(&[1000, 1000], &pods);
    assert_eq!(plan(&mut nodes), Plan::default(), "they request next to nothing");
    let busy = |nodes: &mut Nodes, pod: &Pod| {
        nodes.put_usage(&pod.key(), &pod.metadata.uid, Weight { cpu_milli: 200, memory_bytes: 0 });
    };
    pods.iter().for_each(|pod| busy(&mut nodes, pod));
    let first = plan(&mut nodes);
    assert_eq!(moves_of(&first), ["web-0 n1 -> n2", "web-1 n1 -> n2"]);
    for step in first.moves {
        let mut moved = Pod::clone(&step.pod);
        moved.spec.node_name = step.to;
        nodes.put_pod(&Arc::new(moved.clone()));
        busy(&mut nodes, &moved);
    }
    assert_eq!(plan(&mut nodes), Plan::default());
    let idle = Weight::default();
    pods.iter().for_each(|pod| nodes.put_usage(&pod.key(), &pod.metadata.uid, idle));
    assert_eq!(nodes.get("n1").map(|info| info.weight.cpu_milli), Some(20), "requests stay reserved");
    nodes.put_usage(&pods[0].key(), &"another".into(), Weight { cpu_milli: 900, memory_bytes: 0 });
    assert_eq!(nodes.get("n2").map(|info| info.weight.cpu_milli), Some(20), "another pod had its name");
}

#[test]
fn protected_pods_are_not_moved() {
    let stays = |reason: &str, change: &dyn Fn(&mut Pod)| {
        let mut pods = crowded();
        pods.iter_mut().for_each(change);
        assert_eq!(moves_of(&plan(&mut cluster(&[1000, 1000], &pods))), [""; 0], "{reason}");
    };
    let owned = |kind: &'static str| move |pod: &mut Pod| pod.metadata.owner_references[0].kind = kind.into();
    let says =
        |answer: &'static str| move |pod: &mut Pod| drop(pod.metadata.annotations.insert(REBALANCE, answer.into()));
    stays("no controller recreates it", &|pod| {
        pod.metadata.owner_references.clear();
        says("true")(pod);
    });
    stays("no other replica is ready", &|pod| pod.metadata.owner_references[0].uid = pod.metadata.uid.clone());
    stays("it has a stable identity", &owned("StatefulSet"));
    stays("it belongs to its node", &|pod| {
        owned("DaemonSet")(pod);
        says("true")(pod);
    });
    stays("it opts out", &says("false"));
    stays("it is not ready", &|pod| pod.status.conditions.clear());
    stays("it has data", &|pod| {
        pod.spec.volumes = vec![Arc::new(Volume { empty_dir: Some(Default::default()), ..Volume::default() })];
    });
    stays("it is terminating", &|pod| pod.metadata.deletion_timestamp = Some(NOW));
    stays("it fills its node on purpose", &|pod| pod.spec.scheduler_name = "bin-packing".into());
    let mut annotated = crowded();
    annotated.iter_mut().for_each(|pod| {
        owned("StatefulSet")(pod);
        says("true")(pod);
    });
    assert_eq!(plan(&mut cluster(&[1000, 1000], &annotated)).moves.len(), 2, "pods can opt in");
}

#[test]
fn recently_started_pods_are_not_moved() {
    let mut pods = crowded();
    pods.iter_mut().for_each(|pod| pod.status.start_time = Some(Time::from_secs(10_000 - 100)));
    let plan = plan(&mut cluster(&[1000, 1000], &pods));
    assert_eq!(plan, Plan { moves: Vec::new(), look_again: Some(Duration::from_secs(200)) });
}

#[test]
fn moves_respect_disruption_budgets() {
    for (allowed, expected) in [(0, 0), (1, 1), (9, 2)] {
        let mut nodes = cluster(&[1000, 1000], &crowded());
        let budget = Budget { namespace: "default".into(), selector: Selector::everything(), allowed };
        nodes.put_budget(Key::new(Kind::PodDisruptionBudget, "default", "b"), budget);
        assert_eq!(plan(&mut nodes).moves.len(), expected, "{allowed} are allowed");
    }
}

/// Returns the sum that rebalancing minimizes: resources in use squared, divided by capacity. Cpu
/// and memory are each relative to the whole cluster.
fn unevenness(nodes: &Nodes) -> f64 {
    let part = |of: &dyn Fn(&NodeInfo) -> (i64, i64)| {
        let all: Vec<(f64, f64)> = nodes.iter().map(|(_, info)| of(info)).map(|(a, b)| (a as f64, b as f64)).collect();
        let whole: f64 = all.iter().map(|(_, of)| of).sum();
        all.iter().map(|(taken, of)| taken * taken / of).sum::<f64>() / whole
    };
    part(&|info| (info.weight.cpu_milli, info.allocatable.cpu_milli))
        + part(&|info| (info.weight.memory_bytes, info.allocatable.memory_bytes))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 96, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn moves_converge_and_never_worsen_the_balance(
        sizes in prop::collection::vec(500_i64..4000, 2..7),
        loads in prop::collection::vec((0_usize..7, 0_usize..4, 10_i64..900, 0_i64..900), 1..40),
    ) {
        let used: BTreeMap<Uid, i64> = loads
            .iter()
            .enumerate()
            .map(|(at, (_, owner, _, used))| (format!("o{owner}-{at}").as_str().into(), *used))
            .collect();
        let put = |nodes: &mut Nodes, pod: &Pod| {
            nodes.put_pod(&Arc::new(pod.clone()));
            let cpu_milli = used[&pod.metadata.uid];
            nodes.put_usage(&pod.key(), &pod.metadata.uid, Weight { cpu_milli, memory_bytes: 0 });
        };
        let pods: Vec<Pod> = loads
            .iter()
            .enumerate()
            .map(|(at, (node, owner, cpu, _))| serving(&format!("o{owner}"), at, *cpu, &format!("n{}", node % sizes.len() + 1)))
            .collect();
        let mut nodes = cluster(&sizes, &[]);
        pods.iter().for_each(|pod| put(&mut nodes, pod));
        let mut backwards = Nodes::default();
        pods.iter().rev().for_each(|pod| put(&mut backwards, pod));
        for (at, cpu) in sizes.iter().enumerate().rev() {
            backwards.put_node(node(&format!("n{}", at + 1), *cpu));
        }
        // Every move reduces a sum that has a minimum.
        for round in 0.. {
            prop_assert!(round < 200, "does not converge");
            let next = plan(&mut nodes);
            prop_assert_eq!(moves_of(&next), moves_of(&plan(&mut backwards)), "the order of input does not matter");
            prop_assert!(next.moves.len() <= 2);
            if next.moves.is_empty() {
                break;
            }
            for step in next.moves {
                let before = unevenness(&nodes);
                let mut moved = Pod::clone(&step.pod);
                moved.spec.node_name = step.to.clone();
                for nodes in [&mut nodes, &mut backwards] {
                    put(nodes, &moved);
                }
                prop_assert!(unevenness(&nodes) < before, "{} -> {}", step.from, step.to);
                let info = nodes.get(&step.to).expect("a node");
                let fits = info.taken.allocated.cpu_milli <= info.allocatable.cpu_milli;
                prop_assert!(fits && info.taken.allocated.pods <= info.allocatable.pods, "{} is over", step.to);
            }
        }
    }
}

//! Scheduling decisions end to end: filters, scores and messages.

mod drivers;
mod equivalence;
mod gangs;
mod inter_pod;
mod packing;
mod preemption;
mod rebalancing;
mod siblings;
mod volumes;

use super::*;
use std::sync::Arc;
use steersman_domain::ports::Placement;
use steersman_domain::*;

pub(super) fn node(name: &str, cpu: i64) -> Arc<Node> {
    let mut node = Node::default();
    node.metadata.name = name.into();
    node.metadata.labels.insert("zone", if name.ends_with('1') { "a".into() } else { "b".into() });
    node.status.allocatable = [
        ("cpu", Quantity::from_milli(cpu)),
        ("memory", Quantity::from_bytes(1 << 30)),
        ("pods", Quantity::from_units(10)),
    ]
    .into_iter()
    .collect();
    node.status.runtime_handlers = vec![NodeRuntimeHandler { name: "process".into(), ..Default::default() }];
    Arc::new(node)
}

pub(super) fn pod(name: &str, cpu: i64) -> Pod {
    let mut pod = Pod::default();
    pod.metadata.name = name.into();
    let mut container = Container::default();
    container.resources.requests = [("cpu", Quantity::from_milli(cpu))].into_iter().collect();
    pod.spec.containers = vec![Arc::new(container)];
    pod
}

pub(super) fn context() -> SchedulingContext {
    SchedulingContext::new(default_profiles(), "process")
}

/// Schedules pods with these cpu requests on nodes with this capacity. Returns the names of the
/// nodes.
fn place(nodes: &[i64], pods: Vec<Pod>) -> Vec<String> {
    let mut all = Nodes::default();
    for (n, cpu) in nodes.iter().enumerate() {
        all.put_node(node(&format!("n{}", n + 1), *cpu));
    }
    let pods: Vec<Arc<Pod>> = pods.into_iter().map(Arc::new).collect();
    let decisions = schedule(&mut all, &pods, &context());
    decisions
        .into_iter()
        .map(|d| match d.placement {
            Placement::Node(node) => node.to_string(),
            Placement::Unschedulable(reason) => reason,
            Placement::Preempt(preemption) => format!("preempts on {}", preemption.node),
        })
        .collect()
}

#[test]
fn least_allocated_spreads_and_bin_packing_fills() {
    let spread = place(&[1000, 1000], (0..4).map(|n| pod(&format!("p{n}"), 200)).collect());
    assert_eq!(spread, ["n1", "n2", "n1", "n2"]);
    let packed = (0..4).map(|n| {
        let mut pod = pod(&format!("p{n}"), 400);
        pod.spec.scheduler_name = "bin-packing".into();
        pod
    });
    assert_eq!(place(&[1000, 1000], packed.collect()), ["n1", "n1", "n2", "n2"]);
}

#[test]
fn pods_without_requests_are_scored_with_defaults() {
    let idle = |n: i32| {
        let mut pod = pod(&format!("p{n}"), 0);
        pod.spec.containers = vec![Arc::new(Container::default())];
        pod
    };
    assert_eq!(place(&[2000, 2000], (0..4).map(idle).collect()), ["n1", "n2", "n1", "n2"]);
    // Below 1% of utilization the number of pods decides.
    assert_eq!(place(&[640_000, 640_000], (0..4).map(idle).collect()), ["n1", "n2", "n1", "n2"]);
    let packed = (0..3).map(idle).map(|mut pod| {
        pod.spec.scheduler_name = "bin-packing".into();
        pod
    });
    assert_eq!(place(&[640_000, 640_000], packed.collect()), ["n1", "n1", "n1"]);
}

#[test]
fn reasons_are_counted() {
    let mut picky = pod("p", 100);
    picky.spec.node_selector.insert("zone", "c".into());
    let reason = place(&[1000, 1000], vec![picky, pod("big", 1500)]);
    assert_eq!(reason[0], "0/2 nodes are available: 2 node(s) didn't match Pod's node affinity/selector.");
    assert!(reason[1].starts_with("0/2 nodes are available: 2 Insufficient cpu. "), "{}", reason[1]);
}

#[test]
fn containers_that_a_policy_selects_need_a_node_that_enforces_it() {
    let policy = serde_json::json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"namespace": "d", "name": "p"},
        "spec": {"podSelector": {"matchLabels": {"app": "db"}}},
    });
    let policy = steersman_domain::dynamic::builtin::NETWORK_POLICY.object(policy).unwrap();
    let mut context = SchedulingContext::new(default_profiles(), "container");
    let mut host = Node::clone(&node("n1", 1000));
    host.status.runtime_handlers.push(NodeRuntimeHandler { name: "container".into(), ..Default::default() });
    let mut nodes = Nodes::default();
    nodes.put_node(Arc::new(host.clone()));
    let mut template = pod("", 1);
    template.metadata.namespace = "d".into();
    let mut fits = |nodes: &mut Nodes, context: &SchedulingContext, app: &str, runtime: &str| {
        template.metadata.name = format!("{}x", template.metadata.name).into();
        template.metadata.labels.insert("app", app.into());
        template.spec.runtime_class_name = runtime.into();
        match schedule(nodes, &[Arc::new(template.clone())], context).remove(0).placement {
            Placement::Unschedulable(reason) if reason.contains("didn't enforce the pod's NetworkPolicy") => false,
            Placement::Node(_) => true,
            other => panic!("{other:?}"),
        }
    };
    assert!(fits(&mut nodes, &context, "db", ""));
    assert!(context.apply_policy(&policy, true));
    assert!(fits(&mut nodes, &context, "db", ""), "no node of the cluster is routed");
    let routed = steersman_domain::Condition::new("PodNetwork", true, "", "", steersman_domain::Time::from_secs(1));
    let mut other = host.clone();
    let embedded =
        steersman_domain::Condition { status: "False".into(), reason: "RouterNotEnabled".into(), ..routed.clone() };
    other.status.conditions.push(embedded);
    assert!(context.apply_node(&"other".into(), Some(&other)));
    assert!(!fits(&mut nodes, &context, "db", ""), "the host program has not opted out");
    other.status.conditions = vec![routed.clone()];
    assert!(!context.apply_node(&"other".into(), Some(&other)));
    assert!(!fits(&mut nodes, &context, "db", ""));
    assert!(fits(&mut nodes, &context, "web", "") && fits(&mut nodes, &context, "db", "process"));
    host.status.runtime_handlers.push(NodeRuntimeHandler { name: "simulated".into(), ..Default::default() });
    nodes.put_node(Arc::new(host.clone()));
    assert!(fits(&mut nodes, &context, "db", ""), "a simulated node runs nothing");
    host.status.daemon_endpoints.kubelet_endpoint.port = 10250;
    nodes.put_node(Arc::new(host.clone()));
    assert!(!fits(&mut nodes, &context, "db", ""), "a machine that also simulates");
    for (reason, takes_processes) in
        [("RouterUnavailable", false), ("NotRouted", true), ("RouterNotEnabled", true), ("UnroutedContainers", false)]
    {
        host.status.conditions =
            vec![steersman_domain::Condition { status: "False".into(), reason: reason.into(), ..routed.clone() }];
        nodes.put_node(Arc::new(host.clone()));
        assert_eq!(fits(&mut nodes, &context, "db", "process"), takes_processes, "{reason}");
        assert!(!fits(&mut nodes, &context, "db", ""), "{reason}");
    }
    host.status.conditions = vec![routed];
    assert!(nodes.put_node(Arc::new(host)));
    assert!(fits(&mut nodes, &context, "db", ""));
}

#[test]
fn runtime_overhead_counts() {
    let mut heavy = pod("heavy", 600);
    heavy.spec.overhead = [("cpu", Quantity::from_milli(300))].into_iter().collect();
    let places = place(&[1000], vec![heavy, pod("large", 200), pod("small", 100)]);
    assert!(places[0] == "n1" && places[1].contains("Insufficient cpu") && places[2] == "n1", "{places:?}");
}

#[test]
fn a_pod_goes_where_its_image_is() {
    let mut nodes = Nodes::default();
    for (name, image, size_bytes) in [("n1", "small:1", 500 << 20), ("n2", "large:latest", 500 << 20)] {
        let mut node = Node::clone(&node(name, 1000));
        node.status.images = vec![ContainerImage { names: vec![image.into()], size_bytes, ..Default::default() }];
        nodes.put_node(Arc::new(node));
    }
    for (image, wanted) in [("large", "n2"), ("small:1", "n1"), ("large:latest", "n2")] {
        let mut pod = pod("p", 10);
        let mut container = Container::clone(&pod.spec.containers[0]);
        container.image = image.into();
        pod.spec.containers = vec![Arc::new(container)];
        let decision = schedule(&mut nodes, &[Arc::new(pod.clone())], &context()).remove(0);
        assert_eq!(decision.placement, Placement::Node(wanted.into()), "{image}");
        nodes.remove_pod(&pod.key());
    }
}

#[test]
fn unavailable_runtime_is_reported_with_a_hint() {
    let mut container = pod("p", 100);
    container.spec.runtime_class_name = "container".into();
    let reason = place(&[1000], vec![container]);
    assert!(reason[0].contains("No node offers the runtime \"container\": set spec.runtimeClassName"), "{}", reason[0]);
}

#[test]
fn a_node_without_handlers_offers_the_default_runtime_unless_it_has_an_agent() {
    let is_placed = |version: &str, runtime: &str| {
        let mut bare = Node::clone(&node("n1", 1000));
        bare.status.runtime_handlers.clear();
        bare.status.node_info.container_runtime_version = version.into();
        let mut nodes = Nodes::default();
        nodes.put_node(Arc::new(bare));
        let mut pod = pod("p", 100);
        pod.spec.runtime_class_name = runtime.into();
        matches!(schedule(&mut nodes, &[Arc::new(pod)], &context())[0].placement, Placement::Node(_))
    };
    assert!(is_placed("", ""));
    assert!(!is_placed("", "container"));
    assert!(!is_placed("steersman://0.1.2", ""));
}

#[test]
fn a_pod_that_claims_devices_gets_no_node() {
    let plain = pod("plain", 100);
    let with_claims = |name: &str, claims: &str| {
        let mut pod = plain.clone();
        pod.metadata.name = name.into();
        pod.spec.extra.insert("resourceClaims", serde_json::value::RawValue::from_string(claims.into()).unwrap());
        pod
    };
    let claiming = with_claims("claiming", r#"[{"name":"gpu","resourceClaimName":"gpu"}]"#);
    let places = place(&[1000], vec![plain.clone(), claiming, with_claims("empty", "[]")]);
    assert_eq!([&places[0], &places[2]], ["n1", "n1"]);
    assert!(places[1].contains("1 node(s) cannot allocate the devices of resourceClaims"), "{}", places[1]);
}

#[test]
fn host_ports_taints_and_cordons_repel() {
    let mut with_port = pod("p", 1);
    let mut container = Container::clone(&with_port.spec.containers[0]);
    container.ports = vec![ContainerPort { host_port: 8080, container_port: 8080, ..Default::default() }];
    with_port.spec.containers = vec![Arc::new(container)];
    let mut again = with_port.clone();
    again.metadata.name = "q".into();
    let places = place(&[1000], vec![with_port, again]);
    assert_eq!(places[0], "n1");
    assert!(places[1].contains("didn't have free ports"), "{}", places[1]);

    let mut nodes = Nodes::default();
    let mut tainted = Node::clone(&node("n1", 1000));
    tainted.spec.taints =
        vec![Taint { key: "gpu".into(), value: "yes".into(), effect: "NoSchedule".into(), ..Default::default() }];
    nodes.put_node(Arc::new(tainted));
    let mut cordoned = Node::clone(&node("n2", 1000));
    cordoned.spec.unschedulable = true;
    nodes.put_node(Arc::new(cordoned));
    let decision = &schedule(&mut nodes, &[Arc::new(pod("p", 1))], &context())[0];
    let expected = "0/2 nodes are available: 1 node(s) had untolerated taint {gpu: yes}, 1 node(s) were unschedulable.";
    assert_eq!(decision.placement, Placement::Unschedulable(expected.into()));
}

#[test]
fn resources_are_freed_when_a_pod_terminates() {
    let mut nodes = Nodes::default();
    nodes.put_node(node("n1", 1000));
    let mut first = pod("a", 800);
    let decision = schedule(&mut nodes, &[Arc::new(first.clone())], &context()).remove(0);
    assert_eq!(decision.placement, Placement::Node("n1".into()));
    first.spec.node_name = "n1".into();
    first.status.phase = PodPhase::Succeeded;
    assert!(nodes.put_pod(&Arc::new(first)));
    assert_eq!(nodes.get("n1").map(|i| i.taken.allocated.cpu_milli), Some(0));
}

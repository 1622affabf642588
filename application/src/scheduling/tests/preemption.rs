//! Preemption: selected victims, protected pods, and no preemption without effect.

use super::*;
use proptest::prelude::*;
use steersman_domain::Time;
use steersman_domain::ports::{Decision, Preemption};
use steersman_domain::selector::Selector;

fn ranked(name: &str, cpu: i64, priority: i32) -> Arc<Pod> {
    let mut pod = pod(name, cpu);
    pod.metadata.namespace = "default".into();
    pod.metadata.uid = name.into();
    pod.spec.priority = Some(priority);
    Arc::new(pod)
}

fn on(pod: &Pod, node: &str, started: i64) -> Arc<Pod> {
    let mut pod = pod.clone();
    pod.spec.node_name = node.into();
    pod.status.start_time = Some(Time::from_secs(started));
    Arc::new(pod)
}

fn cluster(sizes: &[i64]) -> Nodes {
    let mut nodes = Nodes::default();
    for (at, cpu) in sizes.iter().enumerate() {
        nodes.put_node(node(&format!("n{}", at + 1), *cpu));
    }
    nodes
}

fn decide(nodes: &mut Nodes, pod: &Arc<Pod>) -> Decision {
    schedule(nodes, std::slice::from_ref(pod), &context()).remove(0)
}

fn preempts(nodes: &mut Nodes, pod: &Arc<Pod>) -> Preemption {
    match decide(nodes, pod).placement {
        Placement::Preempt(preemption) => *preemption,
        other => panic!("{other:?}"),
    }
}

fn names(keys: &[Key]) -> Vec<&str> {
    keys.iter().map(|key| key.name.as_str()).collect()
}

#[test]
fn victims_of_other_namespaces_are_counted_and_not_named() {
    let mut nodes = cluster(&[1000]);
    let mut hog = Pod::clone(&ranked("hog", 500, 0));
    hog.metadata.namespace = "other".into();
    nodes.put_pod(&on(&hog, "n1", 0));
    nodes.put_pod(&on(&ranked("own", 500, 0), "n1", 0));
    let why = preempts(&mut nodes, &ranked("new", 1000, 10)).why;
    assert_eq!(why, "preempts 2 pods of lower priority on n1: default/own, 1 in other namespaces");
}

#[test]
fn preempts_the_fewest_pods_of_the_lowest_priority() {
    let mut nodes = cluster(&[1000, 1000]);
    for (name, cpu, priority, node) in
        [("a", 500, 5, "n1"), ("b", 500, 1, "n1"), ("c", 300, 3, "n2"), ("d", 300, 0, "n2"), ("e", 400, 0, "n2")]
    {
        nodes.put_pod(&on(&ranked(name, cpu, priority), node, 0));
    }
    // n1 would lose a pod of priority 1, n2 one of priority 0. The larger pod alone suffices.
    let preemption = preempts(&mut nodes, &ranked("new", 400, 10));
    assert_eq!((preemption.node.as_str(), names(&preemption.victims)), ("n2", vec!["e"]));
    assert_eq!(preemption.why, "preempts 1 pod of lower priority on n2: default/e");
    assert!(preemption.unschedulable.starts_with("0/2 nodes are available: 2 Insufficient cpu."), "{preemption:?}");
}

#[test]
fn newest_of_equal_victims_is_preempted() {
    let mut nodes = cluster(&[1000, 1000]);
    nodes.put_pod(&on(&ranked("old", 1000, 0), "n1", 100));
    nodes.put_pod(&on(&ranked("young", 1000, 0), "n2", 200));
    assert_eq!(names(&preempts(&mut nodes, &ranked("new", 1000, 1)).victims), ["young"]);
}

#[test]
fn no_preemption_with_equal_priority_or_policy_never() {
    let mut nodes = cluster(&[1000]);
    nodes.put_pod(&on(&ranked("there", 1000, 7), "n1", 0));
    let equal = decide(&mut nodes, &ranked("equal", 1000, 7));
    assert!(matches!(equal.placement, Placement::Unschedulable(_)), "{equal:?}");
    let mut modest = Pod::clone(&ranked("modest", 1000, 9));
    modest.spec.preemption_policy = Some("Never".into());
    let modest = decide(&mut nodes, &Arc::new(modest));
    assert!(matches!(modest.placement, Placement::Unschedulable(_)), "{modest:?}");
}

#[test]
fn no_preemption_unless_the_pod_then_fits() {
    let mut nodes = cluster(&[1000, 1000]);
    // Preemption would help on n1, but its zone is not selected. On n2 it does not help.
    nodes.put_pod(&on(&ranked("low", 1000, 0), "n1", 0));
    nodes.put_pod(&on(&ranked("high", 800, 50), "n2", 0));
    nodes.put_pod(&on(&ranked("small", 200, 0), "n2", 0));
    let mut choosy = Pod::clone(&ranked("choosy", 500, 10));
    choosy.spec.node_selector.insert("zone", "b".into());
    let decision = decide(&mut nodes, &Arc::new(choosy));
    assert!(matches!(decision.placement, Placement::Unschedulable(_)), "{decision:?}");
}

#[test]
fn reservation_lasts_until_the_victims_have_terminated() {
    let mut nodes = cluster(&[1000]);
    let low = on(&ranked("low", 1000, 0), "n1", 0);
    nodes.put_pod(&low);
    let high = ranked("high", 800, 10);
    assert_eq!(names(&preempts(&mut nodes, &high).victims), ["low"]);
    // Retried before the victim is gone: the pod waits, without further victims.
    assert_eq!(preempts(&mut nodes, &high).victims, []);
    nodes.remove_pod(&low.key());
    // Pods of lower priority cannot use reserved resources, but any beyond these.
    let decision = decide(&mut nodes, &ranked("later", 300, 0));
    assert!(matches!(decision.placement, Placement::Unschedulable(_)), "{decision:?}");
    assert_eq!(decide(&mut nodes, &ranked("tiny", 200, 0)).placement, Placement::Node("n1".into()));
    assert_eq!(decide(&mut nodes, &high).placement, Placement::Node("n1".into()));
}

#[test]
fn restarted_scheduler_reserves_the_nominated_node() {
    let mut nodes = cluster(&[1000]);
    let mut high = Pod::clone(&ranked("high", 800, 10));
    high.status.nominated_node_name = "n1".into();
    let high = Arc::new(high);
    assert!(nodes.put_nominated(&high, &context()));
    let decision = decide(&mut nodes, &ranked("later", 300, 0));
    assert!(matches!(decision.placement, Placement::Unschedulable(_)), "{decision:?}");
    assert_eq!(decide(&mut nodes, &high).placement, Placement::Node("n1".into()));
}

#[test]
fn higher_priority_pod_displaces_a_reservation() {
    let mut nodes = cluster(&[1000]);
    let low = on(&ranked("low", 1000, 0), "n1", 0);
    nodes.put_pod(&low);
    assert_eq!(names(&preempts(&mut nodes, &ranked("high", 1000, 10)).victims), ["low"]);
    let higher = preempts(&mut nodes, &ranked("higher", 1000, 20));
    assert_eq!(higher.victims, [], "the one victim is already terminating: {}", higher.why);
    assert_eq!(higher.why, "uses capacity freed by terminating pods on n1");
}

#[test]
fn host_port_conflict_causes_preemption() {
    let with_port = |name: &str, priority| {
        let mut pod = Pod::clone(&ranked(name, 100, priority));
        let mut container = Container::clone(&pod.spec.containers[0]);
        container.ports = vec![ContainerPort { host_port: 80, container_port: 80, ..Default::default() }];
        pod.spec.containers = vec![Arc::new(container)];
        Arc::new(pod)
    };
    let mut nodes = cluster(&[1000]);
    nodes.put_pod(&on(&with_port("web", 0), "n1", 0));
    nodes.put_pod(&on(&ranked("other", 100, 0), "n1", 0));
    assert_eq!(names(&preempts(&mut nodes, &with_port("new", 1)).victims), ["web"]);
}

#[test]
fn a_pod_that_displaces_only_a_reservation_is_placed_at_once() {
    let mut nodes = cluster(&[1000]);
    nodes.put_pod(&on(&ranked("low", 1000, 0), "n1", 0));
    let middle = ranked("middle", 1000, 1);
    let victims = preempts(&mut nodes, &middle).victims;
    nodes.remove_pod(&victims[0]);
    assert_eq!(decide(&mut nodes, &ranked("high", 1000, 2)).placement, Placement::Node("n1".into()));
    assert!(matches!(decide(&mut nodes, &middle).placement, Placement::Unschedulable(_)));
}

#[test]
fn anti_affinity_of_a_victim_goes_with_it() {
    let mut nodes = cluster(&[1000]);
    let mut hermit = Pod::clone(&ranked("hermit", 900, 0));
    let apart: Affinity = serde_json::from_value(serde_json::json!({"podAntiAffinity": {
        "requiredDuringSchedulingIgnoredDuringExecution": [
            {"labelSelector": {"matchLabels": {"app": "x"}}, "topologyKey": "zone"}]}}))
    .expect("an affinity");
    hermit.spec.affinity = Some(apart.into());
    nodes.put_pod(&on(&hermit, "n1", 0));
    let mut pod = Pod::clone(&ranked("new", 500, 5));
    pod.metadata.labels.insert("app", "x".into());
    assert_eq!(names(&preempts(&mut nodes, &Arc::new(pod)).victims), ["hermit"]);
}

/// Returns a pod with a label and optionally with anti-affinity to pods of another label.
fn apart(name: &str, cpu: i64, priority: i32, app: &str, from: Option<(&str, &str)>) -> Arc<Pod> {
    let mut pod = Pod::clone(&ranked(name, cpu, priority));
    pod.metadata.labels.insert("app", app.into());
    if let Some((other, place)) = from {
        let rule: Affinity = serde_json::from_value(serde_json::json!({"podAntiAffinity": {
            "requiredDuringSchedulingIgnoredDuringExecution": [
                {"labelSelector": {"matchLabels": {"app": other}}, "topologyKey": place}]}}))
        .expect("an affinity");
        pod.spec.affinity = Some(rule.into());
    }
    Arc::new(pod)
}

/// Each node has its own `host` label besides its zone.
fn hosts(sizes: &[i64]) -> Nodes {
    let mut nodes = Nodes::default();
    for (at, cpu) in sizes.iter().enumerate() {
        let mut node = Node::clone(&node(&format!("n{}", at + 1), *cpu));
        let name = node.metadata.name.clone();
        node.metadata.labels.insert("host", name);
        nodes.put_node(Arc::new(node));
    }
    nodes
}

#[test]
fn anti_affinity_alone_causes_preemption() {
    // Resources suffice: the anti-affinity between the two pods is the obstacle, so only the old
    // one is preempted.
    for (there, coming) in [(Some(("new", "host")), None), (None, Some(("old", "host")))] {
        let mut nodes = hosts(&[1000]);
        nodes.put_pod(&on(&apart("rival", 100, 1, "old", there), "n1", 0));
        nodes.put_pod(&on(&ranked("other", 100, 0), "n1", 0));
        assert_eq!(names(&preempts(&mut nodes, &apart("new", 100, 5, "new", coming)).victims), ["rival"]);
    }
    let mut nodes = cluster(&[1000, 1000]);
    let spread = |name, priority, node| {
        let mut pod = Pod::clone(&apart(name, 100, priority, "web", None));
        let rule = serde_json::json!([{"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule",
            "labelSelector": {"matchLabels": {"app": "web"}}}]);
        pod.spec.topology_spread_constraints = serde_json::from_value(rule).expect("a rule");
        pod.spec.node_name = node;
        Arc::new(pod)
    };
    nodes.put_pod(&spread("low", 0, "n1".into()));
    nodes.put_pod(&on(&ranked("full", 1000, 9), "n2", 0));
    // Another pod in the first zone would exceed the skew.
    assert_eq!(names(&preempts(&mut nodes, &spread("high", 5, Str::default())).victims), ["low"]);
}

#[test]
fn unresolvable_nodes_do_not_hide_preemptable_ones() {
    let mut nodes = hosts(&[1000; 60]);
    for n in 1..60 {
        // Equal priority; only its anti-affinity is an obstacle.
        nodes.put_pod(&on(&apart(&format!("web-{n}"), 100, 5, "web", None), &format!("n{n}"), 0));
        nodes.put_pod(&on(&ranked(&format!("small-{n}"), 100, 0), &format!("n{n}"), 0));
    }
    nodes.put_pod(&on(&ranked("large", 1000, 0), "n60", 0));
    let web = apart("web", 100, 5, "web", Some(("web", "host")));
    assert_eq!(names(&preempts(&mut nodes, &web).victims), ["large"]);
}

#[test]
fn terminating_pod_is_not_selected_as_a_victim() {
    let mut nodes = hosts(&[1000]);
    let mut ends = Pod::clone(&on(&ranked("ends", 100, 3), "n1", 0));
    ends.metadata.deletion_timestamp = Some(Time::from_secs(1));
    nodes.put_pod(&Arc::new(ends));
    nodes.put_pod(&on(&apart("low", 900, 0, "old", Some(("new", "host"))), "n1", 0));
    assert_eq!(names(&preempts(&mut nodes, &apart("new", 500, 5, "new", None)).victims), ["low"]);
}

#[test]
fn victims_without_budget_violations_are_preferred() {
    let mut nodes = cluster(&[1000, 1000]);
    for (name, node, app) in [("guarded", "n1", "db"), ("free", "n2", "batch")] {
        let mut pod = Pod::clone(&on(&ranked(name, 1000, 0), node, 0));
        pod.metadata.labels.insert("app", app.into());
        nodes.put_pod(&Arc::new(pod));
    }
    let selector = Selector::parse("app=db").expect("a selector");
    let budget = Budget { namespace: "default".into(), selector, allowed: 0 };
    nodes.put_budget(Key::new(Kind::Pod, "default", "budget"), budget);
    assert_eq!(names(&preempts(&mut nodes, &ranked("first", 1000, 9)).victims), ["free"]);
    // No other victim is left: disruption budgets are best effort in preemption.
    assert_eq!(names(&preempts(&mut nodes, &ranked("second", 1000, 9)).victims), ["guarded"]);
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    /// With rules between pods: the pod fits once its victims are gone, no victim could have
    /// stayed, and a rejected pod would not fit without all pods of lower priority either.
    #[test]
    fn preemption_never_violates_inter_pod_rules(
        sizes in prop::collection::vec(500i64..2000, 1..5),
        pods in prop::collection::vec(((50i64..500, 0i32..4), 0usize..3, prop::option::of((0usize..3, any::<bool>()))), 1..25),
    ) {
        const APPS: [&str; 3] = ["a", "b", "c"];
        let mut nodes = hosts(&sizes);
        let mut placed: Vec<Arc<Pod>> = Vec::new();
        let fits = |placed: &[Arc<Pod>], pod: &Arc<Pod>| {
            let mut nodes = hosts(&sizes);
            for pod in placed {
                nodes.put_pod(pod);
            }
            let mut modest = Pod::clone(pod);
            modest.spec.preemption_policy = Some("Never".into());
            decide(&mut nodes, &Arc::new(modest)).placement
        };
        for (n, ((cpu, priority), app, from)) in pods.iter().enumerate() {
            let from = from.map(|(app, host)| (APPS[app], if host { "host" } else { "zone" }));
            let pod = apart(&format!("p{n}"), *cpu, *priority, APPS[*app], from);
            match decide(&mut nodes, &pod).placement {
                Placement::Node(node) => {
                    placed.push(on(&pod, &node, n as i64));
                    nodes.put_pod(placed.last().expect("just placed"));
                }
                Placement::Unschedulable(_) => {
                    // Each step fits on one node at a time, so no pod has victims on two nodes.
                    for at in 1..=sizes.len() {
                        let name = format!("n{at}");
                        let stays = |p: &&Arc<Pod>| p.spec.node_name != name || p.priority() >= pod.priority();
                        let left: Vec<_> = placed.iter().filter(stays).cloned().collect();
                        prop_assert_ne!(fits(&left, &pod), Placement::Node(name.as_str().into()), "{} waits in vain", n);
                    }
                }
                Placement::Preempt(preemption) => {
                    let is_victim = |p: &Arc<Pod>| preemption.victims.contains(&p.key());
                    let stay: Vec<_> = placed.iter().filter(|p| !is_victim(p)).cloned().collect();
                    let mut there = Pod::clone(&pod);
                    there.spec.node_selector.insert("host", preemption.node.clone());
                    let there = Arc::new(there);
                    prop_assert_eq!(fits(&stay, &there), Placement::Node(preemption.node.clone()), "in vain");
                    for victim in placed.iter().filter(|p| is_victim(p)) {
                        prop_assert!(victim.priority() < pod.priority());
                        let with: Vec<_> = stay.iter().chain([victim]).cloned().collect();
                        let fits = fits(&with, &there);
                        prop_assert!(matches!(fits, Placement::Unschedulable(_)), "{} could have stayed", victim.key());
                    }
                    for victim in &preemption.victims {
                        nodes.remove_pod(victim);
                    }
                    placed = stay;
                    placed.push(on(&pod, &preemption.node, n as i64));
                    nodes.put_pod(placed.last().expect("just placed"));
                }
            }
        }
    }

    /// With random preemptions: victims have a lower priority, no victim could have stayed, chains
    /// end, and every preemptor gets its node.
    #[test]
    fn chains_end_and_every_preemption_makes_room(
        sizes in prop::collection::vec(500i64..2000, 1..5),
        pods in prop::collection::vec((100i64..900, 0i32..5), 1..40),
    ) {
        let mut nodes = cluster(&sizes);
        let mut coming =
            pods.iter().enumerate().map(|(n, (cpu, priority))| ranked(&format!("p{n}"), *cpu, *priority));
        let mut waiting: Vec<Arc<Pod>> = Vec::new();
        let mut placed: Vec<Arc<Pod>> = Vec::new();
        let mut kept: Vec<(Key, i32)> = Vec::new();
        for round in 0.. {
            // preemption does not converge
            prop_assert!(round < 6 * pods.len() + 5, "it never ends");
            let news = coming.next();
            let last = news.is_none();
            waiting.extend(news);
            waiting.sort_by_key(|p| (std::cmp::Reverse(p.priority()), p.key()));
            let decisions = schedule(&mut nodes, &waiting, &context());
            let mut victims = Vec::new();
            waiting.clear();
            for decision in decisions {
                match decision.placement {
                    Placement::Node(node) => {
                        kept.retain(|(key, p)| *key != decision.pod.key() && *p >= decision.pod.priority());
                        placed.push(on(&decision.pod, &node, round as i64));
                        nodes.put_pod(placed.last().expect("just placed"));
                    }
                    Placement::Unschedulable(_) => {
                        prop_assert!(
                            !kept.iter().any(|(key, _)| *key == decision.pod.key()),
                            "{} had a reservation", decision.pod.key()
                        );
                        waiting.push(decision.pod);
                    }
                    Placement::Preempt(preemption) => {
                        for victim in &preemption.victims {
                            let lower = placed.iter().find(|p| p.key() == *victim).map(|p| p.priority());
                            prop_assert!(lower.is_some_and(|p| p < decision.pod.priority()), "{victim} is no lower");
                        }
                        victims.extend(preemption.victims);
                        // A reservation holds until a pod of higher priority needs the resources.
                        let (key, priority) = (decision.pod.key(), decision.pod.priority());
                        kept.retain(|(other, p)| *other != key && *p >= priority);
                        kept.push((key, priority));
                        waiting.push(decision.pod);
                    }
                }
            }
            if victims.is_empty() && last {
                break;
            }
            for victim in victims {
                nodes.remove_pod(&victim);
                let at = placed.iter().position(|p| p.key() == victim).expect("it was placed");
                let mut again = Pod::clone(&placed.remove(at));
                again.spec.node_name = Str::default();
                waiting.push(Arc::new(again));
            }
        }
        // A pod that stays pending has no node where pods of equal or higher priority leave enough
        // room.
        for pod in &waiting {
            for (n, size) in sizes.iter().enumerate() {
                let there = |p: &&Arc<Pod>| p.spec.node_name == format!("n{}", n + 1) && p.priority() >= pod.priority();
                let taken: i64 = placed.iter().filter(there).map(|p| cpu(p)).sum();
                let count = placed.iter().filter(there).count();
                prop_assert!(taken + cpu(pod) > *size || count >= 10, "{} could have n{}", pod.key(), n + 1);
            }
        }
    }
}

fn cpu(pod: &Pod) -> i64 {
    Load::of(pod).request.cpu_milli
}

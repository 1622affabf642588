//! Gang scheduling: all or none.

use super::*;
use steersman_domain::ports::Decision;

fn member(name: &str, cpu: i64, size: &str) -> Pod {
    let mut pod = pod(name, cpu);
    pod.metadata.namespace = "default".into();
    pod.metadata.uid = name.into();
    pod.metadata.annotations.insert(GANG, "train".into());
    pod.metadata.annotations.insert(GANG_SIZE, size.into());
    pod
}

fn gang(count: usize, cpu: i64) -> Vec<Arc<Pod>> {
    (0..count).map(|n| Arc::new(member(&format!("m{n}"), cpu, &count.to_string()))).collect()
}

fn cluster(sizes: &[i64]) -> Nodes {
    let mut nodes = Nodes::default();
    for (at, cpu) in sizes.iter().enumerate() {
        nodes.put_node(node(&format!("n{}", at + 1), *cpu));
    }
    nodes
}

fn placed(decisions: &[Decision]) -> usize {
    decisions.iter().filter(|d| matches!(d.placement, Placement::Node(_))).count()
}

fn reason_of(decision: &Decision) -> &str {
    match &decision.placement {
        Placement::Unschedulable(reason) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_gang_that_fits_is_placed_whole() {
    let mut nodes = cluster(&[1000, 1000]);
    assert_eq!(placed(&schedule(&mut nodes, &gang(4, 500), &context())), 4);
}

#[test]
fn a_gang_that_does_not_fit_leaves_no_trace() {
    let mut nodes = cluster(&[1000, 1000]);
    let decisions = schedule(&mut nodes, &gang(4, 600), &context());
    assert_eq!(placed(&decisions), 0);
    for decision in &decisions {
        assert_eq!(
            reason_of(decision),
            "gang default/train needs 4 pods placed together, but only 2 of 4 fit. The others cannot be placed: \
             0/2 nodes are available: 2 Insufficient cpu. The pod requests 600m cpu. Even without other pods, the \
             matching nodes can fit only 2 such pods: add nodes, or reduce the gang or its requests."
        );
    }
    assert_eq!(nodes.pods(), 0);
    // The resources are free for other pods at once, including pods that failed before.
    assert_eq!(placed(&schedule(&mut nodes, &[Arc::new(pod("other", 1000))], &context())), 1);
}

#[test]
fn gang_waits_for_enough_members() {
    let mut nodes = cluster(&[4000]);
    let members = gang(3, 100);
    let decisions = schedule(&mut nodes, &members[..2], &context());
    assert_eq!(reason_of(&decisions[0]), "gang default/train needs 3 pods placed together; 2 are waiting here.");
    assert_eq!(placed(&schedule(&mut nodes, &members, &context())), 3);
    // A replacement joins the remaining members.
    nodes.remove_pod(&members[0].key());
    let replacement = [Arc::new(member("m9", 100, "3"))];
    assert_eq!(placed(&schedule(&mut nodes, &replacement, &context())), 1);
}

#[test]
fn extra_members_are_placed_if_they_fit() {
    let mut nodes = cluster(&[1000]);
    let members: Vec<Arc<Pod>> = (0..5).map(|n| Arc::new(member(&format!("m{n}"), 300, "2"))).collect();
    let decisions = schedule(&mut nodes, &members, &context());
    assert_eq!(placed(&decisions), 3);
    assert!(reason_of(&decisions[4]).starts_with("0/1 nodes are available"), "{:?}", decisions[4].placement);
}

#[test]
fn a_gang_preempts_whole_or_not_at_all() {
    let low = |name: &str, node: &str, priority| {
        let mut pod = pod(name, 1000);
        pod.metadata.namespace = "default".into();
        pod.spec.node_name = node.into();
        pod.spec.priority = Some(priority);
        Arc::new(pod)
    };
    let important = |count| -> Vec<Arc<Pod>> {
        let raise = |pod: Arc<Pod>| {
            let mut pod = Pod::clone(&pod);
            pod.spec.priority = Some(10);
            Arc::new(pod)
        };
        gang(count, 1000).into_iter().map(raise).collect()
    };
    let mut nodes = cluster(&[1000, 1000, 1000]);
    nodes.put_pod(&low("a", "n1", 0));
    nodes.put_pod(&low("b", "n2", 50));
    // Three do not fit even with preemption, so there are no victims.
    let decisions = schedule(&mut nodes, &important(3), &context());
    assert!(decisions.iter().all(|d| reason_of(d).contains("2 of 3 fit")), "{decisions:?}");
    // Two fit with preemption: one has room, keeps a reservation and waits for the other's victim.
    let members = important(2);
    let preemptions = |decisions: &[Decision]| -> Vec<(Str, usize)> {
        let preempts = decisions.iter().filter_map(|d| match &d.placement {
            Placement::Preempt(p) => Some((p.node.clone(), p.victims.len())),
            _ => None,
        });
        let mut all: Vec<_> = preempts.collect();
        all.sort();
        all
    };
    let wanted = |victims| vec![(Str::from("n1"), victims), (Str::from("n3"), 0)];
    assert_eq!(preemptions(&schedule(&mut nodes, &members, &context())), wanted(1));
    assert_eq!(preemptions(&schedule(&mut nodes, &members, &context())), wanted(0), "no further victims meanwhile");
    let taker = schedule(&mut nodes, &[Arc::new(pod("taker", 100))], &context());
    assert_eq!(placed(&taker), 0, "the places are kept: {taker:?}");
    nodes.remove_pod(&low("a", "n1", 0).key());
    assert_eq!(placed(&schedule(&mut nodes, &members, &context())), 2);
}

#[test]
fn gang_of_maximum_size_is_rejected_in_one_pass() {
    let mut nodes = cluster(&[1000; 10]);
    let decisions = schedule(&mut nodes, &gang(1000, 10), &context());
    assert_eq!(placed(&decisions), 0);
    assert!(reason_of(&decisions[0]).contains("can fit only 100 such pods"), "{}", reason_of(&decisions[0]));
    assert_eq!(nodes.pods(), 0);
}

//! Conformance suites for the decision ports. They check what a cluster relies on, and leave the policy to the
//! implementation.

use super::{node, pod};
use crate::ports::{
    AutoScaler, Failure, HealInput, NodeList, Placement, Remedy, ScaleHistory, ScaleInput, Scheduler, SelfHealer,
    ZoneHealth,
};
use crate::{HorizontalPodAutoscaler, Pod, ReportedMetrics, Str, Time};
use std::sync::Arc;

/// Fills two nodes, one pod at a time.
///
/// # Panics
/// Panics with an explanation if the scheduler does not conform.
pub fn scheduler(scheduler: &dyn Scheduler) {
    let nowhere = scheduler.place(&pod("p", 1), &NodeList::default());
    assert!(matches!(&nowhere, Placement::Unschedulable(reason) if !reason.is_empty()), "no nodes: {nowhere:?}");
    let mut nodes = NodeList::new([node("a", 1), node("b", 2)].map(Arc::new), []);
    let mut used = Vec::new();
    for number in 0..4 {
        let mut pod = pod(&format!("p{number}"), 1);
        let placement = scheduler.place(&pod, &nodes);
        assert_eq!(scheduler.place(&pod, &nodes), placement, "equal inputs give equal decisions");
        if let Placement::Node(name) = placement {
            pod.spec.node_name = name.clone();
            nodes.add(Arc::new(pod));
            used.push(name);
        }
    }
    used.sort();
    assert_eq!(used, ["a", "b", "b"], "pods go where there is room, and nowhere else");
}

/// Checks the decisions for a workload with no metrics that is below, within and above its limits.
///
/// # Panics
/// Panics with an explanation if the autoscaler does not conform.
pub fn autoscaler(scaler: &dyn AutoScaler) {
    let mut autoscaler = HorizontalPodAutoscaler::default();
    autoscaler.spec.min_replicas = Some(2);
    autoscaler.spec.max_replicas = 4;
    for replicas in 1..=5 {
        let pods: Vec<Pod> = (0..replicas).map(|number| pod(&format!("p{number}"), 1)).collect();
        let input = ScaleInput {
            autoscaler: &autoscaler,
            spec_replicas: replicas,
            status_replicas: replicas,
            pods: &pods.iter().collect::<Vec<_>>(),
            metrics: &vec![None; pods.len()],
            reported: &ReportedMetrics::default(),
            history: &ScaleHistory::default(),
            now: Time::from_secs(1000),
        };
        let decision = scaler.decide(&input);
        assert_eq!(scaler.decide(&input), decision, "equal inputs give equal decisions");
        assert!(decision.replicas.is_none_or(|wanted| (2..=4).contains(&wanted)), "outside of 2 to 4: {decision:?}");
    }
}

/// Checks the decisions for a pod that keeps failing, both with and without another node available.
///
/// # Panics
/// Panics with an explanation if the healer does not conform.
pub fn healer(healer: &dyn SelfHealer) {
    let now = Time::from_secs(1000);
    let failure = |restart| Failure { at: now, container: "main".into(), exit_code: 1, restart };
    let failures: Vec<Failure> = (1..=10).map(failure).collect();
    for other in [Ok(Str::from("b")), Err("there is no other node".to_owned())] {
        for count in 1..=failures.len() {
            let input = HealInput {
                pod: &Arc::new(pod("p", 1)),
                failures: &failures[..count],
                departures: &[],
                budget: &Ok(()),
                elsewhere: &|| other.clone(),
                now,
            };
            let decision = healer.heal(&input);
            assert_eq!(healer.heal(&input), decision, "equal inputs give equal decisions");
            assert!(!decision.reason.is_empty(), "a decision has a reason");
            if let Remedy::Move(node) = decision.remedy {
                assert_eq!(Ok(node), other, "a pod moves only to the node that has room for it");
            }
        }
    }
    let rate = healer.pace(&ZoneHealth { nodes: 3, lost: 3, all_lost: true });
    assert_eq!(rate.every, None, "if all nodes seem lost, the control plane is cut off: nothing is evicted");
}

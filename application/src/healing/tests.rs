use super::*;
use std::cell::Cell;
use std::sync::Arc;
use steersman_domain::healing::{COMPAT, Departure, HEALING};
use steersman_domain::ports::Failure;
use steersman_domain::{OwnerReference, Str, Time};

const NOW: Time = Time::from_secs(1_000_000);

fn pod(owner: &str) -> Pod {
    let mut pod = Pod::default();
    if !owner.is_empty() {
        let owner = OwnerReference { kind: owner.into(), controller: Some(true), ..OwnerReference::default() };
        pod.metadata.owner_references = vec![owner];
    }
    pod
}

fn compat_pod() -> Pod {
    let mut pod = pod("");
    pod.metadata.annotations.insert(HEALING, COMPAT.into());
    pod
}

/// A failing pod. Default: of a ReplicaSet, with five failures, and `n2` as a possible target.
struct Case {
    pod: Pod,
    failures: usize,
    /// Seconds since each earlier move, latest last.
    moved: Vec<i64>,
    budget: Result<(), String>,
    elsewhere: Result<Str, String>,
}

impl Default for Case {
    fn default() -> Self {
        Case { pod: pod("ReplicaSet"), failures: 5, moved: Vec::new(), budget: Ok(()), elsewhere: Ok("n2".into()) }
    }
}

fn check(case: Case, expect: Remedy, reason: &str) {
    let failure = |at: usize| Failure {
        at: Time::from_secs(at as i64),
        container: "main".into(),
        exit_code: 1,
        restart: at as i32 + 1,
    };
    let departure = |ago: &i64| Departure { at: Time::from_secs(NOW.secs() - ago), from: "n9".into(), failed: true };
    let searches = Cell::new(0);
    let elsewhere = || {
        searches.set(searches.get() + 1);
        case.elsewhere.clone()
    };
    let input = HealInput {
        pod: &Arc::new(case.pod.clone()),
        failures: &(0..case.failures).map(failure).collect::<Vec<_>>(),
        departures: &case.moved.iter().map(departure).collect::<Vec<_>>(),
        budget: &case.budget,
        elsewhere: &elsewhere,
        now: NOW,
    };
    let decision = DefaultHealer.heal(&input);
    assert_eq!(decision.remedy, expect, "{decision:?}");
    assert!(decision.reason.contains(reason), "{decision:?}");
    let expected_searches = u32::from(expect != Remedy::Restart || case.elsewhere.is_err());
    assert_eq!(searches.get(), expected_searches, "nodes are searched only if needed: {decision:?}");
    assert_eq!(DefaultHealer.heal(&input), decision, "equal inputs give equal decisions");
}

#[test]
fn managed_pods_move_after_five_failures_if_another_node_fits() {
    let to = || Remedy::Move("n2".into());
    check(Case { failures: 4, ..Case::default() }, Remedy::Restart, "4 consecutive failures");
    check(Case::default(), to(), "5 consecutive failures");
    check(Case { pod: pod("StatefulSet"), ..Case::default() }, to(), "5 consecutive failures");
    check(Case { elsewhere: Err("0/1 nodes".into()), ..Case::default() }, Remedy::Restart, "0/1 nodes");
    check(Case { budget: Err("web needs 3".into()), ..Case::default() }, Remedy::Restart, "web needs 3");
}

#[test]
fn other_pods_restart_indefinitely() {
    for (owner, reason) in
        [("", "no controller"), ("DaemonSet", "their node"), ("Job", "its controller handles failures itself")]
    {
        check(Case { pod: pod(owner), failures: 500, ..Case::default() }, Remedy::Restart, reason);
    }
    let mut ends = pod("ReplicaSet");
    ends.spec.restart_policy = RestartPolicy::OnFailure;
    check(Case { pod: ends, ..Case::default() }, Remedy::Restart, "restart policy");
}

#[test]
fn moves_back_off_exponentially() {
    let check = |moved: &[i64], expect: bool| {
        let moved = moved.to_vec();
        let healing = if expect { Remedy::Move("n2".into()) } else { Remedy::Restart };
        check(Case { moved, ..Case::default() }, healing, "5 consecutive failures");
    };
    check(&[599], false);
    check(&[600], true);
    check(&[5_000, 1_199], false);
    check(&[5_000, 1_200], true);
    check(&[21_599; 16], false);
    check(&[21_600; 16], true);
}

#[test]
fn compat_pods_restart_five_times_then_move_then_fail() {
    let case = |failures| Case { pod: compat_pod(), failures, ..Case::default() };
    check(case(5), Remedy::Restart, "restart 5 of 5");
    check(case(6), Remedy::Move("n2".into()), "6 consecutive failures");
    check(Case { moved: vec![1], ..case(6) }, Remedy::Move("n2".into()), "6 consecutive failures");
    check(Case { elsewhere: Err("0/1 nodes".into()), ..case(6) }, Remedy::GiveUp, "0/1 nodes");
}

#[test]
fn eviction_rate_matches_kubernetes() {
    let check = |nodes, lost, all_lost, expect: Option<u64>| {
        let pace = DefaultHealer.pace(&ZoneHealth { nodes, lost, all_lost });
        assert_eq!(pace.every.map(|every| every.as_secs()), expect, "{lost} of {nodes}: {pace:?}");
    };
    check(3, 1, false, Some(10));
    check(3, 2, false, Some(10));
    check(4, 3, false, None);
    check(50, 27, false, Some(10));
    check(50, 28, false, None);
    check(100, 54, false, Some(10));
    check(100, 55, false, Some(100));
    check(100, 99, false, Some(100));
    check(100, 100, false, Some(10));
    check(100, 100, true, None);
    check(1, 1, true, None);
}

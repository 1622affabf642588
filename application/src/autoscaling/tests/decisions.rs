//! Complete decisions: limits, windows, policies and several metrics. Test vectors from Kubernetes'
//! `horizontal_test.go`.

use super::PodState::*;
use super::*;
use proptest::prelude::*;
use serde_json::Value;
use steersman_domain::healing::COMPAT;
use steersman_domain::{HorizontalPodAutoscaler, ReportedMetrics, SCALING};

/// Returns an autoscaler for 50% cpu utilization, with additional fields in its spec.
fn autoscaler(min: i32, max: i32, spec: Value) -> HorizontalPodAutoscaler {
    let mut whole = json!({
        "metadata": {"name": "web", "namespace": "d"},
        "spec": {"scaleTargetRef": {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"},
            "minReplicas": min, "maxReplicas": max,
            "metrics": [{"type": "Resource", "resource": {"name": "cpu",
                "target": {"type": "Utilization", "averageUtilization": 50}}}]},
    });
    for (key, value) in spec.as_object().into_iter().flatten() {
        whole["spec"][key] = value.clone();
    }
    serde_json::from_value(whole).expect("an autoscaler")
}

/// Returns the decision for pods that each use this percentage of their requests.
fn decide_at(
    autoscaler: &HorizontalPodAutoscaler,
    current: i32,
    percent: i64,
    history: &ScaleHistory,
) -> ScaleDecision {
    decide_when(autoscaler, current, percent, history, NOW).0
}

/// Returns the decision at a given time, and the history after it.
fn decide_when(
    autoscaler: &HorizontalPodAutoscaler,
    current: i32,
    percent: i64,
    history: &ScaleHistory,
    now: Time,
) -> (ScaleDecision, ScaleHistory) {
    let count = usize::try_from(current).unwrap_or(0);
    let case = case(current, &vec![(Ready, percent * 10); count], Some(1000));
    let input = ScaleInput {
        autoscaler,
        spec_replicas: current,
        status_replicas: current,
        pods: &case.pods,
        metrics: &case.metrics,
        reported: &ReportedMetrics::default(),
        history,
        now,
    };
    let decision = HorizontalAutoScaler.decide(&input);
    let applied = decision.replicas.is_some_and(|replicas| replicas != current);
    let next = remember(&input, &decision, applied);
    (decision, next)
}

fn limited(decision: &ScaleDecision) -> (&'static str, &'static str) {
    let of = |name: &str| decision.conditions.iter().find(|c| c.0 == name).map_or("", |c| c.2);
    (of("AbleToScale"), of("ScalingLimited"))
}

#[test]
fn without_rules_replicas_double_at_most_and_shrink_after_five_minutes() {
    let past = |recommendations: &[(i64, i32)]| ScaleHistory {
        recommendations: recommendations.iter().map(|(ago, n)| (Time::from_secs(100_000 - ago), *n)).collect(),
        ..ScaleHistory::default()
    };
    for (name, bounds, current, percent, history, wanted, reason) in [
        ("up", (1, 10), 3, 100, past(&[]), 6, ("ReadyForNewScale", "DesiredWithinRange")),
        ("twice at most", (1, 100), 3, 500, past(&[]), 6, ("ReadyForNewScale", "ScaleUpLimit")),
        ("four at least", (1, 100), 1, 900, past(&[]), 4, ("ReadyForNewScale", "ScaleUpLimit")),
        ("maximum", (1, 5), 3, 500, past(&[]), 5, ("ReadyForNewScale", "TooManyReplicas")),
        ("down at once", (1, 10), 6, 10, past(&[]), 2, ("ReadyForNewScale", "DesiredWithinRange")),
        ("minimum", (3, 10), 6, 10, past(&[]), 3, ("ReadyForNewScale", "TooFewReplicas")),
        ("not yet", (1, 10), 6, 10, past(&[(200, 5)]), 5, ("ScaleDownStabilized", "DesiredWithinRange")),
        (
            "highest recent",
            (1, 10),
            6,
            10,
            past(&[(299, 4), (100, 3)]),
            4,
            ("ScaleDownStabilized", "DesiredWithinRange"),
        ),
        ("long ago", (1, 10), 6, 10, past(&[(301, 6)]), 2, ("ReadyForNewScale", "DesiredWithinRange")),
        ("steady", (1, 10), 4, 50, past(&[(10, 4)]), 4, ("ReadyForNewScale", "DesiredWithinRange")),
    ] {
        let decision = decide_at(&autoscaler(bounds.0, bounds.1, json!({})), current, percent, &history);
        assert_eq!((decision.replicas, limited(&decision)), (Some(wanted), reason), "{name}");
    }
}

#[test]
fn policies_limit_the_scaling_rate() {
    let up = |rules: Value| json!({"behavior": {"scaleUp": rules}});
    let down = |rules: Value| json!({"behavior": {"scaleDown": rules}});
    let done = |ups: &[(i64, i32)], downs: &[(i64, i32)]| {
        let list = |of: &[(i64, i32)]| of.iter().map(|(ago, n)| (Time::from_secs(100_000 - ago), *n)).collect();
        ScaleHistory { ups: list(ups), downs: list(downs), recommendations: Vec::new() }
    };
    let pods = |value: i32, period: i32| json!({"type": "Pods", "value": value, "periodSeconds": period});
    let percent = |value: i32, period: i32| json!({"type": "Percent", "value": value, "periodSeconds": period});
    for (name, spec, current, load, history, wanted) in [
        ("default up: four or double", up(json!({})), 2, 900, done(&[], &[]), 6),
        ("default up: double", up(json!({})), 10, 900, done(&[], &[]), 20),
        ("pods", up(json!({"policies": [pods(3, 60)]})), 10, 900, done(&[], &[]), 13),
        ("percent, rounded up", up(json!({"policies": [percent(25, 60)]})), 10, 900, done(&[], &[]), 13),
        ("some were added already", up(json!({"policies": [pods(3, 60)]})), 10, 900, done(&[(30, 2)], &[]), 11),
        ("all were added already", up(json!({"policies": [pods(3, 60)]})), 10, 900, done(&[(30, 3)], &[]), 10),
        ("that was long ago", up(json!({"policies": [pods(3, 60)]})), 10, 900, done(&[(61, 3)], &[]), 13),
        ("taken away before", up(json!({"policies": [pods(3, 60)]})), 10, 900, done(&[], &[(30, 4)]), 17),
        ("the larger policy", up(json!({"policies": [pods(3, 60), percent(100, 60)]})), 10, 900, done(&[], &[]), 20),
        (
            "the smaller policy",
            up(json!({"selectPolicy": "Min", "policies": [pods(3, 60), percent(100, 60)]})),
            10,
            900,
            done(&[], &[]),
            13,
        ),
        ("never up", up(json!({"selectPolicy": "Disabled"})), 10, 900, done(&[], &[]), 10),
        ("default down: all", down(json!({})), 10, 5, done(&[], &[]), 1),
        ("pods down", down(json!({"policies": [pods(2, 60)]})), 10, 5, done(&[], &[]), 8),
        ("percent down, cut off", down(json!({"policies": [percent(25, 60)]})), 10, 5, done(&[], &[]), 7),
        ("some were taken already", down(json!({"policies": [pods(2, 60)]})), 10, 5, done(&[], &[(10, 1)]), 9),
        ("added before", down(json!({"policies": [pods(2, 60)]})), 10, 5, done(&[(10, 5)], &[]), 3),
        (
            "the policy that takes more",
            down(json!({"policies": [pods(2, 60), percent(50, 60)]})),
            10,
            5,
            done(&[], &[]),
            5,
        ),
        (
            "the policy that takes less",
            down(json!({"selectPolicy": "Min", "policies": [pods(2, 60), percent(50, 60)]})),
            10,
            5,
            done(&[], &[]),
            8,
        ),
        ("never down", down(json!({"selectPolicy": "Disabled"})), 10, 5, done(&[], &[]), 10),
        ("a tenth of three is one", up(json!({"policies": [percent(10, 60)]})), 3, 900, done(&[], &[]), 4),
        ("more than there is", down(json!({"policies": [pods(20, 60)]})), 10, 5, done(&[], &[]), 1),
        ("a tenth down", down(json!({"policies": [percent(10, 60)]})), 10, 5, done(&[], &[]), 9),
        ("a third down", down(json!({"policies": [percent(33, 60)]})), 10, 5, done(&[], &[]), 6),
        ("added and taken, up", up(json!({"policies": [pods(3, 60)]})), 10, 900, done(&[(9, 2)], &[(8, 5)]), 16),
        ("added and taken, down", down(json!({"policies": [pods(2, 60)]})), 10, 5, done(&[(9, 4)], &[(8, 1)]), 5),
        (
            "each policy has its own period",
            up(json!({"policies": [pods(3, 60), pods(5, 10)]})),
            10,
            900,
            done(&[(30, 3)], &[]),
            15,
        ),
    ] {
        let decision = decide_at(&autoscaler(1, 100, spec), current, load, &history);
        assert_eq!(decision.replicas, Some(wanted), "{name}");
    }
}

#[test]
fn stabilization_windows_apply_in_both_directions() {
    let past = |recommendations: &[(i64, i32)]| ScaleHistory {
        recommendations: recommendations.iter().map(|(ago, n)| (Time::from_secs(100_000 - ago), *n)).collect(),
        ..ScaleHistory::default()
    };
    let window = |up: i32, down: i32| json!({"behavior": {"scaleUp": {"stabilizationWindowSeconds": up}, "scaleDown": {"stabilizationWindowSeconds": down}}});
    for (name, spec, current, load, history, wanted, able) in [
        ("up, lowest recent", window(60, 300), 4, 100, past(&[(30, 5)]), 5, "ScaleUpStabilized"),
        ("up, long ago", window(60, 300), 4, 100, past(&[(61, 5)]), 8, "ReadyForNewScale"),
        ("up, no recent recommendation", window(60, 300), 4, 100, past(&[(30, 3)]), 4, "ScaleUpStabilized"),
        ("down, no window", window(0, 0), 8, 10, past(&[(1, 8)]), 2, "ReadyForNewScale"),
        ("down, highest recent", window(0, 100), 8, 10, past(&[(90, 6), (50, 3)]), 6, "ScaleDownStabilized"),
        ("the clock was set back an hour", window(0, 300), 8, 10, past(&[(-3500, 8)]), 2, "ReadyForNewScale"),
        ("the clock was set forward an hour", window(0, 300), 8, 10, past(&[(3610, 8)]), 2, "ReadyForNewScale"),
        ("down, beyond its window", window(0, 100), 8, 10, past(&[(101, 8)]), 2, "ReadyForNewScale"),
    ] {
        let decision = decide_at(&autoscaler(1, 100, spec), current, load, &history);
        assert_eq!((decision.replicas, limited(&decision).0), (Some(wanted), able), "{name}");
    }
}

#[test]
fn bounds_hold_without_any_metric() {
    let autoscaler = autoscaler(2, 5, json!({}));
    for (current, wanted, reason) in [
        (9, 5, "Current number of replicas above Spec.MaxReplicas"),
        (1, 2, "Current number of replicas below Spec.MinReplicas"),
    ] {
        let decision = decide_at(&autoscaler, current, -1, &ScaleHistory::default());
        assert_eq!((decision.replicas, decision.reason.as_str()), (Some(wanted), reason));
    }
    let asleep = decide_at(&autoscaler, 0, 50, &ScaleHistory::default());
    assert_eq!((asleep.replicas, asleep.conditions[0].2), (Some(0), "ScalingDisabled"), "scaled to zero by a user");
}

#[test]
fn highest_metric_wins_and_a_missing_one_blocks_scale_down() {
    let cpu = |percent: i32| json!({"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": percent}}});
    let memory = json!({"type": "Resource", "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "100"}}});
    let unknown = json!({"type": "External", "external": {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "1"}}});
    let decide = |metrics: &[&Value], percent: i64| {
        decide_at(&autoscaler(1, 100, json!({"metrics": metrics})), 4, percent, &ScaleHistory::default())
    };
    // 50% of 1000 is 500: memory usage is five times its target, cpu usage is at its target.
    let max = decide(&[&cpu(50), &memory], 50);
    assert_eq!((max.replicas, max.current.len()), (Some(8), 2));
    assert!(max.reason.starts_with("memory resource above target"), "{}", max.reason);
    let more = decide(&[&cpu(25), &unknown], 50);
    assert_eq!(more.replicas, Some(8), "partial metrics can scale up");
    assert_eq!(more.failures[0].0, "FailedGetExternalMetric");
    let less = decide(&[&cpu(100), &unknown], 10);
    assert_eq!((less.replicas, less.conditions[0].1), (None, false), "scaling down needs all metrics");
    let none = decide(&[&unknown], 10);
    assert_eq!((none.replicas, none.failures.len()), (None, 2));
}

#[test]
fn history_drops_expired_entries() {
    let autoscaler = autoscaler(
        1,
        100,
        json!({"behavior": {"scaleUp": {"policies": [{"type": "Pods", "value": 9, "periodSeconds": 600}]}}}),
    );
    let time = |ago: i64| Time::from_secs(100_000 - ago);
    let history = ScaleHistory {
        recommendations: vec![(time(700), 1), (time(500), 2)],
        ups: vec![(time(601), 1), (time(599), 2)],
        downs: Vec::new(),
    };
    let case = case(4, &[(Ready, 1000); 4], Some(1000));
    let input = ScaleInput {
        autoscaler: &autoscaler,
        spec_replicas: 4,
        status_replicas: 4,
        pods: &case.pods,
        metrics: &case.metrics,
        reported: &ReportedMetrics::default(),
        history: &history,
        now: NOW,
    };
    let decision = HorizontalAutoScaler.decide(&input);
    assert_eq!(decision.replicas, Some(8));
    let next = remember(&input, &decision, true);
    assert_eq!(next.recommendations, [(time(500), 2), (NOW, 8)]);
    assert_eq!((next.ups, next.downs.len()), (vec![(time(599), 2), (NOW, 4)], 0));
    assert_eq!(remember(&input, &decision, false).ups, [(time(599), 2)], "nothing was done");
}

/// Kubernetes has no such pods: there, a missing metric may return.
#[test]
fn unavailable_memory_metric_is_ignored() {
    let metric = |name: &str| {
        json!({"type": "Resource", "resource": {"name": name,
            "target": {"type": "Utilization", "averageUtilization": 50}}})
    };
    let decide = |metrics: &[&str], of_one: Option<i64>| {
        let scaler = autoscaler(1, 10, json!({"metrics": metrics.iter().map(|m| metric(m)).collect::<Vec<_>>()}));
        let mut case = case(4, &[(Ready, 100); 4], Some(1000));
        for (at, metrics) in case.metrics.iter_mut().flatten().enumerate() {
            let mut without = PodMetrics::clone(metrics);
            without.containers[0].2 = of_one.filter(|_| at == 0);
            *metrics = leak(without);
        }
        let input = ScaleInput {
            autoscaler: &scaler,
            spec_replicas: 4,
            status_replicas: 4,
            pods: &case.pods,
            metrics: &case.metrics,
            reported: &ReportedMetrics::default(),
            history: &ScaleHistory::default(),
            now: NOW,
        };
        HorizontalAutoScaler.decide(&input)
    };
    assert_eq!(decide(&["memory", "cpu"], None).replicas, Some(1), "by cpu alone");
    assert_eq!(decide(&["memory", "cpu"], Some(100)).replicas, Some(4), "of a process it is only missing");
    let alone = decide(&["memory"], None);
    assert_eq!(alone.replicas, None);
    assert!(alone.failures[0].1.contains("memory usage of functions"), "{alone:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]

    /// Random loads of 15 seconds each, with occasional new leaders that have no history.
    #[test]
    fn compat_mode_scales_one_step_per_cooldown(
        loads in prop::collection::vec((prop::sample::select(vec![0_i64, 10, 50, 90, 400]), 1_usize..40), 2..20),
        forgets in 5_usize..200,
    ) {
        let rules = |period: i32| json!({"stabilizationWindowSeconds": 0, "policies": [{"type": "Pods", "value": 1, "periodSeconds": period}]});
        let mut scaler = autoscaler(2, 8, json!({"behavior": {"scaleUp": rules(60), "scaleDown": rules(300)}}));
        scaler.metadata.annotations.insert(SCALING, COMPAT.into());
        let (mut replicas, mut history, mut last) = (5, ScaleHistory::default(), None::<Time>);
        let loads = loads.iter().flat_map(|(percent, times)| std::iter::repeat_n(*percent, *times));
        for (at, percent) in loads.enumerate() {
            let now = NOW.after(Duration::from_secs(15 * at as u64));
            let (decision, next) = decide_when(&scaler, replicas, percent, &history, now);
            history = if at % forgets == 0 { ScaleHistory::default() } else { next };
            let wanted = decision.replicas.expect("replicas are computed");
            if wanted != replicas {
                let cooldown = Duration::from_secs(if wanted > replicas { 60 } else { 300 });
                prop_assert_eq!((wanted - replicas).abs(), 1, "one at a time");
                prop_assert!(last.is_none_or(|last| now.since(last) >= cooldown), "{:?} after {:?}", now, last);
                last = Some(now);
                scaler.status.last_scale_time = last;
            } else if (3..8).contains(&replicas) && last.is_none_or(|last| now.since(last) >= Duration::from_secs(300)) {
                prop_assert_eq!(percent, 50, "nothing blocks a step");
            }
            replicas = wanted;
        }
    }
}

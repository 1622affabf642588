//! Reported metrics. Test vectors from Kubernetes' `replica_calculator_test.go` and
//! `horizontal_test.go`.

use super::PodState::*;
use super::*;
use serde_json::Value;
use steersman_domain::{HorizontalPodAutoscaler, MetricReport, REPORT_LIFETIME, ReportedMetrics};

/// A reported metric, in thousandths.
#[derive(Clone, Copy)]
enum Source<'a> {
    /// For each pod, in order; a negative value is not reported.
    Pods(&'a [i64]),
    Object(i64),
    External(&'a [i64]),
}

use Source::*;

fn reports(source: Source<'_>) -> ReportedMetrics {
    let list: Vec<MetricReport> = match source {
        Pods(levels) => {
            let known = levels.iter().enumerate().filter(|(_, level)| **level >= 0);
            known.map(|(at, level)| MetricReport::pod("d", &format!("p{at}"), "qps", *level)).collect()
        }
        Object(level) => vec![MetricReport::object("d", ("Service", "front"), "qps", level)],
        External(levels) => {
            let series = levels.iter().enumerate();
            series.map(|(at, l)| MetricReport::external("d", "qps", *l).label("shard", &at.to_string())).collect()
        }
    };
    let mut reported = ReportedMetrics::default();
    for report in list {
        reported.take(report, NOW).expect("whole");
    }
    reported
}

/// Returns an autoscaler for such a metric, with the field of the target and its thousandths.
fn autoscaler(source: Source<'_>, field: &str, milli: i64, min: i32) -> HorizontalPodAutoscaler {
    let kind = if field == "value" { "Value" } else { "AverageValue" };
    let target = json!({"type": kind, field: format!("{milli}m")});
    let metric = json!({"name": "qps"});
    let metric = match source {
        Pods(_) => json!({"type": "Pods", "pods": {"metric": metric, "target": target}}),
        Object(_) => json!({"type": "Object", "object": {"metric": metric, "target": target,
            "describedObject": {"kind": "Service", "name": "front", "apiVersion": "v1"}}}),
        External(_) => json!({"type": "External", "external": {"metric": metric, "target": target}}),
    };
    let spec: Value = json!({"scaleTargetRef": {"kind": "Deployment", "name": "web"}, "minReplicas": min,
        "maxReplicas": 1000, "metrics": [metric], "behavior": {"scaleDown": {"stabilizationWindowSeconds": 0}}});
    serde_json::from_value(json!({"metadata": {"name": "web", "namespace": "d"}, "spec": spec})).expect("an autoscaler")
}

fn decide_by(source: Source<'_>, field: &str, milli: i64, min: i32, states: &[PodState], now: Time) -> ScaleDecision {
    let states: Vec<(PodState, i64)> = states.iter().map(|stand| (*stand, -1)).collect();
    let current = i32::try_from(states.len()).expect("few");
    let case = case(current, &states, None);
    HorizontalAutoScaler.decide(&ScaleInput {
        autoscaler: &autoscaler(source, field, milli, min),
        spec_replicas: current,
        status_replicas: current,
        pods: &case.pods,
        metrics: &case.metrics,
        reported: &reports(source),
        history: &ScaleHistory::default(),
        now,
    })
}

#[test]
fn replicas_follow_reported_metrics() {
    const VALUE: &str = "value";
    const AVERAGE: &str = "averageValue";
    type Vector<'a> = (&'a str, Source<'a>, (&'a str, i64), &'a [PodState], i32, i64);
    let cases: [Vector<'_>; 24] = [
        ("pods, up", Pods(&[20_000, 10_000, 30_000]), (AVERAGE, 15_000), &[Ready; 3], 4, 20_000),
        (
            "pods, unready ones count",
            Pods(&[50_000, 10_000, 30_000]),
            (AVERAGE, 15_000),
            &[Ready, Starting, Starting],
            6,
            30_000,
        ),
        ("pods, down", Pods(&[12_000; 5]), (AVERAGE, 20_000), &[Ready; 5], 3, 12_000),
        ("pods, within tolerance", Pods(&[20_000, 21_000, 21_000]), (AVERAGE, 20_000), &[Ready; 3], 3, 20_666),
        ("pods, one has no report", Pods(&[20_000, 30_000, -1]), (AVERAGE, 15_000), &[Ready; 3], 4, 25_000),
        ("object, up", Object(20_000), (VALUE, 15_000), &[Ready; 3], 4, 20_000),
        ("object, by ready pods", Object(50_000), (VALUE, 10_000), &[Ready, Starting, Starting], 5, 50_000),
        ("object, down", Object(12_000), (VALUE, 20_000), &[Ready; 5], 3, 12_000),
        ("object, within tolerance", Object(20_666), (VALUE, 20_000), &[Ready; 3], 3, 20_666),
        ("object per pod, up", Object(40_000), (AVERAGE, 10_000), &[Ready; 3], 4, 13_334),
        ("object per pod, down", Object(60_000), (AVERAGE, 20_000), &[Ready; 5], 3, 12_000),
        ("object per pod, within tolerance", Object(20_166), (AVERAGE, 5_042), &[Ready; 4], 4, 5_042),
        ("external, up", External(&[8_600]), (VALUE, 4_400), &[Ready], 2, 8_600),
        ("external, series together", External(&[4_300, 4_300]), (VALUE, 4_400), &[Ready], 2, 8_600),
        ("external, by ready pods", External(&[8_600]), (VALUE, 4_400), &[Ready, Starting, Starting], 2, 8_600),
        ("external, down", External(&[8_600]), (VALUE, 14_334), &[Ready; 5], 3, 8_600),
        ("external, within tolerance", External(&[8_600]), (VALUE, 8_888), &[Ready; 3], 3, 8_600),
        ("external per pod, up", External(&[8_600]), (AVERAGE, 2_150), &[Ready; 3], 4, 2_867),
        ("external per pod, down", External(&[8_600]), (AVERAGE, 2_867), &[Ready; 5], 3, 1_720),
        ("external per pod, within tolerance", External(&[8_600]), (AVERAGE, 2_900), &[Ready; 3], 3, 2_867),
        ("from none, by a value", Object(20_000), (VALUE, 15_000), &[], 2, 20_000),
        ("from none, however little", External(&[1_000]), (VALUE, 1_000), &[], 1, 1_000),
        ("from none, per pod", External(&[9_000]), (AVERAGE, 3_000), &[], 3, 9_000),
        ("to none", External(&[0]), (VALUE, 4_400), &[Ready; 3], 0, 0),
    ];
    for (name, source, (field, milli), states, replicas, value) in cases {
        let decision = decide_by(source, field, milli, 0, states, NOW);
        assert_eq!(decision.replicas, Some(replicas), "{name}: {decision:?}");
        let status = &decision.current[0];
        let current = match source {
            Pods(_) => status.pods.as_ref().map(|s| &s.current),
            Object(_) => status.object.as_ref().map(|s| &s.current),
            External(_) => status.external.as_ref().map(|s| &s.current),
        };
        let shown = current.and_then(|c| c.value.as_ref().or(c.average_value.as_ref()));
        assert_eq!(shown.map(Quantity::milli), Some(value), "{name}");
    }
}

#[test]
fn zero_replicas_stay_zero_if_the_minimum_is_one() {
    let decision = decide_by(External(&[9_000]), "value", 1_000, 1, &[], NOW);
    assert_eq!((decision.replicas, decision.conditions[0].2), (Some(0), "ScalingDisabled"));
}

#[test]
fn expired_reports_do_not_scale() {
    for (source, reason) in [
        (Pods(&[20_000; 2]), "FailedGetPodsMetric"),
        (Object(20_000), "FailedGetObjectMetric"),
        (External(&[20_000]), "FailedGetExternalMetric"),
    ] {
        let field = if matches!(source, Pods(_)) { "averageValue" } else { "value" };
        let decision = decide_by(source, field, 1_000, 1, &[Ready; 2], NOW.after(REPORT_LIFETIME));
        assert_eq!((decision.replicas, decision.conditions[0].2), (None, reason));
        assert!(decision.conditions[0].3.contains("not reported in the last 5 minutes"), "{:?}", decision.conditions);
    }
}

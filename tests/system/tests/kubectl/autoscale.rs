//! Autoscalers: created with `kubectl autoscale`, read in both API versions, and driven by real
//! process usage.

use crate::{TIMEOUT, apply, each, has};
use std::time::Duration;
use steersman_tests::manifests::Web;

/// Two measurement windows, one evaluation of the autoscaler, and a margin.
const SCALE_TIMEOUT: Duration = Duration::from_secs(90);

/// A workload that keeps a thread busy. Its limit is twice its request, and leaves the cores to the other tests.
fn busy(name: &str) -> String {
    let web = Web { replicas: 1, ..Web::named(name) }.deployment();
    let args = web.find("          args:").expect("it has arguments");
    let ports = web.find("          ports:").expect("it has ports");
    format!(
        "{}          resources: {{requests: {{cpu: 50m}}, limits: {{cpu: 100m}}}}\n",
        web[..args].replace("[steer, example, http]", "[steer, example, burn-cpu]") + &web[ports..ports]
    )
}

#[test]
fn a_busy_workload_scales_to_max_replicas() {
    each("autoscale", |k| {
        apply(k, &busy("busy"));
        has(&k.ok(&["autoscale", "deployment", "busy", "--cpu-percent=50", "--min=1", "--max=3"]), "autoscaled");
        k.wait_for(TIMEOUT, "hpa/busy", "{.spec.maxReplicas}", "3");
        k.wait_for(SCALE_TIMEOUT, "deployment/busy", "{.spec.replicas}", "3");
        let table = k.ok(&["get", "hpa", "busy"]);
        has(&table, "Deployment/busy");
        has(&table, "%/50%");
        let active = "{.status.conditions[?(@.type=='ScalingActive')].reason}";
        k.wait_for(TIMEOUT, "horizontalpodautoscalers.v2.autoscaling/busy", active, "ValidMetricFound");
        let event = "New size: 3; reason: cpu resource utilization (percentage of request) above target";
        k.wait_for_output(TIMEOUT, &["describe", "hpa", "busy"], &[event]);
        let old = k.json(&["get", "horizontalpodautoscalers.v1.autoscaling", "busy"]);
        assert_eq!(old["spec"]["targetCPUUtilizationPercentage"], 50);
        assert_eq!(old["apiVersion"], "autoscaling/v1");
        k.ok(&["delete", "deployment", "busy"]);
        k.wait_for(
            SCALE_TIMEOUT,
            "hpa/busy",
            "{.status.conditions[?(@.type=='AbleToScale')].reason}",
            "FailedGetScale",
        );
    });
}

#[test]
fn invalid_autoscalers_are_refused_and_missing_metrics_are_reported() {
    each("autoscaler", |k| {
        let hpa = |spec: &str| {
            format!(
                "apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {{name: web}}
spec:
  scaleTargetRef: {{apiVersion: apps/v1, kind: Deployment, name: web}}
{spec}"
            )
        };
        let apply_fails = |spec: &str, words: &str| {
            k.fails_with(&["apply", "--filename", "-"], &hpa(spec), &[words]);
        };
        apply_fails("  minReplicas: 4\n  maxReplicas: 2\n", "must be greater than or equal to `minReplicas`");
        apply_fails("  maxReplicas: 2\n  metrics: [{type: Wrong}]\n", "Unsupported value: \"Wrong\"");
        apply(k, &Web { replicas: 1, ..Web::named("web") }.deployment());
        apply(k, &hpa("  maxReplicas: 4\n"));
        k.wait_for(TIMEOUT, "hpa/web", "{.spec.metrics[0].resource.target.averageUtilization}", "80");
        let active = "{.status.conditions[?(@.type=='ScalingActive')].reason}";
        k.wait_for(SCALE_TIMEOUT, "hpa/web", active, "FailedGetResourceMetric");
        k.wait_for(TIMEOUT, "deployment/web", "{.spec.replicas}", "1");
    });
}

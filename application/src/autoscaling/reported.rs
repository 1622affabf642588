//! Replicas for reported metrics: of pods, of other objects and of external sources. Source of the
//! algorithms: Kubernetes `pkg/controller/podautoscaler/replica_calculator.go`.

use super::calculator::{MetricQuery, Resource, ceil};
use super::{Failure, Proposal, tolerances};
use steersman_domain::ports::{PodMetrics, ScaleInput};
use steersman_domain::selector::Selector;
use steersman_domain::{
    ExternalMetricSource, ExternalMetricStatus, MetricIdentifier, MetricStatus, MetricTarget, MetricValueStatus,
    ObjectMetricSource, ObjectMetricStatus, PodPhase, PodsMetricSource, PodsMetricStatus, Quantity,
};

/// A metric of each pod, as an average.
pub(super) fn pods(input: &ScaleInput<'_>, source: &PodsMetricSource) -> Result<Proposal, Failure> {
    let failed = |error: String| ("FailedGetPodsMetric", format!("failed to get pods metric value: {error}"));
    let metric = &source.metric;
    let selector = selector(metric).map_err(failed)?;
    let target = source.target.average_value.as_ref().ok_or_else(|| failed("averageValue is not set".into()))?;
    let namespace = input.autoscaler.metadata.namespace.as_str();
    let value = |pod: &&steersman_domain::Pod| {
        let about = Some(("Pod", pod.metadata.name.as_str()));
        let mut found = input.reported.find((namespace, &metric.name), about, &selector, input.now).peekable();
        let (at, window) = found.peek().map(|(_, reported)| (reported.at, reported.window))?;
        let sum = found.fold(0_i64, |sum, (_, reported)| sum.saturating_add(reported.milli));
        Some(PodMetrics { at, window, containers: vec![(Default::default(), 0, Some(sum))] })
    };
    let metrics: Vec<Option<PodMetrics>> = input.pods.iter().map(value).collect();
    let metrics: Vec<Option<&PodMetrics>> = metrics.iter().map(Option::as_ref).collect();
    if metrics.iter().all(Option::is_none) {
        return Err(failed(missing_message(&format!("metric {} of pods", metric.name))));
    }
    let query = MetricQuery {
        current: input.spec_replicas,
        resource: Resource::Reported,
        container: None,
        tolerances: tolerances(input),
        pods: input.pods,
        metrics: &metrics,
        now: input.now,
    };
    let result = query.by_average(target.milli()).map_err(failed)?;
    let current =
        MetricValueStatus { average_value: Some(Quantity::from_milli(result.average)), ..MetricValueStatus::default() };
    let status = PodsMetricStatus { metric: metric.clone(), current, ..PodsMetricStatus::default() };
    Ok(Proposal {
        replicas: result.replicas,
        name: format!("pods metric {}", metric.name),
        status: MetricStatus { kind: "Pods".into(), pods: Some(status), ..MetricStatus::default() },
    })
}

/// A metric of one object.
pub(super) fn object(input: &ScaleInput<'_>, source: &ObjectMetricSource) -> Result<Proposal, Failure> {
    let failed = |error: String| ("FailedGetObjectMetric", format!("failed to get object metric value: {error}"));
    let metric = &source.metric;
    let described = &source.described_object;
    let description = format!("metric {} of {} {}", metric.name, described.kind, described.name);
    let value = value(input, metric, Some((&described.kind, &described.name)), &description).map_err(failed)?;
    let (replicas, current) = replicas(input, value, &source.target).map_err(failed)?;
    let status = ObjectMetricStatus {
        metric: metric.clone(),
        described_object: described.clone(),
        current,
        ..ObjectMetricStatus::default()
    };
    Ok(Proposal {
        replicas,
        name: format!("{} metric {}", described.kind, metric.name),
        status: MetricStatus { kind: "Object".into(), object: Some(status), ..MetricStatus::default() },
    })
}

/// A metric from outside the cluster: the sum of all selected series.
pub(super) fn external(input: &ScaleInput<'_>, source: &ExternalMetricSource) -> Result<Proposal, Failure> {
    let failed = |error: String| ("FailedGetExternalMetric", format!("failed to get external metric: {error}"));
    let metric = &source.metric;
    let description = format!("external metric {}", metric.name);
    let value = value(input, metric, None, &description).map_err(failed)?;
    let (replicas, current) = replicas(input, value, &source.target).map_err(failed)?;
    let status = ExternalMetricStatus { metric: metric.clone(), current, ..ExternalMetricStatus::default() };
    Ok(Proposal {
        replicas,
        name: description,
        status: MetricStatus { kind: "External".into(), external: Some(status), ..MetricStatus::default() },
    })
}

fn selector(metric: &MetricIdentifier) -> Result<Selector, String> {
    metric.selector.as_ref().map_or_else(|| Ok(Selector::everything()), Selector::from_labels)
}

fn missing_message(description: &str) -> String {
    format!(
        "the {description} was not reported in the last {} minutes: report it through the API or from the host program",
        steersman_domain::REPORT_LIFETIME.as_secs() / 60
    )
}

/// Returns the sum of the reported values, in thousandths.
fn value(
    input: &ScaleInput<'_>,
    metric: &MetricIdentifier,
    about: Option<(&str, &str)>,
    description: &str,
) -> Result<i64, String> {
    let selector = selector(metric)?;
    let namespace = input.autoscaler.metadata.namespace.as_str();
    let found = input.reported.find((namespace, &metric.name), about, &selector, input.now);
    let sum = found.fold(None, |sum: Option<i64>, (_, r)| Some(sum.unwrap_or(0).saturating_add(r.milli)));
    sum.ok_or_else(|| missing_message(description))
}

/// Returns the replicas for a target value, in total or per pod.
fn replicas(input: &ScaleInput<'_>, value: i64, target: &MetricTarget) -> Result<(i32, MetricValueStatus), String> {
    match (&target.value, &target.average_value) {
        (Some(wanted), _) => {
            let replicas = by_value(input, value as f64 / wanted.milli().max(1) as f64)?;
            let value = Some(Quantity::from_milli(value));
            Ok((replicas, MetricValueStatus { value, ..MetricValueStatus::default() }))
        }
        (None, Some(average)) => {
            let (replicas, average) = per_pod(input, value, average.milli().max(1));
            let average_value = Some(Quantity::from_milli(average));
            Ok((replicas, MetricValueStatus { average_value, ..MetricValueStatus::default() }))
        }
        (None, None) => Err("neither value nor averageValue is set".into()),
    }
}

/// Returns the number of ready pods multiplied by the ratio of value and target; with 0 replicas,
/// the ratio itself.
fn by_value(input: &ScaleInput<'_>, ratio: f64) -> Result<i32, String> {
    if input.spec_replicas == 0 {
        return Ok(ceil(ratio));
    }
    if tolerances(input).covers(ratio) {
        return Ok(input.spec_replicas);
    }
    if input.pods.is_empty() {
        return Err("there are no pods to calculate the replica count from".into());
    }
    let is_ready = |pod: &&&steersman_domain::Pod| pod.status.phase == PodPhase::Running && pod.is_ready();
    let ready = input.pods.iter().filter(is_ready).count();
    Ok(ceil(ratio * ready as f64))
}

/// Returns the replicas and the current value per pod.
fn per_pod(input: &ScaleInput<'_>, value: i64, target: i64) -> (i32, i64) {
    let value_ = value as f64;
    let pods = f64::from(input.status_replicas);
    // Without pods the ratio is NaN or infinite, which no tolerance covers.
    let ratio = value_ / (target as f64 * pods);
    let replicas = if tolerances(input).covers(ratio) { input.status_replicas } else { ceil(value_ / target as f64) };
    // Float conversion with `as` saturates at the limits of the type.
    (replicas, (value_ / pods.max(1.0)).ceil() as i64)
}

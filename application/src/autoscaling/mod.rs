//! Horizontal pod autoscaling: computes the replicas of a workload from the usage of its pods, like
//! Kubernetes' HorizontalPodAutoscaler. Pure: earlier recommendations are part of the input.

mod behavior;
mod board;
mod calculator;
mod reported;
#[cfg(test)]
mod tests;

pub use board::MetricBoard;
use calculator::{MetricQuery, MetricResult, Resource, Tolerances};
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::ports::{AutoScaler, ScaleDecision, ScaleHistory, ScaleInput};
use steersman_domain::{
    Condition, ContainerResourceMetricStatus, MetricSpec, MetricStatus, MetricTarget, MetricValueStatus, Quantity,
    ResourceMetricStatus, ScalingRules, Time,
};

/// The condition of an autoscaler that has itself scaled its target to zero.
pub(crate) const SCALED_TO_ZERO: &str = "ScaledToZero";

/// The built-in autoscaler: the algorithm of `autoscaling/v2`.
#[derive(Clone, Copy, Debug, Default)]
pub struct HorizontalAutoScaler;

impl AutoScaler for HorizontalAutoScaler {
    fn decide(&self, input: &ScaleInput<'_>) -> ScaleDecision {
        decide(input)
    }
}

fn no_change(reason: &str) -> ScaleDecision {
    ScaleDecision {
        replicas: None,
        recommendation: None,
        reason: reason.to_owned(),
        conditions: Vec::new(),
        current: Vec::new(),
        failures: Vec::new(),
    }
}

fn decide(input: &ScaleInput<'_>) -> ScaleDecision {
    let spec = &input.autoscaler.spec;
    let current = input.spec_replicas;
    let min = input.autoscaler.min_replicas();
    // Only a target that a user has scaled to zero is left alone.
    let has_scaled_to_zero =
        condition(&input.autoscaler.status.conditions, SCALED_TO_ZERO).is_some_and(Condition::is_true);
    if current == 0 && min != 0 && !has_scaled_to_zero {
        let message = "scaling is disabled since the replica count of the target is zero";
        let conditions = vec![("ScalingActive", false, "ScalingDisabled", message.to_owned())];
        return ScaleDecision { replicas: Some(0), conditions, ..no_change("") };
    }
    if current > spec.max_replicas {
        let reason = "Current number of replicas above Spec.MaxReplicas";
        return ScaleDecision { replicas: Some(spec.max_replicas), ..no_change(reason) };
    }
    if current < min {
        let reason = "Current number of replicas below Spec.MinReplicas";
        return ScaleDecision { replicas: Some(min), ..no_change(reason) };
    }
    by_metrics(input)
}

/// Reason and message for a failed metric.
type Failure = (&'static str, String);

/// Result of one metric.
struct Proposal {
    replicas: i32,
    name: String,
    status: MetricStatus,
}

fn by_metrics(input: &ScaleInput<'_>) -> ScaleDecision {
    let current = input.spec_replicas;
    let mut failures: Vec<(&'static str, String)> = Vec::new();
    let mut proposals: Vec<Proposal> = Vec::new();
    let mut unavailable = None;
    for metric in &input.autoscaler.spec.metrics {
        if is_unavailable(input, metric) {
            unavailable = Some(("FailedGetResourceMetric", MEMORY_UNAVAILABLE.to_owned()));
            continue;
        }
        match propose(input, metric) {
            Ok(proposal) => proposals.push(proposal),
            Err(failure) => failures.push(failure),
        }
    }
    // Other metrics decide without it. If there are none, it counts as missing.
    failures.extend(unavailable.filter(|_| proposals.is_empty()));
    let statuses: Vec<MetricStatus> = proposals.iter().map(|p| p.status.clone()).collect();
    let best = proposals.into_iter().reduce(|best, next| if next.replicas > best.replicas { next } else { best });
    // If a metric is missing, the others may scale up, but not down.
    let proposal = match best {
        Some(best) if failures.is_empty() || best.replicas >= current => best,
        _ => {
            let (reason, message) =
                failures.first().cloned().unwrap_or(("InvalidMetricSourceType", "no metric".into()));
            let text = format!("the HPA was unable to compute the replica count: {message}");
            let mut all_failures = failures;
            all_failures.push(("FailedComputeMetricsReplicas", format!("invalid metrics: {message}")));
            let conditions = vec![("ScalingActive", false, reason, text)];
            return ScaleDecision { conditions, current: statuses, failures: all_failures, ..no_change("") };
        }
    };
    let bounded = behavior::apply_limits(input, proposal.replicas);
    let active = format!("the HPA was able to successfully calculate a replica count from {}", proposal.name);
    let (able_reason, able_message) = bounded.able;
    let (limited, limit_reason, limit_message) = bounded.limited;
    let reason = match bounded.replicas.cmp(&current) {
        std::cmp::Ordering::Greater => format!("{} above target", proposal.name),
        std::cmp::Ordering::Less => "All metrics below target".to_owned(),
        std::cmp::Ordering::Equal => String::new(),
    };
    ScaleDecision {
        replicas: Some(bounded.replicas),
        recommendation: Some(proposal.replicas),
        reason,
        conditions: vec![
            ("AbleToScale", true, able_reason, able_message.to_owned()),
            ("ScalingActive", true, "ValidMetricFound", active),
            ("ScalingLimited", limited, limit_reason, limit_message),
        ],
        current: statuses,
        failures,
    }
}

const MEMORY_UNAVAILABLE: &str = "the memory usage of functions cannot be measured separately from their host \
    process: scale on cpu, or run them as processes to scale on memory";

/// Returns whether these pods never have this metric: functions share the memory of their host.
/// Kubernetes has no such pods. Waiting for the metric would prevent every scale-down.
fn is_unavailable(input: &ScaleInput<'_>, metric: &MetricSpec) -> bool {
    let of_pod = &metric.resource;
    let of_container = &metric.container_resource;
    let name = of_pod.as_ref().map(|m| &m.name).or(of_container.as_ref().map(|m| &m.name));
    let mut measured = input.metrics.iter().flatten().flat_map(|metrics| &metrics.containers).peekable();
    name.is_some_and(|name| name == "memory")
        && measured.peek().is_some()
        && measured.all(|(.., memory)| memory.is_none())
}

fn propose(input: &ScaleInput<'_>, metric: &MetricSpec) -> Result<Proposal, Failure> {
    match (metric.kind.as_str(), &metric.pods, &metric.object, &metric.external) {
        ("Pods", Some(source), ..) => return reported::pods(input, source),
        ("Object", _, Some(source), _) => return reported::object(input, source),
        ("External", .., Some(source)) => return reported::external(input, source),
        _ => {}
    }
    match (metric.kind.as_str(), &metric.resource, &metric.container_resource) {
        ("Resource", Some(source), _) => {
            let (result, value, name) = resource_metric(input, &source.name, None, &source.target)
                .map_err(|e| ("FailedGetResourceMetric", e))?;
            let current =
                ResourceMetricStatus { name: source.name.clone(), current: value, ..ResourceMetricStatus::default() };
            let status = MetricStatus { kind: metric.kind.clone(), resource: Some(current), ..MetricStatus::default() };
            Ok(Proposal { replicas: result.replicas, name, status })
        }
        ("ContainerResource", _, Some(source)) => {
            let (result, value, name) = resource_metric(input, &source.name, Some(&source.container), &source.target)
                .map_err(|e| ("FailedGetContainerResourceMetric", e))?;
            let current = ContainerResourceMetricStatus {
                name: source.name.clone(),
                container: source.container.clone(),
                current: value,
                ..ContainerResourceMetricStatus::default()
            };
            let status = MetricStatus {
                kind: metric.kind.clone(),
                container_resource: Some(current),
                ..MetricStatus::default()
            };
            Ok(Proposal { replicas: result.replicas, name, status })
        }
        (kind, ..) => Err(("InvalidMetricSourceType", format!("a metric of type {kind:?} has no source"))),
    }
}

/// Returns replicas, status and name of a resource metric.
fn resource_metric(
    input: &ScaleInput<'_>,
    name: &str,
    container: Option<&str>,
    target: &MetricTarget,
) -> Result<(MetricResult, MetricValueStatus, String), String> {
    let resource = Resource::parse(name)
        .ok_or_else(|| format!("unable to get metric {name}: only cpu and memory are supported"))?;
    let query = MetricQuery {
        current: input.spec_replicas,
        resource,
        container,
        tolerances: tolerances(input),
        pods: input.pods,
        metrics: input.metrics,
        now: input.now,
    };
    let prefix = container.map_or_else(String::new, |c| format!("container {c} "));
    let failed = |error: String| {
        format!(
            "failed to get {name} {}: {error}",
            if target.average_value.is_some() { "usage" } else { "utilization" }
        )
    };
    let quantity = |value: i64| match resource {
        Resource::Cpu => Quantity::from_milli(value),
        Resource::Memory | Resource::Reported => Quantity::from_units(value),
    };
    let (result, label) = match (&target.average_value, target.average_utilization) {
        (Some(average), _) => {
            let wanted = if resource == Resource::Cpu { average.milli() } else { average.value() };
            (query.by_average(wanted).map_err(failed)?, format!("{name} {prefix}resource"))
        }
        (None, Some(utilization)) => {
            let label = format!("{name} {prefix}resource utilization (percentage of request)");
            (query.by_utilization(utilization).map_err(failed)?, label)
        }
        (None, None) => {
            return Err(
                "invalid resource metric source: neither an average utilization nor an average value target was set"
                    .to_owned(),
            );
        }
    };
    let status = MetricValueStatus {
        average_value: Some(quantity(result.average)),
        average_utilization: target.average_value.is_none().then_some(result.utilization),
        ..MetricValueStatus::default()
    };
    Ok((result, status, label))
}

fn tolerances(input: &ScaleInput<'_>) -> Tolerances {
    let behavior = input.autoscaler.spec.behavior.as_ref();
    let tolerance_of = |rules: Option<&ScalingRules>, default: f64| {
        let tolerance = rules.and_then(|r| r.tolerance.as_ref());
        tolerance.map_or(default, |t| t.milli() as f64 / 1000.0)
    };
    Tolerances {
        down: tolerance_of(behavior.and_then(|b| b.scale_down.as_ref()), Tolerances::DEFAULT.down),
        up: tolerance_of(behavior.and_then(|b| b.scale_up.as_ref()), Tolerances::DEFAULT.up),
    }
}

/// Returns the history after a decision: the relevant part of `history`, with the new
/// recommendation and the scaling.
pub fn remember(input: &ScaleInput<'_>, decision: &ScaleDecision, applied: bool) -> ScaleHistory {
    let now = input.now;
    let keep = behavior::history_window(input);
    let fresh = |list: &[(Time, i32)]| -> Vec<(Time, i32)> {
        list.iter().filter(|(at, _)| *at <= now && now.since(*at) < keep.max(Duration::from_secs(1))).copied().collect()
    };
    let history = input.history;
    let mut next = ScaleHistory {
        recommendations: fresh(&history.recommendations),
        ups: fresh(&history.ups),
        downs: fresh(&history.downs),
    };
    next.recommendations.extend(decision.recommendation.map(|replicas| (now, replicas)));
    let change = decision.replicas.filter(|_| applied).map_or(0, |replicas| replicas - input.spec_replicas);
    if change > 0 {
        next.ups.push((now, change));
    } else if change < 0 {
        next.downs.push((now, -change));
    }
    next
}

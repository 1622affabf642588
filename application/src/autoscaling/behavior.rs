//! Scaling behavior: stabilization windows and scaling policies limit how fast replicas follow the
//! metrics. Source of the algorithm: Kubernetes `pkg/controller/podautoscaler/horizontal.go`.

use std::cmp::Ordering;
use std::time::Duration;
use steersman_domain::ports::{ScaleHistory, ScaleInput};
use steersman_domain::{ScalingPolicy, ScalingRules, Time};

/// Stabilization window for scaling down, in seconds.
const DOWN_WINDOW: i32 = 300;
/// Without policies, one step at most doubles the replicas, or scales up to four.
const UP_FACTOR: i32 = 2;
const MIN_UP_LIMIT: i32 = 4;

/// A limited number of replicas, with the conditions that explain the limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LimitedReplicas {
    pub(super) replicas: i32,
    /// Reason and message of `AbleToScale`.
    pub(super) able: (&'static str, &'static str),
    /// Status, reason and message of `ScalingLimited`.
    pub(super) limited: (bool, &'static str, String),
}

/// `minReplicas` and `maxReplicas`.
#[derive(Clone, Copy, Debug)]
struct Bounds {
    min: i32,
    max: i32,
}

/// Applies all limits to the replicas that the metrics request.
pub(super) fn apply_limits(input: &ScaleInput<'_>, desired: i32) -> LimitedReplicas {
    let current = input.spec_replicas;
    let history = input.history;
    let now = input.now;
    let spec = &input.autoscaler.spec;
    let (up, down) = match &spec.behavior {
        Some(behavior) => (behavior.scale_up.as_ref(), behavior.scale_down.as_ref()),
        None => (None, None),
    };
    let window =
        |rules: Option<&ScalingRules>, default| rules.and_then(|r| r.stabilization_window_seconds).unwrap_or(default);
    let stable = stabilize(current, desired, window(up, 0), window(down, DOWN_WINDOW), history, now);
    let able = match stable.cmp(&desired) {
        Ordering::Equal => ("ReadyForNewScale", "recommended size matches current size"),
        Ordering::Greater => (
            "ScaleDownStabilized",
            "recent recommendations were higher than current one, applying the highest recent recommendation",
        ),
        Ordering::Less => (
            "ScaleUpStabilized",
            "recent recommendations were lower than current one, applying the lowest recent recommendation",
        ),
    };
    let bounds = Bounds { min: input.autoscaler.min_replicas(), max: spec.max_replicas };
    let (replicas, limited) = if input.autoscaler.goes_by_steps() {
        limit_by_steps(input, stable, bounds, up, down)
    } else if spec.behavior.is_some() {
        limit_by_policies(current, stable, bounds, up, down, history, now)
    } else {
        let limit = (current.saturating_mul(UP_FACTOR)).max(MIN_UP_LIMIT);
        if stable > limit.min(bounds.max) && limit < bounds.max {
            (limit, (true, "ScaleUpLimit", TOO_FAST_UP.to_owned()))
        } else {
            clamp_to_bounds(stable, bounds)
        }
    };
    LimitedReplicas { replicas, able, limited }
}

const TOO_FAST_UP: &str = "the desired replica count is increasing faster than the maximum scale rate";
const TOO_FAST_DOWN: &str = "the desired replica count is decreasing faster than the maximum scale rate";

fn clamp_to_bounds(replicas: i32, Bounds { min, max }: Bounds) -> (i32, (bool, &'static str, String)) {
    if replicas < min {
        let message = "the desired replica count is less than the minimum replica count";
        return (min, (true, "TooFewReplicas", message.to_owned()));
    }
    if replicas > max {
        let message = "the desired replica count is more than the maximum replica count";
        return (max, (true, "TooManyReplicas", message.to_owned()));
    }
    (replicas, (false, "DesiredWithinRange", "the desired count is within the acceptable range".to_owned()))
}

/// Returns whether a time lies within this many seconds. A time in the future dates from before the
/// clock was set back and is ignored.
fn is_recent(time: Time, seconds: i32, now: Time) -> bool {
    time <= now && now.since(time) < Duration::from_secs(u64::try_from(seconds).unwrap_or(0))
}

/// Returns the recommendation that is stable over the window.
fn stabilize(current: i32, desired: i32, up_window: i32, down_window: i32, history: &ScaleHistory, now: Time) -> i32 {
    let mut lowest = desired;
    let mut highest = desired;
    for (at, recommendation) in &history.recommendations {
        if is_recent(*at, up_window, now) {
            lowest = lowest.min(*recommendation);
        }
        if is_recent(*at, down_window, now) {
            highest = highest.max(*recommendation);
        }
    }
    // Scale up to the lowest recent recommendation or down to the highest; between the two, do
    // nothing.
    if current < lowest {
        lowest
    } else if current > highest {
        highest
    } else {
        current
    }
}

fn limit_by_policies(
    current: i32,
    stable: i32,
    Bounds { min, max }: Bounds,
    up: Option<&ScalingRules>,
    down: Option<&ScalingRules>,
    history: &ScaleHistory,
    now: Time,
) -> (i32, (bool, &'static str, String)) {
    if stable > current {
        let limit = up_limit(current, up, history, now).max(current);
        if limit < max && stable > limit {
            return (limit.max(min), (true, "ScaleUpLimit", TOO_FAST_UP.to_owned()));
        }
    } else if stable < current {
        let limit = down_limit(current, down, history, now).min(current);
        if limit > min && stable < limit {
            return (limit.min(max), (true, "ScaleDownLimit", TOO_FAST_DOWN.to_owned()));
        }
    }
    clamp_to_bounds(stable, Bounds { min, max })
}

/// KubernetesOrchestrator compatibility: one replica per step, and no step in either direction
/// before the cooldown has ended. The cooldown of a direction is the longest period of its
/// policies.
fn limit_by_steps(
    input: &ScaleInput<'_>,
    stable: i32,
    bounds: Bounds,
    up: Option<&ScalingRules>,
    down: Option<&ScalingRules>,
) -> (i32, (bool, &'static str, String)) {
    let current = input.spec_replicas;
    let history = input.history;
    let wanted = clamp_to_bounds(stable, bounds);
    let (rules, next, reason, message) = match wanted.0.cmp(&current) {
        Ordering::Equal => return wanted,
        Ordering::Greater => (up, current + 1, "ScaleUpLimit", TOO_FAST_UP),
        Ordering::Less => (down, current - 1, "ScaleDownLimit", TOO_FAST_DOWN),
    };
    let cooldown = rules.and_then(|rules| rules.policies.iter().map(|policy| policy.period_seconds).max()).unwrap_or(0);
    // After a change of leader, the last step is only known from the status.
    let steps = history.ups.iter().chain(&history.downs).map(|(at, _)| *at);
    let mut steps = steps.chain(input.autoscaler.status.last_scale_time);
    let is_blocked = select_policy(rules) == "Disabled" || steps.any(|at| is_recent(at, cooldown, input.now));
    match if is_blocked { current } else { next } {
        next if next == wanted.0 => wanted,
        next => (next, (true, reason, message.to_owned())),
    }
}

fn change_in_period(list: &[(Time, i32)], period: i32, now: Time) -> i32 {
    list.iter().filter(|(at, _)| is_recent(*at, period, now)).map(|(_, change)| *change).sum()
}

fn policy(kind: &str, value: i32, period_seconds: i32) -> ScalingPolicy {
    ScalingPolicy { kind: kind.into(), value, period_seconds, ..ScalingPolicy::default() }
}

fn policies(rules: Option<&ScalingRules>, default: Vec<ScalingPolicy>) -> Vec<ScalingPolicy> {
    rules.map(|r| &r.policies).filter(|p| !p.is_empty()).cloned().unwrap_or(default)
}

fn select_policy(rules: Option<&ScalingRules>) -> &str {
    rules.map_or("", |r| r.select_policy.as_str())
}

fn up_limit(current: i32, rules: Option<&ScalingRules>, history: &ScaleHistory, now: Time) -> i32 {
    if select_policy(rules) == "Disabled" {
        return current;
    }
    let default = vec![policy("Pods", 4, 15), policy("Percent", 100, 15)];
    let limits = policies(rules, default).into_iter().map(|policy| {
        let added = change_in_period(&history.ups, policy.period_seconds, now);
        let removed = change_in_period(&history.downs, policy.period_seconds, now);
        let start = current - added + removed;
        match policy.kind.as_str() {
            "Pods" => start.saturating_add(policy.value),
            _ => (f64::from(start) * (1.0 + f64::from(policy.value) / 100.0)).ceil() as i32,
        }
    });
    let limit = if select_policy(rules) == "Min" { limits.min() } else { limits.max() };
    limit.unwrap_or(current)
}

fn down_limit(current: i32, rules: Option<&ScalingRules>, history: &ScaleHistory, now: Time) -> i32 {
    if select_policy(rules) == "Disabled" {
        return current;
    }
    let limits = policies(rules, vec![policy("Percent", 100, 15)]).into_iter().map(|policy| {
        let added = change_in_period(&history.ups, policy.period_seconds, now);
        let removed = change_in_period(&history.downs, policy.period_seconds, now);
        let start = current + removed - added;
        match policy.kind.as_str() {
            "Pods" => start.saturating_sub(policy.value),
            // Float conversion with `as` truncates.
            _ => (f64::from(start) * (1.0 - f64::from(policy.value) / 100.0)) as i32,
        }
    });
    let limit = if select_policy(rules) == "Min" { limits.max() } else { limits.min() };
    limit.unwrap_or(current)
}

/// Returns how long past events are relevant.
pub(super) fn history_window(input: &ScaleInput<'_>) -> Duration {
    let behavior = input.autoscaler.spec.behavior.as_ref();
    let rules = behavior.into_iter().flat_map(|b| b.scale_up.iter().chain(&b.scale_down));
    let seconds = rules.flat_map(|r| r.policies.iter().map(|p| p.period_seconds).chain(r.stabilization_window_seconds));
    let longest = seconds.max().unwrap_or(0).max(DOWN_WINDOW);
    Duration::from_secs(u64::try_from(longest).unwrap_or(0))
}

//! Compares the restart rate of a container that exits occasionally with its workload's history.

use crate::facts::ends::ENDED_BY_NODE;
use crate::facts::observed;
use crate::facts::observed::Observed;
use crate::finding::{Finding, ObjectRef};
use crate::view::View;
use std::time::Duration;
use steersman_application::pod::length_of_run;
use steersman_application::trends::Point;
use steersman_domain::{ContainerStateTerminated, RestartPolicy, Time};
use steersman_kubernetes::human_duration;

/// After running for this long, a container is restarted without a growing backoff, so it is up nearly all the time.
const MIN_STABLE_UPTIME: Duration = Duration::from_secs(600);
/// The time that a node may take to restart such a container.
const MAX_RESTART_DELAY: Duration = Duration::from_secs(60);
/// The minimum number of restarts needed to estimate a restart rate, both for a note and for `RestartsRise`.
const MIN_RESTARTS: u64 = 3;
/// The factor by which two restart rates must differ. `RestartsRise` requires this multiple of the earlier rate, and a
/// restart is no longer routine if the last run was this many times shorter than usual.
const MIN_RATE_FACTOR: u64 = 4;
/// The recent period whose restarts are compared with the preceding week.
const RECENT_WINDOW: Duration = Duration::from_secs(6 * 3600);

/// A workload's restart count and the total running time of its pods.
#[derive(Clone, Copy, Default)]
struct RestartRate {
    restarts: u64,
    pod_seconds: u64,
}

impl RestartRate {
    fn of(points: &[Point]) -> Self {
        points.iter().fold(RestartRate::default(), |sum, point| RestartRate {
            restarts: sum.restarts.saturating_add(point.restarts),
            pod_seconds: sum.pod_seconds.saturating_add(point.pod_seconds),
        })
    }

    /// Returns a pod's mean time between restarts, in seconds. If there were no restarts, the observed time is a lower
    /// bound.
    fn period(self) -> u64 {
        self.pod_seconds / self.restarts.max(1)
    }

    fn is_clearly_slower_than(self, period: u64) -> bool {
        self.period() >= period.saturating_mul(MIN_RATE_FACTOR)
    }
}

/// Returns the restart rate of the steps that began before `time`, and the rate of the remaining steps.
fn rates_around(points: &[Point], time: Time) -> [RestartRate; 2] {
    let (before, after) = points.split_at(points.partition_point(|point| point.time < time));
    [RestartRate::of(before), RestartRate::of(after)]
}

fn in_words(seconds: u64) -> String {
    human_duration(seconds.try_into().unwrap_or(i64::MAX))
}

/// Returns the restart count of a long-running container, if it is high enough to estimate a rate.
fn restarts_of(container: Observed<'_>, end: &ContainerStateTerminated) -> Option<u64> {
    let restarts = u64::try_from(container.status.restart_count.0).ok()?;
    let keeps_running = !container.is_init && container.pod.spec.restart_policy == RestartPolicy::Always;
    let is_own_end = !ENDED_BY_NODE.contains(&end.reason.as_str());
    (keeps_running && restarts >= MIN_RESTARTS && is_own_end).then_some(restarts)
}

/// Returns a note about an exit if it fits the container's usual low restart rate. Such an exit is not a failure.
pub(super) fn routine_restart_note(
    view: &View<'_>,
    container: Observed<'_>,
    end: &ContainerStateTerminated,
) -> Option<String> {
    let restarts = restarts_of(container, end)?;
    let created = container.pod.metadata.creation_timestamp?;
    let run = length_of_run(end);
    let is_back = container.status.state.running.is_some() || !view.is_older(end.finished_at, MAX_RESTART_DELAY);
    if run < MIN_STABLE_UPTIME || !is_back || end.reason == "OOMKilled" {
        return None;
    }
    let of_pod = RestartRate { restarts, pod_seconds: view.scene.now.since(created).as_secs() };
    // The previous release's pods may never have restarted.
    let [before, _] = view.trend(container.pod).map(|trend| rates_around(&trend.points, created)).unwrap_or_default();
    if of_pod.is_clearly_slower_than(run.as_secs()) || before.is_clearly_slower_than(run.as_secs()) {
        return None;
    }
    let workload = ObjectRef::from(&view.workload(container.pod)).with_namespace();
    let period = in_words(of_pod.period());
    Some(format!("{} of {workload} is restarted about every {period}, as it always has", container.title()))
}

/// Reports a ready container whose workload has recently restarted much more often than before.
pub(super) fn rising_restarts(view: &View<'_>, container: Observed<'_>) -> Option<Finding> {
    let end = container.status.last_state.terminated.as_ref()?;
    restarts_of(container, end)?;
    if view.is_older(end.finished_at, RECENT_WINDOW) {
        return None;
    }
    let points = &view.trend(container.pod)?.points;
    let window_start = Time::from_secs(view.scene.now.secs() - RECENT_WINDOW.as_secs().cast_signed());
    let (from, [before, after]) = rise(points, window_start)?;
    // If the container has stayed up for twice as long as its last run, the burst of restarts is over.
    if view.is_older(end.finished_at, length_of_run(end) * 2) {
        return None;
    }
    let earlier = match before.restarts {
        0 => format!("had no restarts in the {} that its pods ran before that", in_words(before.pod_seconds)),
        _ => format!("previously restarted only about every {}", in_words(before.period())),
    };
    let cause = format!("is restarted about every {}, but {earlier}", in_words(after.period()));
    let finding = observed::of_container(view, container, "RestartsRise", &cause).into_warning().began(Some(from));
    let remedy = format!(
        "To find out why the container exits, run `steer logs {} -n {} -p`.",
        container.pod.metadata.name, container.pod.metadata.namespace
    );
    Some(finding.remedy(remedy).evidence(format!("it last ended with code {}", end.exit_code.0)))
}

/// If the restart rate has clearly risen, returns the time of the first step with a restart since `since`, and the
/// rates before and from that step.
fn rise(points: &[Point], since: Time) -> Option<(Time, [RestartRate; 2])> {
    let from = points.iter().find(|point| point.time >= since && point.restarts > 0)?.time;
    let [before, after] = rates_around(points, from);
    (after.restarts >= MIN_RESTARTS && before.is_clearly_slower_than(after.period())).then_some((from, [before, after]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes one pod's hourly restart counts, and returns the hour in which they rose, if it is one of the last six.
    fn hour_of_rise(restarts: &[&[u64]]) -> Option<i64> {
        let hours = (0..).zip(restarts.concat());
        let points: Vec<Point> = hours
            .map(|(hour, restarts)| Point {
                time: Time::from_secs(hour * 3600),
                restarts,
                pod_seconds: 3600,
                ..Point::default()
            })
            .collect();
        rise(&points, Time::from_secs((points.len() as i64 - 6) * 3600)).map(|(time, _)| time.secs() / 3600)
    }

    #[test]
    fn only_a_clear_rise_over_a_known_past_counts() {
        assert_eq!(hour_of_rise(&[&[0; 48], &[1; 3]]), Some(48));
        assert_eq!(hour_of_rise(&[&[1; 48], &[5; 6]]), Some(48));
        assert_eq!(hour_of_rise(&[&[1; 48], &[2; 6]]), None);
        assert_eq!(hour_of_rise(&[&[0; 48], &[1; 2]]), None);
        assert_eq!(hour_of_rise(&[&[3; 4]]), None);
    }
}

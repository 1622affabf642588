//! Ends a wait for workloads that will not become ready.
//!
//! A wait itself only follows statuses. The watchdog runs beside it and supplies the time limits.

use crate::api::{ApiClient, ApiRequest, path_of};
use crate::errors::{Error, Result};
use crate::follow::describe_problem;
use crate::typed;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_application::pod::PULL_PROGRESS;
use steersman_application::rollout::{Obstacle, ObstacleKind, RolloutState, RolloutStatus, current_pods, template_of};
use steersman_application::snapshot::Snapshot;
use steersman_compose::HEALTHY_WITHIN;
use steersman_domain::{Key, Kind, Object, Pod};

/// The minimum time between two checks. Most waits end before the first one.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The pause after a slow check, as a multiple of its duration.
const PAUSE_PER_WORK: u32 = 10;
/// How long nothing may change. This is the default `progressDeadlineSeconds` of a Deployment.
const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// Lets a Deployment's own deadline, which has the better message, expire first.
const DEADLINE_MARGIN: Duration = Duration::from_secs(30);

/// What to do when the workloads make no progress although nothing visibly blocks them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnStall {
    /// Give up after ten minutes, plus the startup time that the workloads declare.
    GiveUp,
    /// Keep waiting, because the user chose a timeout.
    KeepWaiting,
}

/// Returns how long an obstacle may last.
fn patience(kind: ObstacleKind) -> Duration {
    Duration::from_secs(match kind {
        // A failed pull is retried after 10 seconds.
        ObstacleKind::Image => 30,
        ObstacleKind::Node => 10,
        // An operator from the same files may have to start before it creates the Secret.
        ObstacleKind::Configuration => 120,
    })
}

/// Runs `wait`, but fails as soon as one of the `workloads` is blocked for good.
///
/// # Errors
/// The error of `wait`, or the reason for giving up.
pub async fn guard<T, E: From<Error>>(
    api: &ApiClient,
    workloads: &[Key],
    on_stall: OnStall,
    wait: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    tokio::select! {
        biased;
        result = wait => result,
        reason = Box::pin(watch(api, workloads, on_stall)) => Err(Error::NotReady(reason).into()),
    }
}

async fn watch(api: &ApiClient, workloads: &[Key], on_stall: OnStall) -> String {
    let host = &api.host;
    let mut watchdog = Watchdog::default();
    let mut pause = CHECK_INTERVAL;
    loop {
        host.sleep(pause).await;
        let started = host.monotonic();
        // The wait reports connection problems itself.
        if let Ok(snapshot) = read(api, workloads).await {
            let objects: Vec<&Object> = workloads.iter().filter_map(|key| snapshot.object(key)).collect();
            let stall = watchdog.stall(&objects, &snapshot, started).filter(|_| on_stall == OnStall::GiveUp);
            if let Some(reason) = watchdog.obstacle(&objects, &snapshot, started).or(stall) {
                return reason;
            }
        }
        pause = CHECK_INTERVAL.max(host.elapsed(started) * PAUSE_PER_WORK);
    }
}

/// Reads the workloads and their pending pods.
async fn read(api: &ApiClient, workloads: &[Key]) -> Result<Snapshot> {
    let mut collections = BTreeSet::new();
    for key in workloads {
        collections.extend([(key.kind, &key.namespace), (Kind::Pod, &key.namespace)]);
        if key.kind == Kind::Deployment {
            collections.insert((Kind::ReplicaSet, &key.namespace));
        }
    }
    let mut snapshot = Snapshot::default();
    for (kind, namespace) in collections {
        let has_bare_pods = workloads.iter().any(|key| key.kind == Kind::Pod && key.namespace == *namespace);
        let selector = if kind == Kind::Pod && !has_bare_pods { "status.phase=Pending" } else { "" };
        let request = ApiRequest::get(path_of(kind, Some(namespace))).query("fieldSelector", selector);
        for json in api.list(&request.hide_secrets(true)).await? {
            let object = typed::object(kind, &json);
            snapshot.insert(&object.key(), &object);
        }
    }
    Ok(snapshot)
}

/// Remembers since when the workloads have been in their current state. All times are on the monotonic clock.
#[derive(Default)]
struct Watchdog {
    blocked_since: BTreeMap<Key, Duration>,
    statuses: Vec<Option<RolloutStatus>>,
    last_progress: Duration,
}

impl Watchdog {
    /// Returns the first obstacle that has outlasted its [`patience`].
    fn obstacle(&mut self, workloads: &[&Object], snapshot: &Snapshot, now: Duration) -> Option<String> {
        let earlier = std::mem::take(&mut self.blocked_since);
        for workload in workloads.iter().filter(|workload| is_waiting(workload)) {
            let key = workload.key();
            let pods = pods_of(workload, snapshot);
            let Some((pod, obstacle)) = pods.into_iter().find_map(|pod| Some((pod, Obstacle::of_pod(pod)?))) else {
                continue;
            };
            let since = earlier.get(&key).copied().unwrap_or(now);
            if now - since >= patience(obstacle.kind) {
                let cause = describe_problem(pod, obstacle.reason, obstacle.message);
                return Some(format!("{} cannot start: pod {cause}", name_of(workload)));
            }
            self.blocked_since.insert(key, since);
        }
        None
    }

    /// Returns a message if no workload has made progress for too long.
    fn stall(&mut self, workloads: &[&Object], snapshot: &Snapshot, now: Duration) -> Option<String> {
        let statuses: Vec<_> = workloads.iter().map(|workload| RolloutStatus::of(workload)).collect();
        let waiting: Vec<&Object> = workloads.iter().copied().filter(|workload| is_waiting(workload)).collect();
        if statuses != self.statuses || waiting.iter().any(|workload| is_working(workload, snapshot)) {
            self.statuses = statuses;
            self.last_progress = now;
        }
        let limit = waiting.iter().map(|workload| stall_timeout(workload)).max()?;
        let names: Vec<String> = waiting.into_iter().map(name_of).collect();
        (now - self.last_progress >= limit).then(|| {
            let minutes = limit.as_secs() / 60;
            format!("no progress for {minutes} minutes in {}: `steer why` shows the cause", names.join(", "))
        })
    }
}

fn name_of(workload: &Object) -> String {
    format!("{}/{}", workload.kind().info().singular, workload.meta().name)
}

fn is_waiting(workload: &Object) -> bool {
    match workload {
        Object::Pod(pod) => !pod.is_ready() && !pod.is_terminal(),
        _ => RolloutStatus::of(workload).is_some_and(|status| status.state != RolloutState::Complete),
    }
}

fn pods_of<'a>(workload: &'a Object, snapshot: &'a Snapshot) -> Vec<&'a Pod> {
    match workload {
        Object::Pod(pod) => vec![pod],
        _ => current_pods(workload, snapshot).into_iter().map(|pod| &**pod).filter(|pod| pod.is_active()).collect(),
    }
}

/// Returns whether a workload is doing something that may take any length of time: a Job, a pull or an init container.
fn is_working(workload: &Object, snapshot: &Snapshot) -> bool {
    let pods = pods_of(workload, snapshot);
    if let Object::Job(job) = workload
        && usize::try_from(job.status.active).is_ok_and(|active| active > pods.len())
    {
        return true;
    }
    pods.iter().any(|pod| {
        let init = &pod.status.init_container_statuses;
        let mut waiting = init.iter().chain(&pod.status.container_statuses).flat_map(|status| &status.state.waiting);
        init.iter().any(|status| status.state.running.is_some() && status.restart_count.0 == 0)
            || waiting.any(|state| state.message.starts_with(PULL_PROGRESS))
    })
}

fn stall_timeout(workload: &Object) -> Duration {
    let spec = match workload {
        Object::Pod(pod) => Some(&pod.spec),
        _ => template_of(workload).map(|template| &template.spec),
    };
    let containers = spec.iter().flat_map(|spec| &spec.containers);
    let probes = containers.flat_map(|container| container.startup_probe.iter().chain(&container.readiness_probe));
    let by_probes = probes.map(|probe| {
        seconds(probe.initial_delay_seconds) + seconds(probe.period_seconds.saturating_mul(probe.failure_threshold))
    });
    let by_compose = workload.meta().annotations.get(HEALTHY_WITHIN).and_then(|text| text.parse().ok()).map(seconds);
    let limit = STALL_TIMEOUT + by_probes.chain(by_compose).max().unwrap_or_default();
    match workload {
        Object::Deployment(deployment) if !deployment.spec.paused => {
            limit.max(seconds(deployment.spec.progress_deadline_seconds.unwrap_or(0)) + DEADLINE_MARGIN)
        }
        _ => limit,
    }
}

/// Converts a field in seconds. A negative value counts as zero.
fn seconds(count: i32) -> Duration {
    Duration::from_secs(u64::try_from(count).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn workload(kind: Kind, status: &Value) -> Object {
        let metadata = json!({"namespace": "n", "name": "db", "uid": "u"});
        typed::object(kind, &json!({"metadata": metadata, "spec": {"replicas": 1}, "status": status}))
    }

    /// Returns a snapshot with one pending pod of that workload.
    fn pending_pod(revision: &str, state: &Value) -> Snapshot {
        let metadata = json!({"namespace": "n", "name": "db-0", "uid": "p", "labels": {"controller-revision-hash": revision},
            "ownerReferences": [{"controller": true, "uid": "u"}]});
        let status = json!({"phase": "Pending", "containerStatuses": [{"state": state}]});
        let pod = typed::object(Kind::Pod, &json!({"metadata": metadata, "status": status}));
        let mut snapshot = Snapshot::default();
        snapshot.insert(&pod.key(), &pod);
        snapshot
    }

    /// Returns the second at which the watchdog gives up within an hour, and its reason.
    fn verdict(workload: &Object, snapshot: &Snapshot) -> Option<(u64, String)> {
        let mut watchdog = Watchdog::default();
        (0..3600).step_by(5).find_map(|second| {
            let now = Duration::from_secs(second);
            let stall = watchdog.stall(&[workload], snapshot, now);
            Some((second, watchdog.obstacle(&[workload], snapshot, now).or(stall)?))
        })
    }

    #[test]
    fn only_an_obstacle_of_the_current_template_ends_the_wait_early() {
        let set = workload(Kind::StatefulSet, &json!({"updateRevision": "new"}));
        let no_image = json!({"waiting": {"reason": "ErrImagePull", "message": "not found"}});
        let expected = "statefulset/db cannot start: pod db-0: ErrImagePull (not found)";
        assert_eq!(verdict(&set, &pending_pod("new", &no_image)), Some((30, expected.to_owned())));
        let stalled = "no progress for 10 minutes in statefulset/db: `steer why` shows the cause";
        assert_eq!(verdict(&set, &pending_pod("old", &no_image)), Some((600, stalled.to_owned())));
    }

    #[test]
    fn a_pull_or_a_running_job_has_no_time_limit() {
        let set = workload(Kind::StatefulSet, &json!({"updateRevision": "new"}));
        let pulling = json!({"waiting": {"reason": "ContainerCreating", "message": PULL_PROGRESS}});
        assert_eq!(verdict(&set, &pending_pod("new", &pulling)), None);
        let job = workload(Kind::Job, &json!({"active": 1}));
        assert_eq!(verdict(&job, &Snapshot::default()), None);
        assert_eq!(verdict(&job, &pending_pod("", &json!({}))).map(|(second, _)| second), Some(600));
    }
}

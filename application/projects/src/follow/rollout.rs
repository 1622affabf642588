//! The progress of a rollout, in kubectl's words.

use steersman_application::rollout::{Awaited, REVISION, RolloutState, RolloutStatus};
use steersman_domain::{Kind, Object};

/// The annotation of a workload that its next revision gets as its line in `rollout history`.
pub const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";

/// Progress of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// In progress; the text says what it waits for.
    Waiting(String),
    /// Complete.
    Done(String),
    /// Failed.
    Failed(String),
}

/// Returns the progress of a workload's rollout from its status. Only a Deployment can be asked for a revision.
pub fn progress(workload: &Object, revision: i64) -> Progress {
    let failed = |reason: &str| Progress::Failed(reason.to_owned());
    let (kind, strategy) = match workload {
        Object::Deployment(_) => ("deployment", "RollingUpdate"),
        Object::StatefulSet(set) => ("statefulset", set.spec.update_strategy.kind.as_str()),
        Object::DaemonSet(set) => ("daemon set", set.spec.update_strategy.kind.as_str()),
        _ => return failed("only deployments, statefulsets and daemonsets have rollouts"),
    };
    let is_deployment = workload.kind() == Kind::Deployment;
    if revision > 0 && !is_deployment {
        return failed("--revision works only for deployments");
    }
    if strategy == "OnDelete" {
        return failed("rollout status is only available for RollingUpdate strategy type");
    }
    let running = workload.meta().annotations.get(REVISION).and_then(|text| text.parse::<i64>().ok());
    if revision > 0 && running != Some(revision) {
        let running = running.map_or_else(|| "none".to_owned(), |running| running.to_string());
        return failed(&format!("desired revision ({revision}) is different from the running revision ({running})"));
    }
    let name = workload.meta().name.as_str();
    let status = RolloutStatus::of(workload).expect("these three kinds have pods");
    match status.state {
        RolloutState::Complete => Progress::Done(format!("{kind} {name:?} successfully rolled out")),
        RolloutState::Failed(_) => Progress::Failed(deadline_message(name)),
        RolloutState::Waiting(Awaited::Controller) if is_deployment => {
            Progress::Waiting("Waiting for deployment spec update to be observed...".to_owned())
        }
        RolloutState::Waiting(awaited) => {
            let missing = describe(awaited, workload.kind(), &status);
            Progress::Waiting(format!("Waiting for {kind} {name:?} rollout to finish: {missing}..."))
        }
    }
}

pub(super) fn deadline_message(deployment: &str) -> String {
    format!("deployment {deployment:?} exceeded its progress deadline")
}

/// Says what a rollout waits for.
pub(super) fn describe(awaited: Awaited, kind: Kind, status: &RolloutStatus) -> String {
    let is_deployment = kind == Kind::Deployment;
    match awaited {
        Awaited::Controller => "its spec has not been observed yet".to_owned(),
        Awaited::Update { have, want } if is_deployment => {
            format!("{have} out of {want} new replicas have been updated")
        }
        Awaited::Update { have, want } => format!("{have} of {want} pods have been updated"),
        Awaited::Termination(count) => format!("{count} old replicas are pending termination"),
        Awaited::Availability { have, want } if is_deployment => {
            format!("{have} of {want} updated replicas are available")
        }
        Awaited::Availability { have, want } => format!("{have} of {want} pods are ready"),
        Awaited::Completion => format!("{} of {} completions", status.ready, status.desired),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::typed;
    use serde_json::{Value, json};
    use steersman_domain::Kind;

    fn progress(deployment: &Value, revision: i64) -> Progress {
        super::progress(&typed::object(Kind::Deployment, deployment), revision)
    }

    /// Builds an observed deployment of three replicas with these counts: total, updated,
    /// available.
    fn web(all: i64, updated: i64, available: i64) -> Value {
        json!({
            "metadata": {"name": "web", "generation": 2, "annotations": {"deployment.kubernetes.io/revision": "4"}},
            "spec": {"replicas": 3},
            "status": {"observedGeneration": 2, "replicas": all, "updatedReplicas": updated, "availableReplicas": available}
        })
    }

    #[test]
    fn messages_match_kubectl() {
        let waits = |message: &str| {
            Progress::Waiting(format!("Waiting for deployment \"web\" rollout to finish: {message}..."))
        };
        assert_eq!(progress(&web(3, 1, 3), 0), waits("1 out of 3 new replicas have been updated"));
        assert_eq!(progress(&web(4, 3, 3), 0), waits("1 old replicas are pending termination"));
        assert_eq!(progress(&web(3, 3, 2), 0), waits("2 of 3 updated replicas are available"));
        let done = Progress::Done("deployment \"web\" successfully rolled out".to_owned());
        assert_eq!(progress(&web(3, 3, 3), 0), done);
        assert_eq!(progress(&web(3, 3, 3), 4), done);
    }

    #[test]
    fn unobserved_overdue_and_other_revisions_are_distinguished() {
        let mut unobserved = web(3, 3, 3);
        unobserved["metadata"]["generation"] = json!(3);
        let waits = Progress::Waiting("Waiting for deployment spec update to be observed...".to_owned());
        assert_eq!(progress(&unobserved, 0), waits);
        let mut overdue = web(3, 1, 1);
        overdue["status"]["conditions"] = json!([{"type": "Progressing", "reason": "ProgressDeadlineExceeded"}]);
        let fails = Progress::Failed("deployment \"web\" exceeded its progress deadline".to_owned());
        assert_eq!(progress(&overdue, 0), fails);
        assert!(
            matches!(progress(&web(3, 3, 3), 3), Progress::Failed(reason) if reason.contains("running revision (4)"))
        );
    }
}

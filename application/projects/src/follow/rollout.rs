//! The progress of a rollout, in kubectl's words.

use steersman_domain::meta::condition;
use steersman_domain::{Deployment, Object};

/// The annotation with the number of the revision that a Deployment or a ReplicaSet has.
pub const REVISION: &str = "deployment.kubernetes.io/revision";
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
    let (kind, strategy) = match workload {
        Object::Deployment(deployment) => return of_deployment(deployment, revision),
        Object::StatefulSet(set) => ("statefulset", &set.spec.update_strategy.kind),
        Object::DaemonSet(set) => ("daemon set", &set.spec.update_strategy.kind),
        _ => return Progress::Failed("only deployments, statefulsets and daemonsets have rollouts".to_owned()),
    };
    if revision > 0 {
        return Progress::Failed("--revision works only for deployments".to_owned());
    }
    if strategy == "OnDelete" {
        return Progress::Failed("rollout status is only available for RollingUpdate strategy type".to_owned());
    }
    let name = workload.meta().name.as_str();
    match super::state::of(workload).map(|state| state.waiting_for).filter(|missing| !missing.is_empty()) {
        Some(missing) => Progress::Waiting(format!("Waiting for {kind} {name:?} rollout to finish: {missing}...")),
        None => Progress::Done(format!("{kind} {name:?} successfully rolled out")),
    }
}

pub(super) fn of_deployment(deployment: &Deployment, revision: i64) -> Progress {
    let name = deployment.metadata.name.as_str();
    let status = &deployment.status;
    if revision > 0 {
        let have = deployment.metadata.annotations.get(REVISION).and_then(|text| text.parse::<i64>().ok());
        if have != Some(revision) {
            let have = have.map_or_else(|| "none".to_owned(), |have| have.to_string());
            return Progress::Failed(format!(
                "desired revision ({revision}) is different from the running revision ({have})"
            ));
        }
    }
    if deployment.metadata.generation > status.observed_generation {
        return Progress::Waiting("Waiting for deployment spec update to be observed...".to_owned());
    }
    let progressing = condition(&status.conditions, "Progressing");
    if progressing.is_some_and(|condition| condition.reason == "ProgressDeadlineExceeded") {
        return Progress::Failed(format!("deployment {name:?} exceeded its progress deadline"));
    }
    let wanted = deployment.replicas();
    let all = status.replicas;
    let updated = status.updated_replicas;
    let available = status.available_replicas;
    let waiting =
        |message: String| Progress::Waiting(format!("Waiting for deployment {name:?} rollout to finish: {message}..."));
    if updated < wanted {
        waiting(format!("{updated} out of {wanted} new replicas have been updated"))
    } else if all > updated {
        waiting(format!("{} old replicas are pending termination", all - updated))
    } else if available < updated {
        waiting(format!("{available} of {updated} updated replicas are available"))
    } else {
        Progress::Done(format!("deployment {name:?} successfully rolled out"))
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

//! The progress of a rollout, in kubectl's words.

use serde_json::Value;

/// Progress of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Progress {
    /// In progress; the text says what it waits for.
    Waiting(String),
    /// Complete.
    Done(String),
    /// Failed.
    Failed(String),
}

/// Returns the progress of a workload's rollout from its status. Only a Deployment can be asked for a revision.
pub(crate) fn progress(workload: &Value, revision: i64) -> Progress {
    let kind = match workload["kind"].as_str() {
        Some("StatefulSet") => "statefulset",
        Some("DaemonSet") => "daemon set",
        _ => return of_deployment(workload, revision),
    };
    if revision > 0 {
        return Progress::Failed("--revision works only for deployments".to_owned());
    }
    if workload["spec"]["updateStrategy"]["type"] == "OnDelete" {
        return Progress::Failed("rollout status is only available for RollingUpdate strategy type".to_owned());
    }
    let name = workload["metadata"]["name"].as_str().unwrap_or_default();
    match super::state::of(workload).map(|state| state.waiting_for).filter(|missing| !missing.is_empty()) {
        Some(missing) => Progress::Waiting(format!("Waiting for {kind} {name:?} rollout to finish: {missing}...")),
        None => Progress::Done(format!("{kind} {name:?} successfully rolled out")),
    }
}

fn of_deployment(deployment: &Value, revision: i64) -> Progress {
    let name = deployment["metadata"]["name"].as_str().unwrap_or_default();
    let spec = &deployment["spec"];
    let status = &deployment["status"];
    let count = |value: &Value| value.as_i64().unwrap_or(0);
    if revision > 0 {
        let annotation = &deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"];
        let have = annotation.as_str().and_then(|text| text.parse::<i64>().ok());
        if have != Some(revision) {
            let have = have.map_or_else(|| "none".to_owned(), |have| have.to_string());
            return Progress::Failed(format!(
                "desired revision ({revision}) is different from the running revision ({have})"
            ));
        }
    }
    if count(&deployment["metadata"]["generation"]) > count(&status["observedGeneration"]) {
        return Progress::Waiting("Waiting for deployment spec update to be observed...".to_owned());
    }
    let conditions = status["conditions"].as_array().map_or(&[][..], Vec::as_slice);
    let progressing = conditions.iter().find(|condition| condition["type"] == "Progressing");
    if progressing.is_some_and(|condition| condition["reason"] == "ProgressDeadlineExceeded") {
        return Progress::Failed(format!("deployment {name:?} exceeded its progress deadline"));
    }
    let wanted = spec["replicas"].as_i64().unwrap_or(1);
    let all = count(&status["replicas"]);
    let updated = count(&status["updatedReplicas"]);
    let available = count(&status["availableReplicas"]);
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
    use serde_json::json;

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

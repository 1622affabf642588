//! Decides what to do about a builder's cache and pod when someone asks for the builder.

use super::manifests::is_trusted;
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::{Node, ObjectMeta, Pod, Time};

/// The longest time between a project's first build and the creation of its namespace.
const ADOPTION_PERIOD: Duration = Duration::from_secs(3600);
/// How long a pod may be unschedulable. It briefly is while its volume is being provisioned.
const SCHEDULING_TIMEOUT: Duration = Duration::from_secs(30);
/// The reasons for which a healthy container waits.
const TRANSIENT_REASONS: [&str; 3] = ["", "ContainerCreating", "PodInitializing"];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum CacheStep {
    Use,
    /// The namespace was created after its first build, and now becomes the cache's owner.
    Adopt,
    /// The cache is being deleted, or may hold another tenant's files.
    Remove,
}

pub(super) fn for_cache(claim: &ObjectMeta, namespace: Option<&ObjectMeta>, now: Time) -> CacheStep {
    let is_recent = |time: Time| time.since(claim.creation_timestamp.unwrap_or_default()) <= ADOPTION_PERIOD;
    match (claim.owner_references.first(), namespace) {
        _ if claim.is_deleting() => CacheStep::Remove,
        (Some(owner), Some(namespace)) if owner.uid == namespace.uid => CacheStep::Use,
        (None, Some(namespace)) if is_recent(namespace.creation_timestamp.unwrap_or(now)) => CacheStep::Adopt,
        (None, None) if is_recent(now) => CacheStep::Use,
        _ => CacheStep::Remove,
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PodStep {
    Connect,
    Wait(String),
    /// The pod has stopped because it was idle, or was evicted.
    Replace,
    /// The cache's files are gone, as they are after a restore.
    RemoveCache,
    Fail(String),
}

/// Returns whether the builder should give up its cache, because its node is down and another one could run it.
pub(super) fn should_leave_node(pod: &Pod, nodes: &[&Node]) -> bool {
    let own = &pod.spec.node_name;
    let mut ready = nodes.iter().filter(|node| node.is_ready());
    !own.is_empty() && !ready.clone().any(|node| node.metadata.name == *own) && ready.any(|node| is_trusted(node))
}

pub(super) fn for_pod(pod: &Pod, now: Time) -> PodStep {
    if pod.metadata.is_deleting() {
        return PodStep::Wait("stopping its previous pod".into());
    }
    if pod.is_terminal() {
        return PodStep::Replace;
    }
    if let Some(scheduled) = condition(&pod.status.conditions, "PodScheduled").filter(|it| !it.is_true()) {
        if now.since(pod.metadata.creation_timestamp.unwrap_or(now)) < SCHEDULING_TIMEOUT {
            return PodStep::Wait("creating its pod".into());
        }
        let ObjectMeta { name, namespace, .. } = &pod.metadata;
        return PodStep::Fail(format!(
            "no trusted node can run it: {}. If the node with its cache is gone, run `steer delete pvc {name} -n \
             {namespace}`",
            scheduled.message.trim_end_matches('.')
        ));
    }
    let Some(container) = pod.status.container_statuses.first() else {
        return PodStep::Wait("creating its pod".into());
    };
    let ended = container.state.terminated.as_ref().or(container.last_state.terminated.as_ref());
    if ended.is_some_and(|ended| ended.reason == "OOMKilled") {
        return PodStep::Fail("it ran out of memory: raise the server's --builder-memory".into());
    }
    if container.state.running.is_some() {
        return PodStep::Connect;
    }
    match (&container.state.waiting, ended) {
        (Some(waiting), _) if waiting.message.starts_with("MountVolume") && waiting.message.contains("is missing") => {
            PodStep::RemoveCache
        }
        (Some(waiting), _) if TRANSIENT_REASONS.contains(&waiting.reason.as_str()) => {
            PodStep::Wait(format!("pulling and starting {}", container.image.0))
        }
        (_, Some(ended)) if ended.exit_code.0 != 0 => {
            PodStep::Fail(format!("BuildKit exited with code {}: {}", ended.exit_code.0, ended.message.trim()))
        }
        (Some(waiting), _) if waiting.reason.contains("Image") => PodStep::Fail(format!(
            "its image cannot be pulled: {}. To use another image, set the server's --builder-image",
            waiting.message
        )),
        (Some(waiting), _) => PodStep::Fail(format!("{}: {}", waiting.reason, waiting.message)),
        (None, _) => PodStep::Wait("stopping its previous pod".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use steersman_domain::object::from_value;

    const MINUTE: i64 = 60;

    fn metadata(minute: i64, mut fields: Value) -> ObjectMeta {
        fields["creationTimestamp"] = Time::from_secs(minute * MINUTE).to_string().into();
        from_value(&fields).unwrap()
    }

    #[test]
    fn a_builder_leaves_a_lost_node_only_for_a_trusted_one() {
        let node = |name: &str, ready: &str, trust: &str| -> Node {
            let metadata = json!({"name": name, "labels": {steersman_application::image_sharing::TRUST_LABEL: trust}});
            let status = json!({"conditions": [{"type": "Ready", "status": ready}]});
            from_value(&json!({"metadata": metadata, "status": status})).unwrap()
        };
        let pod: Pod = from_value(&json!({"spec": {"nodeName": "a"}})).unwrap();
        for (own, other, should_leave) in
            [("True", "trusted", false), ("Unknown", "trusted", true), ("Unknown", "ignored", false)]
        {
            let nodes = [&node("a", own, "trusted"), &node("b", "True", other)];
            assert_eq!(should_leave_node(&pod, &nodes), should_leave, "{own} {other}");
        }
        assert!(!should_leave_node(&Pod::default(), &[&node("b", "True", "trusted")]));
    }

    #[test]
    fn a_cache_whose_files_are_gone_is_replaced() {
        let message = "MountVolume.SetUp failed for volume \"cache\" : volume a: directory /a is missing: restore it";
        let container = json!({"state": {"waiting": {"reason": "ContainerCreating", "message": message}}});
        let pod: Pod = from_value(&json!({"status": {"containerStatuses": [container]}})).unwrap();
        assert_eq!(for_pod(&pod, Time::default()), PodStep::RemoveCache);
    }

    #[test]
    fn a_cache_never_passes_to_a_later_namespace_with_the_same_name() {
        let owned = metadata(1, json!({"ownerReferences": [{"uid": "first"}]}));
        let unowned = metadata(1, json!({}));
        let namespace = |minute, uid: &str| Some(metadata(minute, json!({"uid": uid})));
        for (claim, namespace, minute, step) in [
            (&owned, namespace(0, "first"), 500, CacheStep::Use),
            (&owned, namespace(2, "second"), 3, CacheStep::Remove),
            (&owned, None, 3, CacheStep::Remove),
            (&unowned, None, 30, CacheStep::Use),
            (&unowned, None, 500, CacheStep::Remove),
            (&unowned, namespace(5, "first"), 500, CacheStep::Adopt),
            (&unowned, namespace(400, "second"), 500, CacheStep::Remove),
        ] {
            assert_eq!(for_cache(claim, namespace.as_ref(), Time::from_secs(minute * MINUTE)), step, "{namespace:?}");
        }
    }

    #[test]
    fn failures_name_their_cause_and_remedy() {
        let container = |status: Value| json!({"phase": "Running", "containerStatuses": [status]});
        let waiting = |reason: &str| json!({"waiting": {"reason": reason, "message": "details"}});
        let ended = |reason: &str| json!({"terminated": {"exitCode": 1, "reason": reason, "message": "no overlayfs"}});
        let unschedulable = json!({"conditions": [{"type": "PodScheduled", "status": "False", "message": "no room."}]});
        for (status, expected) in [
            (container(json!({"state": {"running": {}}})), "Connect"),
            (container(json!({"state": {"running": {}}, "lastState": ended("Error")})), "Connect"),
            (container(json!({"state": {"running": {}}, "lastState": ended("OOMKilled")})), "--builder-memory"),
            (container(json!({"state": waiting("ContainerCreating")})), "Wait"),
            (container(json!({"state": waiting("ErrImagePull")})), "--builder-image"),
            (container(json!({"state": waiting("CrashLoopBackOff"), "lastState": ended("Error")})), "no overlayfs"),
            (container(json!({"state": waiting("NetworkPolicyNotEnforced")})), "NetworkPolicyNotEnforced: details"),
            (json!({"phase": "Succeeded"}), "Replace"),
            (unschedulable, "no trusted node can run it: no room. If"),
        ] {
            let pod = from_value(&json!({"metadata": metadata(1, json!({})), "status": status})).unwrap();
            let step = format!("{:?}", for_pod(&pod, Time::from_secs(2 * MINUTE)));
            assert!(step.contains(expected), "{step}");
        }
    }
}

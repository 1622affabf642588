//! Pods that fit on no node since a pod of higher priority has taken the place of their predecessor.

use crate::finding::{Finding, ObjectRef, one_line};
use crate::messages::word_after;
use crate::view::{LONG_GRACE, View, last_seen};
use steersman_domain::{Event, Key, Kind, Object, Pod};

/// The reasons of the findings that the pods on the nodes can bring about.
const CROWDED: &[&str] = &["InsufficientResources", "HostPortInUse", "PodAntiAffinity", "Unschedulable"];

/// Returns whether a name is that of an earlier pod of the same controller.
fn is_sibling(pod: &Pod, name: &str) -> bool {
    let Some(owner) = pod.metadata.controller() else { return false };
    let suffix = name.strip_prefix(owner.name.as_str()).and_then(|rest| rest.strip_prefix('-'));
    // The pods of an indexed Job have their index before the random part.
    suffix.is_some_and(|suffix| !suffix.trim_start_matches(char::is_numeric).trim_start_matches('-').contains('-'))
}

/// Returns the Event about the preemption that a pod makes up for.
fn preemption<'a>(view: &View<'a>, pod: &Pod) -> Option<&'a Event> {
    let created = pod.metadata.creation_timestamp?;
    let mut events = view.all::<Event>(&pod.metadata.namespace);
    events.retain(|event| event.reason == "Preempted" && is_sibling(pod, &event.involved_object.name));
    // A StatefulSet replaces its pod only when that has ended.
    events.into_iter().filter(|event| created.since(last_seen(event)) < LONG_GRACE).max_by_key(|it| last_seen(it))
}

/// Returns the pod that has got the place, if the user may read it. Schedulers name it by its UID or by its name.
fn preemptor<'a>(view: &View<'a>, event: &Event) -> Option<&'a Pod> {
    let word = word_after(&event.message, "by pod ").or_else(|| word_after(&event.message, "by "))?;
    let related = event.related.as_ref().map(|pod| (pod.namespace.as_str(), pod.name.as_str()));
    let object = match related.or_else(|| word.split_once('/')) {
        Some((namespace, name)) => view.peek(&Key::new(Kind::Pod, namespace, name)),
        None => view.peek_all(&Key::new(Kind::Pod, "", "")).into_iter().find(|pod| pod.meta().uid.as_str() == word),
    };
    match object? {
        Object::Pod(pod) => Some(pod),
        _ => None,
    }
}

/// Adds the preemption, if there was one, to the finding about a pod that fits on no node.
pub(super) fn with_preemption(view: &View<'_>, pod: &Pod, mut finding: Finding) -> Finding {
    if !CROWDED.contains(&finding.reason.as_str()) || finding.is_blocked_by_old_pod {
        return finding;
    }
    let Some(event) = preemption(view, pod) else { return finding };
    let mut rival = "a higher-priority pod".to_owned();
    let mut remedy = "Add a node, or lower the requests.".to_owned();
    if let Some(preemptor) = preemptor(view, event) {
        let workload = view.workload(preemptor);
        let name = ObjectRef::from(&workload).with_namespace();
        let correction = if workload.namespace == pod.metadata.namespace { "correct" } else { "ask its owner about" };
        rival = format!("{name} (priority {} against {})", preemptor.priority(), pod.priority());
        remedy = format!("If {name} should take priority, add a node. If not, {correction} its priorityClassName.");
        finding = finding.suspect(&workload);
    }
    let replacement = finding.cause.trim_start_matches("a pod ");
    finding.cause = one_line(&format!("a pod was preempted by {rival}, and its replacement {replacement}"));
    finding.remedy(remedy).began(Some(last_seen(event)))
}

//! Objects whose deletion does not end.

use super::{conditions, nodes};
use crate::checks::check_all;
use crate::checks::storage::standbys;
use crate::finding::{Finding, argument, named};
use crate::view::{GRACE, View};
use std::collections::BTreeMap;
use steersman_application::claims::source::being_copied_to;
use steersman_domain::volume_copies::{COPIES, Copies};
use steersman_domain::{CLAIM_PROTECTION, Key, Kind, Namespace, Object, Pod, Resource as _, VOLUME_PROTECTION};

/// The start of the cause of each finding about the object that is being deleted.
const PENDING: &str = "its deletion has been pending";

/// Says what remains in a namespace, in the words of its conditions.
fn remains(namespace: &Namespace) -> String {
    let reported = namespace.status.conditions.iter().filter(|condition| condition.is_true());
    let messages: Vec<&str> = reported.map(|condition| condition.message.as_str()).collect();
    if messages.is_empty() { "its objects are still being deleted".to_owned() } else { messages.join("; ") }
}

pub(crate) fn check_deletion(view: &View<'_>, object: &Object) -> Vec<Finding> {
    // The deletion timestamp lies at the end of the object's own grace period, so this time comes on top of that.
    let patience = if view.is_subject(&object.key()) { GRACE / 10 } else { GRACE * 2 };
    if !view.is_older(object.meta().deletion_timestamp, patience) {
        return Vec::new();
    }
    let obstacles = obstacles_to_deletion(view, object);
    if !obstacles.is_empty() {
        return obstacles;
    }
    match still_in_use(view, object) {
        Some(finding) => vec![finding],
        None => vec![not_finalized(view, object)],
    }
}

/// Checks the other objects that a deletion waits for.
fn obstacles_to_deletion(view: &View<'_>, object: &Object) -> Vec<Finding> {
    let meta = object.meta();
    match object {
        Object::Pod(pod) if !pod.spec.node_name.is_empty() && meta.finalizers.is_empty() => {
            let lost = nodes::lost_node(view, pod);
            if !lost.is_empty() {
                return lost;
            }
            let departures = if pod.is_terminal() { standbys::departures(view, pod) } else { Vec::new() };
            if departures.is_empty() { Vec::from_iter(node_ends_no_pods(view, pod)) } else { departures }
        }
        Object::Namespace(_) => {
            let mut findings = check_all(view, &meta.name);
            findings.retain(|finding| finding.cause.starts_with(PENDING) || finding.object.kind == "Node");
            findings
        }
        _ if meta.has_finalizer("foregroundDeletion") => conditions::dependents(view, object),
        _ => Vec::new(),
    }
}

/// Blames a ready node if the deletion of several of its pods is overdue.
fn node_ends_no_pods(view: &View<'_>, pod: &Pod) -> Option<Finding> {
    view.load(Kind::Pod, &pod.metadata.namespace);
    let node = pod.spec.node_name.as_str();
    let count = view.overdue.get_or_init(|| count_overdue_pods(view)).get(node).filter(|count| **count > 1)?;
    let cause = format!("the node has not stopped {count} deleted pods, although their grace periods have expired");
    let finding = Finding::error(&Key::cluster(Kind::Node, node), "NotTerminated", cause)
        .remedy("Check the node's load, and the log of its agent (or of the kubelet and the container runtime).");
    let failure = view.warnings("Pod", &pod.metadata).into_iter().find(|event| event.reason == "FailedKillPod");
    Some(finding.evidence(failure.map_or("", |event| &event.message)).since(pod.metadata.deletion_timestamp))
}

fn count_overdue_pods<'a>(view: &View<'a>) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for pod in view.scene.snapshot.all::<Pod>() {
        if pod.metadata.finalizers.is_empty() && view.is_older(pod.metadata.deletion_timestamp, GRACE) {
            *counts.entry(pod.spec.node_name.as_str()).or_default() += 1;
        }
    }
    counts
}

/// Explains a claim or a volume that is protected for as long as something uses it.
fn still_in_use(view: &View<'_>, object: &Object) -> Option<Finding> {
    let meta = object.meta();
    match object {
        Object::PersistentVolumeClaim(_) if meta.has_finalizer(CLAIM_PROTECTION) => {
            view.load(Kind::PersistentVolumeClaim, &meta.namespace);
            view.load(Kind::PersistentVolume, "");
            if let Some(copy) = being_copied_to(&view.scene.snapshot, &object.key()) {
                let why = format!("it is being copied to the claim {copy}");
                return Some(stuck(view, object, "InUse", &why).remedy("Wait for that claim, or delete it."));
            }
            view.load(Kind::Pod, &meta.namespace);
            let pod = view.scene.snapshot.pods_with(&meta.namespace, &meta.name).next()?;
            let why = format!("{} uses it", named(&pod.key()));
            let remedy = "If you still need its data, copy it first, because the claim is deleted when that pod \
                 ends. Otherwise, stop the pod's workload.";
            Some(stuck(view, object, "InUse", &why).remedy(remedy))
        }
        Object::PersistentVolume(volume) if meta.has_finalizer(VOLUME_PROTECTION) && volume.status.phase == "Bound" => {
            let claim = volume.spec.claim_ref.as_ref()?;
            let why = format!("the claim {}/{} is bound to it", claim.namespace, claim.name);
            let remedy = "The volume keeps working until that claim is deleted. If the claim's owner still needs the \
                          data, leave the claim in place.";
            Some(stuck(view, object, "InUse", &why).remedy(remedy))
        }
        Object::PersistentVolume(volume) if meta.has_finalizer(COPIES) => {
            let copies = Copies::of(volume)?;
            let why = format!("node {} has not removed its copy", copies.leftovers.first()?.node);
            Some(stuck(view, object, "CopyRemains", &why).remedy("Start that node, or delete it if it is gone."))
        }
        _ => None,
    }
}

/// Offers to remove one finalizer, and none of those by which the cluster protects data or orders deletions.
fn remedy_for_finalizers(object: &Object) -> String {
    let mut others: Vec<&str> = object.meta().finalizers.iter().map(|name| name.as_str()).collect();
    let Some(position) = others.iter().position(|name| !is_of_cluster(name)) else {
        return "One of the cluster's controllers removes this finalizer. Check that the controller is running, and \
             read its log."
            .to_owned();
    };
    let foreign = others.remove(position);
    let others = if others.is_empty() { "null".to_owned() } else { format!("[\"{}\"]", others.join("\",\"")) };
    format!(
        "Start the controller that owns {foreign}. If that controller is gone for good, skip its cleanup with \
         `kubectl patch {} --type=merge -p '{{\"metadata\":{{\"finalizers\":{others}}}}}'`.",
        argument(&object.key())
    )
}

/// Names the one who should end a deletion: the owner of a finalizer, the namespace's controller, or a node.
fn not_finalized(view: &View<'_>, object: &Object) -> Finding {
    let finalizers = &object.meta().finalizers;
    if !finalizers.is_empty() {
        let why = format!("it is waiting for the finalizer {}", finalizers.join(", "));
        stuck(view, object, "Finalizer", &why).remedy(remedy_for_finalizers(object))
    } else if let Object::Namespace(namespace) = object {
        stuck(view, object, "ContentRemains", &remains(namespace))
            .remedy("Delete the remaining objects, or restore the unavailable API.")
    } else {
        stuck(view, object, "NotTerminated", "its node has not confirmed that the pod stopped")
            .remedy("Check the log of the node's agent or kubelet.")
    }
}

fn stuck(view: &View<'_>, object: &Object, reason: &str, why: &str) -> Finding {
    let key = object.key();
    let since = object.meta().deletion_timestamp;
    let cause = format!("{PENDING} for {}: {why}", view.age(since));
    Finding::error(&key, reason, cause).since(since).suspect(&key)
}

/// Returns whether one of the cluster's own controllers removes a finalizer.
fn is_of_cluster(name: &str) -> bool {
    let domain = name.split('/').next().unwrap_or_default();
    ["foregroundDeletion", "orphan"].contains(&name)
        || ["kubernetes.io", "steersman.io"].iter().any(|own| domain.ends_with(own))
}

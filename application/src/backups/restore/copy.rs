//! Keeps a namespace that is restored under another name from acting as the original.
//!
//! The copy has the original's credentials, names and paths. Left alone, it would run every schedule a second time, answer
//! other projects on shared networks, and write to the original's directories.

use crate::backups::binds::written_by;
use crate::network::policy::denial;
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::sync::Arc;
use steersman_domain::compose::{NETWORK_LABEL_PREFIX, NETWORKS};
use steersman_domain::dynamic::builtin::{self, INGRESS, NETWORK_POLICY, REPLICATION_CONTROLLER};
use steersman_domain::dynamic::{Dynamic, DynamicKind};
use steersman_domain::jobs::{JOB_RECORD, QueueState, StoredRecord};
use steersman_domain::network_policy::DENIED_NAMESPACE;
use steersman_domain::{Key, Object, RestartPolicy};

/// The maximum length of the part of a label's key that follows the prefix.
const MAX_NETWORK_NAME_BYTES: usize = 63;

/// Returns the policy that keeps the copy's containers from connecting to the original.
pub(super) fn isolation(copy: &str, original: &str) -> Object {
    denial(&format!("isolation-from-{original}"), copy, original)
}

/// Changes an object for the copy, and adds a warning for each change that the user may want to undo. Returns `None` if
/// the object is left out.
pub(super) fn adapt(mut object: Object, warnings: &mut Vec<String>) -> Option<Object> {
    let key = object.key();
    let namespace = key.namespace.as_str();
    let title = format!("{}/{}", key.qualified_plural(), key.name);
    // If a copy is restored under its original's name, the isolation would separate the pods from each other.
    if object.meta().annotations.get(DENIED_NAMESPACE).is_some_and(|denied| denied == namespace) {
        return None;
    }
    let paths = shared_paths(&object);
    if !paths.is_empty() {
        let measure = stop(&mut object);
        warnings.push(format!(
            "{title} {}, since it would write to {} alongside the original: change its paths first",
            measure.unwrap_or("is left out"),
            paths.join(", ")
        ));
        measure?;
    } else if suspend(&mut object) {
        warnings.push(format!(
            "{title} is suspended, since it would repeat the original's work: to resume it, run `kubectl patch {title} \
             -n {namespace} -p '{{\"spec\":{{\"suspend\":false}}}}'`"
        ));
    } else if let Some(paused) = paused_queue(&object) {
        object = paused;
        warnings.push(format!(
            "jobqueue/{0} is paused, since it would repeat the original's work: to resume it, run `steer queue resume \
             -n {namespace} {0}`",
            key.name
        ));
    } else if matches!(&object, Object::Pod(pod) if pod.spec.restart_policy != RestartPolicy::Always) {
        warnings.push(format!("{title} is left out, since it runs only once and would repeat the original's work"));
        return None;
    }
    if is_builtin(&key, &INGRESS) {
        warnings.push(format!(
            "ingress/{} has the same hostnames as the original, and takes over its visitors if the original is \
             deleted: after a rehearsal, run `steer delete namespace {namespace}`",
            key.name
        ));
    }
    Some(on_own_networks(object))
}

fn is_builtin(key: &Key, kind: &DynamicKind) -> bool {
    builtin::of(key).is_some_and(|own| own == kind)
}

/// Returns an object as clients see it.
pub(in crate::backups) fn json_of(object: &Object) -> Value {
    Dynamic::of(object).map_or_else(|| serde_json::from_slice(&object.encode()).unwrap_or_default(), Dynamic::value)
}

/// Returns the paths outside of claims that the pods of an object write to.
fn shared_paths(object: &Object) -> Vec<String> {
    if is_builtin(&object.key(), &REPLICATION_CONTROLLER) {
        let spec = json_of(object).pointer_mut("/spec/template/spec").map(Value::take).unwrap_or_default();
        return written_by(&serde_json::from_value(spec).unwrap_or_default()).into_iter().map(|it| it.path).collect();
    }
    let written = object.pod_spec().map(|(_, spec)| written_by(spec)).unwrap_or_default();
    written.into_iter().map(|outside| outside.path).collect()
}

/// Keeps a workload from starting pods. Returns what was done, or `None` if its kind has no means for that.
fn stop(workload: &mut Object) -> Option<&'static str> {
    match workload {
        Object::Deployment(deployment) => Arc::make_mut(deployment).spec.replicas = Some(0),
        Object::StatefulSet(set) => Arc::make_mut(set).spec.replicas = Some(0),
        Object::ReplicaSet(set) => Arc::make_mut(set).spec.replicas = Some(0),
        Object::Job(_) | Object::CronJob(_) => {
            suspend(workload);
            return Some("is suspended");
        }
        _ => return None,
    }
    Some("is scaled to 0")
}

/// Suspends a Job or a CronJob. Returns whether that changed the object.
fn suspend(object: &mut Object) -> bool {
    let is_suspended = match object {
        Object::Job(job) => &mut Arc::make_mut(job).spec.suspend,
        Object::CronJob(job) => &mut Arc::make_mut(job).spec.suspend,
        _ => return false,
    };
    is_suspended.replace(true) != Some(true)
}

/// Returns the state of a job queue with the queue paused, unless the object is something else.
fn paused_queue(object: &Object) -> Option<Object> {
    let key = object.key();
    let record = JOB_RECORD.contains(&key).then(|| StoredRecord::of(object))??;
    let StoredRecord::Queue(state) = record else { return None };
    let mut paused =
        StoredRecord::Queue(QueueState { is_paused: true, ..state }).object(&StoredRecord::parse_key(&key).0);
    paused.meta_mut().clone_from(object.meta());
    Some(paused)
}

/// Moves an object to Compose networks that only its own namespace uses.
fn on_own_networks(mut object: Object) -> Object {
    let key = object.key();
    if let Object::Service(_) = object {
        object.meta_mut().annotations.remove(NETWORKS);
    }
    let selects_pods = [&NETWORK_POLICY, &REPLICATION_CONTROLLER].into_iter().any(|kind| is_builtin(&key, kind));
    if !selects_pods && object.pod_spec().is_none() && !matches!(object, Object::Service(_)) {
        return object;
    }
    let mut content = json_of(&object);
    rename_networks(&mut content, &key.namespace);
    let renamed = match builtin::of(&key) {
        Some(kind) => kind.object(content),
        None => Object::from_value(key.kind, content),
    };
    renamed.expect("only the names of labels have changed")
}

/// Renames the networks in all labels and selectors, so that those still match each other.
fn rename_networks(value: &mut Value, namespace: &str) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| rename_networks(item, namespace)),
        Value::Object(fields) => {
            for (name, mut field) in std::mem::take(fields) {
                match &mut field {
                    Value::String(label) if name == "key" => *label = own_label(label, namespace),
                    other => rename_networks(other, namespace),
                }
                fields.insert(own_label(&name, namespace), field);
            }
        }
        _ => {}
    }
}

/// Returns the key that a label has in a copy. Only the keys of networks change.
fn own_label(label: &str, namespace: &str) -> String {
    let Some(network) = label.strip_prefix(NETWORK_LABEL_PREFIX) else { return label.to_owned() };
    let mut name = format!("{network}-in-{namespace}");
    if name.len() > MAX_NETWORK_NAME_BYTES {
        name = hex::encode(&Sha256::digest(&name)[..12]);
    }
    format!("{NETWORK_LABEL_PREFIX}{name}")
}

//! Parts of objects: which kinds have a status, which fields an update of one part preserves, and
//! which changes increment the generation.

use std::sync::Arc;
use steersman_application::client::{ApiError, Part};
use steersman_domain::dynamic::{Dynamic, builtin};
use steersman_domain::{Key, Kind, Object, ObjectMeta, Time};

/// Returns whether an object has a `generation`.
pub(crate) fn has_generation(key: &Key) -> bool {
    if key.is_dynamic() {
        return builtin::has_generation(key);
    }
    matches!(
        key.kind,
        Kind::Pod
            | Kind::Deployment
            | Kind::ReplicaSet
            | Kind::DaemonSet
            | Kind::StatefulSet
            | Kind::CronJob
            | Kind::Job
            | Kind::PodDisruptionBudget
            | Kind::HorizontalPodAutoscaler
            | Kind::EndpointSlice
            | Kind::PriorityClass
    )
}

macro_rules! with_status {
    ($($kind:ident),*) => {
        /// Returns whether the kind has a status subresource.
        pub(crate) fn has_status(kind: Kind) -> bool {
            matches!(kind, $(Kind::$kind)|*)
        }

        fn copy_status(to: &mut Object, from: &Object) {
            match (to, from) {
                $((Object::$kind(to), Object::$kind(from)) if to.status != from.status => {
                    Arc::make_mut(to).status = from.status.clone();
                })*
                _ => {}
            }
        }

        /// Clears the status in a create request. Nodes keep it, because the agent registers with
        /// it.
        pub(crate) fn clear_status(object: &mut Object) {
            if object.kind() == Kind::Node {
                return;
            }
            match object {
                $(Object::$kind(o) if o.status != Default::default() => {
                    Arc::make_mut(o).status = Default::default();
                })*
                _ => {}
            }
        }
    };
}
with_status!(
    Namespace,
    Node,
    PersistentVolume,
    PersistentVolumeClaim,
    Service,
    ResourceQuota,
    PodDisruptionBudget,
    HorizontalPodAutoscaler,
    Deployment,
    ReplicaSet,
    DaemonSet,
    StatefulSet,
    CronJob,
    Job,
    Pod
);

/// Copies the other parts of the stored object into an update of one part.
pub(crate) fn merge_other_parts(new: &mut Object, old: &Object, part: Part) -> Result<(), ApiError> {
    // The schema of a dynamic object can tie its status to its content. Its writer therefore merges
    // and validates the whole object, and its revision is the precondition.
    if Dynamic::of(old).is_some() && part != Part::Finalize {
        return Ok(());
    }
    match part {
        Part::Main => {
            copy_status(new, old);
            if let (Object::Namespace(new), Object::Namespace(old)) = (new, old)
                && new.spec.finalizers != old.spec.finalizers
            {
                Arc::make_mut(new).spec.finalizers = old.spec.finalizers.clone();
            }
            Ok(())
        }
        Part::Status if has_status(old.kind()) => {
            let mut merged = old.clone();
            copy_status(&mut merged, new);
            let labels = &new.meta().labels;
            let annotations = &new.meta().annotations;
            if *labels != old.meta().labels || *annotations != old.meta().annotations {
                let meta = merged.meta_mut();
                meta.labels = labels.clone();
                meta.annotations = annotations.clone();
            }
            *new = merged;
            Ok(())
        }
        Part::Finalize if old.kind() == Kind::Namespace => {
            let mut merged = old.clone();
            if let (Object::Namespace(merged), Object::Namespace(new)) = (&mut merged, &*new) {
                Arc::make_mut(merged).spec.finalizers = new.spec.finalizers.clone();
            }
            *new = merged;
            Ok(())
        }
        Part::Status => Err(ApiError::BadRequest(format!("{} has no status subresource", old.kind()))),
        Part::Finalize => Err(ApiError::BadRequest(format!("{} has no finalize subresource", old.kind()))),
    }
}

/// Gives a merged update of a status what Kubernetes also takes from the request, or keeps. Controllers and agents
/// leave the lists out of it, since they write without a precondition.
pub(crate) fn complete_status_of_user(new: &mut Object, given: &ObjectMeta, old: &Object, now: Time) {
    if Dynamic::of(old).is_some() {
        return;
    }
    let meta = new.meta_mut();
    meta.finalizers.clone_from(&given.finalizers);
    match old.kind() {
        Kind::Pod => {}
        Kind::Deployment => {
            (meta.owner_references, meta.labels) = (given.owner_references.clone(), old.meta().labels.clone())
        }
        _ => meta.owner_references.clone_from(&given.owner_references),
    }
    match (new, old) {
        (Object::Pod(new), Object::Pod(old)) if new.status.qos_class.is_empty() => {
            Arc::make_mut(new).status.qos_class = old.status.qos_class.clone();
        }
        (Object::PersistentVolume(new), Object::PersistentVolume(old)) => {
            let status = &mut Arc::make_mut(new).status;
            if status.phase.is_empty() {
                status.phase = "Pending".into();
            }
            let before = old.status.last_phase_transition_time;
            let given = status.last_phase_transition_time.filter(|given| Some(*given) != before);
            status.last_phase_transition_time =
                given.or(if status.phase == old.status.phase { before } else { Some(now) });
        }
        (Object::PersistentVolumeClaim(new), _) if new.status.phase.is_empty() => {
            Arc::make_mut(new).status.phase = "Pending".into();
        }
        _ => {}
    }
}

/// Reduces an update of a pod to the change of its ephemeral containers.
pub(crate) fn keep_only_ephemeral_containers(new: &mut Object, old: &Object) {
    if let (Object::Pod(new), Object::Pod(old)) = (new, old) {
        let mut merged = old.clone();
        // A list of the wrong type reads as empty. It is copied too, so that validation reports it.
        let requested = &new.spec.ephemeral_containers;
        if requested.as_slice() != old.spec.ephemeral_containers() || requested.type_error().is_some() {
            Arc::make_mut(&mut merged).spec.ephemeral_containers = requested.clone();
        }
        copy_managed_fields(&mut Arc::make_mut(&mut merged).metadata, &new.metadata);
        *new = merged;
    }
}

/// Keeps the owners that a server-side apply has already computed.
pub(super) fn copy_managed_fields(to: &mut ObjectMeta, from: &ObjectMeta) {
    if let Some(fields) = from.extra.get("managedFields")
        && let Ok(fields) = serde_json::value::RawValue::from_string(fields.to_owned())
    {
        to.extra.insert("managedFields", fields);
    }
}

/// Returns whether the desired state differs, so that the generation increments.
pub(crate) fn desired_changed(new: &Object, old: &Object) -> bool {
    if let (Some(n), Some(o)) = (Dynamic::of(new), Dynamic::of(old)) {
        let differs = n.content() != o.content() || n.status_is_content() && n.status() != o.status();
        return differs && old.meta().generation > 0;
    }
    match (new, old) {
        (Object::Pod(n), Object::Pod(o)) => n.spec != o.spec,
        // Annotations of a Deployment are copied to its ReplicaSets, so they count.
        (Object::Deployment(n), Object::Deployment(o)) => {
            n.spec != o.spec || n.metadata.annotations != o.metadata.annotations
        }
        (Object::ReplicaSet(n), Object::ReplicaSet(o)) => n.spec != o.spec,
        (Object::DaemonSet(n), Object::DaemonSet(o)) => n.spec != o.spec,
        (Object::StatefulSet(n), Object::StatefulSet(o)) => n.spec != o.spec,
        (Object::PodDisruptionBudget(n), Object::PodDisruptionBudget(o)) => n.spec != o.spec,
        (Object::HorizontalPodAutoscaler(n), Object::HorizontalPodAutoscaler(o)) => n.spec != o.spec,
        (Object::CronJob(n), Object::CronJob(o)) => n.spec != o.spec,
        (Object::Job(n), Object::Job(o)) => n.spec != o.spec,
        (Object::EndpointSlice(n), Object::EndpointSlice(o)) => {
            n.endpoints != o.endpoints || n.ports != o.ports || n.metadata.labels != o.metadata.labels
        }
        _ => false,
    }
}

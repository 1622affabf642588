//! Deletion of objects: preconditions, grace periods, finalizers and propagation. The garbage
//! collector deletes dependents, the namespace controller empties namespaces, and the node agent
//! stops processes. Source of the rules: `k8s.io/apiserver/pkg/registry/rest/delete.go` and
//! `registry/generic/registry/store.go`.

use super::bind::uid_mismatch_message;
use super::bootstrap::SYSTEM_NAMESPACES;
use super::disruption::Deletion;
use super::update::is_removable;
use crate::api::write::batch::{Plan, WriteBatch};
use crate::api::write::keys::unchanged;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, DeleteOptions, Propagation};
use steersman_domain::dynamic::builtin::CUSTOM_RESOURCE_DEFINITION;
use steersman_domain::dynamic::definition::CLEANUP_FINALIZER;
use steersman_domain::ports::Op;
use steersman_domain::{Key, Kind, Object, ObjectMeta, Pod, Stored, Str, Time};

/// The finalizer that stays until dependents are orphaned.
const ORPHAN: &str = "orphan";
/// The finalizer that stays until blocking dependents are deleted.
const FOREGROUND: &str = "foregroundDeletion";

impl WriteBatch<'_> {
    /// Deletes an object, or marks it for deletion.
    pub(crate) async fn plan_delete(
        &mut self,
        key: &Key,
        options: &DeleteOptions,
        deletion: Deletion,
    ) -> Result<Plan, ApiError> {
        if !key.is_served() {
            return Err(ApiError::BadRequest(format!("{} objects are managed by the server", key.kind)));
        }
        let old = self.get_existing(key).await?;
        check_preconditions(&old, options)?;
        if key.kind == Kind::Namespace && SYSTEM_NAMESPACES.contains(&key.name.as_str()) {
            let message = "this namespace may not be deleted".into();
            return Err(ApiError::Forbidden { key: key.clone(), message });
        }
        let mut new = old.object.clone();
        if let Object::Pod(pod) = &mut new
            && let Some(disrupted) = self.disrupted(pod, deletion).await?
        {
            *pod = Arc::new(disrupted);
        }
        mark_deleted(&mut new, options, self.now);
        if is_removable(&new) && (!self.extras.only_marks || old.object.meta().is_deleting()) {
            return self.plan_removal(old).await;
        }
        if new == old.object {
            return Ok(Plan::Unchanged(old));
        }
        let mut preconditions = Vec::new();
        let quota = self.open_quota_ledger(Some(&old.object), Some(&new), &mut preconditions).await?;
        self.record_quota_usage(quota, Some(&old.object), Some(&new));
        Ok(Plan::replace(&old, new, [None, quota, None], preconditions))
    }

    /// Removes an object and releases its resources in the same transaction.
    pub(crate) async fn plan_removal(&mut self, old: Arc<Stored>) -> Result<Plan, ApiError> {
        let ledger = match &old.object {
            Object::Pod(pod) => self.release_pod(pod).await?,
            Object::Service(service) => self.release_cluster_ip(service).await?,
            Object::Node(node) => {
                let index = self.open_node_ledger(&node.metadata.name).await?;
                if let Some(ledger) = self.ledger_mut(index) {
                    // The ledger of a node with pods outlives it, so that the node can return under
                    // its name.
                    if ledger.node().is_some_and(|(ledger, _)| ledger.allocated.pods == 0) {
                        ledger.discard(true);
                    }
                }
                Some(index)
            }
            Object::Namespace(namespace) => self.delete_quota_ledger(&namespace.metadata.name).await?,
            _ => None,
        };
        let mut preconditions = vec![unchanged(&old)];
        let quota = self.open_quota_ledger(Some(&old.object), None, &mut preconditions).await?;
        self.record_quota_usage(quota, Some(&old.object), None);
        Ok(Plan::Change { op: Op::Delete(old.key.clone()), preconditions, ledgers: [ledger, quota, None] })
    }
}

fn check_preconditions(old: &Stored, options: &DeleteOptions) -> Result<(), ApiError> {
    let conflict = |message: String| Err(ApiError::Conflict { key: old.key.clone(), message });
    let found = &old.object.meta().uid;
    if let Some(expected) = options.uid.as_ref().filter(|w| *w != found) {
        return conflict(uid_mismatch_message(expected, found));
    }
    if let Some(expected) = options.resource_version.filter(|w| *w != old.revision) {
        return conflict(format!(
            "Precondition failed: ResourceVersion in precondition: {expected}, ResourceVersion in object meta: {}",
            old.revision
        ));
    }
    Ok(())
}

/// Marks an object for deletion, with grace period and finalizers.
fn mark_deleted(object: &mut Object, options: &DeleteOptions, now: Time) {
    let grace = match &*object {
        Object::Pod(pod) => pod_grace(pod, options.grace_period_seconds),
        _ => 0,
    };
    // As in Kubernetes, events own nothing.
    let mut finalizers = finalizers(object.meta(), options.propagation.filter(|_| object.kind() != Kind::Event));
    let meta = object.meta();
    if CUSTOM_RESOURCE_DEFINITION.contains(&object.key())
        && !meta.is_deleting()
        && !meta.has_finalizer(CLEANUP_FINALIZER)
    {
        finalizers.push(CLEANUP_FINALIZER.into());
    }
    if object.meta().finalizers != finalizers {
        object.meta_mut().finalizers = finalizers;
    }
    match (object.meta().deletion_timestamp, object.meta().deletion_grace_period_seconds.unwrap_or(0)) {
        (None, _) => {
            let meta = object.meta_mut();
            meta.deletion_timestamp = Some(add_secs(now, grace).truncated());
            meta.deletion_grace_period_seconds = Some(grace);
            if meta.generation > 0 {
                meta.generation += 1;
            }
        }
        // A second request can only shorten the grace period.
        (Some(at), before) if grace < before => {
            let deadline = at.micros() - (before - grace) * 1_000_000;
            let meta = object.meta_mut();
            meta.deletion_timestamp = Some(Time::from_micros(deadline.max(now.truncated().micros())));
            meta.deletion_grace_period_seconds = Some(grace);
        }
        (Some(_), _) => {}
    }
    if let Object::Namespace(namespace) = object
        && namespace.status.phase != "Terminating"
    {
        let namespace = Arc::make_mut(namespace);
        (namespace.status.phase, namespace.metadata.deletion_grace_period_seconds) = ("Terminating".into(), None);
    }
}

fn add_secs(now: Time, secs: i64) -> Time {
    now.after(Duration::from_secs(u64::try_from(secs).unwrap_or(0)))
}

/// Returns the grace period of a pod in seconds: 0 if it has no node or has terminated.
fn pod_grace(pod: &Pod, requested: Option<i64>) -> i64 {
    if pod.spec.node_name.is_empty() || pod.is_terminal() {
        return 0;
    }
    match requested {
        None => pod.metadata.deletion_grace_period_seconds.unwrap_or_else(|| pod.grace_seconds()),
        // As in Kubernetes, a negative grace period means 1 second.
        Some(secs) if secs < 0 => 1,
        Some(secs) => secs,
    }
}

/// Returns the finalizers for a deletion with this propagation policy.
fn finalizers(meta: &ObjectMeta, propagation: Option<Propagation>) -> Vec<Str> {
    let Some(policy) = propagation else { return meta.finalizers.clone() };
    let mut list: Vec<Str> = meta.finalizers.iter().filter(|f| *f != ORPHAN && *f != FOREGROUND).cloned().collect();
    match policy {
        Propagation::Background => {}
        Propagation::Foreground => list.push(FOREGROUND.into()),
        Propagation::Orphan => list.push(ORPHAN.into()),
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::from_secs(1_000);

    fn bound_pod() -> Object {
        let mut pod = Pod::default();
        pod.metadata.name = "a".into();
        pod.spec.node_name = "n".into();
        Object::Pod(Arc::new(pod))
    }

    fn request_deletion(object: &mut Object, grace: Option<i64>, now: Time) -> (i64, Option<i64>) {
        mark_deleted(object, &DeleteOptions { grace_period_seconds: grace, ..DeleteOptions::default() }, now);
        let meta = object.meta();
        (meta.deletion_timestamp.map_or(0, Time::secs), meta.deletion_grace_period_seconds)
    }

    #[test]
    fn second_request_only_shortens_the_grace_period() {
        let mut pod = bound_pod();
        assert_eq!(request_deletion(&mut pod, None, NOW), (1030, Some(30)));
        assert_eq!(request_deletion(&mut pod, Some(60), NOW), (1030, Some(30)));
        assert_eq!(request_deletion(&mut pod, None, NOW), (1030, Some(30)));
        assert_eq!(request_deletion(&mut pod, Some(10), NOW), (1010, Some(10)));
        assert!(!is_removable(&pod));
        request_deletion(&mut pod, Some(0), NOW);
        assert!(is_removable(&pod));
    }

    #[test]
    fn an_unbound_or_ended_pod_needs_no_grace() {
        let mut unbound = Object::Pod(Arc::new(Pod::default()));
        request_deletion(&mut unbound, None, NOW);
        assert!(is_removable(&unbound));
    }

    #[test]
    fn propagation_policy_is_stored_as_a_finalizer() {
        let mut object = Object::decode(Kind::Deployment, br#"{"metadata":{"name":"a","finalizers":["x/y"]}}"#)
            .expect("a deployment");
        let with = |p| DeleteOptions { propagation: Some(p), ..DeleteOptions::default() };
        mark_deleted(&mut object, &with(Propagation::Foreground), NOW);
        assert_eq!(object.meta().finalizers, ["x/y", FOREGROUND]);
        mark_deleted(&mut object, &with(Propagation::Orphan), NOW);
        assert_eq!(object.meta().finalizers, ["x/y", ORPHAN]);
        mark_deleted(&mut object, &DeleteOptions::default(), NOW);
        assert_eq!(object.meta().finalizers, ["x/y", ORPHAN]);
        mark_deleted(&mut object, &with(Propagation::Background), NOW);
        assert_eq!(object.meta().finalizers, ["x/y"]);
    }
}

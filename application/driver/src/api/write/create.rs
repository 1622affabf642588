//! Creating objects.

use super::bind::{scheduled_condition, uid_mismatch_message};
use super::open_ledger::OpenLedger;
use super::parts;
use crate::api::Api;
use crate::api::admission::network;
use crate::api::write::batch::{MODIFIED, Plan, WriteBatch};
use crate::api::write::keys::{key_of, namespace_key, unchanged};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::sync::Arc;
use std::time::Duration;
use steersman_application::client::{ApiError, Part};
use steersman_application::controllers::nodes::node_lifecycle::LEASE_NAMESPACE;
use steersman_application::limits::TooLarge;
use steersman_application::service_account_secrets::Checked;
use steersman_domain::dynamic::{builtin, definition};
use steersman_domain::healing::HealingRule;
use steersman_domain::ledger::{Resources, host_port_conflict, host_port_keys};
use steersman_domain::meta::set_condition;
use steersman_domain::ports::{Op, Precondition};
use steersman_domain::validate::{FieldError, FieldErrorKind, validate_create_in};
use steersman_domain::{
    Condition, Lease, Namespace, Object, Pod, PodPhase, PodStatus, Secret, Shared, Stored, Str, Toleration, Uid, names,
};
use steersman_domain::{IntOrString, JOB_CONTROLLER_UID, JOB_NAME, Job, LabelSelector, Resource as _, StatefulSet};

impl WriteBatch<'_> {
    /// Creates an object with a given or generated name.
    pub(crate) async fn plan_create(&mut self, object: Object) -> Result<Plan, ApiError> {
        self.plan_new(object, None).await
    }

    /// Creates a pod in place of an existing one with the same name, and releases the resources of
    /// the old one.
    pub(crate) async fn plan_replace(&mut self, mut object: Object, uid: &Uid) -> Result<Plan, ApiError> {
        let key = key_of(&object);
        let old = self.get_existing(&key).await?;
        let Some(pod) = old.typed::<Pod>() else {
            return Err(ApiError::BadRequest(format!("{key} is not a pod: only pods can be replaced")));
        };
        if *uid != pod.metadata.uid {
            return Err(ApiError::Conflict { key, message: uid_mismatch_message(uid, &pod.metadata.uid) });
        }
        let expected = std::mem::take(&mut object.meta_mut().resource_version);
        if expected.0 != 0 && expected != old.revision {
            return Err(ApiError::Conflict { key, message: MODIFIED.into() });
        }
        let old_ledger = self.release_pod(pod).await?;
        if let Object::Pod(new) = &mut object {
            self.remove_topology_labels(Arc::make_mut(new)).await?;
        }
        let plan = self.plan_new(object, Some(&old)).await?;
        Ok(match plan {
            Plan::Change { op, preconditions, ledgers: [ledger, quota, _] } => {
                Plan::Change { op, preconditions, ledgers: [ledger, quota, old_ledger] }
            }
            Plan::Unchanged(stored) => Plan::Unchanged(stored),
        })
    }

    /// Creates an object, or replaces one that must be unchanged since it was read.
    async fn plan_new(&mut self, mut object: Object, old: Option<&Stored>) -> Result<Plan, ApiError> {
        if !object.key().is_served() {
            return Err(ApiError::BadRequest(format!("{} objects are managed by the server", object.kind())));
        }
        self.init_metadata(&mut object)?;
        let mut preconditions = vec![old.map_or_else(|| Precondition::Absent(key_of(&object)), unchanged)];
        if !object.meta().namespace.is_empty() {
            preconditions.push(self.namespace_guard(&object).await?);
        }
        preconditions.extend(self.definition_guard(&object).await?);
        if let Object::Pod(pod) = &mut object {
            if old.is_none() {
                self.check_references(pod).await?;
            }
            self.apply_default_limits(pod).await?;
            if !pod.spec.node_name.is_empty() {
                self.add_topology_labels(Arc::make_mut(pod)).await?;
            }
        }
        // This comes before the defaults, which record the runtime of a pod.
        let missing_images = self.missing_images(&object, old.map(|old| &old.object)).await?;
        admit(self.api, &mut object)?;
        self.admit_storage(&mut object).await?;
        if let Object::Pod(pod) = &mut object {
            self.add_token_volume(pod).await?;
            self.check_account_secrets(pod, Checked::NewPod).await?;
            self.inherit_pull_secrets(pod).await?;
            self.confine(pod).await?;
            self.admit_classes(pod, old.and_then(Stored::typed::<Pod>).map(|old| &**old)).await?;
        }
        // The limits come first, since validation compares the items of some lists with each other.
        if let Some(error) = TooLarge::refusal(&object, None) {
            return Err(invalid(&object, error));
        }
        let mut errors = validate_create_in(self.api.kubernetes_version(), &object);
        errors.extend(network::check(&object, None));
        if !errors.is_empty() {
            return Err(ApiError::Invalid { key: key_of(&object), errors });
        }
        // In Kubernetes the store makes these checks, after validation. A dry run does not reach the first.
        if object.meta().resource_version.0 != 0 && !self.dry_run {
            return Err(ApiError::BadRequest("resourceVersion should not be set on objects to be created".into()));
        }
        let checks_name = self.check_exists && !self.extras.ignores_name;
        if checks_name && old.is_none() && self.get_existing(&key_of(&object)).await.is_ok() {
            return Err(ApiError::AlreadyExists(key_of(&object)));
        }
        self.check_limits(None, &object).await?;
        self.check_pod_security(&object, None).await?;
        // Pod Security comes first, because this error suggests a runtime that it may forbid.
        if !missing_images.is_empty() {
            return Err(ApiError::Invalid { key: key_of(&object), errors: missing_images });
        }
        let before = old.map(|old| &old.object);
        let quota = self.open_quota_ledger(before, Some(&object), &mut preconditions).await?;
        self.admit_to_quotas(quota, before, &object)?;
        let ledger = match &mut object {
            Object::Node(node) => Some(self.open_node_ledger(&node.metadata.name).await?),
            Object::Service(service) => self.allocate_cluster_ip(Arc::make_mut(service)).await?,
            Object::Pod(pod) if !pod.spec.node_name.is_empty() && self.api.admits_to_nodes() => {
                self.admit_to_node(Arc::make_mut(pod)).await?
            }
            _ => None,
        };
        if let (Some(_), Object::Pod(pod)) = (old, &object)
            && pod.is_terminal()
        {
            return Err(ApiError::Conflict { key: key_of(&object), message: pod.status.message.to_string() });
        }
        self.record_quota_usage(quota, before, Some(&object));
        self.set_quota_status(quota, &mut object, Part::Main);
        Ok(Plan::Change { op: Op::Put(key_of(&object), object), preconditions, ledgers: [ledger, quota, None] })
    }

    /// Sets name, uid and timestamps.
    fn init_metadata(&self, object: &mut Object) -> Result<(), ApiError> {
        let key = object.key();
        let kind = key.kind_names().kind;
        let api = self.api;
        let now = self.now;
        let meta = object.meta_mut();
        let namespaced = match key.is_dynamic() {
            true => builtin::of(&key).map_or(!meta.namespace.is_empty(), |kind| kind.namespaced),
            false => key.kind.info().namespaced,
        };
        match (namespaced, meta.namespace.is_empty()) {
            (true, true) => {
                return Err(ApiError::BadRequest("an empty namespace may not be set during creation".into()));
            }
            (false, false) => {
                return Err(ApiError::BadRequest(format!("{kind} is not namespaced: remove metadata.namespace")));
            }
            _ => {}
        }
        if meta.name.is_empty() && !meta.generate_name.is_empty() {
            meta.name = names::generated(&meta.generate_name, &names::suffix(api.entropy.random())).into();
        }
        meta.uid = api.entropy.uid();
        meta.creation_timestamp = Some(now.truncated());
        meta.deletion_timestamp = None;
        meta.deletion_grace_period_seconds = None;
        meta.generation = if parts::has_generation(&key) { 1 } else { 0 };
        Ok(())
    }

    /// Returns a precondition that the namespace exists and is not terminating.
    async fn namespace_guard(&mut self, object: &Object) -> Result<Precondition, ApiError> {
        let key = key_of(object);
        let Some(stored) = self.get_cached(&namespace_key(&key)).await? else {
            return Err(ApiError::NotFound(namespace_key(&key)));
        };
        if stored.typed::<Namespace>().is_some_and(|n| n.is_terminating()) {
            return Err(ApiError::NamespaceTerminating(key));
        }
        Ok(unchanged(&stored))
    }

    /// Returns a precondition that the definition of a custom resource exists and is not terminating.
    async fn definition_guard(&mut self, object: &Object) -> Result<Option<Precondition>, ApiError> {
        let Some(key) = definition::key_for(&object.key()) else { return Ok(None) };
        let stored = self.get_cached(&key).await?.ok_or(ApiError::NotFound(key))?;
        if stored.object.meta().is_deleting() {
            let message = "create not allowed while custom resource definition is terminating".into();
            return Err(ApiError::Forbidden { key: object.key(), message });
        }
        Ok(Some(unchanged(&stored)))
    }

    /// Handles a new pod that already names its node: enters it into the node's ledger, or marks it
    /// failed as a kubelet would.
    async fn admit_to_node(&mut self, pod: &mut Pod) -> Result<Option<usize>, ApiError> {
        let node = pod.spec.node_name.clone();
        let Some(index) = self.node_ledger_for_bind(&node).await? else {
            reject(pod, "NodeNotFound", format!("Pod was rejected: node \"{node}\" does not exist"));
            return Ok(None);
        };
        let now = self.now.truncated();
        let Some((ledger, allocatable)) = self.ledger_mut(index).and_then(OpenLedger::node) else { return Ok(None) };
        // A provisioned node exists before its agent has joined and reported any resources. The pod waits for it.
        let has_reported = *allocatable != Resources::default();
        if has_reported && let Some(s) = ledger.allocated.shortages(allocatable, &pod.requests()).first() {
            let message = format!(
                "Pod was rejected: Node didn't have enough resource: {}, requested: {}, free: {}",
                s.resource, s.requested, s.free
            );
            reject(pod, &format!("OutOf{}", s.resource), message);
            return Ok(None);
        }
        if let Some(port) = host_port_keys(pod).iter().find(|p| host_port_conflict(&ledger.host_ports, p)) {
            let message = format!("Pod was rejected: host port {port} is taken on node \"{node}\"");
            reject(pod, "NodePorts", message);
            return Ok(None);
        }
        ledger.enter(pod);
        set_condition(&mut pod.status.conditions, scheduled_condition(now));
        self.mark_unique(pod).await?;
        Ok(Some(index))
    }
}

fn reject(pod: &mut Pod, reason: &str, message: String) {
    pod.status.phase = PodPhase::Failed;
    pod.status.reason = reason.into();
    pod.status.message = message.into();
}

/// Applies the admission defaults of each kind.
fn admit(api: &Api, object: &mut Object) -> Result<(), ApiError> {
    parts::clear_status(object);
    match object {
        Object::Pod(pod) => admit_pod(api, Arc::make_mut(pod)),
        Object::Namespace(namespace) => {
            let namespace = Arc::make_mut(namespace);
            namespace.spec.finalizers = vec!["kubernetes".into()];
            namespace.status.phase = "Active".into();
            let name = namespace.metadata.name.clone();
            namespace.metadata.labels.insert("kubernetes.io/metadata.name", name);
        }
        Object::Lease(lease) => set_lease_duration(api, Arc::make_mut(lease)),
        Object::StatefulSet(set) if api.kubernetes_version().minor() >= 37 => set_max_unavailable(Arc::make_mut(set)),
        Object::PersistentVolume(volume) => {
            Arc::make_mut(volume).status.last_phase_transition_time = Some(api.now().truncated());
        }
        Object::Job(job) => {
            let job = Arc::make_mut(job);
            if job.spec.manual_selector != Some(true) {
                generate_job_selector(job)?;
            }
            job.set_defaults();
        }
        Object::Secret(secret) => {
            let secret = Arc::make_mut(secret);
            if secret.kind.is_empty() {
                secret.kind = "Opaque".into();
            }
            merge_string_data(secret);
        }
        _ => {}
    }
    Ok(())
}

/// Sets the default of a rolling update that Kubernetes has since 1.37. Without it, the controller also takes 1.
pub(super) fn set_max_unavailable(set: &mut StatefulSet) {
    if let Some(update) = &mut set.spec.update_strategy.rolling_update {
        update.max_unavailable.get_or_insert(IntOrString::Int(1));
    }
}

/// Sets the lease duration of a node that omits it, so that cluster and node use the same timeout.
pub(crate) fn set_lease_duration(api: &Api, lease: &mut Lease) {
    if lease.metadata.namespace == LEASE_NAMESPACE && lease.spec.lease_duration_seconds.is_none() {
        lease.spec.lease_duration_seconds = i32::try_from(api.config.patience.nodes.as_secs()).ok();
    }
}

/// Generates the selector of a Job from its uid, unless `manualSelector` is set.
fn generate_job_selector(job: &mut Job) -> Result<(), ApiError> {
    let uid = Str::from(job.metadata.uid.as_str());
    let name = job.metadata.name.clone();
    if job.spec.selector.is_some() {
        let detail = "`selector` not auto-generated: omit it, or set manualSelector: true and label the template";
        let error = FieldError::new(FieldErrorKind::Invalid, "spec.selector", detail);
        return Err(ApiError::Invalid { key: job.key(), errors: vec![error] });
    }
    let labels = &mut Arc::make_mut(&mut job.spec.template).metadata.labels;
    for (key, value) in [(JOB_CONTROLLER_UID, &uid), ("controller-uid", &uid), (JOB_NAME, &name), ("job-name", &name)] {
        labels.insert(key, value.clone());
    }
    let match_labels = [(JOB_CONTROLLER_UID, uid)].into_iter().collect();
    job.spec.selector = Some(LabelSelector { match_labels, ..LabelSelector::default() });
    Ok(())
}

/// Merges `stringData` into `data`; `stringData` takes precedence.
#[doc(hidden)]
pub fn merge_string_data(secret: &mut Secret) {
    for (key, text) in std::mem::take(&mut secret.string_data) {
        secret.data.insert(key, Str::from(STANDARD.encode(text.as_bytes())));
    }
}

fn admit_pod(api: &Api, pod: &mut Pod) {
    pod.status = PodStatus { phase: PodPhase::Pending, qos_class: pod.qos_class().into(), ..PodStatus::default() };
    if !pod.spec.scheduling_gates.is_empty() {
        let message = "Scheduling is blocked due to non-empty scheduling gates";
        let gated = Condition::new("PodScheduled", false, "SchedulingGated", message, api.now().truncated());
        set_condition(&mut pod.status.conditions, gated);
    }
    if pod.spec.runtime_class_name.is_empty() {
        pod.spec.runtime_class_name = api.runtime_of(&pod.spec);
    }
    set_pod_defaults(api, pod);
}

/// Sets the defaults of a pod's spec that need no other object.
pub(crate) fn set_pod_defaults(api: &Api, pod: &mut Pod) {
    if pod.spec.service_account_name.is_empty() && api.admits_service_accounts() {
        pod.spec.service_account_name = "default".into();
    }
    let [standard, compat] = &api.tolerations;
    let tolerations = match pod.healing_rule() {
        HealingRule::Kubernetes => [api.not_ready_toleration.as_ref().unwrap_or(&standard[0]), &standard[1]],
        HealingRule::Founding => compat.each_ref(),
    };
    add_missing_tolerations(pod, tolerations);
    pod.set_defaults();
}

/// Adds each toleration unless the pod has its own for that taint.
pub(super) fn add_missing_tolerations<'a>(
    pod: &mut Pod,
    tolerations: impl IntoIterator<Item = &'a Shared<Toleration>>,
) {
    for toleration in tolerations {
        let covered = pod.spec.tolerations.iter().any(|t| {
            (t.key == toleration.key || t.key.is_empty()) && (t.effect == toleration.effect || t.effect.is_empty())
        });
        if !covered {
            pod.spec.tolerations.push(Shared::clone(toleration));
        }
    }
}

/// The taints that every pod tolerates for a while.
pub(super) const TOLERATED_TAINTS: [&str; 2] = ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"];

/// Returns the default tolerations, which keep pods on an unreachable node for a while.
pub(crate) fn default_tolerations(timeout: Duration) -> [Shared<Toleration>; 2] {
    TOLERATED_TAINTS.map(|key| {
        Shared::new(Toleration {
            key: key.into(),
            operator: "Exists".into(),
            effect: "NoExecute".into(),
            toleration_seconds: i64::try_from(timeout.as_secs()).ok(),
            ..Toleration::default()
        })
    })
}

/// Returns an `Invalid` error with one cause.
pub(crate) fn invalid(object: &Object, error: FieldError) -> ApiError {
    ApiError::Invalid { key: key_of(object), errors: vec![error] }
}

/// Returns the error for a changed immutable field.
pub(crate) fn immutable(path: &str) -> FieldError {
    FieldError::new(FieldErrorKind::Invalid, path, "field is immutable")
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Key, Kind};

    #[test]
    fn string_data_wins_over_data() {
        let mut secret = Secret::default();
        secret.data.insert("a", "b2xk".into());
        secret.string_data.insert("a", "new".into());
        merge_string_data(&mut secret);
        assert_eq!(secret.data.get("a").map(Str::as_str), Some("bmV3"));
        assert!(secret.string_data.is_empty());
    }

    #[test]
    fn the_kinds_with_a_generation_start_at_one() {
        assert!(
            parts::has_generation(&Key::cluster(Kind::Deployment, "a"))
                && !parts::has_generation(&Key::cluster(Kind::ConfigMap, "a"))
        );
    }
}

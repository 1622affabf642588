//! Admission of pods: sets the priority from the PriorityClass and overhead and placement from the
//! RuntimeClass. They are copied at creation, so that later changes of a class do not affect
//! existing pods.

use crate::api::write::batch::WriteBatch;
use crate::api::write::keys::key_of;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::ports::{ListQuery, Scope};
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Key, Kind, Node, Object, Pod, PriorityClass, Resource as _, RuntimeClass, Str, Time};

/// On the `kube-system` namespace: the time from which workloads require their service account to exist.
pub(crate) const ACCOUNTS_CHECKED: &str = "steersman.io/accounts-checked-since";

/// Default preemption policy.
const DEFAULT_PREEMPTION_POLICY: Str = Str::new_static("PreemptLowerPriority");

impl WriteBatch<'_> {
    /// Sets priority and overhead. Returns an error if values in the request contradict the
    /// classes. A replacement keeps the priority of the `old` pod, even if the default
    /// PriorityClass has changed since.
    pub(crate) async fn admit_classes(&mut self, pod: &mut Arc<Pod>, old: Option<&Pod>) -> Result<(), ApiError> {
        let mut errors = Vec::new();
        let inherits = old.is_some_and(|old| old.spec.priority.is_some() && old.spec.priority == pod.spec.priority);
        if !inherits {
            self.admit_priority(pod, &mut errors).await?;
        }
        self.admit_runtime_class(pod, &mut errors).await?;
        if errors.is_empty() {
            return Ok(());
        }
        Err(ApiError::Invalid { key: key_of(&Object::Pod(pod.clone())), errors })
    }

    /// Rejects a pod whose RuntimeClass or ServiceAccount does not exist, or whose node selector
    /// contradicts its RuntimeClass: it would stay pending.
    pub(crate) async fn check_references(&mut self, pod: &Pod) -> Result<(), ApiError> {
        let class = &pod.spec.runtime_class_name;
        let account = &pod.spec.service_account_name;
        let missing = |path: &str, name: &str, plural: &str| {
            let detail = format!("create it before the pod, or use one listed by `kubectl get {plural}`");
            FieldError::new(FieldErrorKind::NotFound, path, detail).value(name).to_string()
        };
        let mut errors = Vec::new();
        // Pods of a controller follow its template, which was not subject to these checks.
        if pod.metadata.controller().is_none() {
            if !class.is_empty() && !self.is_runtime(class).await? {
                errors.push(missing("spec.runtimeClassName", class, "runtimeclasses"));
            }
            errors.extend(self.selector_conflicts(pod).await?);
        }
        // The `default` account is created shortly after its namespace.
        let key = Key::new(Kind::ServiceAccount, &pod.metadata.namespace, account);
        if self.api.admits_service_accounts()
            && !matches!(account.as_str(), "" | "default")
            && self.get_cached(&key).await?.is_none()
            && !self.has_older_owner(pod).await?
        {
            errors.push(missing("spec.serviceAccountName", account, "serviceaccounts"));
        }
        if errors.is_empty() {
            return Ok(());
        }
        Err(ApiError::Forbidden { key: pod.key(), message: errors.join(", ") })
    }

    /// Returns whether the workload of a pod may be from before [`ACCOUNTS_CHECKED`]. It keeps working
    /// without its account.
    async fn has_older_owner(&mut self, pod: &Pod) -> Result<bool, ApiError> {
        let Some(mut owner) = pod.metadata.controller().cloned() else { return Ok(false) };
        let system = self.get_cached(&Key::cluster(Kind::Namespace, "kube-system")).await?;
        let since = system.and_then(|stored| Time::parse(stored.object.meta().annotations.get(ACCOUNTS_CHECKED)?).ok());
        // A ReplicaSet and its Deployment, or a Job and its CronJob.
        for _ in 0..2 {
            let Some(kind) = Kind::find_api(&owner.api_version, &owner.kind) else { break };
            let Some(stored) = self.get_cached(&Key::new(kind, &pod.metadata.namespace, &owner.name)).await? else {
                break;
            };
            let meta = stored.object.meta();
            match meta.controller() {
                Some(next) => owner = next.clone(),
                None => return Ok(since.is_none() || meta.creation_timestamp < since),
            }
        }
        Ok(true)
    }

    /// Describes the labels for which a pod and its RuntimeClass demand different values.
    async fn selector_conflicts(&mut self, pod: &Pod) -> Result<Vec<String>, ApiError> {
        let name = &pod.spec.runtime_class_name;
        let selector = &pod.spec.node_selector;
        if name.is_empty() || selector.is_empty() {
            return Ok(Vec::new());
        }
        let stored = self.get_cached(&Key::cluster(Kind::RuntimeClass, name)).await?;
        let scheduling = stored.as_ref().and_then(|stored| stored.typed::<RuntimeClass>()?.scheduling.as_ref());
        let conflicts = scheduling.iter().flat_map(|rules| rules.node_selector.iter()).filter_map(|(key, demanded)| {
            let own = selector.get(key).filter(|own| *own != demanded)?;
            Some(format!(
                "conflict: RuntimeClass.scheduling.nodeSelector[{key}] = {demanded}; pod.spec.nodeSelector[{key}] = {own}"
            ))
        });
        Ok(conflicts.collect())
    }

    /// Returns whether a RuntimeClass has this name, or a node offers a runtime of this name.
    async fn is_runtime(&mut self, name: &str) -> Result<bool, ApiError> {
        if self.get_cached(&Key::cluster(Kind::RuntimeClass, name)).await?.is_some() {
            return Ok(true);
        }
        let query = ListQuery { scope: Scope::kind(Kind::Node), ..ListQuery::default() };
        let page = self.api.store.list(query).await?;
        Ok(page.items.iter().filter_map(|stored| stored.typed::<Node>()).any(|node| node.offers_runtime(name)))
    }

    async fn admit_priority(&mut self, pod: &mut Arc<Pod>, errors: &mut Vec<FieldError>) -> Result<(), ApiError> {
        let class_name = pod.spec.priority_class_name.clone();
        let class = if class_name.is_empty() {
            self.default_priority_class().await?
        } else {
            let key = Key::cluster(Kind::PriorityClass, &class_name);
            let Some(class) = self.get_cached(&key).await?.and_then(|stored| stored.typed::<PriorityClass>().cloned())
            else {
                let object = key_of(&Object::Pod(pod.clone()));
                let message = format!(
                    "no PriorityClass with name {class_name} was found: create it, or use one of `kubectl get \
                        priorityclasses`"
                );
                return Err(ApiError::Forbidden { key: object, message });
            };
            Some(class)
        };
        let priority = class.as_ref().map_or(0, |c| c.value);
        let policy = class.as_ref().and_then(|c| c.preemption_policy.clone());
        if pod.spec.priority.is_some_and(|p| p != priority) {
            let detail = format!(
                "the integer value of priority ({}) must not be provided in pod spec; priority admission computed \
                 {priority} from the given PriorityClass name",
                pod.priority()
            );
            errors.push(FieldError::new(FieldErrorKind::Forbidden, "spec.priority", detail));
        }
        if let (Some(given), Some(policy)) = (&pod.spec.preemption_policy, &policy)
            && given != policy
        {
            let detail = format!("must match the PriorityClass's policy, {policy}: omit this field");
            errors.push(FieldError::new(FieldErrorKind::Forbidden, "spec.preemptionPolicy", detail));
        }
        let spec = &mut Arc::make_mut(pod).spec;
        spec.priority = Some(priority);
        spec.preemption_policy.get_or_insert_with(|| policy.unwrap_or(DEFAULT_PREEMPTION_POLICY));
        if let Some(class) = class {
            spec.priority_class_name = class.metadata.name.clone();
        }
        Ok(())
    }

    /// Returns the global default PriorityClass; of several the one with the lowest value, as in
    /// Kubernetes.
    async fn default_priority_class(&mut self) -> Result<Option<Arc<PriorityClass>>, ApiError> {
        if let Some(cached) = &self.default_priority {
            return Ok(cached.clone());
        }
        let query = ListQuery { scope: Scope::kind(Kind::PriorityClass), ..ListQuery::default() };
        let page = self.api.store.list(query).await?;
        let classes = page.items.iter().filter_map(|stored| stored.typed::<PriorityClass>());
        let found = classes.filter(|c| c.global_default).min_by_key(|c| c.value).cloned();
        self.default_priority = Some(found.clone());
        Ok(found)
    }

    async fn admit_runtime_class(&mut self, pod: &mut Arc<Pod>, errors: &mut Vec<FieldError>) -> Result<(), ApiError> {
        let name = &pod.spec.runtime_class_name;
        let stored =
            if name.is_empty() { None } else { self.get_cached(&Key::cluster(Kind::RuntimeClass, name)).await? };
        let class = stored.as_ref().and_then(|stored| stored.typed::<RuntimeClass>());
        if let Some(rules) = class.and_then(|class| class.scheduling.as_ref()) {
            let spec = &mut Arc::make_mut(pod).spec;
            for (key, value) in rules.node_selector.iter() {
                if !spec.node_selector.contains_key(key) {
                    spec.node_selector.insert(key.clone(), value.clone());
                }
            }
            for toleration in &rules.tolerations {
                if !spec.tolerations.iter().any(|own| **own == *toleration) {
                    spec.tolerations.push(toleration.clone().into());
                }
            }
        }
        let fixed = class.and_then(|class| Some(class.overhead.as_ref()?.pod_fixed.clone()));
        let given = &pod.spec.overhead;
        match fixed {
            Some(fixed) if given.is_empty() => Arc::make_mut(pod).spec.overhead = fixed,
            Some(fixed) if *given == fixed => {}
            None if given.is_empty() => {}
            Some(_) | None => {
                let detail = "must match the pod's RuntimeClass: omit this field, and the server will set it";
                errors.push(FieldError::new(FieldErrorKind::Forbidden, "spec.overhead", detail));
            }
        }
        Ok(())
    }
}

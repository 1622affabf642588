//! Pod Security admission. Refusals are part of a write, so they hold for every writer. Warnings follow it.

use crate::api::Api;
use crate::api::write::batch::WriteBatch;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_application::pod_security::{ENFORCE, POD_TEMPLATES, Standard, Subject};
use steersman_domain::container_network::NO_HOST_LOOPBACK;
use steersman_domain::object::from_value;
use steersman_domain::ports::{ListQuery, Scope};
use steersman_domain::{Key, Kind, Object, ObjectMeta, Pod, PodSpec, RuntimeClass, Str};

/// Pods that are checked when their namespace gets a stricter level, as in Kubernetes.
const MAX_CHECKED_PODS: usize = 3000;

/// Returns the JSON pointer to the pod or its template.
pub(super) fn template_pointer(key: &Key) -> Option<&'static str> {
    let names = key.kind_names();
    POD_TEMPLATES.iter().find(|kind| kind.plural == names.plural && kind.group == names.group).map(|kind| kind.pointer)
}

/// Returns whether an update of a pod leaves its programs as they are. Such a pod may stay.
fn keeps_programs(new: &Object, old: Option<&Object>) -> bool {
    let images = |spec: &PodSpec| -> Vec<Str> {
        let debuggers = spec.ephemeral_containers().iter().map(|container| container.image.clone());
        spec.init_containers.iter().chain(&spec.containers).map(|it| it.image.clone()).chain(debuggers).collect()
    };
    matches!((new, old), (Object::Pod(new), Some(Object::Pod(old))) if images(&new.spec) == images(&old.spec))
}

/// Describes the first new endpoint that is a listener on the loopback of each host, and no process pod.
pub(super) fn host_endpoint(new: &Object, old: Option<&Object>) -> Option<String> {
    fn on_host(object: &Object) -> BTreeSet<Ipv4Addr> {
        let all: Vec<&Str> = match object {
            Object::Endpoints(endpoints) => {
                let subsets = endpoints.subsets.iter();
                subsets.flat_map(|it| it.addresses.iter().chain(&it.not_ready_addresses)).map(|it| &it.ip).collect()
            }
            Object::EndpointSlice(slice) => slice.endpoints.iter().flat_map(|it| &it.addresses).collect(),
            _ => Vec::new(),
        };
        let is_host = |ip: &Ipv4Addr| ip.is_loopback() || ip.is_link_local() || ip.is_unspecified();
        let addresses = all.into_iter().filter_map(|address| address.parse().ok());
        addresses.filter(|ip| is_host(ip) && !matches!(ip.octets(), [127, 72..=79, ..])).collect()
    }
    let stored = old.map(on_host).unwrap_or_default();
    let address = on_host(new).into_iter().find(|ip| !stored.contains(ip))?;
    Some(format!("the endpoint {address} exposes a host port to all clients of the Service"))
}

/// Repeats the annotations for AppArmor in the fields of a pod's containers, as Kubernetes does before it checks them.
fn copy_unconfined_profiles(pod: &mut Value) {
    let annotations = pod["metadata"]["annotations"].clone();
    if pod["spec"]["securityContext"]["appArmorProfile"]["type"] == "Unconfined" {
        return;
    }
    for list in ["initContainers", "containers"] {
        for container in pod["spec"][list].as_array_mut().into_iter().flatten() {
            let name = container["name"].as_str().unwrap_or_default();
            if annotations[format!("container.apparmor.security.beta.kubernetes.io/{name}")] == "unconfined"
                && let Some(context) =
                    container.as_object_mut().map(|it| it.entry("securityContext").or_insert(json!({})))
                && let Some(context) = context.as_object_mut()
            {
                context.entry("appArmorProfile").or_insert(json!({"type": "Unconfined"}));
            }
        }
    }
}

/// Returns the end of a message about the violations of a standard, if there are any.
fn describe(subject: &Subject, standard: Standard) -> Option<String> {
    let violations: Vec<String> = subject.violations(standard).iter().map(ToString::to_string).collect();
    (!violations.is_empty()).then(|| format!("PodSecurity \"{standard}\": {}", violations.join(", ")))
}

impl WriteBatch<'_> {
    /// Refuses a pod or endpoint that its namespace does not allow, and new errors in the labels of a namespace.
    pub(crate) async fn check_pod_security(&mut self, new: &Object, old: Option<&Object>) -> Result<(), ApiError> {
        self.check_grants(new, old).await?;
        let settings = &self.api.pod_security;
        let key = new.key();
        if let Object::Namespace(_) = new {
            let stored = old.map(|old| settings.labelled(old.meta()).1).unwrap_or_default();
            let mut errors = settings.labelled(new.meta()).1;
            errors.retain(|error| !stored.contains(error));
            return if errors.is_empty() { Ok(()) } else { Err(ApiError::Invalid { key, errors }) };
        }
        if !Api::has_pod_security(&key) {
            return Ok(());
        }
        let Some(namespace) = self.get_cached(&Key::cluster(Kind::Namespace, &new.meta().namespace)).await? else {
            return Ok(());
        };
        let policy = settings.policy(namespace.object.meta(), &self.user);
        if policy.is_privileged() || keeps_programs(new, old) {
            return Ok(());
        }
        // Controllers list the addresses of pods that were admitted.
        if let Some(risk) = host_endpoint(new, old).filter(|_| !policy.enforce.is_privileged() && !self.user.is_empty())
        {
            let message = format!("violates PodSecurity \"{}\": {risk}", policy.enforce);
            return Err(ApiError::Forbidden { key, message });
        }
        let Some(subject) = Box::pin(self.api.subject(new)).await? else { return Ok(()) };
        if let Some(violations) = describe(&subject, policy.audit).filter(|_| !self.dry_run) {
            tracing::info!(object = %key, user = self.user.as_str(), "audit: would violate {violations}");
        }
        let Some(violations) = describe(&subject, policy.enforce) else { return Ok(()) };
        if key.kind == Kind::Pod {
            return Err(ApiError::Forbidden { key, message: format!("violates {violations}") });
        }
        // Kubernetes accepts such a workload and rejects its pods, so the release would wait until its timeout.
        if self.is_by_release(new) && Box::pin(self.has_new_template(&subject, old)).await? {
            let namespace = &new.meta().namespace;
            let message = format!(
                "violates {violations}. To allow that, an administrator can run `kubectl label namespace {namespace} \
                 {ENFORCE}=privileged --overwrite`, and grant access with --allow-host-access"
            );
            return Err(ApiError::Forbidden { key, message });
        }
        Ok(())
    }

    async fn has_new_template(&self, new: &Subject, old: Option<&Object>) -> Result<bool, ApiError> {
        let Some(old) = old else { return Ok(true) };
        Ok(self.api.subject(old).await?.is_none_or(|old| old.template != new.template))
    }

    /// Closes the loopback of its host to a new pod with containers, if its namespace or a setting demands that.
    pub(crate) async fn confine(&mut self, pod: &mut Arc<Pod>) -> Result<(), ApiError> {
        let settings = &self.api.pod_security;
        let class = &pod.spec.runtime_class_name;
        if matches!(class.as_str(), "process" | "task" | "simulated") || pod.spec.host_network() {
            return Ok(());
        }
        let namespace = self.get_cached(&Key::cluster(Kind::Namespace, &pod.metadata.namespace)).await?;
        let is_enforced =
            namespace.is_some_and(|it| !settings.policy(it.object.meta(), &self.user).enforce.is_privileged());
        let is_enforced = is_enforced && !settings.exempts_runtime_class(class) && !self.api.is_strict();
        if is_enforced || self.api.switches.no_host_loopback {
            Arc::make_mut(pod).metadata.annotations.insert(NO_HOST_LOOPBACK, "true".into());
        }
        Ok(())
    }
}

fn unreadable(error: impl ToString) -> ApiError {
    ApiError::BadRequest(error.to_string())
}

impl Api {
    /// Returns what is checked of an object, unless its runtime class is exempt.
    async fn subject(&self, object: &Object) -> Result<Option<Subject>, ApiError> {
        let Some(pointer) = template_pointer(&object.key()) else { return Ok(None) };
        self.subject_at(object, pointer).await
    }

    /// Works like [`Api::subject`] for the template at a JSON pointer.
    pub(super) async fn subject_at(&self, object: &Object, pointer: &str) -> Result<Option<Subject>, ApiError> {
        let mut whole: Value = serde_json::from_slice(&object.manifest()).map_err(unreadable)?;
        let template = whole.pointer_mut(pointer);
        let Some(mut template) = template.map(Value::take).filter(|it| it["spec"].is_object()) else { return Ok(None) };
        if object.kind() == Kind::Pod {
            copy_unconfined_profiles(&mut template);
        }
        let spec: PodSpec = from_value(&template["spec"]).map_err(unreadable)?;
        let class = if spec.runtime_class_name.is_empty() { self.runtime_of(&spec) } else { spec.runtime_class_name };
        if self.pod_security.exempts_runtime_class(&class) {
            return Ok(None);
        }
        let stored = self.store.get(&Key::cluster(Kind::RuntimeClass, &class), None).await?;
        let handler = stored.and_then(|stored| Some(stored.typed::<RuntimeClass>()?.handler.clone()));
        let handler = handler.filter(|handler| !handler.is_empty()).unwrap_or(class);
        Ok(Some(Subject {
            template,
            handler,
            version: self.kubernetes_version(),
            trusts_user_namespaces: self.is_strict(),
        }))
    }

    /// Returns whether Pod Security admission concerns objects of this kind.
    #[doc(hidden)]
    pub fn has_pod_security(key: &Key) -> bool {
        matches!(key.kind, Kind::Namespace | Kind::Endpoints | Kind::EndpointSlice) || template_pointer(key).is_some()
    }

    /// Returns the warnings for a user who has written an object.
    #[doc(hidden)]
    pub async fn pod_security_warnings(
        &self,
        new: &Object,
        old: Option<&Object>,
        user: &str,
    ) -> Result<Vec<String>, ApiError> {
        if let Object::Namespace(_) = new {
            return self.label_warnings(new.meta(), old.map(Object::meta)).await;
        }
        if let Some(risk) = host_endpoint(new, old) {
            return Ok(vec![risk]);
        }
        let namespace = self.get_local(&Key::cluster(Kind::Namespace, &new.meta().namespace)).await?;
        let standard = self.pod_security.policy(namespace.object.meta(), user).warn;
        if standard.is_privileged() || keeps_programs(new, old) {
            return Ok(Vec::new());
        }
        let violations = self.subject(new).await?.and_then(|subject| describe(&subject, standard));
        Ok(violations.map(|violations| format!("would violate {violations}")).into_iter().collect())
    }

    /// Returns the violations of the level `audit` by an object that a user has written.
    #[doc(hidden)]
    pub async fn pod_security_audit(&self, new: &Object, user: &str) -> Option<String> {
        template_pointer(&new.key())?;
        let namespace = self.get_local(&Key::cluster(Kind::Namespace, &new.meta().namespace)).await.ok()?;
        let standard =
            Some(self.pod_security.policy(namespace.object.meta(), user).audit).filter(|it| !it.is_privileged())?;
        describe(&self.subject(new).await.ok()??, standard).map(|violations| format!("would violate {violations}"))
    }

    /// Names the pods that a stricter level would not admit again.
    async fn label_warnings(&self, new: &ObjectMeta, old: Option<&ObjectMeta>) -> Result<Vec<String>, ApiError> {
        let name = &new.name;
        let enforced = |meta: &ObjectMeta| self.pod_security.labelled(meta).0.enforce;
        let standard = enforced(new);
        if !standard.may_exceed(enforced(old.unwrap_or(&ObjectMeta::default()))) {
            return Ok(Vec::new());
        }
        if self.pod_security.exempts_namespace(name) {
            return Ok(vec![format!("namespace \"{name}\" is exempt from Pod Security, so its labels are ignored")]);
        }
        let scope = Scope::namespaced(Kind::Pod, name);
        let pods = self.store.list(ListQuery { scope, ..ListQuery::default() }).await?.items;
        let mut by_reasons = BTreeMap::new();
        for pod in pods.iter().take(MAX_CHECKED_PODS) {
            let violations = self.subject(&pod.object).await?.map(|it| it.violations(standard)).unwrap_or_default();
            let reasons: Vec<String> = violations.into_iter().map(|violation| violation.reason).collect();
            if !reasons.is_empty() {
                by_reasons.entry(reasons.join(", ")).or_insert((&pod.key.name, 0)).1 += 1;
            }
        }
        let line = |(reasons, (first, count)): (String, (&Str, usize))| match count {
            1 => format!("{first}: {reasons}"),
            2 => format!("{first} (and 1 other pod): {reasons}"),
            _ => format!("{first} (and {} other pods): {reasons}", count - 1),
        };
        let mut warnings: Vec<String> = by_reasons.into_iter().map(line).collect();
        warnings.sort();
        let level = "new PodSecurity enforce level";
        if !warnings.is_empty() {
            warnings.insert(0, format!("existing pods in namespace \"{name}\" violate the {level} \"{standard}\""));
        }
        if pods.len() > MAX_CHECKED_PODS {
            let checked = format!("the first {MAX_CHECKED_PODS} of {} existing pods", pods.len());
            warnings.insert(0, format!("{level} only checked against {checked}"));
        }
        Ok(warnings)
    }
}

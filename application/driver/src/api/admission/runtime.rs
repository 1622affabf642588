//! The default runtime of pods, and warnings about it.
//!
//! A program on the host must never run in place of an image by accident. Therefore only two kinds
//! of pods can get another runtime than the default: those of a stored workload without images (see
//! `ApiBuilder::imageless_runtime`), and those whose images are all names that the host program has
//! given to its functions (see `ApiBuilder::function_images`).

use crate::api::Api;
use steersman_application::network::services::balancer_settings_problem;
use steersman_domain::validate::{advice, deprecations, tolerated_in};
use steersman_domain::{Container, Object, PodSpec, Shared, Str};

/// The runtime of functions.
const TASK: &str = "task";
/// The runtimes whose pods run on the host.
const HOST_RUNTIMES: [&str; 2] = ["process", TASK];

/// Returns whether an image is the name of a function.
pub(crate) type IsFunction = Box<dyn Fn(&str) -> bool + Send + Sync>;

impl Api {
    /// Returns the runtime class of a new pod without `runtimeClassName`.
    pub(crate) fn runtime_of(&self, spec: &PodSpec) -> Str {
        if let Some(is_function) = &self.is_function
            && !spec.containers.is_empty()
            && containers(spec).all(|container| is_function(&container.image))
        {
            return Str::new_static(TASK);
        }
        match &self.imageless_runtime {
            Some(handler) if !containers(spec).any(|container| container.has_image()) => handler.clone(),
            _ => self.config.default_runtime.clone(),
        }
    }

    /// Returns warnings about an object that replaces `old`: new probable mistakes, and invalid
    /// fields that are only kept because they were stored before validation rejected them.
    pub fn warnings(&self, new: &Object, old: Option<&Object>) -> Vec<String> {
        let old_warnings = old.map(|old| self.lint(old)).unwrap_or_default();
        let mut warnings = self.lint(new);
        warnings.retain(|warning| !old_warnings.contains(warning));
        if old.is_some() {
            let tolerated_errors = tolerated_in(self.kubernetes_version(), new).into_iter();
            warnings.extend(
                tolerated_errors.map(|error| {
                    format!("{error} (allowed because the object already exists; new objects are rejected)")
                }),
            );
        }
        warnings
    }

    fn lint(&self, object: &Object) -> Vec<String> {
        let mut warnings = advice(object);
        warnings.extend(deprecations(self.kubernetes_version(), object));
        warnings.extend(balancer_settings_problem(object));
        if let Some((path, spec)) = object.pod_spec() {
            let class = &spec.runtime_class_name;
            let runtime = if class.is_empty() { self.runtime_of(spec) } else { class.clone() };
            let fields = ignored_fields(spec, &runtime).into_iter();
            warnings.extend(
                fields.map(|field| format!("{path}.{field} is stored but has no effect in the runtime {runtime}")),
            );
        }
        warnings
    }
}

fn containers(spec: &PodSpec) -> impl Iterator<Item = &Shared<Container>> {
    spec.init_containers.iter().chain(&spec.containers)
}

/// Returns the fields of a pod that only other runtimes act on.
fn ignored_fields(spec: &PodSpec, runtime: &str) -> Vec<String> {
    let mut fields = Vec::new();
    if HOST_RUNTIMES.contains(&runtime) {
        let namespaces = [
            ("hostNetwork", spec.host_network()),
            ("hostPID", spec.host_pid()),
            ("hostIPC", spec.host_ipc()),
            ("shareProcessNamespace", spec.share_process_namespace()),
        ];
        fields.extend(namespaces.into_iter().filter(|(_, is_set)| *is_set).map(|(field, _)| field.to_owned()));
        fields.extend((!spec.sysctls().is_empty()).then(|| "securityContext.sysctls".to_owned()));
        let debuggers = spec.ephemeral_containers().iter().enumerate().filter(|(_, one)| one.has_image());
        fields.extend(debuggers.map(|(index, _)| format!("ephemeralContainers[{index}].image")));
    }
    fields
}

//! The default runtime of pods, and warnings about it.
//!
//! A cluster may have a default runtime for images but no node that offers it. A program on the
//! host must never run in place of an image by accident. Therefore only pods without an image can
//! get another runtime (see [`Api::set_imageless_runtime`]).

use crate::api::Api;
use steersman_domain::validate::{advice, tolerated};
use steersman_domain::{Object, PodSpec, Str};

/// Image name of containers that run a program on the host.
const NO_IMAGE: &str = "none";

impl Api {
    /// Sets the runtime of pods that specify neither a runtime nor an image. All others use the
    /// default one. Only the first call has an effect.
    pub fn set_imageless_runtime(&self, handler: &str) {
        self.imageless_runtime.get_or_init(|| handler.into());
    }

    /// Returns the runtime class of a new pod without `runtimeClassName`.
    pub(crate) fn runtime_of(&self, spec: &PodSpec) -> Str {
        match self.imageless_runtime.get() {
            Some(handler) if first_image(spec).is_none() => handler.clone(),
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
            let tolerated_errors = tolerated(new).into_iter();
            warnings.extend(tolerated_errors.map(|error| {
                format!(
                    "{error} (kept because it was stored before; new objects are \
                rejected)"
                )
            }));
        }
        warnings
    }

    fn lint(&self, object: &Object) -> Vec<String> {
        let mut warnings = advice(object);
        if let Some(handler) = self.imageless_runtime.get()
            && let Some((path, spec)) = object.pod_spec()
            && (spec.runtime_class_name.is_empty() || spec.runtime_class_name == self.config.default_runtime)
            && let Some((container, image)) = first_image(spec)
        {
            warnings.push(format!(
                "{path}.{container}.image: {image:?} cannot run: no node runs images yet, so the pod stays Pending. To \
                    run the command on the host instead, set runtimeClassName: {handler}, or start the server \
                    with --default-runtime {handler}"
            ));
        }
        warnings
    }
}

/// Returns the first image of a pod, and its position.
fn first_image(spec: &PodSpec) -> Option<(String, &Str)> {
    let lists = [("initContainers", &spec.init_containers), ("containers", &spec.containers)];
    lists.into_iter().find_map(|(list, containers)| {
        let is_image = |image: &Str| !image.is_empty() && image != NO_IMAGE;
        let at = containers.iter().position(|container| is_image(&container.image))?;
        Some((format!("{list}[{at}]"), &containers[at].image))
    })
}

//! Requires an image for every container, unless the pod or the server chooses a runtime that needs none.
//!
//! An image is usually missing by mistake, for example because a template variable was not set. Workloads that are already
//! stored without images keep running, and can be updated.

use super::pod_security::template_pointer;
use crate::api::write::batch::WriteBatch;
use serde_json::Value;
use std::borrow::Cow;
use steersman_application::client::ApiError;
use steersman_domain::object::from_value;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_domain::{Key, Kind, Object, PodSpec, Str};

/// The only built-in runtime that needs images.
const CONTAINER: &str = "container";
/// The field manager that restores objects from backups.
const RESTORE: &str = "restore";

/// A container that needs an image and has none.
struct MissingImage {
    container: Str,
    field: String,
    /// The runtime that the pod gets. A stored pod with some images does not run on the host, and must not start to.
    runtime: Str,
}

impl WriteBatch<'_> {
    /// Returns the errors for the containers whose images are missing in an object, but not in the one that it replaces.
    pub(crate) async fn missing_images(
        &mut self,
        new: &Object,
        old: Option<&Object>,
    ) -> Result<Vec<FieldError>, ApiError> {
        let mut missing = self.containers_without_image(new);
        let is_own_write = self.user.is_empty();
        if missing.is_empty() || is_own_write && (new.meta().controller().is_some() || self.field_manager == RESTORE) {
            return Ok(Vec::new());
        }
        let stored = match old {
            Some(old) => self.containers_without_image(old),
            None => self.missing_in_owner(new).await?,
        };
        missing.retain(|one| !stored.iter().any(|kept| kept.container == one.container && kept.runtime == one.runtime));
        let detail = "set an image, or set `runtimeClassName: process` in the pod's spec to run its commands directly on \
                      the host, without isolation";
        Ok(missing.into_iter().map(|one| FieldError::new(FieldErrorKind::Required, one.field, detail)).collect())
    }

    /// Returns the missing images of an object's controller. For example, `kubectl create job --from` copies those of a
    /// CronJob.
    async fn missing_in_owner(&mut self, object: &Object) -> Result<Vec<MissingImage>, ApiError> {
        let Some(owner) = object.meta().controller() else { return Ok(Vec::new()) };
        let Some(kind) = Kind::find_api(&owner.api_version, &owner.kind) else { return Ok(Vec::new()) };
        let stored = self.get_cached(&Key::new(kind, &object.meta().namespace, &owner.name)).await?;
        Ok(stored.map(|stored| self.containers_without_image(&stored.object)).unwrap_or_default())
    }

    fn containers_without_image(&self, object: &Object) -> Vec<MissingImage> {
        let Some((path, spec)) = pod_spec(object) else { return Vec::new() };
        let class = &spec.runtime_class_name;
        let runtime = if class.is_empty() { &self.api.config.default_runtime } else { class };
        if runtime != CONTAINER {
            return Vec::new();
        }
        let mut missing = Vec::new();
        let lists = [
            ("initContainers", &spec.init_containers[..]),
            ("containers", &spec.containers[..]),
            ("ephemeralContainers", spec.ephemeral_containers()),
        ];
        for (list, containers) in lists {
            for (index, container) in containers.iter().enumerate().filter(|(_, container)| !container.has_image()) {
                let field = format!("{path}.{list}[{index}].image");
                let runtime = if class.is_empty() { self.api.runtime_of(&spec) } else { class.clone() };
                missing.push(MissingImage { container: container.name.clone(), field, runtime });
            }
        }
        missing
    }
}

/// Returns the pod spec in an object of any kind, and the path of its field.
fn pod_spec(object: &Object) -> Option<(Cow<'static, str>, Cow<'_, PodSpec>)> {
    if let Some((path, spec)) = object.pod_spec() {
        return Some((path.into(), Cow::Borrowed(spec)));
    }
    let pointer = format!("{}/spec", template_pointer(&object.key())?);
    let whole: Value = serde_json::from_slice(&object.manifest()).ok()?;
    let spec = from_value(whole.pointer(&pointer)?).ok()?;
    Some((pointer[1..].replace('/', ".").into(), Cow::Owned(spec)))
}

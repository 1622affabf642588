//! Validation of the annotations for Docker's behaviour. Without it, a misspelt value would have no effect in silence.

use super::path::{Errors, Path};
use crate::compose::{
    ALIASES, ANONYMOUS_VOLUMES, CheckTimings, DEPENDS_ON, Dependency, FILL_VOLUMES, HEALTH_CHECK, RESTART,
    RestartLimit, STABLE_ADDRESS, can_be_filled, items,
};
use crate::{ObjectMeta, PodSpec, RestartPolicy, Service};

/// Limit of each list. A controller or the DNS goes through all items whenever it needs one.
const MAX_ITEMS: usize = 256;
/// Limits of DNS.
const MAX_NAME_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// Validates the annotations of a pod or a pod template; `path` is that of the annotations.
pub(super) fn pod(metadata: &ObjectMeta, spec: &PodSpec, path: &Path<'_>, errors: &mut Errors) {
    aliases(metadata, path, errors);
    for item in limited_items(metadata, DEPENDS_ON, path, errors) {
        if Dependency::parse(item).is_none() {
            let detail = "must be deployment/NAME, statefulset/NAME or job/NAME, followed by =started or =healthy, \
                or for a Job by =completed";
            errors.invalid(&path.key(DEPENDS_ON), item, detail);
        }
    }
    for name in limited_items(metadata, FILL_VOLUMES, path, errors) {
        // The volumes of a StatefulSet's claim templates are not in its pod template.
        if spec.volumes.iter().any(|volume| volume.name == name && !can_be_filled(volume)) {
            errors.invalid(&path.key(FILL_VOLUMES), name, "must be an emptyDir, or a claim without readOnly");
        }
    }
    if let Some(value) = metadata.annotations.get(ANONYMOUS_VOLUMES) {
        errors.one_of(&path.key(ANONYMOUS_VOLUMES), value, &["false", "true"]);
    }
    if let Some(value) = metadata.annotations.get(HEALTH_CHECK)
        && CheckTimings::parse(value).is_none()
    {
        let detail = "must be a JSON object with only the numbers periodSeconds, timeoutSeconds and failureThreshold";
        errors.invalid(&path.key(HEALTH_CHECK), value.as_str(), detail);
    }
    if let Some(value) = metadata.annotations.get(RESTART) {
        if RestartLimit::parse(value).is_none() {
            errors.invalid(&path.key(RESTART), value.as_str(), "must be no, on-failure or on-failure:RETRIES");
        } else if spec.restart_policy != RestartPolicy::Always {
            errors.forbidden(&path.key(RESTART), "may be set only with restartPolicy Always");
        }
    }
}

/// Validates the annotations of a Service; `path` is that of the annotations.
pub(super) fn service(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    aliases(&service.metadata, path, errors);
    if let Some(value) = service.metadata.annotations.get(STABLE_ADDRESS) {
        errors.one_of(&path.key(STABLE_ADDRESS), value, &["false", "true"]);
        if value == "true" && !service.is_headless() {
            errors.forbidden(&path.key(STABLE_ADDRESS), "may be set only with clusterIP None");
        }
    }
}

fn limited_items<'a>(metadata: &'a ObjectMeta, key: &str, path: &Path<'_>, errors: &mut Errors) -> Vec<&'a str> {
    let mut found = items(metadata, key);
    errors.max_items(&path.key(key), found.len(), MAX_ITEMS);
    found.truncate(MAX_ITEMS);
    found
}

fn aliases(metadata: &ObjectMeta, path: &Path<'_>, errors: &mut Errors) {
    for name in limited_items(metadata, ALIASES, path, errors) {
        if name.len() > MAX_NAME_BYTES || !name.split('.').all(is_label) {
            let detail = "must be a host name: letters, digits, '-' and '_', in parts of up to 63 between dots";
            errors.invalid(&path.key(ALIASES), name, detail);
        }
    }
}

fn is_label(label: &str) -> bool {
    let has_plain_characters = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'));
    has_plain_characters && (1..=MAX_LABEL_BYTES).contains(&label.len())
}

#[cfg(test)]
mod tests {
    use crate::{Kind, Object};
    use serde_json::json;

    /// Returns the errors of a pod with one annotation.
    fn errors_with(key: &str, value: &str) -> String {
        let volumes = json!([{"name": "data", "emptyDir": {}}, {"name": "host", "hostPath": {"path": "/srv"}}]);
        let annotations = json!({format!("steersman.io/{key}"): value});
        let pod = json!({
            "metadata": {"name": "p", "namespace": "d", "annotations": annotations},
            "spec": {"containers": [{"name": "c", "image": "i"}], "volumes": volumes},
        });
        format!("{:?}", crate::validate::validate_create(&Object::from_value(Kind::Pod, pod).unwrap()))
    }

    #[test]
    fn values_without_an_effect_are_refused() {
        for (key, good, bad) in [
            ("aliases", "My_db, db.internal", "two words"),
            ("aliases", "", "db..internal"),
            ("anonymous-volumes", "true", "yes"),
            ("depends-on", "statefulset/db=healthy,job/migrate=completed", "deployment/web=completed"),
            ("depends-on", "deployment/web=started", "web"),
            ("fill-volumes", "data", "host"),
            ("health-check", r#"{"periodSeconds":5}"#, r#"{"interval":5}"#),
            ("restart", "on-failure:3", "unless-stopped"),
        ] {
            assert!(!errors_with(key, good).contains("steersman.io/"), "{key}: {good}");
            assert!(errors_with(key, bad).contains(&format!("steersman.io/{key}")), "{key}: {bad}");
        }
    }
}

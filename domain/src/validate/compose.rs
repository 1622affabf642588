//! Validation of the Compose annotations. Without it, a misspelt value would be silently ignored.

use super::path::{Errors, Path};
use crate::compose::{
    ALIASES, ANONYMOUS_VOLUMES, AWAIT_ATTACH, CONTAINER_NAMES, CheckTimings, DEPENDS_ON, DOMAIN_NAME, Dependency,
    EXTRA_HOSTS, FILL_VOLUMES, HEALTH_CHECK, KEEP_CONTAINERS, NETWORKS, REQUIRES_VOLUMES, RESTART, RUN, RestartLimit,
    RunRequest, STABLE_ADDRESS, STOPS_WITH_NODE, can_be_filled, extra_host, is_host_name, items,
};
use crate::restrictions::Restrictions;
use crate::{ObjectMeta, PodSpec, RestartPolicy, Service};

/// The maximum length of each list. Controllers and the DNS server scan the whole list on every lookup.
const MAX_ITEMS: usize = 256;
const HOST_NAME_RULE: &str =
    "must be a host name of letters, digits, '-' and '_', with at most 63 characters between dots";

/// Validates the annotations of a pod or a pod template. `path` points to the annotations.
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
        // Allow unknown names, because the volumes from a StatefulSet's claim templates are not in its pod template.
        if spec.volumes.iter().any(|volume| volume.name == name && !can_be_filled(volume)) {
            errors.invalid(&path.key(FILL_VOLUMES), name, "must be an emptyDir, or a claim without readOnly");
        }
    }
    for item in limited_items(metadata, EXTRA_HOSTS, path, errors) {
        if extra_host(item).is_none() {
            errors.invalid(&path.key(EXTRA_HOSTS), item, "must have the form HOSTNAME=IP");
        }
    }
    host_name(metadata, DOMAIN_NAME, path, errors);
    if let Err(invalid) = Restrictions::of_annotations(metadata) {
        errors.forbidden(&path.key(invalid.key), invalid.rule);
    }
    for key in [ANONYMOUS_VOLUMES, AWAIT_ATTACH, KEEP_CONTAINERS, REQUIRES_VOLUMES, STOPS_WITH_NODE] {
        if let Some(value) = metadata.annotations.get(key) {
            errors.one_of(&path.key(key), value, &["false", "true"]);
        }
    }
    if let Some(value) = metadata.annotations.get(RUN)
        && RunRequest::parse(value).is_none()
    {
        errors.invalid(&path.key(RUN), value.as_str(), "must be stop, stop:SECONDS or start:ATTEMPT");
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

/// Validates the annotations of a Service. `path` points to the annotations.
pub(super) fn service(service: &Service, path: &Path<'_>, errors: &mut Errors) {
    aliases(&service.metadata, path, errors);
    host_name(&service.metadata, CONTAINER_NAMES, path, errors);
    limited_items(&service.metadata, NETWORKS, path, errors);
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
        if !is_host_name(name) {
            errors.invalid(&path.key(ALIASES), name, HOST_NAME_RULE);
        }
    }
}

fn host_name(metadata: &ObjectMeta, key: &str, path: &Path<'_>, errors: &mut Errors) {
    if let Some(name) = metadata.annotations.get(key).filter(|name| !is_host_name(name)) {
        errors.invalid(&path.key(key), name.as_str(), HOST_NAME_RULE);
    }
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
            ("domain-name", "example.test", "example test"),
            ("extra-hosts", "my_db=10.0.0.1", "my_db"),
            ("fill-volumes", "data", "host"),
            ("health-check", r#"{"periodSeconds":5}"#, r#"{"interval":5}"#),
            ("pids-limit", "10", "-1"),
            ("restart", "on-failure:3", "unless-stopped"),
            ("run", "stop:5", "start"),
        ] {
            assert!(!errors_with(key, good).contains("steersman.io/"), "{key}: {good}");
            assert!(errors_with(key, bad).contains(&format!("steersman.io/{key}")), "{key}: {bad}");
        }
    }
}

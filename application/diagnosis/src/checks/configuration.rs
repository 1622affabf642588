//! The ConfigMaps and Secrets without which a pod cannot start.

use crate::finding::{Finding, named};
use crate::near;
use crate::view::{GRACE, View};
use steersman_domain::{Key, KeyToPath, Kind, Object, Pod, PodPhase, Str};

/// A reference that is not optional.
struct Need<'a> {
    kind: Kind,
    name: &'a Str,
    keys: Vec<&'a Str>,
    /// The use, such as `volume "tls"`.
    place: String,
}

fn needs(pod: &Pod) -> Vec<Need<'_>> {
    let mut all = Vec::new();
    let mut add = |kind, name, optional: Option<bool>, keys, place: &str| {
        all.extend((optional != Some(true)).then(|| Need { kind, name, keys, place: place.into() }));
    };
    for container in pod.spec.init_containers.iter().chain(&pod.spec.containers) {
        for from in &container.env_from {
            for (kind, it) in [(Kind::ConfigMap, &from.config_map_ref), (Kind::Secret, &from.secret_ref)] {
                it.iter().for_each(|it| add(kind, &it.name, it.optional, Vec::new(), "envFrom"));
            }
        }
        for (name, from) in container.env.iter().filter_map(|env| Some((&env.name, env.value_from.as_ref()?))) {
            for (kind, it) in [(Kind::ConfigMap, &from.config_map_key_ref), (Kind::Secret, &from.secret_key_ref)] {
                it.iter()
                    .for_each(|it| add(kind, &it.name, it.optional, vec![&it.key], &format!("the variable {name}")));
            }
        }
    }
    fn keys(items: &[KeyToPath]) -> Vec<&Str> {
        items.iter().map(|item| &item.key).collect()
    }
    for volume in &pod.spec.volumes {
        let place = format!("the volume {}", volume.name);
        volume.config_map.iter().for_each(|it| add(Kind::ConfigMap, &it.name, it.optional, keys(&it.items), &place));
        volume.secret.iter().for_each(|it| add(Kind::Secret, &it.secret_name, it.optional, keys(&it.items), &place));
        for source in volume.projected.iter().flat_map(|projected| &projected.sources) {
            for (kind, it) in [(Kind::ConfigMap, &source.config_map), (Kind::Secret, &source.secret)] {
                it.iter().for_each(|it| add(kind, &it.name, it.optional, keys(&it.items), &place));
            }
        }
    }
    all
}

impl View<'_> {
    pub(super) fn configuration(&self, pod: &Pod) -> Vec<Finding> {
        let mut statuses = pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
        let is_refused = statuses.any(|it| it.state.waiting.as_ref().is_some_and(|it| it.reason.contains("Config")));
        let waits = || {
            self.is_older(pod.metadata.creation_timestamp, GRACE)
                || self.warnings("Pod", &pod.metadata).iter().any(|event| event.reason == "FailedMount")
        };
        if !(is_refused || pod.status.phase == PodPhase::Pending && waits()) {
            return Vec::new();
        }
        let found = needs(pod).into_iter().filter_map(|need| self.unmet(pod, &need));
        found.map(|it| self.blame_template(it, pod, "env|volumes").since(pod.metadata.creation_timestamp)).collect()
    }

    fn unmet(&self, pod: &Pod, need: &Need<'_>) -> Option<Finding> {
        let key = Key::new(need.kind, &pod.metadata.namespace, need.name);
        let user = format!("{} needs it for {}", named(&self.workload(pod)), need.place);
        let present: Vec<&str> = match self.object(&key) {
            Some(Object::ConfigMap(map)) => map.data.keys().chain(map.binary_data.keys()).map(Str::as_str).collect(),
            Some(Object::Secret(secret)) => secret.data.keys().map(Str::as_str).collect(),
            _ => return self.missing(&key, &user),
        };
        let wanted = need.keys.iter().find(|wanted| !present.contains(&wanted.as_str()))?;
        let remedy = match near::name(wanted, present.iter().copied()) {
            Some(other) => format!("Did you mean {other}? Correct the key, or add {wanted}."),
            None if present.is_empty() => "Add the key.".to_owned(),
            None => format!("Add the key, or use one of these: {}.", present.join(", ")),
        };
        let finding = Finding::error(&key, "KeyNotFound", format!("it has no key {wanted}, but {user}"));
        Some(finding.remedy(remedy).part(wanted).suspect(&key, "data"))
    }
}

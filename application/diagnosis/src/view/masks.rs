//! The confidential values of pods, and the findings and notes that might quote them.

use super::index::Index;
use super::{ROOT_CERTIFICATE, View};
use crate::edit::setting_of;
use crate::finding::{Finding, one_line};
use crate::scene::Want;
use std::collections::BTreeSet;
use std::rc::Rc;
use steersman_application::hiding::{
    HIDDEN, Mask, confidential_part, confidential_variables, exposes_variables, is_confidential, literal_variables,
};
use steersman_domain::compose::PROJECT_LABEL;
use steersman_domain::compose::variables::stored_at;
use steersman_domain::{ConfigMap, Key, Kind, Pod, Resource as _};

/// A shorter value of a variable is hidden only where its own pod is quoted. It is often an ordinary word, which would
/// leave holes in the findings for the whole namespace.
const MIN_SHARED_VALUE: usize = 8;

/// A key of a ConfigMap.
struct MapKey<'a> {
    map: &'a str,
    key: &'a str,
}

/// Returns the keys from which a pod's confidential variables get their values, whatever the names of those keys.
fn passwords_in_maps(pod: &Pod) -> impl Iterator<Item = MapKey<'_>> {
    let variables = pod.spec.init_containers.iter().chain(&pod.spec.containers).flat_map(|container| &container.env);
    variables.filter_map(|variable| {
        let selector = variable.value_from.as_ref()?.config_map_key_ref.as_ref()?;
        is_confidential(&variable.name).then_some(MapKey { map: &selector.name, key: &selector.key })
    })
}

/// Returns the confidential part of a ConfigMap's value. `passwords` are the keys behind confidential variables.
fn password_in<'v>(passwords: &BTreeSet<&str>, key: &str, value: &'v str) -> Option<&'v str> {
    if passwords.contains(key) { Some(value) } else { confidential_part(key, value) }
}

impl<'a> View<'a> {
    /// Returns whether an object is a ConfigMap from whose key any pod gets a confidential variable.
    pub(crate) fn is_password_of_pod(&self, object: &Key, key: &str) -> bool {
        if object.kind != Kind::ConfigMap {
            return false;
        }
        let index = self.passwords.get_or_build(&object.namespace, || {
            let mut index = Index::new();
            let pods = self.peek_all(&Key::new(Kind::Pod, &object.namespace, "")).into_iter();
            for pod in pods.filter_map(Pod::from_object).map(|pod| &**pod) {
                passwords_in_maps(pod).for_each(|password| index.insert(password.map, password.key, pod));
            }
            index
        });
        !index.get(&object.name, key).is_empty()
    }

    /// Returns the keys and the values of a Secret, if the user may read it. No finding may show such a value.
    pub(crate) fn secret_values(&self, secret: &Key) -> &'a [(String, String)] {
        self.peek(secret);
        self.scene.secrets.0.get(secret).map_or(&[], Vec::as_slice)
    }

    /// Returns the mask for all that a pod may have said.
    pub(crate) fn mask_of(&self, pod: &Pod) -> Rc<Mask> {
        if let Some(mask) = self.masks.borrow().get(&pod.key()) {
            return mask.clone();
        }
        let mut values: Vec<&str> = confidential_variables(&pod.spec).chain(self.exposed_values(pod)).collect();
        for key in pod.references() {
            if key.kind == Kind::Secret {
                values.extend(self.secret_values(&key).iter().map(|(_, value)| value.as_str()));
            } else if key.kind == Kind::ConfigMap && key.name != ROOT_CERTIFICATE {
                values.extend(self.confidential_entries(pod, &key));
            }
        }
        let mask = self.new_mask(&pod.metadata.namespace, values, &[pod]);
        self.masks.borrow_mut().insert(pod.key(), mask.clone());
        mask
    }

    /// Returns the mask for the passwords in the specs of a namespace's pods. A client often has its server's password
    /// in a place that does not look confidential, such as `redis-cli -a VALUE`.
    pub(crate) fn mask_of_namespace(&self, namespace: &str) -> Rc<Mask> {
        let key = Key::cluster(Kind::Namespace, namespace);
        if let Some(mask) = self.masks.borrow().get(&key) {
            return mask.clone();
        }
        let objects =
            if namespace.is_empty() { Vec::new() } else { self.peek_all(&Key::new(Kind::Pod, namespace, "")) };
        let pods = Vec::from_iter(objects.into_iter().filter_map(Pod::from_object).map(|pod| &**pod));
        let exposed = pods.iter().flat_map(|pod| self.exposed_values(pod)).filter(|it| it.len() >= MIN_SHARED_VALUE);
        let values = pods.iter().flat_map(|pod| confidential_variables(&pod.spec)).chain(exposed);
        let mask = self.new_mask(namespace, values.chain(self.long_stored_values(namespace, &pods)).collect(), &pods);
        self.masks.borrow_mut().insert(key, mask.clone());
        mask
    }

    /// Returns whether an object is a Compose workload that has the values of its variables in its pod template.
    pub(crate) fn exposes_variables(&self, workload: &Key) -> bool {
        self.scene.snapshot.object(workload).is_some_and(|workload| exposes_variables(workload.meta()))
    }

    /// Returns the values of all variables, if the pod belongs to such a workload.
    fn exposed_values<'p>(&self, pod: &'p Pod) -> Vec<&'p str> {
        let workload =
            if pod.metadata.labels.contains_key(PROJECT_LABEL) { self.peek(&self.workload(pod)) } else { None };
        if !workload.is_some_and(|workload| exposes_variables(workload.meta())) {
            return Vec::new();
        }
        literal_variables(&pod.spec).map(|variable| variable.value.as_str()).collect()
    }

    /// Returns the values that some pods get from their Compose variables, except for short ones such as `info`.
    fn long_stored_values(&self, namespace: &str, pods: &[&Pod]) -> Vec<&'a str> {
        let variables = pods.iter().flat_map(|pod| &pod.spec.containers).flat_map(|container| &container.env);
        let secrets = BTreeSet::from_iter(variables.filter_map(stored_at).map(|selector| &selector.name));
        let values = secrets.into_iter().flat_map(|name| self.secret_values(&Key::new(Kind::Secret, namespace, name)));
        values.map(|(_, value)| value.as_str()).filter(|value| value.len() >= MIN_SHARED_VALUE).collect()
    }

    /// The names of Services, containers and images are known to all. Hiding one would tell that it is a password.
    fn new_mask(&self, namespace: &str, values: Vec<&str>, pods: &[&Pod]) -> Rc<Mask> {
        if values.is_empty() {
            return Rc::default();
        }
        self.spend(namespace, values.iter().map(|value| value.len()).sum());
        // A switch such as ALLOW_EMPTY_PASSWORD=true has a confidential name too.
        let mut names = BTreeSet::from(["true", "false", namespace]);
        for container in pods.iter().flat_map(|pod| pod.spec.init_containers.iter().chain(&pod.spec.containers)) {
            names.extend(container.image.split(['/', ':']).chain([container.name.as_str()]));
        }
        let is_service = |value: &str| self.peek(&Key::new(Kind::Service, namespace, value)).is_some();
        Rc::new(Mask::new(values).except(|value| names.contains(value) || is_service(value)))
    }

    /// Returns the confidential values that a pod gets from a ConfigMap, or may have got before a change.
    fn confidential_entries(&self, pod: &Pod, source: &Key) -> Vec<&'a str> {
        let Some(map) = self.peek(source).and_then(ConfigMap::from_object) else { return Vec::new() };
        let passwords = BTreeSet::from_iter(passwords_in_maps(pod).filter(|it| source.name == it.map).map(|it| it.key));
        let mut values = Vec::from_iter(map.data.iter().filter_map(|(key, value)| password_in(&passwords, key, value)));
        if values.is_empty() {
            return values;
        }
        let Some(edits) = self.answer(&self.scene.edits, source.clone(), Want::History) else { return values };
        self.spend(&source.namespace, edits.len());
        for field in edits.iter().flat_map(|edit| &edit.differences) {
            let Some(key) = setting_of(&field.path) else { continue };
            // The history is read after the ConfigMap, so it may have a newer value too.
            values.extend(
                [&field.from, &field.to].into_iter().filter_map(|value| password_in(&passwords, key, value.as_str()?)),
            );
        }
        values
    }

    /// Hides the confidential values of the pods that a finding quotes, and of the namespace that it is reported to.
    pub(crate) fn hide_values(&self, namespace: &str, finding: &mut Finding) {
        let pods = finding.quoted.iter().filter_map(|pod| self.scene.snapshot.get::<Pod>(&pod.namespace, &pod.name));
        let mut masks: Vec<Rc<Mask>> = pods.map(|pod| self.mask_of(pod)).filter(|mask| !mask.is_empty()).collect();
        masks.push(self.mask_of_namespace(namespace));
        // The name of a missing Service may come from a Secret. No mask has the name of one that exists.
        if finding.object.kind == "Service" && masks.iter().any(|mask| mask.has(&finding.object.name)) {
            finding.object.name = HIDDEN.into();
        }
        let Finding { cause, log, change, fields, remedy, evidence, .. } = finding;
        for text in [cause, log, change, remedy].into_iter().chain(fields).chain(evidence) {
            for mask in &masks {
                *text = mask.apply(text);
            }
        }
    }

    /// Adds a line about something that is worth knowing, but no sign of a failure. It may quote a pod.
    pub(crate) fn note(&self, quoted: Option<&Pod>, text: &str) {
        self.notes.borrow_mut().insert(one_line(&self.masked(quoted, text)));
    }

    /// Works like [`View::note`] for a text that keeps its line breaks.
    pub(crate) fn note_lines(&self, quoted: Option<&Pod>, text: &str) {
        self.notes.borrow_mut().insert(self.masked(quoted, text));
    }

    fn masked(&self, quoted: Option<&Pod>, text: &str) -> String {
        match quoted {
            Some(pod) => self.mask_of_namespace(&pod.metadata.namespace).apply(&self.mask_of(pod).apply(text)),
            None => Mask::default().apply(text),
        }
    }
}

//! Indexes between selectors and labels, in both directions. A namespace can have thousands of pods and hundreds of
//! Services, and each change concerns few of them.

use super::{Snapshot, link, unlink};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;
use steersman_domain::selector::{Requirement, Selector};
use steersman_domain::{Key, Map, Object, Pod, Resource, Service, Str};

/// The indexes of one namespace.
#[derive(Clone, Debug, Default)]
pub(super) struct LabelIndex {
    /// The names of pods by the key and value of each label.
    pods: OrdMap<(Str, Str), OrdSet<Str>>,
    /// The names of Services by the keys of their selector, and then by its values. Most selectors have the same keys.
    services: OrdMap<Vec<Str>, OrdMap<Vec<Str>, OrdSet<Str>>>,
}

impl LabelIndex {
    fn update_pod(&mut self, name: &Str, old: Option<&Map<Str>>, new: Option<&Map<Str>>) {
        for (key, value) in old.into_iter().flat_map(Map::iter) {
            unlink(&mut self.pods, &(key.clone(), value.clone()), name);
        }
        for (key, value) in new.into_iter().flat_map(Map::iter) {
            link(&mut self.pods, (key.clone(), value.clone()), name);
        }
    }

    fn update_service(&mut self, name: &Str, old: Option<&Map<Str>>, new: Option<&Map<Str>>) {
        if let Some(selector) = old {
            let keys: Vec<Str> = selector.keys().cloned().collect();
            let by_values = self.services.entry(keys.clone()).or_default();
            unlink(by_values, &selector.values().cloned().collect(), name);
            if by_values.is_empty() {
                self.services.remove(&keys);
            }
        }
        if let Some(selector) = new {
            let by_values = self.services.entry(selector.keys().cloned().collect()).or_default();
            link(by_values, selector.values().cloned().collect(), name);
        }
    }
}

/// Returns the labels of a pod or the selector of a Service, unless they are empty.
fn indexed(object: &Object) -> Option<&Map<Str>> {
    let pairs = match object {
        Object::Pod(pod) => &pod.metadata.labels,
        Object::Service(service) => &service.spec.selector,
        _ => return None,
    };
    Some(pairs).filter(|pairs| !pairs.is_empty())
}

impl Snapshot {
    pub(super) fn update_labels(&mut self, key: &Key, old: Option<&Object>, new: Option<&Object>) {
        let old = old.and_then(indexed);
        let new = new.and_then(indexed);
        if old == new {
            return;
        }
        let index = self.labels.entry(key.namespace.clone()).or_default();
        if key.kind == Pod::KIND {
            index.update_pod(&key.name, old, new);
        } else {
            index.update_service(&key.name, old, new);
        }
        if index.pods.is_empty() && index.services.is_empty() {
            self.labels.remove(&key.namespace);
        }
    }

    /// Returns the pods of a namespace that match a selector, in name order.
    pub(crate) fn selected_pods(&self, namespace: &str, selector: &Selector) -> Vec<&Arc<Pod>> {
        let Some(all) = self.names_in(Pod::KIND, namespace) else { return Vec::new() };
        let mut pods: Vec<&Arc<Pod>> = match self.with_rarest_label(namespace, selector) {
            // A search for one pod takes as long as a walk over several.
            Some(names) if names.len() < all.len() / 4 => {
                names.iter().filter_map(|name| Pod::from_object(all.get(name)?)).collect()
            }
            _ => all.values().filter_map(Pod::from_object).collect(),
        };
        pods.retain(|pod| selector.matches(&pod.metadata.labels));
        pods
    }

    /// Returns the pods with the rarest of the labels for which a selector requires one value; `None`: it requires none.
    fn with_rarest_label(&self, namespace: &str, selector: &Selector) -> Option<OrdSet<Str>> {
        let index = self.labels.get(namespace);
        let required = selector.0.iter().filter_map(|requirement| match requirement {
            Requirement::In(key, values) if values.len() == 1 => Some((key.clone(), values[0].clone())),
            _ => None,
        });
        let sets = required.map(|label| index.and_then(|index| index.pods.get(&label)).cloned().unwrap_or_default());
        sets.min_by_key(OrdSet::len)
    }

    /// Returns the Services whose selector matches the labels of a pod. An empty selector matches none.
    pub(crate) fn selecting_services(&self, pod: &Pod) -> Vec<&Arc<Service>> {
        let meta = &pod.metadata;
        let mut services = Vec::new();
        for (keys, by_values) in self.labels.get(&meta.namespace).into_iter().flat_map(|index| &index.services) {
            let values: Option<Vec<Str>> = keys.iter().map(|key| meta.labels.get(key).cloned()).collect();
            let names = values.and_then(|values| by_values.get(&values)).into_iter().flatten();
            services.extend(names.filter_map(|name| self.get::<Service>(&meta.namespace, name)));
        }
        services
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::{Kind, ObjectMeta};

    fn random_labels(rng: &mut fastrand::Rng) -> Map<Str> {
        let mut labels = Map::new();
        for key in ["app", "tier", "track"] {
            if rng.bool() {
                labels.insert(key, rng.u8(..3).to_string().into());
            }
        }
        labels
    }

    fn random_object(rng: &mut fastrand::Rng) -> Object {
        let namespace = if rng.bool() { "a" } else { "b" }.into();
        let mut metadata = ObjectMeta { namespace, name: rng.u8(..20).to_string().into(), ..ObjectMeta::default() };
        if rng.bool() {
            metadata.labels = random_labels(rng);
            return Object::Pod(Arc::new(Pod { metadata, ..Pod::default() }));
        }
        let mut service = Service { metadata, ..Service::default() };
        service.spec.selector = random_labels(rng);
        Object::Service(Arc::new(service))
    }

    fn assert_equal_to_a_scan(snapshot: &Snapshot) {
        for text in ["", "app=1", "app=0,tier=2", "app in (0,1)", "tier!=1,track=0", "track", "other=1"] {
            let selector = Selector::parse(text).expect("a selector");
            let scanned = snapshot.in_namespace::<Pod>("a").filter(|pod| selector.matches(&pod.metadata.labels));
            assert_eq!(snapshot.selected_pods("a", &selector), Vec::from_iter(scanned), "{text}");
        }
        for pod in snapshot.in_namespace::<Pod>("a") {
            let selects =
                |pairs: &Map<Str>| !pairs.is_empty() && Selector::from_map(pairs).matches(&pod.metadata.labels);
            let scanned = snapshot.in_namespace::<Service>("a").filter(|service| selects(&service.spec.selector));
            let mut found = snapshot.selecting_services(pod);
            found.sort_by_key(|service| service.key());
            assert_eq!(found, Vec::from_iter(scanned));
        }
    }

    #[test]
    fn the_indexes_find_what_a_scan_finds() {
        let mut rng = fastrand::Rng::with_seed(1);
        let mut snapshot = Snapshot::default();
        for _ in 0..600 {
            let object = random_object(&mut rng);
            if rng.u8(..4) == 0 {
                snapshot.remove(&object.key());
            } else {
                snapshot.insert(&object.key(), &object);
            }
            assert_equal_to_a_scan(&snapshot);
        }
        let rest: Vec<Key> =
            snapshot.objects(Kind::Pod).chain(snapshot.objects(Kind::Service)).map(Object::key).collect();
        for key in rest {
            snapshot.remove(&key);
        }
        assert!(snapshot.labels.is_empty());
        assert_eq!(snapshot.count(Kind::Pod), 0);
    }
}

//! The index of the gateway: objects by the names of what they refer to.
//!
//! | Link | Objects |
//! |---|---|
//! | `routes/KIND/NAMESPACE/NAME` | the routes with that parent or backend |
//! | `sets/Gateway/NAMESPACE/NAME` | the ListenerSets of a Gateway |
//! | `scalers/KIND/NAMESPACE/NAME` | the autoscalers that read a metric of that object |
//! | `entries/KIND`, `hosts/NAME` | the Secrets with the entry of such an object, or of one that owns the host name |

use super::{Snapshot, link, unlink};
use crate::gateway::{GATEWAY_GROUP, owned_hosts, source_of};
use imbl::OrdSet;
use serde::Deserialize;
use std::collections::BTreeSet;
use steersman_domain::views::gateway_api::Reference;
use steersman_domain::views::spec_of;
use steersman_domain::{HorizontalPodAutoscaler, Key, Object, Secret, Str};

/// The references in the spec of a route or a ListenerSet. The index is updated with every change of such an object, so
/// the rest of the spec is not decoded.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct References {
    /// The parents of a route.
    parent_refs: Vec<Reference>,
    rules: Vec<Backends>,
    /// The Gateway of a ListenerSet.
    parent_ref: Reference,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Backends {
    backend_refs: Vec<Reference>,
}

/// Returns the link to the object that a reference names, unless the reference has no name.
fn link_to(reference: &Reference, prefix: &str, default_kind: &str, default_namespace: &str) -> Option<Str> {
    let kind = reference.kind.as_deref().unwrap_or(default_kind);
    let namespace = reference.namespace.as_deref().unwrap_or(default_namespace);
    let name = reference.name.as_str()?;
    Some(format!("{prefix}/{kind}/{namespace}/{name}").into())
}

/// Returns the links of an object.
pub(crate) fn links(key: &Key, object: Option<&Object>) -> BTreeSet<Str> {
    match object {
        Some(Object::Secret(secret)) => links_of_entry(secret),
        Some(Object::HorizontalPodAutoscaler(scaler)) => links_of_scaler(scaler, &key.namespace),
        Some(object) if key.is_dynamic() && key.kind_names().group == GATEWAY_GROUP => {
            links_of_references(object, &key.namespace)
        }
        _ => BTreeSet::new(),
    }
}

fn links_of_entry(secret: &Secret) -> BTreeSet<Str> {
    let Some(source) = source_of(secret) else { return BTreeSet::new() };
    let hosts = owned_hosts(secret).map(|host| format!("hosts/{host}"));
    hosts.chain([format!("entries/{}", source.kind)]).map(Str::from).collect()
}

fn links_of_scaler(scaler: &HorizontalPodAutoscaler, namespace: &str) -> BTreeSet<Str> {
    let mut links = BTreeSet::new();
    for metric in scaler.spec.metrics.iter().filter_map(|metric| metric.object.as_ref()) {
        let described = &metric.described_object;
        links.insert(format!("scalers/{}/{namespace}/{}", described.kind, described.name).into());
    }
    links
}

fn links_of_references(object: &Object, namespace: &str) -> BTreeSet<Str> {
    let spec: References = spec_of(object);
    let mut links = BTreeSet::new();
    for parent in &spec.parent_refs {
        links.extend(link_to(parent, "routes", "Gateway", namespace));
    }
    for backend in spec.rules.iter().flat_map(|rule| &rule.backend_refs) {
        links.extend(link_to(backend, "routes", "Service", namespace));
    }
    links.extend(link_to(&spec.parent_ref, "sets", "Gateway", namespace));
    links
}

impl Snapshot {
    /// Returns the keys of the objects with a link.
    pub(crate) fn linked(&self, name: &str) -> Option<&OrdSet<Key>> {
        self.links.get(name)
    }

    pub(super) fn update_links(&mut self, key: &Key, old: Option<&Object>, new: Option<&Object>) {
        let old = links(key, old);
        let new = links(key, new);
        old.difference(&new).for_each(|name| unlink(&mut self.links, name, key));
        new.difference(&old).for_each(|name| link(&mut self.links, name.clone(), key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use steersman_domain::dynamic::builtin::INGRESS;

    fn links_of(spec: Value) -> Vec<Str> {
        let object = INGRESS.object(json!({"spec": spec})).unwrap();
        Vec::from_iter(links_of_references(&object, "a"))
    }

    #[test]
    fn references_have_a_default_kind_and_namespace() {
        let spec = json!({
            "parentRefs": [{"name": "gw"}, {"kind": "ListenerSet", "namespace": "b", "name": "set"}],
            "rules": [{"backendRefs": [{"name": "web"}, {"namespace": "b"}]}],
            "parentRef": {"name": "gw"},
        });
        let expected = ["routes/Gateway/a/gw", "routes/ListenerSet/b/set", "routes/Service/a/web", "sets/Gateway/a/gw"];
        assert_eq!(links_of(spec), expected);
    }

    #[test]
    fn a_field_of_a_wrong_type_counts_as_absent() {
        let spec = json!({
            "parentRefs": [7, null, ["Gateway", "a", "by-position"], {"name": 7}, {"kind": 1, "namespace": [], "name": "gw"}],
            "rules": ["all", {"backendRefs": {"name": "no-list"}}, {"backendRefs": [{"kind": null, "name": ""}]}],
            "parentRef": [{"name": "no-object"}],
        });
        assert_eq!(links_of(spec), ["routes/Gateway/a/gw", "routes/Service/a/"]);
        for spec in [json!(null), json!("text"), json!([[{"name": "by-position"}]])] {
            assert!(links_of(spec).is_empty());
        }
    }
}

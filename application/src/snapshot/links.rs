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
use serde_json::Value;
use std::collections::BTreeSet;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::{Key, Object, Str};

/// Returns the links of an object.
pub(crate) fn links(key: &Key, object: Option<&Object>) -> BTreeSet<Str> {
    match object {
        Some(Object::Secret(secret)) => {
            let Some(source) = source_of(secret) else { return BTreeSet::new() };
            let hosts = owned_hosts(secret).map(|host| format!("hosts/{host}"));
            hosts.chain([format!("entries/{}", source.kind)]).map(Str::from).collect()
        }
        Some(Object::HorizontalPodAutoscaler(scaler)) => {
            let described =
                scaler.spec.metrics.iter().filter_map(|metric| Some(&metric.object.as_ref()?.described_object));
            described.map(|it| format!("scalers/{}/{}/{}", it.kind, key.namespace, it.name).into()).collect()
        }
        Some(object) if key.is_dynamic() && key.kind_names().group == GATEWAY_GROUP => {
            let content = Dynamic::of(object).and_then(|it| serde_json::from_str::<Value>(it.content()).ok());
            let spec = &content.unwrap_or_default()["spec"];
            let link = |prefix: &str, kind: &str, to: &Value| {
                let namespace = to["namespace"].as_str().unwrap_or(key.object_namespace());
                Some(format!("{prefix}/{}/{namespace}/{}", to["kind"].as_str().unwrap_or(kind), to["name"].as_str()?))
            };
            let parents = items(&spec["parentRefs"]).iter().map(|parent| link("routes", "Gateway", parent));
            let backends = items(&spec["rules"]).iter().flat_map(|rule| items(&rule["backendRefs"]));
            let all = parents.chain(backends.map(|backend| link("routes", "Service", backend)));
            all.chain([link("sets", "Gateway", &spec["parentRef"])]).flatten().map(Str::from).collect()
        }
        _ => BTreeSet::new(),
    }
}

/// Returns the items of a list; none for other values.
fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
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

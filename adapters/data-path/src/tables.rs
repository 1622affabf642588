//! The objects that determine the proxy's tables, as the watches have delivered them.

use super::announced::AnnouncedAddresses;
use super::exposure::OwnAddresses;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::ports::Change;
use steersman_domain::{EndpointSlice, Key, Kind, Node, Object, Service, Stored, Str};
use steersman_network::host_addresses;
use steersman_network::proxy::ServiceKey;

#[derive(Default)]
pub(crate) struct Tables {
    pub(crate) services: BTreeMap<ServiceKey, Arc<Service>>,
    /// EndpointSlices by Service, then by name.
    slices: BTreeMap<ServiceKey, BTreeMap<String, Arc<EndpointSlice>>>,
    pub(crate) nodes: BTreeMap<Str, Arc<Node>>,
    /// The Services with `externalIPs`.
    pub(crate) external: BTreeSet<ServiceKey>,
    pub(crate) own: OwnAddresses,
    pub(crate) announced: AnnouncedAddresses,
}

/// Returns the Service that a slice belongs to.
fn service_of(slice: &EndpointSlice) -> Option<ServiceKey> {
    let name = slice.metadata.labels.get("kubernetes.io/service-name")?;
    Some(ServiceKey::new(slice.metadata.namespace.as_str(), name.as_str()))
}

impl Tables {
    pub(crate) fn slices_of(&self, key: &ServiceKey) -> Vec<&Arc<EndpointSlice>> {
        self.slices.get(key).into_iter().flat_map(BTreeMap::values).collect()
    }

    /// Reads the addresses of the host's devices, if a Service needs them. Returns whether they have changed.
    pub(crate) fn read_devices(&mut self) -> bool {
        if self.external.is_empty() {
            return false;
        }
        let Ok(addresses) = host_addresses::list() else { return false };
        let has_changed = addresses != self.own.of_devices;
        self.own.of_devices = addresses;
        has_changed
    }

    /// Returns whether a change is more than the renewal of a known Node. The change itself cannot tell, since a watch
    /// over a connection lacks the earlier version.
    pub(crate) fn is_news_of_node(&self, change: &Change) -> bool {
        let known = self.nodes.get(&change.key().name);
        match (change, known) {
            (Change::Put { after, .. }, Some(known)) => {
                after.typed::<Node>().is_some_and(|new| !new.only_renews(known))
            }
            _ => change.key().kind == Kind::Node,
        }
    }

    pub(crate) fn put(&mut self, stored: &Stored) -> Option<ServiceKey> {
        match &stored.object {
            Object::Service(service) => {
                let key = key_of(&stored.key);
                self.services.insert(key.clone(), service.clone());
                self.announced.set_service(&key, Some(service));
                if service.spec.external_ips().is_empty() {
                    self.external.remove(&key);
                } else {
                    self.external.insert(key.clone());
                }
                Some(key)
            }
            Object::EndpointSlice(slice) => {
                let key = service_of(slice)?;
                self.slices.entry(key.clone()).or_default().insert(stored.key.name.to_string(), slice.clone());
                Some(key)
            }
            Object::Node(node) => {
                self.nodes.insert(stored.key.name.clone(), node.clone());
                None
            }
            _ => None,
        }
    }

    pub(crate) fn apply(&mut self, change: &Change) -> Option<ServiceKey> {
        match change {
            Change::Put { after, .. } => self.put(after),
            Change::Delete { last, .. } => match &last.object {
                Object::Service(_) => {
                    let key = key_of(&last.key);
                    self.services.remove(&key);
                    self.announced.set_service(&key, None);
                    self.external.remove(&key);
                    Some(key)
                }
                Object::EndpointSlice(slice) => {
                    let key = service_of(slice)?;
                    let slices = self.slices.get_mut(&key)?;
                    slices.remove(last.key.name.as_str());
                    if slices.is_empty() {
                        self.slices.remove(&key);
                    }
                    Some(key)
                }
                Object::Node(_) => {
                    self.nodes.remove(&last.key.name);
                    None
                }
                _ => None,
            },
        }
    }
}

fn key_of(key: &Key) -> ServiceKey {
    ServiceKey::new(key.namespace.as_str(), key.name.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use steersman_domain::Revision;

    fn node(minute: u64, address: &str) -> Arc<Stored> {
        let time = format!("2026-01-01T00:0{minute}:00Z");
        let ready = json!({"type": "Ready", "status": "True", "lastHeartbeatTime": time});
        let status = json!({"conditions": [ready], "addresses": [{"type": "InternalIP", "address": address}]});
        let node = Object::from_value(Kind::Node, json!({"metadata": {"name": "a"}, "status": status})).unwrap();
        Arc::new(Stored::new(Key::cluster(Kind::Node, "a"), Revision(minute), node))
    }

    #[test]
    fn a_node_is_compared_with_the_known_version_whatever_the_watch_gives_as_the_earlier_one() {
        let listed = node(1, "192.0.2.1");
        let mut tables = Tables::default();
        assert!(tables.is_news_of_node(&Change::Put { before: None, after: listed.clone() }));
        tables.put(&listed);
        for (after, is_news) in [(node(2, "192.0.2.1"), false), (node(2, "192.0.2.2"), true)] {
            for before in [None, Some(listed.clone()), Some(after.clone())] {
                assert_eq!(tables.is_news_of_node(&Change::Put { before, after: after.clone() }), is_news);
            }
        }
        assert!(tables.is_news_of_node(&Change::Delete { before: listed.clone(), last: listed }));
    }
}

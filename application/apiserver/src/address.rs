//! The object or collection that a request is about.

use crate::resource::Resource;
use std::sync::Arc;
use steersman_application::client::Part;
use steersman_domain::{Key, Kind, KubernetesVersion, Str};
use steersman_kubernetes::Gvk;

/// API version in which objects are represented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Representation {
    /// The storage version.
    Stored,
    /// Events in `events.k8s.io/v1`.
    EventsV1,
    /// Autoscalers in `autoscaling/v1`.
    AutoscalingV1,
}

/// Address of an object or a collection.
#[derive(Clone, Debug)]
pub struct Address {
    pub wire: Arc<Resource>,
    /// The kind in the store.
    pub kind: Kind,
    /// `None`: cluster scope, or all namespaces.
    pub namespace: Option<Str>,
    pub name: Option<Str>,
    /// Subresource; empty for the object itself.
    pub subresource: String,
}

impl Address {
    /// Returns the address of an object. Without a name, it is that of its collection.
    pub fn of(wire: Arc<Resource>, key: &Key, subresource: &str) -> Self {
        let given = |text: &str| Some(text).filter(|text| !text.is_empty()).map(Str::from);
        let namespace = given(&key.namespace);
        Address { wire, kind: key.kind, namespace, name: given(&key.name), subresource: subresource.into() }
    }

    /// Returns the group, version and kind on the wire.
    pub fn gvk(&self) -> Gvk<'_> {
        self.wire.gvk()
    }

    /// Returns whether a version of Kubernetes has the resource, and its status if that is addressed.
    pub fn is_served_in(&self, version: KubernetesVersion) -> bool {
        let Some(latest) = self.wire.builtin() else { return true };
        let Some(served) = latest.served_in(version) else { return false };
        self.subresource != "status" || served.subresources.len() == latest.subresources.len()
    }

    /// Returns whether events are represented in `events.k8s.io/v1`.
    pub fn is_events_v1(&self) -> bool {
        self.representation() == Representation::EventsV1
    }

    /// Returns the representation of the objects.
    pub fn representation(&self) -> Representation {
        match (&*self.wire.group, &*self.wire.version) {
            _ if self.wire.dynamic.is_some() => Representation::Stored,
            ("events.k8s.io", _) => Representation::EventsV1,
            ("autoscaling", "v1") => Representation::AutoscalingV1,
            _ => Representation::Stored,
        }
    }

    /// Returns the key of the addressed object, if the address names one.
    pub fn key(&self) -> Option<Key> {
        self.name.is_some().then(|| self.partial_key())
    }

    /// Returns the key of the addressed object, without a name for a collection.
    pub fn partial_key(&self) -> Key {
        self.wire.key(self.namespace.as_deref().unwrap_or_default(), self.name.as_deref().unwrap_or_default())
    }

    /// Returns whether the subresource reaches into a pod.
    pub fn is_connect(&self) -> bool {
        matches!(self.subresource.as_str(), "exec" | "attach" | "portforward" | "proxy")
    }

    /// Returns the part of the object that an update of the address changes.
    pub fn part(&self) -> Part {
        match self.subresource.as_str() {
            "status" | "approval" => Part::Status,
            "finalize" => Part::Finalize,
            _ => Part::Main,
        }
    }
}

//! One service as the template of a pod, with the objects that lead to that pod.

mod gateway;
mod mounts;
mod network;
mod ports;
mod process;
mod resources;
mod security;

use super::report::Report;
use super::{Object, PublishedPort, names, other_keys, policies};
use crate::model::{Condition, Place, Project, Service};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The kind of the workload of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Deployment,
    /// For a service that must not run twice. A Deployment with `Recreate` would not do: it starts a pod beside one
    /// that was deleted or evicted, or whose node does not respond.
    StatefulSet,
    Job,
}

/// The parts of a service's objects that depend on no other service's pod.
pub(super) struct Pod<'a> {
    pub(super) project: &'a Project,
    /// The name of the service in the file.
    pub(super) key: &'a str,
    pub(super) service: &'a Service,
    /// The name of its objects.
    pub(super) name: String,
    pub(super) report: Report,
    pub(super) annotations: BTreeMap<String, String>,
    /// The pod's `spec`. The container is added last.
    pub(super) spec: Value,
    container: Value,
    /// The claims of anonymous volumes, the Services, the policy and the Ingress.
    pub(super) objects: Vec<Object>,
    /// The content of the secrets and configs. Programs read those when they start.
    pub(super) inputs: String,
    pub(super) claims: BTreeSet<String>,
    /// True if the pod has a port, a volume or a device that a second pod would compete for.
    is_exclusive: bool,
    /// True if the pod belongs on the machine that has the project.
    pub(super) is_pinned: bool,
    pub(super) host_path: Option<Place>,
    pub(super) devices: Vec<String>,
    pub(super) published: Vec<PublishedPort>,
    /// The ports that are open to clients outside of the pod's networks, as a policy lists them.
    public_ports: Vec<Value>,
}

impl<'a> Pod<'a> {
    /// Translates the service with this key. `file_objects` are the Secrets and ConfigMaps of the project.
    pub(super) fn new(project: &'a Project, key: &'a str, file_objects: &[Object]) -> Self {
        let service = &project.services[key];
        let name = names::object_name(key);
        let mut report = Report::default();
        let mut annotations = other_keys::annotations(&service.labels, service.keys.of("labels"), &mut report);
        annotations.extend(other_keys::annotations(&service.annotations, service.keys.of("annotations"), &mut report));
        let mut pod = Pod {
            project,
            key,
            service,
            container: json!({"name": name, "image": names::image_name(project, key)}),
            name,
            report,
            annotations,
            spec: json!({"enableServiceLinks": false, "automountServiceAccountToken": false}),
            objects: Vec::new(),
            inputs: String::new(),
            claims: BTreeSet::new(),
            is_exclusive: false,
            is_pinned: false,
            host_path: None,
            devices: Vec::new(),
            published: Vec::new(),
            public_ports: Vec::new(),
        };
        pod.add_process();
        pod.add_security();
        pod.add_resources();
        pod.add_mounts(file_objects);
        pod.add_ports();
        pod.add_host();
        // The host name depends on the kind, which is known only now.
        pod.add_network();
        pod.objects.extend(policies::of_service(project, key, service, &pod.public_ports));
        pod.spec["containers"] = Value::Array(vec![pod.container.take()]);
        pod
    }

    pub(super) fn kind(&self) -> Kind {
        let mut dependents = self.project.services.values().filter_map(|other| other.depends_on.get(self.key));
        let is_awaited = dependents.any(|dependency| dependency.condition == Condition::CompletedSuccessfully);
        if is_awaited || self.service.deploy.mode.as_deref().is_some_and(|mode| mode.ends_with("-job")) {
            Kind::Job
        } else if self.is_exclusive {
            Kind::StatefulSet
        } else {
            Kind::Deployment
        }
    }

    /// Returns the number of pods, if the file sets it.
    pub(super) fn replicas(&self) -> Option<u32> {
        self.service.scale.or(self.service.deploy.replicas)
    }

    fn has_several_replicas(&self) -> bool {
        self.replicas().is_some_and(|replicas| replicas > 1)
    }

    pub(super) fn annotate(&mut self, key: &str, value: impl Into<String>) {
        self.annotations.insert(key.to_owned(), value.into());
    }

    /// Reports a key of the service itself.
    fn warn(&mut self, key: &str, message: impl Into<String>) {
        self.report.warn(self.service.keys.of(key), message);
    }

    /// Refuses a key of the service itself.
    fn refuse(&mut self, key: &str, message: impl Into<String>) {
        self.report.refuse(self.service.keys.of(key), message);
    }

    /// Keeps the pod on the machine that has the path which the key at `place` names.
    fn use_host_path(&mut self, place: &Place) {
        self.is_pinned = true;
        self.host_path.get_or_insert_with(|| place.clone());
    }

    /// Adds a Service that selects the pod.
    fn add_service(&mut self, place: &Place, name: &str, mut manifest: Value) {
        manifest["spec"]["selector"] = names::pod_labels(self.project, self.key);
        self.objects.push(Object::new(place, "v1", "Service", name, manifest));
    }
}

/// Adds an item to a list, which may not exist yet, unless the list has that item.
fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) if items.contains(&item) => {}
        Value::Array(items) => items.push(item),
        _ => *list = Value::Array(vec![item]),
    }
}

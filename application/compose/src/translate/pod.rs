//! One service as the template of a pod, with the objects that lead to that pod.

mod binds;
mod gateway;
mod health;
mod image;
mod mounts;
mod network;
mod ports;
mod process;
mod resources;
mod restrictions;
mod security;
mod variables;
mod volumes;

use super::extension::Schedule;
use super::object::named;
use super::relations::Relations;
use super::report::Report;
use super::{Object, Options, PublishedPort, databases, names, other_keys, policies};
use crate::Files;
use crate::model::{Place, Project, Protocol, Service, UpdateOrder};
pub(super) use ports::protocol_name;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use steersman_domain::{Container, PodSpec, Preserved, ServiceSpec, Shared, Str};
use volumes::Volumes;

/// All that the pods of a project are made from.
pub(super) struct ProjectContext<'a> {
    pub(super) project: &'a Project,
    pub(super) options: &'a Options,
    pub(super) disk: &'a dyn Files,
    pub(super) relations: Relations<'a>,
    /// The names of the services' workloads.
    pub(super) object_names: BTreeSet<String>,
    /// The service whose Ingress holds each hostname's certificate.
    pub(super) certificate_holders: BTreeMap<String, &'a str>,
    /// The manifests of the Secrets and ConfigMaps, by kind and name.
    pub(super) files: BTreeMap<(&'a str, &'a str), String>,
}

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
    context: &'a ProjectContext<'a>,
    pub(super) project: &'a Project,
    pub(super) options: &'a Options,
    /// The name of the service in the file.
    pub(super) key: &'a str,
    pub(super) service: &'a Service,
    /// The name of its objects.
    pub(super) name: String,
    pub(super) report: Report,
    pub(super) annotations: BTreeMap<String, String>,
    /// The pod's `spec`. The container and the volumes are added last.
    pub(super) spec: PodSpec,
    container: Container,
    volumes: Volumes,
    /// The paths of the container's mounts.
    mount_points: BTreeSet<String>,
    /// The options of the mounts that have any, by their paths.
    mount_options: BTreeMap<String, String>,
    /// The claims of anonymous volumes, the Secrets of bind mounts, the Services, the policy and the Ingress.
    pub(super) objects: Vec<Object>,
    /// The content of the secrets and configs. Programs read those when they start.
    pub(super) inputs: String,
    pub(super) claims: BTreeSet<String>,
    /// True if the pod has a host port or a device, which a second pod could not get.
    is_exclusive: bool,
    /// True if the pod has a volume or a bind mount that a second pod would write to as well.
    has_storage: bool,
    /// True if the pod belongs on the machine that has the project.
    pub(super) is_pinned: bool,
    pub(super) host_path: Option<Place>,
    pub(super) devices: Vec<String>,
    pub(super) published: Vec<PublishedPort>,
    /// The ports that are open to clients outside of the pod's networks.
    pub(super) public_ports: BTreeSet<(u16, Protocol)>,
    /// The port of its site, which is open to the gateway.
    pub(super) site_port: Option<u16>,
    /// The time in which its health check has to pass.
    pub(super) healthy_within: Option<Duration>,
    pub(super) schedules: Vec<Schedule>,
    /// The arguments of the schedules whose commands refer to secret values.
    pub(super) schedule_arguments: BTreeMap<String, Vec<Str>>,
}

impl<'a> Pod<'a> {
    /// Translates the service with this key.
    pub(super) fn new(context: &'a ProjectContext<'a>, key: &'a str) -> Self {
        let ProjectContext { project, options, .. } = *context;
        let service = &project.services[key];
        let name = names::object_name(key);
        let mut report = Report::default();
        let mut annotations = other_keys::annotations(&service.labels, service.keys.of("labels"), &mut report);
        annotations.extend(other_keys::annotations(&service.annotations, service.keys.of("annotations"), &mut report));
        let image = names::image_name(project, key).into();
        let mut pod = Pod {
            context,
            project,
            options,
            key,
            service,
            container: Container { name: name.as_str().into(), image, ..Container::default() },
            volumes: Volumes::default(),
            mount_points: BTreeSet::new(),
            mount_options: BTreeMap::new(),
            name,
            report,
            annotations,
            spec: PodSpec { enable_service_links: Some(false), ..PodSpec::default() },
            objects: Vec::new(),
            inputs: String::new(),
            claims: BTreeSet::new(),
            is_exclusive: false,
            has_storage: false,
            is_pinned: false,
            host_path: None,
            devices: Vec::new(),
            published: Vec::new(),
            public_ports: BTreeSet::new(),
            site_port: None,
            healthy_within: None,
            schedules: Vec::new(),
            schedule_arguments: BTreeMap::new(),
        };
        pod.spec.automount_service_account_token = Preserved::new(false);
        pod.add_image();
        pod.add_process();
        pod.add_health_check();
        pod.add_security();
        pod.add_resources();
        pod.add_restrictions();
        pod.add_mounts();
        pod.add_ports();
        pod.add_extension();
        // The host name depends on the kind, which is known only now.
        pod.add_network();
        let policy = policies::of_service(&pod);
        pod.objects.extend(policy);
        pod.store_variables();
        pod.spec.containers.push(Shared::new(std::mem::take(&mut pod.container)));
        pod.spec.volumes = std::mem::take(&mut pod.volumes.list).into_iter().map(Shared::new).collect();
        pod
    }

    /// Returns whether another service waits for the completion of this one.
    pub(super) fn is_awaited(&self) -> bool {
        self.context.relations.awaited.contains(self.key)
    }

    /// Returns whether a service in the project has objects with this name.
    pub(super) fn has_sibling_named(&self, name: &str) -> bool {
        self.context.object_names.contains(name)
    }

    pub(super) fn kind(&self) -> Kind {
        if self.is_awaited() || self.service.deploy.mode.as_deref().is_some_and(|mode| mode.ends_with("-job")) {
            Kind::Job
        } else if self.is_exclusive || (self.has_storage && !self.may_share_storage()) {
            Kind::StatefulSet
        } else {
            Kind::Deployment
        }
    }

    /// Returns whether the old and the new pod may use the service's volumes at the same time. A database never may,
    /// even if it gets `start-first` from an anchor that all services share.
    fn may_share_storage(&self) -> bool {
        self.service.deploy.update_config.order == Some(UpdateOrder::StartFirst)
            && databases::served_by(self.service).is_none()
    }

    /// Returns the number of pods, if the file sets it.
    pub(super) fn replicas(&self) -> Option<u32> {
        self.service.scale.or(self.service.deploy.replicas)
    }

    fn has_several_replicas(&self) -> bool {
        self.replicas().is_some_and(|replicas| replicas > 1)
    }

    pub(super) fn annotate(&mut self, key: &str, value: &str) {
        self.annotations.insert(key.to_owned(), value.to_owned());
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

    /// Returns a Service that selects the pod.
    fn selecting_service(&self, place: &Place, name: &str, spec: ServiceSpec) -> Object {
        let spec = ServiceSpec { selector: names::pod_labels(self.project, self.key), ..spec };
        Object::new(place, &steersman_domain::Service { metadata: named(name), spec, ..Default::default() })
    }
}

/// Returns items without their repeats.
fn distinct<T: Ord + Clone>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.into_iter().filter(|item| seen.insert(item.clone())).collect()
}

//! A project as Kubernetes objects. ADR 0053 has the decisions, and ADR 0054 the objects that give Docker's behaviour.
//!
//! The entries that services share come first. Then each service becomes a `Pod`, on its own. The workloads come last,
//! since they name each other, and share a node if they share a claim.

mod databases;
mod docker_resolver;
mod names;
mod other_keys;
mod pod;
mod policies;
mod report;
mod shared;
#[cfg(test)]
mod tests;
mod workload;

use crate::Files;
use crate::model::{Place, Project};
pub use names::{PROJECT_LABEL, SERVICE_LABEL, image_name, object_name, pod_selector, project_selector};
use pod::Pod;
use report::Report;
pub use report::{Problem, Refusal};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// The facts for a translation that are not in the files.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Options {
    /// An existing namespace for the objects. Without it, the project gets a namespace of its own.
    pub namespace: Option<String>,
    /// The `kubernetes.io/hostname` of the node on the machine that has the files.
    pub node: Option<String>,
    /// The ID of the built image, by the name of its service. A new ID replaces the pods of that service.
    pub image_ids: BTreeMap<String, String>,
}

/// The objects of a project, and what its user has to know.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Translation {
    pub namespace: String,
    /// In the order in which they are to be applied.
    pub objects: Vec<Object>,
    /// The keys that have no effect, or another one than with Docker.
    pub warnings: Vec<Problem>,
    /// The first key that names a directory, file or device of the machine that has the project.
    pub host_path: Option<Place>,
    /// True if [`Options::node`] has an effect on the objects.
    pub uses_node: bool,
    /// The entries that the node needs in its setting `--devices`.
    pub devices: Vec<String>,
    pub ports: Vec<PublishedPort>,
}

/// A manifest, and the key from which it comes.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Object {
    pub place: Place,
    pub manifest: Value,
}

/// A port of a container that clients reach from outside of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishedPort {
    /// The name of the objects of its service.
    pub service: String,
    pub target: u16,
    /// As Kubernetes writes it, such as `TCP`.
    pub protocol: &'static str,
    /// `None` stands for all addresses.
    pub host_ip: Option<IpAddr>,
    /// `None` stands for a node port, which the cluster chooses.
    pub host_port: Option<u16>,
}

impl Object {
    /// Completes `manifest`, which has the fields beside the type and the name.
    fn new(place: &Place, api_version: &str, kind: &str, name: &str, mut manifest: Value) -> Self {
        manifest["apiVersion"] = json!(api_version);
        manifest["kind"] = json!(kind);
        manifest["metadata"]["name"] = json!(name);
        Self { place: place.clone(), manifest }
    }

    #[must_use]
    pub fn kind(&self) -> &str {
        self.manifest["kind"].as_str().unwrap_or_default()
    }

    #[must_use]
    pub fn name(&self) -> &str {
        self.manifest["metadata"]["name"].as_str().unwrap_or_default()
    }

    /// Adds the labels of a Compose file. They become annotations, since the values of labels are restricted.
    fn annotate(&mut self, labels: &BTreeMap<String, String>, place: &Place, report: &mut Report) {
        for (key, value) in other_keys::annotations(labels, place, report) {
            self.manifest["metadata"]["annotations"][key] = json!(value);
        }
    }
}

/// Returns the objects of a project. `files` provides its secrets, its configs and the files that it mounts.
///
/// # Errors
/// With every key that asks for something that a cluster cannot do.
pub fn translate(project: &Project, options: &Options, files: &dyn Files) -> Result<Translation, Refusal> {
    let namespace = options.namespace.clone().unwrap_or_else(|| names::dns_label(&project.name));
    let mut translation = Translation { namespace, ..Translation::default() };
    let mut report = Report::default();
    other_keys::report(project, &mut report);
    docker_resolver::report(project, files, &mut report);

    let mut objects = shared::claims(project, &mut report);
    let file_objects = shared::file_objects(project, files, &mut report);
    objects.extend_from_slice(&file_objects);
    objects.extend(policies::of_networks(project, &mut report));

    let mut pods = Vec::new();
    for key in workload::in_order_of_dependencies(project) {
        let mut pod = Pod::new(project, key, &file_objects);
        report.append(&mut pod.report);
        translation.host_path = translation.host_path.take().or_else(|| pod.host_path.clone());
        translation.uses_node |= pod.is_pinned;
        translation.devices.extend_from_slice(&pod.devices);
        translation.ports.extend_from_slice(&pod.published);
        pods.push(pod);
    }
    translation.devices.sort();
    translation.devices.dedup();
    objects.extend(workload::objects(pods, options, &mut report));

    refuse_equal_names(&objects, &mut report);
    if options.namespace.is_none() {
        translation.objects.push(Object::new(
            &project.keys.place,
            "v1",
            "Namespace",
            &translation.namespace,
            json!({}),
        ));
    }
    for mut object in objects {
        object.manifest["metadata"]["namespace"] = json!(translation.namespace);
        object.manifest["metadata"]["labels"][PROJECT_LABEL] = json!(names::label_value(&project.name));
        translation.objects.push(object);
    }
    translation.warnings = report.finish()?;
    Ok(translation)
}

/// Refuses names that differ only in what Kubernetes does not allow, such as `my_db` and `my-db`.
fn refuse_equal_names(objects: &[Object], report: &mut Report) {
    let mut first_places = BTreeMap::new();
    let mut reported = BTreeSet::new();
    for object in objects {
        let kind = object.kind();
        let name = object.name();
        if let Some(first) = first_places.insert((kind, name), &object.place)
            && reported.insert(&object.place)
        {
            report.refuse(&object.place, format!("this and {first} would both be the {kind} {name}: rename one"));
        }
    }
}

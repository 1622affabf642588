//! A project as Kubernetes objects. ADR 0053 has the decisions, and ADR 0054 the objects that give Docker's behaviour.
//!
//! The entries that services share come first. Then each service becomes a `Pod`, on its own. The workloads come last,
//! since they name each other, and share a node if they share a claim.

mod access;
mod carried;
mod databases;
mod escape;
mod extension;
mod lines;
mod mount_options;
mod names;
mod object;
mod one_off;
mod options;
mod other_keys;
mod pod;
mod policies;
mod pull_secret;
mod relations;
mod report;
mod schedules;
mod shared;
mod standby;
#[cfg(test)]
mod tests;
mod traefik;
mod variables;
mod workload;

use crate::Files;
use crate::model::{Place, Project};
pub use carried::CARRIED_FROM;
pub use lines::record_lines;
pub use names::{
    PROJECT_LABEL, SERVICE_LABEL, checksum, image_claim, image_name, namespace_of, object_name, pod_selector,
    project_label, project_selector,
};
pub use object::Object;
pub use one_off::{InvalidCommand, ONE_OFF, OneOffCommand, one_off, one_off_template, split_command};
pub use options::{Carry, ImageCheck, Options, ServiceImage};
use pod::{Pod, ProjectContext};
pub use policies::{one_off_policy, policy_name};
pub use pull_secret::{PULL_SECRET_KEY, pull_secret_name};
use relations::Relations;
use report::Report;
pub use report::{Problem, Refusal};
pub use shared::{VOLUME_NAME, claim_manifest};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use steersman_domain::Namespace;
pub use steersman_domain::compose::EDITION;
pub use variables::{CONFIG_TEMPLATE_KEY, CONFIG_VARIABLE_PREFIX, add_secret_variables};
pub use workload::{CHECKSUM, CONTAINER_NAME, HEALTHY_WITHIN, SERVICE_KEY};

/// The value of the [`EDITION`] annotation.
pub const CURRENT_EDITION: &str = "2";

/// The objects of a project, and what its user has to know.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Translation {
    pub namespace: String,
    /// In the order in which they are to be applied.
    pub objects: Vec<Object>,
    /// The keys that have no effect, or another one than with Docker.
    pub warnings: Vec<Problem>,
    /// The first key that names a directory, file or device of the machine that has the project. The bind mounts that
    /// have a warning of their own do not count.
    pub host_path: Option<Place>,
    /// True if [`Options::node`] has an effect on the objects.
    pub uses_node: bool,
    /// The entries that the node needs in its setting `--devices`.
    pub devices: Vec<String>,
    pub ports: Vec<PublishedPort>,
    pub named_volumes: Vec<NamedVolume>,
}

/// A volume with a `name`. In Docker, all projects that write this name have one volume.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NamedVolume {
    pub place: Place,
    pub claim: String,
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

/// Returns the objects of a project. `files` provides its secrets, its configs and the files that it mounts.
///
/// # Errors
/// With every key that asks for something that a cluster cannot do.
pub fn translate(project: &Project, options: &Options, files: &dyn Files) -> Result<Translation, Refusal> {
    let namespace = options.namespace.clone().unwrap_or_else(|| namespace_of(&project.name));
    let mut translation =
        Translation { namespace, named_volumes: shared::named_volumes(project), ..Translation::default() };
    let mut report = Report::default();
    other_keys::report(project, &mut report);
    for (place, message) in &project.variable_sources.refusals {
        report.refuse(place, message);
    }

    let mut objects = shared::claims(project, &mut report);
    let file_objects = shared::file_objects(project, options, files, &mut report);
    let context = ProjectContext {
        project,
        options,
        disk: files,
        relations: Relations::of(project),
        object_names: project.services.keys().map(|key| object_name(key)).collect(),
        certificate_holders: extension::certificate_holders(project),
        files: file_objects.iter().map(|file| ((file.kind(), file.name()), file.manifest.to_string())).collect(),
    };
    objects.extend_from_slice(&file_objects);
    objects.extend(pull_secret::object(project, options));
    objects.extend(policies::of_networks(project, &mut report));

    let mut pods = Vec::new();
    for key in project.in_order_of_dependencies() {
        let mut pod = Pod::new(&context, key);
        report.append(&mut pod.report);
        translation.host_path = translation.host_path.take().or_else(|| pod.host_path.clone());
        translation.uses_node |= pod.is_pinned;
        translation.devices.extend_from_slice(&pod.devices);
        translation.ports.extend_from_slice(&pod.published);
        pods.push(pod);
    }
    translation.devices.sort();
    translation.devices.dedup();
    objects.extend(workload::objects(pods, &mut report));

    standby::warn_of_pinned_services(&objects, &mut report);
    refuse_equal_names(&objects, &mut report);
    if options.namespace.is_none() {
        let namespace = Namespace { metadata: object::named(&translation.namespace), ..Namespace::default() };
        translation.objects.push(Object::new(&project.keys.place, &namespace));
    }
    for mut object in objects {
        object.set_namespace(&translation.namespace);
        object.label(PROJECT_LABEL, &project_label(&project.name));
        if object.is_workload() || object.kind() == "PersistentVolumeClaim" {
            object.annotate(EDITION, CURRENT_EDITION);
        }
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

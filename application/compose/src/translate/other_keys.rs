//! The keys of the specification that have no effect here, and the remedy for each.

use super::report::Report;
use super::traefik;
use crate::model::{Extension, Key, Place, Project};
use std::collections::BTreeMap;
use steersman_domain::names::qualified_name;

/// The only extension of a service that has an effect.
pub(super) const EXTENSION: &str = "x-steersman";

/// The keys without which a service cannot work.
const REFUSED: [(&str, &str); 5] = [
    ("pre_start", "make the step a service, and wait for it with `condition: service_completed_successfully`"),
    ("volumes.image", "remove it, and mount the whole image"),
    ("template_driver", "write the final text, with variables of the Compose file if needed"),
    ("provider models", "it needs a Docker plugin: run that program as a service with an image"),
    ("credential_spec", "it is for Windows containers: use an image for Linux"),
];

/// The remedies by the beginnings of keys. The first match counts.
const IGNORED: [(&str, &str); 16] = [
    ("attachable", "every pod with the network's label joins the network: remove this key"),
    ("version", "it is obsolete: remove it"),
    ("logging attach", "the node keeps and rotates the logs: read them with `steer logs`, and remove this key"),
    ("cpu_ cpuset", "limit the CPU with `cpus`, or reserve it with `deploy.resources.reservations.cpus`"),
    ("mem oom_", "limit the memory with `mem_limit`, or reserve it with `mem_reservation`"),
    ("runtime", "there is only one container runtime: remove this key. For a GPU, write `gpus: all`"),
    ("device_cgroup_rules", "list the files in `devices`"),
    (
        "networks.ipv networks.link_local networks.mac_address mac_address ipam",
        "the cluster chooses the addresses: connect to the name of the service, and remove this key",
    ),
    ("enable_ipv", "containers have IPv4 only: remove this key"),
    ("external_links", "connect to a service of another project by the name SERVICE.PROJECT"),
    ("deploy.placement", "print the manifests with `steer convert`, and give the pod a nodeSelector"),
    (
        "deploy.rollback_config deploy.update_config",
        "a rollout continues once its new pods are ready, and `steer rollout undo` reverts it: remove this key",
    ),
    ("volumes.consistency", "it is for Docker on macOS: remove it"),
    ("storage_opt blkio_config", "all containers of a node share its disk: remove this key"),
    ("userns_mode uts cgroup isolation", "the node chooses the namespaces and cgroups: remove this key"),
    ("build.", "remove it, or build the image yourself and add it with `steer image load`"),
];

/// Reports the keys for which the model has no field, and extensions that look like a mistake.
pub(super) fn report(project: &Project, report: &mut Report) {
    let mut keys: Vec<&Key> = project.other_keys.iter().collect();
    keys.extend(project.services.values().flat_map(|service| &service.other_keys));
    keys.extend(project.networks.values().flat_map(|network| &network.other_keys));
    keys.extend(project.secrets.values().chain(project.configs.values()).flat_map(|object| &object.other_keys));
    for Key { name, place } in keys {
        if name == "use_api_socket" {
            report.refuse(place, format!("{name} is not supported: {}", traefik::without_socket(project)));
        } else if let Some(remedy) = remedy(&REFUSED, name) {
            report.refuse(place, format!("{name} is not supported: {remedy}"));
        } else {
            let remedy = remedy(&IGNORED, name).unwrap_or("a cluster has no such setting: remove this key");
            report.warn(place, format!("{name} has no effect: {remedy}"));
        }
    }

    misplaced_extensions(&project.extensions, None, report);
    for volume in project.volumes.values() {
        misplaced_extensions(&volume.extensions, None, report);
    }
    for service in project.services.values() {
        misplaced_extensions(&service.extensions, Some(EXTENSION), report);
    }
}

fn remedy(table: &[(&'static str, &'static str)], key: &str) -> Option<&'static str> {
    let row = table.iter().find(|(starts, _)| starts.split(' ').any(|start| key.starts_with(start)));
    row.map(|(_, remedy)| *remedy)
}

/// Reports the extensions that are meant for Steersman. The others hold anchors, or are for other tools.
fn misplaced_extensions(extensions: &BTreeMap<String, Extension>, known: Option<&str>, report: &mut Report) {
    for (key, extension) in extensions {
        if key.starts_with("x-steer") && Some(key.as_str()) != known {
            report.warn(&extension.place, format!("{key} has no effect here: use the key {EXTENSION} under a service"));
        }
    }
}

/// Returns the labels that are valid as annotations, and reports the others.
pub(super) fn annotations(
    labels: &BTreeMap<String, String>,
    place: &Place,
    report: &mut Report,
) -> BTreeMap<String, String> {
    let mut valid = BTreeMap::new();
    for (key, value) in labels {
        if qualified_name(key).is_ok() {
            valid.insert(key.clone(), value.clone());
        } else {
            let rule = "use up to 63 letters, digits, `-`, `_` and `.`";
            report.warn(place, format!("the label {key:?} is ignored: {rule}"));
        }
    }
    if labels.keys().any(|key| key.starts_with("traefik.")) {
        let key = traefik::extension(labels).unwrap_or_else(|| format!("{EXTENSION}: {{host: NAME}}"));
        report.warn(place, format!("Traefik labels are not read by any proxy: use `{key}` to set a host name"));
    }
    valid
}

//! Reports the keys of the specification for which the model has no field.

mod classes;

use super::report::Report;
use super::traefik;
use crate::model::{Extension, Key, Place, Project, Warning};
use classes::Class;
use std::collections::BTreeMap;
use steersman_domain::names::qualified_name;

/// The only extension of a service that has an effect.
pub(super) const EXTENSION: &str = "x-steersman";

/// Returns whether an unknown option of a short `volumes` entry is meant to restrict it, like `noexec`, `RO` or `readonly`.
fn is_restricting(option: &str) -> bool {
    let option = option.trim().to_lowercase();
    option.starts_with("no") || option.starts_with('r') && !option.contains('w')
}

/// Reports the keys for which the model has no field, and extensions that look like a mistake.
pub(super) fn report(project: &Project, report: &mut Report) {
    report_keys(project, &project.other_keys, classes::PROJECT, report);
    for service in project.services.values() {
        report_keys(project, &service.other_keys, classes::SERVICE, report);
    }
    for network in project.networks.values() {
        report_keys(project, &network.other_keys, classes::NETWORK, report);
        if let Some(driver @ ("none" | "null")) = network.driver.as_deref() {
            let risk = "so the network's services would be connected";
            let message = format!("the driver {driver} is not supported, {risk}: give them `network_mode: none`");
            report.refuse(network.keys.of("driver"), message);
        }
    }
    for object in project.secrets.values().chain(project.configs.values()) {
        report_keys(project, &object.other_keys, classes::FILE, report);
    }
    for warning in &project.warnings {
        if let Warning::UnknownMountOption { place, option } = warning
            && is_restricting(option)
        {
            let remedy = "write `ro` for a read-only mount. For other options, use a volume with \
                `driver_opts: {type: none, o: 'bind,noexec', device: PATH}`";
            report.refuse(place, format!("the mount would lack its option {option}: {remedy}"));
        }
    }

    misplaced_extensions(&project.extensions, None, report);
    for volume in project.volumes.values() {
        misplaced_extensions(&volume.extensions, Some(EXTENSION), report);
    }
    for service in project.services.values() {
        misplaced_extensions(&service.extensions, Some(EXTENSION), report);
    }
}

fn report_keys(project: &Project, keys: &[Key], table: classes::Table, report: &mut Report) {
    for Key { name, place, value } in keys {
        match classes::of(table, name) {
            Some(Class::Applied) => {}
            Some(Class::Harmless(remedy)) => report.warn(place, format!("{name} has no effect: {remedy}")),
            Some(Class::Needed(remedy)) => report.refuse(place, format!("{name} is not supported: {remedy}")),
            Some(Class::NeedsEngine) => {
                report.refuse(place, format!("{name} is not supported: {}", traefik::without_socket(project)));
            }
            Some(Class::Restricting { remedy, is_harmless, .. }) if is_harmless(value) => {
                report.warn(place, format!("{name} has no effect: {remedy}"));
            }
            Some(Class::Restricting { risk, remedy, .. }) => {
                report.refuse(place, format!("{name} is not supported, so the service would {risk}: {remedy}"));
            }
            None => report.refuse(place, format!("{name} is not supported, and may restrict the service: remove it")),
        }
    }
}

/// Reports the extensions that are meant for Steersman. The others hold anchors, or are for other tools.
fn misplaced_extensions(extensions: &BTreeMap<String, Extension>, known: Option<&str>, report: &mut Report) {
    for (key, extension) in extensions {
        if key.starts_with("x-steer") && Some(key.as_str()) != known {
            report.warn(
                &extension.place,
                format!("{key} has no effect here: use the key {EXTENSION} under a service or a volume"),
            );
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

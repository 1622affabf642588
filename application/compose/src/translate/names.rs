//! The names and labels of objects. Each depends only on its own key, so that no other change of a file renames it.

use crate::model::{Keys, Project};
use sha2::{Digest as _, Sha256};
use steersman_domain::{Map, Quantity, Str};

/// The label of every object in the namespace of a project, with the name of that project.
pub const PROJECT_LABEL: &str = steersman_domain::compose::PROJECT_LABEL;
/// The label of the objects that belong to one service, with its [`object_name`].
pub const SERVICE_LABEL: &str = steersman_domain::compose::SERVICE_LABEL;

/// The longest name of a StatefulSet whose pods get valid labels. It leaves room for the suffix `-node-ports`.
const MAX_NAME_BYTES: usize = 52;
/// The digits of a checksum that keep shortened names apart.
const SUFFIX_DIGITS: usize = 8;
const CHECKSUM_DIGITS: usize = 16;

/// Returns the image that the pods of a service name. A build has to load its result under this name.
#[must_use]
pub fn image_name(project: &Project, service: &str) -> String {
    match project.services.get(service).and_then(|service| service.image.clone()) {
        Some(image) => image,
        None => format!("{}-{service}", project.name).to_lowercase(),
    }
}

/// Returns the name of the workload, the Service and the only container of a service.
#[must_use]
pub fn object_name(service: &str) -> String {
    // The name of a Service begins with a letter.
    let label = dns_label(service);
    if label.starts_with(|first: char| first.is_ascii_digit()) { dns_label(&format!("s-{label}")) } else { label }
}

/// Returns the name of a schedule's CronJob, which is also its pods' service label.
pub(super) fn schedule_name(workload: &str, schedule: &str) -> String {
    format!("{workload}-{}", dns_label(schedule))
}

/// Returns the namespace that a project with this name gets.
#[must_use]
pub fn namespace_of(project: &str) -> String {
    dns_label(project)
}

/// Returns the value of [`PROJECT_LABEL`] for a project with this name.
#[must_use]
pub fn project_label(project: &str) -> String {
    label_value(project)
}

/// Returns the claim for a `VOLUME` of a service's image. The name of an anonymous volume, such as `redis-data`, would
/// often be that of a named one.
#[must_use]
pub fn image_claim(service: &str, directory: &str) -> String {
    dns_label(&format!("{service}-image{directory}"))
}

/// Returns the label selector of the objects of a project.
#[must_use]
pub fn project_selector(project: &Project) -> String {
    format!("{PROJECT_LABEL}={}", label_value(&project.name))
}

/// Returns the label selector of the pods of a service.
#[must_use]
pub fn pod_selector(project: &Project, service: &str) -> String {
    format!("{},{SERVICE_LABEL}={}", project_selector(project), object_name(service))
}

/// Returns the labels that [`pod_selector`] selects.
pub(super) fn pod_labels(project: &Project, service: &str) -> Map<Str> {
    Map::from_iter([(PROJECT_LABEL, label_value(&project.name).into()), (SERVICE_LABEL, object_name(service).into())])
}

/// Returns the name of the object for a volume, secret or config. Docker's default name begins with the project, for
/// which the namespace stands here.
pub(super) fn shared_name(key: &str, name: &str, is_external: bool, keys: &Keys) -> String {
    dns_label(if is_external || keys.written.contains_key("name") { name } else { key })
}

/// Returns a text in lower case, with hyphens in place of the characters that a DNS label cannot have.
pub(super) fn dns_label(text: &str) -> String {
    let replaced = text.replace(|char: char| !char.is_ascii_alphanumeric(), "-").to_ascii_lowercase();
    let label = replaced.trim_matches('-');
    if (1..=MAX_NAME_BYTES).contains(&label.len()) {
        return label.to_owned();
    }
    let start = &label[..label.len().min(MAX_NAME_BYTES - SUFFIX_DIGITS)];
    format!("{start}{}", &checksum(text)[..SUFFIX_DIGITS])
}

/// Returns a name as the value of a label, or as the last part of its key.
pub(super) fn label_value(name: &str) -> String {
    let is_valid = !name.is_empty() && steersman_domain::names::label_value(name).is_ok();
    if is_valid { name.to_owned() } else { dns_label(name) }
}

/// Returns hexadecimal digits that change with a text.
#[must_use]
pub fn checksum(text: &str) -> String {
    let mut digits = format!("{:x}", Sha256::digest(text));
    digits.truncate(CHECKSUM_DIGITS);
    digits
}

/// Returns a number of bytes as the API writes it back, such as `512Mi`.
pub(super) fn byte_quantity(bytes: u64) -> Quantity {
    for (unit, size) in [("Gi", 1_u64 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10)] {
        if bytes >= size && bytes.is_multiple_of(size) {
            return quantity(&format!("{}{unit}", bytes / size));
        }
    }
    quantity(&bytes.to_string())
}

/// Returns a number with a unit. One beyond the range of quantities stands for the largest.
pub(super) fn quantity(text: &str) -> Quantity {
    Quantity::parse(text).unwrap_or_else(|_| Quantity::from_milli(i64::MAX))
}

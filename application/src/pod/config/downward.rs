//! Downward API: fields of a pod and resources of its containers as text, for environment variables
//! and files. Pure. Source of the formats: Kubernetes "Downward API".

use super::error::ConfigError;
use crate::pod::roles::find_container;
use crate::sandbox::declared_limit;
use steersman_domain::ledger::Resources;
use steersman_domain::{Container, DownwardApiVolumeFile, Map, Pod, Quantity, ResourceFieldSelector, Str};

/// Returns the content of a file in a volume.
pub(super) fn value(pod: &Pod, file: &DownwardApiVolumeFile, allocatable: &Resources) -> Result<String, ConfigError> {
    if let Some(field) = &file.resource_field_ref {
        let name = &field.container_name;
        let found = find_container(pod, name).ok_or_else(|| ConfigError(format!("container {name} not found")))?;
        return resource_field(pod, found.1, field, allocatable);
    }
    let path = file.field_ref.as_ref().map_or("", |field| field.field_path.as_str());
    match path {
        "metadata.labels" => Ok(format_map(&pod.metadata.labels)),
        "metadata.annotations" => Ok(format_map(&pod.metadata.annotations)),
        _ => metadata_field(pod, path).ok_or_else(|| ConfigError(format!("unsupported fieldPath: {path}"))),
    }
}

/// Returns whether files in the pod's volumes depend on its labels or annotations.
pub fn has_downward_files(pod: &Pod) -> bool {
    let projected = |v: &steersman_domain::Volume| {
        v.projected.as_ref().is_some_and(|p| p.sources.iter().any(|s| s.downward_api.is_some()))
    };
    pod.spec.volumes.iter().any(|volume| volume.downward_api.is_some() || projected(volume))
}

/// Returns a metadata field of the pod; `None` if the path is not one.
pub(super) fn metadata_field(pod: &Pod, path: &str) -> Option<String> {
    let meta = &pod.metadata;
    let lookup = |map: &Map<Str>, key: &str| map.get(key).map_or_else(String::new, ToString::to_string);
    let quoted = |prefix: &str| path.strip_prefix(prefix)?.strip_prefix("['")?.strip_suffix("']");
    if let Some(key) = quoted("metadata.labels") {
        return Some(lookup(&meta.labels, key));
    }
    if let Some(key) = quoted("metadata.annotations") {
        return Some(lookup(&meta.annotations, key));
    }
    match path {
        "metadata.name" => Some(meta.name.to_string()),
        "metadata.namespace" => Some(meta.namespace.to_string()),
        "metadata.uid" => Some(meta.uid.to_string()),
        _ => None,
    }
}

/// Formats one line per entry: key, `=` and quoted value.
fn format_map(map: &Map<Str>) -> String {
    let line = |(key, value): (&Str, &Str)| {
        let mut text = format!("{key}=\"");
        for c in value.chars() {
            match c {
                '"' | '\\' => text.extend(['\\', c]),
                '\n' => text.push_str("\\n"),
                '\r' => text.push_str("\\r"),
                '\t' => text.push_str("\\t"),
                c if c.is_control() => text.push_str(&format!("\\x{:02x}", u32::from(c))),
                c => text.push(c),
            }
        }
        text.push('"');
        text
    };
    let mut entries: Vec<(&Str, &Str)> = map.iter().collect();
    entries.sort_unstable();
    entries.into_iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Returns a request or limit of a container, in units of the divisor.
pub(super) fn resource_field(
    pod: &Pod,
    container: &Container,
    field: &ResourceFieldSelector,
    allocatable: &Resources,
) -> Result<String, ConfigError> {
    let resource = field.resource.as_str();
    let unknown = || ConfigError(format!("unsupported container resource : {resource}"));
    let (side, name) = resource.split_once('.').ok_or_else(unknown)?;
    let amounts = &container.resources;
    let of_pod = declared_limit(pod, name);
    let quantity = match side {
        "limits" => amounts.limits.get(name).or(of_pod.as_ref()),
        "requests" => amounts.requests.get(name).or(amounts.limits.get(name)),
        _ => return Err(unknown()),
    };
    let fallback = |r: &Resources| match (side, name) {
        ("requests", _) => 0,
        (_, "cpu") => r.cpu_milli,
        (_, "memory") => r.memory_bytes,
        (_, _) => r.storage_bytes,
    };
    let is_cpu = match name {
        "cpu" => true,
        "memory" | "ephemeral-storage" => false,
        _ => return Err(unknown()),
    };
    let read = |q: &Quantity| if is_cpu { q.milli() } else { q.value() };
    let amount = quantity.map_or_else(|| fallback(allocatable), read);
    let divisor = match read(&field.divisor) {
        0 if is_cpu => 1000,
        0 => 1,
        other => other,
    };
    Ok(ceil_div(amount, divisor).to_string())
}

fn ceil_div(amount: i64, divisor: i64) -> i64 {
    let quotient = amount.checked_div(divisor).unwrap_or(0);
    if amount.checked_rem(divisor).unwrap_or(0) > 0 { quotient + 1 } else { quotient }
}

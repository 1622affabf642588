//! The differences between the objects of two releases.

use crate::api::LAST_APPLIED;
use crate::hiding::{Filter, KnownSecrets, Place};
use crate::manifest::{containers, items, last_applied, pod_spec};
use crate::variables::StoredValues;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::releases::{Entry, Record, Reference};
use steersman_compose::CHECKSUM;
use steersman_domain::EnvVar;
use steersman_domain::compose::FILES;
use steersman_domain::compose::variables::{IN_SECRETS, SALT, involves_stored_value, stored_at};
use steersman_domain::object::from_value;
use steersman_kubernetes::{Difference, differences};

/// A longer value, such as a file in a ConfigMap, is only reported as changed.
const MAX_VALUE_CHARS: usize = 200;
const REPLICAS: &str = "/spec/replicas";
/// Annotations that describe the release rather than the object.
const OMITTED: [&str; 4] = ["kubernetes.io/change-cause", FILES, IN_SECRETS, SALT];

/// Returns the lines for all objects that differ: `+` added, `-` removed, `~` changed.
pub(super) fn lines(from: &Record, to: &Record, shows_variables: bool) -> Vec<String> {
    let filter = secret_filter(from, to);
    let values = StoredValues::of_records([from, to]);
    let from = by_reference(from);
    let to = by_reference(to);
    let all: BTreeSet<&Reference> = from.keys().chain(to.keys()).copied().collect();
    let mut lines = Vec::new();
    for reference in all {
        match (from.get(reference), to.get(reference)) {
            (Some(old), Some(new)) => {
                let changed = of_objects(&as_written(&old.manifest), &as_written(&new.manifest));
                if !changed.is_empty() {
                    lines.push(format!("~ {reference}"));
                }
                for difference in &changed {
                    let is_revealed = shows_variables && difference.path.contains(".env[");
                    let text =
                        if is_revealed { revealed(difference, &values) } else { line(reference, difference, &filter) };
                    lines.push(format!("    {text}"));
                }
            }
            (Some(_), None) => lines.push(format!("- {reference}")),
            (None, _) => lines.push(format!("+ {reference}")),
        }
    }
    lines
}

/// Returns the lines for what a rollback to `target` changes in the `live` objects. A rollback's output often ends up in
/// a pipeline's log, so it shows no variable's value, however harmless the name.
pub(super) fn of_rollback(live: &Record, target: &Record) -> Vec<String> {
    let filter = secret_filter(live, target);
    let live = by_reference(live);
    let mut lines = Vec::new();
    for entry @ Entry { reference, .. } in target.objects.iter().filter(|it| !it.reference.holds_variables()) {
        let Some(current) = live.get(reference) else {
            lines.push(format!("+ {reference}"));
            continue;
        };
        let changed = rolled_back_fields(current, entry);
        if !changed.is_empty() {
            lines.push(format!("~ {reference}"));
        }
        for difference in &changed {
            let is_variable = difference.path.contains(".env");
            let text = if is_variable { without_values(difference) } else { line(reference, difference, &filter) };
            lines.push(format!("    {text}"));
        }
    }
    lines.extend(target.removed.iter().map(|reference| format!("- {reference}")));
    lines
}

/// Returns whether a rollback to `target` does more to the `live` objects than restart their pods.
pub(super) fn has_effect(live: &Record, target: &Record) -> bool {
    let live = by_reference(live);
    let is_changed = |entry: &Entry| {
        let fields = live.get(&entry.reference).map(|current| rolled_back_fields(current, entry));
        fields.is_none_or(|fields| fields.iter().any(|field| !field.path.contains(CHECKSUM)))
    };
    by_reference(target).into_values().any(is_changed) || !target.removed.is_empty()
}

fn rolled_back_fields(current: &Entry, target: &Entry) -> Vec<Difference> {
    let manifest = &target.manifest;
    let sets_replicas = [&current.manifest, manifest].iter().any(|it| last_applied(it).pointer(REPLICAS).is_some());
    let mut changed = match target.reference.kind.as_str() {
        "Service" => of_objects(&current.manifest, &with_live_allocations(manifest, &current.manifest)),
        _ => of_objects(&current.manifest, manifest),
    };
    changed.retain(|it| !it.path.contains(LAST_APPLIED) && (sets_replicas || it.path != "spec.replicas"));
    changed
}

/// Returns a recorded Service as a rollback would leave it. The addresses and node ports that the server allocated keep
/// their `live` values, unless the manifest sets them.
fn with_live_allocations(recorded: &Value, live: &Value) -> Value {
    let written = last_applied(recorded);
    let mut service = recorded.clone();
    let Some(Value::Object(spec)) = service.get_mut("spec") else { return service };
    for field in ["clusterIP", "clusterIPs"] {
        if written["spec"]["clusterIP"].is_null() && spec.contains_key(field) {
            spec.insert(field.to_owned(), live["spec"][field].clone());
        }
    }
    for port in spec.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
        let is_allocated = port["nodePort"].is_number() && node_port(&written, port).is_none();
        if is_allocated && let Some(current) = node_port(live, port) {
            port["nodePort"] = current;
        }
    }
    service
}

/// Returns the node port that a Service has for the same port number and protocol as `port`.
fn node_port(service: &Value, port: &Value) -> Option<Value> {
    let protocol = port["protocol"].as_str().unwrap_or("TCP");
    let mut ports = service["spec"]["ports"].as_array()?.iter();
    let same = ports.find(|it| it["port"] == port["port"] && it["protocol"].as_str().unwrap_or("TCP") == protocol)?;
    same.get("nodePort").cloned()
}

/// Returns a filter that hides the passwords of two states, wherever they appear.
pub(super) fn secret_filter(one: &Record, other: &Record) -> Filter {
    let mut known = KnownSecrets::default();
    one.objects.iter().chain(&other.objects).for_each(|entry| known.add_object(entry.manifest.clone()));
    known.filter()
}

/// Returns the fields in which two versions of an object differ.
pub(crate) fn of_objects(from: &Value, to: &Value) -> Vec<Difference> {
    let [from, to] = [from, to].map(|object| {
        let mut object = object.clone();
        if let Some(Value::Object(metadata)) = object.get_mut("metadata")
            && let Value::Object(annotations) = metadata.entry("annotations").or_insert(Value::Object(Map::new()))
        {
            annotations.retain(|name, _| !OMITTED.contains(&name.as_str()));
        }
        use_keys_as_values(&mut object);
        object
    });
    differences(&from, &to)
}

/// Gives each stored variable its key as its value. The name of the Secret changes with any variable of the service, but a
/// key changes only with its own value.
fn use_keys_as_values(workload: &mut Value) {
    for written in pod_spec(workload).into_iter().flat_map(containers).flat_map(|container| items(container, "env")) {
        let variable: EnvVar = from_value(written).unwrap_or_default();
        if let Some(selector) = stored_at(&variable) {
            *written = json!({"name": variable.name, "value": selector.key});
        }
    }
}

/// Returns a variable's difference with its stored values.
fn revealed(difference: &Difference, values: &StoredValues) -> String {
    let [from, to] = [&difference.from, &difference.to]
        .map(|value| value.as_str().and_then(|key| values.get(key)).map_or_else(|| value.clone(), Value::from));
    Difference { path: difference.path.clone(), from, to }.to_string()
}

/// Returns the manifest of a recorded object. That lacks what the server or an autoscaler has chosen.
fn as_written(object: &Value) -> Value {
    let manifest = last_applied(object);
    if manifest.is_null() { object.clone() } else { manifest }
}

/// Returns a record's objects, except for the variables Secrets, whose changes show in the workloads.
fn by_reference(record: &Record) -> BTreeMap<&Reference, &Entry> {
    record
        .objects
        .iter()
        .filter(|entry| !entry.reference.holds_variables())
        .map(|entry| (&entry.reference, entry))
        .collect()
}

/// No field of a Secret shows its value, since its annotations repeat its data.
fn line(object: &Reference, difference: &Difference, filter: &Filter) -> String {
    let is_shown = [&difference.from, &difference.to].into_iter().all(|value| {
        let mut hidden = value.clone();
        filter.hide(&mut hidden, Place::of_path(&difference.path, false));
        hidden == *value && value.to_string().len() <= MAX_VALUE_CHARS
    });
    if object.kind != "Secret" && is_shown && !involves_stored_value(&difference.from, &difference.to) {
        difference.to_string()
    } else {
        without_values(difference)
    }
}

fn without_values(difference: &Difference) -> String {
    let change = match (difference.from.is_null(), difference.to.is_null()) {
        (true, _) => "added",
        (_, true) => "removed",
        _ => "changed",
    };
    format!("{}: {change}", difference.path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn record(objects: &[(&str, Value)]) -> Record {
        let entry = |(kind, manifest): &(&str, Value)| Entry {
            reference: Reference { kind: (*kind).to_owned(), name: "web".to_owned() },
            stage: 0,
            manifest: manifest.clone(),
        };
        Record { objects: objects.iter().map(entry).collect(), ..Record::default() }
    }

    #[test]
    fn a_rollback_lists_a_node_port_only_if_the_manifest_sets_it() {
        let service = |address: &str, node_port: u16, written: Value| {
            let metadata = json!({"annotations": {LAST_APPLIED: json!({"spec": {"ports": [written]}}).to_string()}});
            let spec = json!({"clusterIP": address, "ports": [{"port": 80, "nodePort": node_port}]});
            record(&[("Service", json!({"metadata": metadata, "spec": spec}))])
        };
        let live = service("10.43.0.1", 30001, json!({"port": 80}));
        assert_eq!(of_rollback(&live, &service("10.43.0.2", 30002, json!({"port": 80}))), [""; 0]);
        let lines = of_rollback(&live, &service("10.43.0.2", 30002, json!({"port": 80, "nodePort": 30002})));
        assert!(matches!(&lines[..], [_, port] if port.contains("30002")), "{lines:?}");
    }

    #[test]
    fn the_values_of_secrets_stay_hidden() {
        let from = record(&[
            ("Secret", json!({"data": {"password": "b2xk"}})),
            ("Deployment", json!({"spec": {"replicas": 1}})),
            ("Ingress", json!({})),
        ]);
        let to = record(&[
            ("Secret", json!({"data": {"password": "bmV3"}, "metadata": {"annotations": {"copy": "bmV3"}}})),
            ("Deployment", json!({"spec": {"replicas": 2}})),
            ("Service", json!({})),
        ]);
        let lines = lines(&from, &to, false);
        let start = ["~ deployment/web", "    spec.replicas: 1 -> 2", "- ingress/web", "~ secret/web"];
        assert_eq!(lines[..4], start);
        assert_eq!(lines[4], "    data.password: changed");
        assert_eq!(lines.last().map(String::as_str), Some("+ service/web"));
        assert!(!lines.concat().contains("bmV3") && !lines.concat().contains("b2xk"), "{lines:?}");
    }
}

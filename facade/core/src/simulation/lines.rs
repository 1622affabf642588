//! Human-readable traces, with one line per relevant change. Pods, nodes, events and endpoints have
//! their own wording; for all other kinds the changed fields are listed. Ledgers and heartbeats are
//! omitted.

use super::names::NameCounter;
use super::trace::{Entry, Names};
use serde_json::Value;
use std::collections::BTreeMap;
use std::time::Duration;
use steersman_domain::healing::{HealingEvent, HealingKind};
use steersman_domain::meta::condition;
use steersman_domain::ports::Change;
use steersman_domain::{
    ContainerStatus, DIRECTORY, EndpointSlice, Event, Key, Kind, Node, PersistentVolume, PersistentVolumeClaim, Pod,
    Resource, Stored,
};

/// Maximum number of changed fields per line.
const MAX_FIELDS: usize = 6;

/// Formats all entries.
pub(super) fn lines(entries: &[Entry], names: Names) -> Vec<String> {
    let mut counter = NameCounter::default();
    let mut lines = Vec::new();
    for Entry { at, change, .. } in entries {
        if names == Names::Counted {
            counter.record(change);
        }
        for text in describe(change) {
            lines.push(format!("{} {}", seconds(*at), counter.rewrite(&text)));
        }
    }
    lines
}

/// Formats seconds with milliseconds.
fn seconds(at: Duration) -> String {
    format!("{}.{:03}", at.as_secs(), at.subsec_millis())
}

/// Formats a key as `pod default/web-1`.
pub(super) fn format_key(key: &Key) -> String {
    let kind = key.kind.info().singular;
    if key.namespace.is_empty() {
        format!("{kind} {}", key.name)
    } else {
        format!("{kind} {}/{}", key.namespace, key.name)
    }
}

fn typed<T: Resource>(stored: &Stored) -> Option<&T> {
    stored.typed::<T>().map(|object| &**object)
}

fn describe(change: &Change) -> Vec<String> {
    let key = change.key();
    // Duplicates of other objects, and internal ones.
    if matches!(
        key.kind,
        Kind::Lease | Kind::NodeLedger | Kind::QuotaLedger | Kind::AddressLedger | Kind::Dynamic | Kind::Endpoints
    ) {
        return Vec::new();
    }
    let with_key = |text: Vec<String>| text.into_iter().map(|text| format!("{} {text}", format_key(key))).collect();
    let (before, after) = match change {
        Change::Put { before, after } => (before.as_deref(), after),
        Change::Delete { .. } if key.kind == Kind::Event => return Vec::new(),
        Change::Delete { .. } => return with_key(vec!["is gone".into()]),
    };
    if let Some(event) = typed::<Event>(after) {
        return describe_event(before.and_then(typed::<Event>), event);
    }
    // An object that replaces another of the same name has no previous state.
    let replaces = before.is_some_and(|before| before.object.meta().uid != after.object.meta().uid);
    let before = before.filter(|_| !replaces);
    let mut parts = match before {
        None if replaces => vec!["is replaced by another object of the same name".into()],
        None => vec![created(after)],
        Some(before) => deletion(before, after).into_iter().collect(),
    };
    if let Some(pod) = typed::<Pod>(after) {
        parts.extend(describe_pod(before.and_then(typed::<Pod>).unwrap_or(&Pod::default()), pod));
    } else if let Some(node) = typed::<Node>(after) {
        parts.extend(describe_node(before.and_then(typed::<Node>).unwrap_or(&Node::default()), node));
    } else if let Some(slice) = typed::<EndpointSlice>(after) {
        parts.push(describe_endpoints(slice));
    } else if let Some(claim) = typed::<PersistentVolumeClaim>(after) {
        parts.extend(describe_claim(before.and_then(typed::<PersistentVolumeClaim>).unwrap_or(claim), claim));
    } else if let Some(volume) = typed::<PersistentVolume>(after) {
        parts.extend(describe_volume(before.and_then(typed::<PersistentVolume>).unwrap_or(volume), volume));
    } else if let Some(before) = before {
        parts.extend(describe_fields(before, after));
    }
    with_key(parts)
}

fn created(after: &Stored) -> String {
    match after.object.meta().controller() {
        Some(owner) => format!("is made for {} {}", owner.kind.to_lowercase(), owner.name),
        None => "is made".into(),
    }
}

fn deletion(before: &Stored, after: &Stored) -> Option<String> {
    let old = before.object.meta();
    let new = after.object.meta();
    if old.is_deleting() || !new.is_deleting() {
        return None;
    }
    Some(match new.deletion_grace_period_seconds {
        Some(grace) if grace > 0 => format!("is to end within {grace} s"),
        _ if new.finalizers.is_empty() => "is to end".into(),
        _ => format!("is to end once these finalizers are done: {}", new.finalizers.join(", ")),
    })
}

/// Events that repeat the status of a pod.
const STATUS_EVENTS: [&str; 2] = ["FailedScheduling", "BackOff"];

/// Formats warnings, scaling, and healing other than restarts. All other events repeat changes of
/// objects.
fn describe_event(before: Option<&Event>, event: &Event) -> Vec<String> {
    let warns = event.kind == "Warning" && !STATUS_EVENTS.contains(&event.reason.as_str());
    let heals = HealingEvent::of(event).is_some_and(|heal| heal.event_type != HealingKind::PodRestart);
    let is_relevant =
        warns || heals || matches!(event.reason.as_str(), "ScalingReplicaSet" | "SuccessfulRescale" | "Rebalanced");
    if !is_relevant || before.is_some_and(|old| old.count == event.count) {
        return Vec::new();
    }
    let object = &event.involved_object;
    let times = if event.count > 1 { format!(" (x{})", event.count) } else { String::new() };
    let message = strip_random_suffix(&event.message);
    vec![format!("{} {}: {}: {message}{times}", object.kind.to_lowercase(), object.name, event.reason)]
}

/// Removes the random suffix of an object's name from the message of its rejection. The object
/// never existed.
fn strip_random_suffix(message: &str) -> String {
    let named = message.strip_prefix("Error creating: ").and_then(|refused| refused.split('"').nth(1));
    match named.and_then(|name| Some((name, name.rsplit_once('-')?.0))) {
        Some((name, prefix)) => message.replacen(name, &format!("{prefix}-..."), 1),
        None => message.to_owned(),
    }
}

fn describe_pod(before: &Pod, after: &Pod) -> Vec<String> {
    let mut parts = Vec::new();
    if before.spec.node_name != after.spec.node_name {
        parts.push(format!("bound to {}", after.spec.node_name));
    }
    let old = &before.status;
    let new = &after.status;
    let waits = |pod: &Pod| condition(&pod.status.conditions, "PodScheduled").filter(|c| !c.is_true()).cloned();
    if let Some(reason) = waits(after).filter(|reason| waits(before).is_none_or(|old| old.message != reason.message)) {
        parts.push(format!("unschedulable: {}", reason.message));
    }
    if old.phase != new.phase {
        parts.push(format!("{:?}", new.phase));
    }
    if old.reason != new.reason && !new.reason.is_empty() {
        parts.push(format!("{}: {}", new.reason, new.message));
    }
    for container in new.init_container_statuses.iter().chain(&new.container_statuses) {
        let mut all = old.init_container_statuses.iter().chain(&old.container_statuses);
        let before = all.find(|c| c.name == container.name).cloned().unwrap_or_default();
        parts.extend(describe_container(&before, container).map(|text| format!("{} {text}", container.name)));
    }
    if before.is_ready() != after.is_ready() {
        parts.push(if after.is_ready() { "ready".into() } else { "not ready".into() });
    }
    parts
}

fn describe_container(before: &ContainerStatus, after: &ContainerStatus) -> Option<String> {
    let end = |c: &ContainerStatus| c.state.terminated.clone().or_else(|| c.last_state.terminated.clone());
    let waiting = |c: &ContainerStatus| c.state.waiting.as_ref().map(|w| (w.reason.clone(), w.message.clone()));
    let mut parts = Vec::new();
    if let Some(ended) = end(after).filter(|ended| end(before).is_none_or(|b| b.finished_at != ended.finished_at)) {
        parts.push(format!("ended with {} ({})", ended.exit_code.0, ended.reason));
    }
    if let Some((reason, message)) = waiting(after).filter(|now| waiting(before).as_ref() != Some(now)) {
        parts.push(if message.is_empty() { format!("waits: {reason}") } else { format!("waits: {reason}: {message}") });
    }
    let started = |c: &ContainerStatus| c.state.running.as_ref().map(|r| r.started_at);
    if started(after).is_some() && started(after) != started(before) {
        parts.push(match after.restart_count.0 {
            0 => "runs".into(),
            restarts => format!("runs, restart {restarts}"),
        });
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

fn describe_node(before: &Node, after: &Node) -> Vec<String> {
    let mut parts = Vec::new();
    let ready = |node: &Node| condition(&node.status.conditions, "Ready").cloned();
    if let Some(now) = ready(after).filter(|now| ready(before).is_none_or(|old| old.status != now.status)) {
        parts.push(match now.status.as_str() {
            "True" => "ready".into(),
            _ => format!("not ready ({}): {}", now.reason, now.message),
        });
    }
    if let Some(now) = after.recovery().filter(|now| before.recovery().is_none_or(|old| old.state != now.state)) {
        parts.push(format!("{}: {}", now.state, now.reason));
    }
    let taints = |node: &Node| -> Vec<String> {
        node.spec.taints.iter().map(|taint| format!("{}:{}", taint.key, taint.effect)).collect()
    };
    if taints(before) != taints(after) {
        let now = taints(after).join(" ");
        parts.push(if now.is_empty() { "without taints".into() } else { format!("tainted {now}") });
    }
    if before.spec.unschedulable != after.spec.unschedulable {
        parts.push(if after.spec.unschedulable { "cordoned".into() } else { "uncordoned".into() });
    }
    parts
}

fn describe_claim(before: &PersistentVolumeClaim, after: &PersistentVolumeClaim) -> Vec<String> {
    let mut parts = Vec::new();
    if before.spec.volume_name != after.spec.volume_name {
        parts.push(format!("has volume {}", after.spec.volume_name));
    }
    if before.status.phase != after.status.phase && after.status.phase != "Bound" {
        parts.push(after.status.phase.to_string());
    }
    let owner = |claim: &PersistentVolumeClaim| claim.metadata.controller().map(|owner| owner.uid.clone());
    if owner(before) != owner(after) {
        parts.push(match after.metadata.controller() {
            Some(owner) => format!("goes with {} {}", owner.kind.to_lowercase(), owner.name),
            None => "has no owner any more".into(),
        });
    }
    parts
}

fn describe_volume(before: &PersistentVolume, after: &PersistentVolume) -> Vec<String> {
    let mut parts = Vec::new();
    if before.status.phase != after.status.phase {
        let claim = after.spec.claim_ref.as_ref().filter(|_| after.status.phase == "Bound");
        let to = claim.map(|claim| format!(" to {}/{}", claim.namespace, claim.name)).unwrap_or_default();
        parts.push(format!("{}{to}", after.status.phase));
    }
    if let Some(node) = after.made_by()
        && !before.metadata.has_finalizer(DIRECTORY)
        && after.metadata.has_finalizer(DIRECTORY)
    {
        parts.push(format!("has a directory on {node}"));
    }
    parts
}

fn describe_endpoints(slice: &EndpointSlice) -> String {
    let mut names: Vec<String> = Vec::new();
    for endpoint in &slice.endpoints {
        let name = endpoint.target_ref.as_ref().map_or_else(
            || endpoint.addresses.first().map(ToString::to_string).unwrap_or_default(),
            |target| target.name.to_string(),
        );
        let conditions = &endpoint.conditions;
        match (conditions.ready != Some(false), conditions.terminating == Some(true)) {
            (true, _) => names.push(name),
            (false, true) => names.push(format!("{name} (ending)")),
            (false, false) => names.push(format!("{name} (not ready)")),
        }
    }
    if names.is_empty() { "has no endpoints".into() } else { format!("has {}", names.join(", ")) }
}

/// Formats the changed fields in one line. Returns `None` if none is relevant.
fn describe_fields(before: &Stored, after: &Stored) -> Option<String> {
    let old = leaves(before);
    let new = leaves(after);
    let mut parts = Vec::new();
    for path in old.keys().chain(new.keys().filter(|path| !old.contains_key(*path))) {
        match (old.get(path), new.get(path)) {
            (Some(from), Some(to)) if from != to => parts.push(format!("{path} {from} -> {to}")),
            (None, Some(to)) => parts.push(format!("{path} {to}")),
            (Some(from), None) => parts.push(format!("{path} {from} -> none")),
            (Some(_) | None, _) => {}
        }
    }
    let more = parts.len().saturating_sub(MAX_FIELDS);
    parts.truncate(MAX_FIELDS);
    if more > 0 {
        parts.push(format!("{more} more"));
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Returns the leaf fields of an object by path, without those that change with every write or with
/// time.
fn leaves(stored: &Stored) -> BTreeMap<String, String> {
    let mut leaves = BTreeMap::new();
    if let Ok(value) = serde_json::from_slice::<Value>(&stored.json()) {
        collect_leaves(&value, String::new(), &mut leaves);
    }
    leaves
}

fn collect_leaves(value: &Value, path: String, leaves: &mut BTreeMap<String, String>) {
    let under = |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    match value {
        Value::Object(fields) => {
            let ignored =
                ["resourceVersion", "generation", "observedGeneration", "managedFields", "uid", "disruptedPods"];
            for (name, value) in fields.iter().filter(|(name, _)| !ignored.contains(&name.as_str())) {
                if !(name.ends_with("Time") || name.ends_with("Timestamp")) {
                    collect_leaves(value, under(name), leaves);
                }
            }
        }
        // Status and reason of a condition; the message repeats the reason.
        Value::Array(items) if path.ends_with("conditions") => {
            for item in items {
                let text = |field: &str| item[field].as_str().unwrap_or_default();
                leaves.insert(under(text("type")), format!("{} ({})", text("status"), text("reason")));
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                let name = item["type"].as_str().or(item["name"].as_str());
                collect_leaves(item, under(name.unwrap_or(&index.to_string())), leaves);
            }
        }
        Value::String(text) => drop(leaves.insert(path, text.clone())),
        Value::Null => {}
        Value::Bool(_) | Value::Number(_) => drop(leaves.insert(path, value.to_string())),
    }
}

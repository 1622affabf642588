//! The details of an object below its diagnosis: conditions, decisions, events and the scheduler's scores.

use super::route;
use crate::client::{Api, ApiClient, ApiRequest, Resource};
use crate::{event_table, out, page};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::views::{Verbatim, decode, if_valid};
use steersman_projects::hiding::KnownSecrets;

/// Maximum events to show, the latest ones.
const MAX_EVENTS: usize = 10;
/// The cell for a missing value.
const ABSENT: &str = "-";

/// The fields that are read from the explained object, which can be of any kind.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Object {
    kind: String,
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    name: String,
    #[serde(deserialize_with = "if_valid")]
    namespace: Option<String>,
}

/// A Pod's node, or a StatefulSet's ordinals.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    node_name: Verbatim,
    #[serde(deserialize_with = "if_valid")]
    replicas: Option<i64>,
    ordinals: Ordinals,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Ordinals {
    #[serde(deserialize_with = "if_valid")]
    start: Option<i64>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    #[serde(deserialize_with = "if_valid")]
    phase: Option<String>,
}

/// The response of the `explain` subresource.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Explanation {
    #[serde(deserialize_with = "if_valid")]
    phase: Option<String>,
    summary: String,
    waiting_for: Vec<Verbatim>,
    nodes: Vec<NodeResult>,
    scores: BTreeMap<String, String>,
    history: Vec<Decision>,
}

/// The scheduler's result for one node.
#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeResult {
    node: Verbatim,
    feasible: bool,
    scores: BTreeMap<String, Verbatim>,
    total: Verbatim,
    reason: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Decision {
    time: Value,
    what: String,
    why: String,
}

/// A time and its revision; an empty revision means now.
#[derive(Clone, Copy)]
pub(super) struct ReadPoint<'a> {
    pub(super) now: i64,
    pub(super) revision: &'a str,
    /// The cluster, or its mirror.
    pub(super) recorder: &'a ApiClient,
}

impl ReadPoint<'_> {
    pub(super) fn get(self, path: &str) -> ApiRequest {
        ApiRequest::get(path.to_owned()).at(self.revision).hide_secrets(true)
    }

    /// Returns the decisions about an object, or `None` from Kubernetes, which records none.
    async fn explained(self, path: &str) -> Option<Explanation> {
        let request = ApiRequest::get(format!("{path}/explain")).query("at", self.revision).hide_secrets(true);
        decode(&self.recorder.json(request).await.ok()?)
    }
}

/// Returns the placement and the events of a pod. The table of nodes is shown on request, or if none fits.
pub(super) async fn explain_pod(api: &Api, pod: &Value, has_scores: bool, now: ReadPoint<'_>) -> String {
    let Object { metadata: Metadata { name, namespace }, spec, status, .. } = decode(pod);
    let explained = now.explained(&format!("/api/v1/namespaces/{}/pods/{name}", namespace.unwrap_or_default())).await;
    let explained = explained.unwrap_or_else(|| Explanation { phase: status.phase, ..Explanation::default() });
    let has_scores = has_scores || spec.node_name.is_absent();
    let text = explanation(&name, &explained, has_scores, now.now) + &recent_events(api, pod, now).await;
    hidden(api, pod, &text, now).await
}

/// Returns the details of an object without passwords, which Events and conditions may quote from a probe or a log.
async fn hidden(api: &Api, object: &Value, text: &str, now: ReadPoint<'_>) -> String {
    let mut known = KnownSecrets::default();
    known.add_object(object.clone());
    match decode::<Object>(object).metadata.namespace {
        Some(namespace) => known.into_filter(api, &namespace, now.revision).await.text(text),
        None => known.filter().text(text),
    }
}

/// Explains why a pod of a StatefulSet does not exist, from the specification of the set. Returns
/// `None` if no set creates pods with this name.
pub(super) async fn explain_missing_pod(
    api: &Api,
    namespace: &str,
    pod: &str,
    now: ReadPoint<'_>,
) -> anyhow::Result<Option<String>> {
    let named = pod.rsplit_once('-').and_then(|(set, ordinal)| Some((set, ordinal.parse::<i64>().ok()?)));
    let Some((name, ordinal)) = named else { return Ok(None) };
    let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{name}");
    let Some(set) = api.find(now.get(&path)).await? else { return Ok(None) };
    if let Some(others) = expected_instead(&decode::<Object>(&set).spec, ordinal) {
        return Ok(Some(format!("pod/{pod}: does not exist\n  statefulset/{name} {others}\n")));
    }
    let explained = now.explained(&path).await.unwrap_or_default();
    let decisions = section("Decisions", &history(&explained, now.now));
    Ok(Some(format!("pod/{pod}: does not exist yet\n  statefulset/{name} will create it\n{decisions}")))
}

/// Returns the pods that a StatefulSet creates instead of this ordinal, or `None` if it includes
/// the ordinal.
fn expected_instead(spec: &Spec, ordinal: i64) -> Option<String> {
    let first = spec.ordinals.start.unwrap_or(0);
    let replicas = spec.replicas.unwrap_or(1);
    match first.saturating_add(replicas) {
        end if (first..end).contains(&ordinal) => None,
        _ if replicas == 0 => Some("has no replicas".to_owned()),
        end => Some(format!("creates only ordinals {first} to {}", end - 1)),
    }
}

/// Returns the latest events of an object below a title; empty if there are none.
async fn recent_events(api: &Api, object: &Value, now: ReadPoint<'_>) -> String {
    // The diagnosis has said so if they cannot be read.
    let events = event_table::for_object(api, object, |path| now.get(path)).await.unwrap_or_default();
    let latest = &events[events.len().saturating_sub(MAX_EVENTS)..];
    if latest.is_empty() { String::new() } else { section("Events", &event_table::short_table(latest, now.now)) }
}

pub(super) async fn explain_object(
    api: &Api,
    resource: &Resource,
    object: &Value,
    now: ReadPoint<'_>,
) -> anyhow::Result<String> {
    let Object { kind, metadata: Metadata { name, namespace }, .. } = decode(object);
    let mut text = format!("{}\n", resource.object_ref(&name));
    if let Some(conditions) = page::condition_table(object, now.now) {
        text.push_str(&section("Conditions", &conditions));
    }
    if matches!(kind.as_str(), "Ingress" | "HTTPRoute" | "GRPCRoute" | "TLSRoute") && now.revision.is_empty() {
        text.push_str(&route::explain_object(api, &kind, namespace.as_deref().unwrap_or_default(), &name).await?);
    }
    let path = resource.path(namespace.as_deref(), Some(&name));
    let decisions = history(&now.explained(&path).await.unwrap_or_default(), now.now);
    if decisions.len() > 1 {
        text.push_str(&section("Decisions", &decisions));
    }
    text.push_str(&recent_events(api, object, now).await);
    Ok(hidden(api, object, &text, now).await)
}

/// Formats the server's explanation of a pod.
fn explanation(name: &str, explained: &Explanation, has_scores: bool, now: i64) -> String {
    let mut page = format!("pod/{name}: {}\n", explained.phase.as_deref().unwrap_or("Unknown"));
    if !explained.summary.is_empty() {
        page.push_str(&format!("  {}\n", explained.summary));
    }
    if !explained.waiting_for.is_empty() {
        page.push_str("Waits for:\n");
        for item in &explained.waiting_for {
            page.push_str(&format!("  - {}\n", unquoted(item)));
        }
    }
    if has_scores && !explained.nodes.is_empty() {
        page.push_str(&section("Nodes", &nodes(&explained.nodes)));
        for (score, measures) in &explained.scores {
            page.push_str(&format!("  {score}: {measures}\n"));
        }
    }
    let decisions = history(explained, now);
    if decisions.len() > 1 {
        page.push_str(&section("History", &decisions));
    }
    page
}

/// Returns the decisions with their reasons, header first.
fn history(explained: &Explanation, now: i64) -> Vec<Vec<String>> {
    let mut lines = vec![["AGE", "WHAT", "WHY"].map(str::to_owned).to_vec()];
    for step in &explained.history {
        lines.push(vec![out::age(&step.time, now), step.what.clone(), step.why.clone()]);
    }
    lines
}

/// Returns the nodes with filter results and scores, the best first.
fn nodes(nodes: &[NodeResult]) -> Vec<Vec<String>> {
    let mut nodes: Vec<_> = nodes.iter().collect();
    nodes.sort_by_key(|node| {
        (!node.feasible, std::cmp::Reverse(node.total.as_number::<i64>().unwrap_or(0)), node.node.to_string())
    });
    let names: BTreeSet<&String> = nodes.iter().flat_map(|node| node.scores.keys()).collect();
    let mut head = vec!["NODE".to_owned(), "FITS".to_owned()];
    head.extend(names.iter().map(|name| name.to_uppercase()));
    head.extend(["TOTAL".to_owned(), "REASON".to_owned()]);
    let mut lines = vec![head];
    for node in nodes {
        let fits = if node.feasible { "yes" } else { "no" };
        let mut line = vec![cell(&node.node), fits.to_owned()];
        line.extend(names.iter().map(|name| node.scores.get(*name).map_or_else(|| ABSENT.to_owned(), cell)));
        line.extend([cell(&node.total), node.reason.clone()]);
        lines.push(line);
    }
    lines
}

fn cell(value: &Verbatim) -> String {
    if value.is_absent() { ABSENT.to_owned() } else { unquoted(value) }
}

/// Returns a string without quotes, and any other value as JSON.
fn unquoted(value: &Verbatim) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn section(title: &str, lines: &[Vec<String>]) -> String {
    let table = out::columns(lines, false);
    let indented: String = table.lines().map(|line| format!("  {line}\n")).collect();
    format!("{title}:\n{indented}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_explanation_shows_nodes_waits_and_history() {
        let explained = json!({
            "phase": "Pending", "summary": "no node fits: 1 insufficient cpu",
            "nodes": [
                {"node": "a", "feasible": false, "reason": "insufficient cpu: asks 2, free 1", "scores": {}, "total": null},
                {"node": "b", "feasible": true, "reason": "", "scores": {"spread": 10, "least": 40}, "total": 50}
            ],
            "scores": {"least": "what stays free"},
            "waitingFor": ["more cpu on a node"],
            "history": [{"time": "1970-01-01T00:00:00Z", "what": "not scheduled", "why": "insufficient cpu"}]
        });
        let want = "pod/p: Pending\n  no node fits: 1 insufficient cpu\nWaits for:\n  - more cpu on a node\n\
            Nodes:\n  NODE   FITS   LEAST   SPREAD   TOTAL   REASON\n  b      yes    40      10       50\n\
            \x20 a      no     -       -        -       insufficient cpu: asks 2, free 1\n\
            \x20 least: what stays free\nHistory:\n  AGE   WHAT            WHY\n  9s    not scheduled   insufficient cpu\n";
        assert_eq!(explanation("p", &decode(&explained), true, 9), want);
        assert_eq!(explanation("p", &decode(&json!({})), true, 9), "pod/p: Unknown\n");
    }

    #[test]
    fn a_stateful_set_expects_only_its_ordinals() {
        let spec: Spec = decode(&json!({"replicas": 2, "ordinals": {"start": 3}}));
        assert_eq!((expected_instead(&spec, 3), expected_instead(&spec, 4)), (None, None));
        assert_eq!(expected_instead(&spec, 5).as_deref(), Some("creates only ordinals 3 to 4"));
        assert_eq!(expected_instead(&decode(&json!({"replicas": 0})), 0).as_deref(), Some("has no replicas"));
    }
}

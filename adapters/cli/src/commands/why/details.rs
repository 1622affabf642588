//! The details of an object below its diagnosis: conditions, decisions, events and the scheduler's scores.

use super::route;
use crate::client::{Api, ApiClient, ApiRequest, Resource};
use crate::{event_table, out, page};
use serde_json::{Map, Value};
use steersman_projects::hiding::KnownSecrets;

/// Maximum events to show, the latest ones.
const MAX_EVENTS: usize = 10;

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

    /// Returns the decisions about an object; null from Kubernetes, which records none.
    async fn explained(self, path: &str) -> Value {
        self.recorder
            .json(ApiRequest::get(format!("{path}/explain")).query("at", self.revision).hide_secrets(true))
            .await
            .unwrap_or_default()
    }
}

/// Returns the placement and the events of a pod. The table of nodes is shown on request, or if none fits.
pub(super) async fn explain_pod(api: &Api, pod: &Value, has_scores: bool, now: ReadPoint<'_>) -> String {
    let [namespace, name] = ["namespace", "name"].map(|field| pod["metadata"][field].as_str().unwrap_or_default());
    let mut explained = now.explained(&format!("/api/v1/namespaces/{namespace}/pods/{name}")).await;
    if explained.is_null() {
        explained = serde_json::json!({"phase": pod["status"]["phase"]});
    }
    let has_scores = has_scores || pod["spec"]["nodeName"].is_null();
    let text = explanation(name, &explained, has_scores, now.now) + &recent_events(api, pod, now).await;
    hidden(api, pod, &text, now).await
}

/// Returns the details of an object without passwords, which Events and conditions may quote from a probe or a log.
async fn hidden(api: &Api, object: &Value, text: &str, now: ReadPoint<'_>) -> String {
    let mut known = KnownSecrets::default();
    known.add_object(object.clone());
    match object["metadata"]["namespace"].as_str() {
        Some(namespace) => known.into_filter(api, namespace, now.revision).await.text(text),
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
    if let Some(others) = expected_instead(&set["spec"], ordinal) {
        return Ok(Some(format!("pod/{pod}: does not exist\n  statefulset/{name} {others}\n")));
    }
    let explained = now.explained(&path).await;
    let decisions = section("Decisions", &history(&explained, now.now));
    Ok(Some(format!("pod/{pod}: does not exist yet\n  statefulset/{name} will create it\n{decisions}")))
}

/// Returns the pods that a StatefulSet creates instead of this ordinal, or `None` if it includes
/// the ordinal.
fn expected_instead(spec: &Value, ordinal: i64) -> Option<String> {
    let first = spec["ordinals"]["start"].as_i64().unwrap_or(0);
    let replicas = spec["replicas"].as_i64().unwrap_or(1);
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
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let mut text = format!("{}\n", resource.object_ref(name));
    if let Some(conditions) = page::condition_table(object, now.now) {
        text.push_str(&section("Conditions", &conditions));
    }
    let kind = object["kind"].as_str().unwrap_or_default();
    if matches!(kind, "Ingress" | "HTTPRoute" | "GRPCRoute" | "TLSRoute") && now.revision.is_empty() {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default();
        text.push_str(&route::explain_object(api, kind, namespace, name).await?);
    }
    let path = resource.path(object["metadata"]["namespace"].as_str(), Some(name));
    let decisions = history(&now.explained(&path).await, now.now);
    if decisions.len() > 1 {
        text.push_str(&section("Decisions", &decisions));
    }
    text.push_str(&recent_events(api, object, now).await);
    Ok(hidden(api, object, &text, now).await)
}

/// Formats the server's explanation of a pod.
fn explanation(name: &str, explained: &Value, has_scores: bool, now: i64) -> String {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut page = format!("pod/{name}: {}\n", explained["phase"].as_str().unwrap_or("Unknown"));
    if explained["summary"].as_str().is_some_and(|summary| !summary.is_empty()) {
        page.push_str(&format!("  {}\n", text(&explained["summary"])));
    }
    let list = |field: &str| explained[field].as_array().map_or(&[][..], Vec::as_slice);
    if !list("waitingFor").is_empty() {
        page.push_str("Waits for:\n");
        for item in list("waitingFor") {
            let item = item.as_str().map_or_else(|| item.to_string(), str::to_owned);
            page.push_str(&format!("  - {item}\n"));
        }
    }
    if has_scores && !list("nodes").is_empty() {
        page.push_str(&section("Nodes", &nodes(list("nodes"))));
        for (score, measures) in explained["scores"].as_object().into_iter().flatten() {
            page.push_str(&format!("  {score}: {}\n", text(measures)));
        }
    }
    let decisions = history(explained, now);
    if decisions.len() > 1 {
        page.push_str(&section("History", &decisions));
    }
    page
}

/// Returns the decisions with their reasons, header first.
fn history(explained: &Value, now: i64) -> Vec<Vec<String>> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut lines = vec![["AGE", "WHAT", "WHY"].map(str::to_owned).to_vec()];
    for step in explained["history"].as_array().into_iter().flatten() {
        lines.push(vec![out::age(&step["time"], now), text(&step["what"]), text(&step["why"])]);
    }
    lines
}

/// Returns the nodes with filter results and scores, the best first.
fn nodes(nodes: &[Value]) -> Vec<Vec<String>> {
    let mut nodes: Vec<_> = nodes.iter().collect();
    nodes.sort_by_key(|node| {
        (node["feasible"] != true, std::cmp::Reverse(node["total"].as_i64().unwrap_or(0)), node["node"].to_string())
    });
    let empty = Map::new();
    let scores = |node: &'_ Value| node["scores"].as_object().unwrap_or(&empty).clone();
    let mut names: Vec<String> =
        nodes.iter().flat_map(|node| scores(node).keys().cloned().collect::<Vec<_>>()).collect();
    names.sort_unstable();
    names.dedup();
    let mut head = vec!["NODE".to_owned(), "FITS".to_owned()];
    head.extend(names.iter().map(|name| name.to_uppercase()));
    head.extend(["TOTAL".to_owned(), "REASON".to_owned()]);
    let mut lines = vec![head];
    for node in nodes {
        let shown = |value: &Value| match value {
            Value::Null => "-".to_owned(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let fits = if node["feasible"] == true { "yes" } else { "no" };
        let mut line = vec![shown(&node["node"]), fits.to_owned()];
        line.extend(names.iter().map(|name| shown(&node["scores"][name])));
        line.extend([shown(&node["total"]), node["reason"].as_str().unwrap_or_default().to_owned()]);
        lines.push(line);
    }
    lines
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
        assert_eq!(explanation("p", &explained, true, 9), want);
        assert_eq!(explanation("p", &json!({}), true, 9), "pod/p: Unknown\n");
    }

    #[test]
    fn a_stateful_set_expects_only_its_ordinals() {
        let spec = json!({"replicas": 2, "ordinals": {"start": 3}});
        assert_eq!((expected_instead(&spec, 3), expected_instead(&spec, 4)), (None, None));
        assert_eq!(expected_instead(&spec, 5).as_deref(), Some("creates only ordinals 3 to 4"));
        assert_eq!(expected_instead(&json!({"replicas": 0}), 0).as_deref(), Some("has no replicas"));
    }
}

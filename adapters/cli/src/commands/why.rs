//! `steer why`: explains the state of an object. For pods the server records every decision. For
//! other kinds it shows conditions, events and the pods that are not ready.

mod connection;
mod route;

use crate::client::{self, Api, ApiRequest, Discovery, Resource, TargetFlags, has_status};
use crate::commands::past::PointInTime;
use crate::commands::{describe, events, logs};
use crate::out;
use clap::Args;
use connection::ConnectionFlags;
pub use route::print_addresses;
use serde_json::{Map, Value};
use steersman_domain::{Key, Kind};

/// Maximum pods explained below another object; more would scroll the object off the screen.
const MAX_PODS: usize = 5;
/// Maximum events to show, the latest ones.
const MAX_EVENTS: usize = 10;

/// The arguments of `why`.
#[derive(Debug, Args)]
pub struct Why {
    /// TYPE/NAME, TYPE NAME, or a URL that an Ingress or a route serves
    #[arg(required = true, value_name = "RESOURCE", num_args = 1..=2)]
    what: Vec<String>,
    /// Show the state at a revision, at a time (2006-01-02T15:04:05Z) or some time ago (10m)
    #[arg(long, value_name = "WHEN")]
    at: Option<PointInTime>,
    #[command(flatten)]
    connection: ConnectionFlags,
    #[command(flatten)]
    target: TargetFlags,
}

/// A time and its revision; an empty revision means now.
#[derive(Clone, Copy)]
struct ReadPoint<'a> {
    now: i64,
    revision: &'a str,
}

impl ReadPoint<'_> {
    fn get(self, path: &str) -> ApiRequest {
        ApiRequest::get(path.to_owned()).at(self.revision)
    }

    fn explain(self, path: &str) -> ApiRequest {
        ApiRequest::get(format!("{path}/explain")).query("at", self.revision)
    }
}

/// Runs `why`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(args: Why) -> anyhow::Result<()> {
    let api = Api::new(&args.target.client)?;
    if let [url] = &args.what[..]
        && url.contains("://")
    {
        anyhow::ensure!(args.at.is_none() && !args.connection.is_set(), "a URL takes neither --at nor --to");
        return route::explain_url(&api, url).await;
    }
    let namespace = args.target.namespace(&api.namespace);
    let discovery = Discovery::load(&api).await?;
    let (resource, name) = client::resolve_one(&args.what, &discovery)?;
    let path = resource.path(Some(&namespace), Some(&name));
    let revision = match &args.at {
        Some(at) => at.revision(&api).await?,
        None => String::new(),
    };
    let pod = resource.is("", "Pod").then(|| Key::new(Kind::Pod, &namespace, &name));
    if let Some(connection) = args.connection.connection(pod, &discovery)? {
        return args.connection.explain(&api, &connection, &revision).await;
    }
    let now = ReadPoint { now: out::now(), revision: &revision };
    if resource.is("", "Pod") {
        return match explain_pod(&api, &path, &name, now).await {
            Err(error) if has_status(&error, 404) => {
                out::print_escaped(&explain_missing_pod(&api, &namespace, &name, now).await?.ok_or(error)?)
            }
            result => out::print_escaped(&result?),
        };
    }
    let object = api.json(now.get(&path)).await?;
    let explained = api.json(now.explain(&path)).await?;
    out::print_escaped(&explain_object(&api, &resource, &object, &explained, now).await?)?;
    // A service that also selects by names has already reported its number of endpoints.
    if !object["metadata"]["annotations"][steersman_kubernetes::k4s::POD_NAMES].is_null() {
        return Ok(());
    }
    let Ok(selector) = logs::selector_of(&resource, &object) else { return Ok(()) };
    let pods_path = format!("/api/v1/namespaces/{namespace}/pods");
    let pods = api.list(&now.get(&pods_path).query("labelSelector", selector)).await?;
    let unready: Vec<_> = pods.iter().filter(|pod| !is_ready(pod)).collect();
    out::println(match (pods.len(), unready.len()) {
        (0, _) => "It has no pods.".to_owned(),
        (all, 0) => format!("All of its {all} pods are ready."),
        (all, unready) => format!("{unready} of its {all} pods are not ready:"),
    })?;
    for item in unready.iter().take(MAX_PODS) {
        let name = item["metadata"]["name"].as_str().unwrap_or_default();
        match explain_pod(&api, &format!("{pods_path}/{name}"), name, now).await {
            Ok(text) => out::print_escaped(&format!("\n{text}"))?,
            // The pod was deleted meanwhile and no longer matters.
            Err(error) if has_status(&error, 404) => {}
            Err(error) => return Err(error),
        }
    }
    if unready.len() > MAX_PODS {
        out::println(format!("\n… and {} more", unready.len() - MAX_PODS))?;
    }
    Ok(())
}

async fn explain_pod(api: &Api, path: &str, name: &str, now: ReadPoint<'_>) -> anyhow::Result<String> {
    let object = api.json(now.get(path)).await?;
    let explained = api.json(now.explain(path)).await?;
    let mut page = explanation(name, &explained, now.now);
    let waiting = waiting_containers(&object);
    if !waiting.is_empty() {
        page.push_str("Waiting containers:\n");
        waiting.iter().for_each(|line| page.push_str(&format!("  - {line}\n")));
    }
    page.push_str(&recent_events(api, &object, now).await?);
    Ok(page)
}

/// Explains why a pod of a StatefulSet does not exist, from the specification of the set. Returns
/// `None` if no set creates pods with this name.
async fn explain_missing_pod(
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
    let explained = api.json(now.explain(&path)).await?;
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
        end => Some(format!("creates those from {first} to {}", end - 1)),
    }
}

/// Returns the latest events of an object below a title; empty if there are none.
async fn recent_events(api: &Api, object: &Value, now: ReadPoint<'_>) -> anyhow::Result<String> {
    let events = events::for_object(api, object, now.revision).await?;
    let latest = &events[events.len().saturating_sub(MAX_EVENTS)..];
    Ok(if latest.is_empty() { String::new() } else { section("Events", &events::short_table(latest, now.now)) })
}

/// Returns the reasons why containers of a pod do not run, from its status.
fn waiting_containers(pod: &Value) -> Vec<String> {
    let lists = ["initContainerStatuses", "containerStatuses"];
    let statuses = lists.iter().flat_map(|list| pod["status"][list].as_array().into_iter().flatten());
    let line = |status: &Value| {
        let waiting = &status["state"]["waiting"];
        let reason = waiting["reason"].as_str()?;
        let message = waiting["message"].as_str().map(|m| format!(": {m}")).unwrap_or_default();
        Some(format!("{}: {reason}{message}", status["name"].as_str().unwrap_or_default()))
    };
    statuses.filter_map(line).collect()
}

async fn explain_object(
    api: &Api,
    resource: &Resource,
    object: &Value,
    explained: &Value,
    now: ReadPoint<'_>,
) -> anyhow::Result<String> {
    let name = object["metadata"]["name"].as_str().unwrap_or_default();
    let mut text = format!("{}\n", resource.object_ref(name));
    if let Some(conditions) = object["status"]["conditions"].as_array().filter(|list| !list.is_empty()) {
        text.push_str(&section("Conditions", &describe::condition_table(conditions, now.now)));
    }
    let kind = object["kind"].as_str().unwrap_or_default();
    if matches!(kind, "Ingress" | "HTTPRoute" | "GRPCRoute" | "TLSRoute") && now.revision.is_empty() {
        let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default();
        text.push_str(&route::explain_object(api, kind, namespace, name).await?);
    }
    let decisions = history(explained, now.now);
    if decisions.len() > 1 {
        text.push_str(&section("Decisions", &decisions));
    }
    text.push_str(&recent_events(api, object, now).await?);
    Ok(text)
}

fn is_ready(pod: &Value) -> bool {
    let conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    pod["status"]["phase"] == "Succeeded"
        || conditions.into_iter().any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// Formats the server's explanation of a pod.
fn explanation(name: &str, explained: &Value, now: i64) -> String {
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
    if !list("nodes").is_empty() {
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
        assert_eq!(explanation("p", &explained, 9), want);
        assert_eq!(explanation("p", &json!({}), 9), "pod/p: Unknown\n");
    }

    #[test]
    fn a_stateful_set_expects_only_its_ordinals() {
        let spec = json!({"replicas": 2, "ordinals": {"start": 3}});
        assert_eq!((expected_instead(&spec, 3), expected_instead(&spec, 4)), (None, None));
        assert_eq!(expected_instead(&spec, 5).as_deref(), Some("creates those from 3 to 4"));
        assert_eq!(expected_instead(&json!({"replicas": 0}), 0).as_deref(), Some("has no replicas"));
    }

    #[test]
    fn waiting_containers_are_shown_with_their_reason() {
        let pod = json!({"status": {"containerStatuses": [
            {"name": "a", "state": {"running": {}}},
            {"name": "b", "state": {"waiting": {"reason": "CrashLoopBackOff", "message": "back-off 10s"}}}]}});
        assert_eq!(waiting_containers(&pod), ["b: CrashLoopBackOff: back-off 10s"]);
    }

    #[test]
    fn readiness_is_a_condition() {
        let pod = |phase: &str, ready: &str| json!({"status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}]}});
        assert!(is_ready(&pod("Running", "True")) && is_ready(&pod("Succeeded", "False")));
        assert!(!is_ready(&pod("Running", "False")) && !is_ready(&json!({})));
    }
}

//! `steer diff`: shows the differences between two points in time, for all or some objects.

use super::Point;
use super::history::Output;
use crate::client::{self, Api, ApiRequest, Discovery, Target, TargetFlags, has_status};
use crate::out::{self, Colour};
use crate::point_in_time::PointInTime;
use clap::Args;
use serde::Deserialize;
use steersman_domain::views::decode;
use steersman_projects::changes::{Change, ObjectName};

/// Maximum length of a value unless the output is `wide`.
const MAX_VALUE_CHARS: usize = 80;
/// Resource types that change constantly and carry no user intent. They are only shown on request.
const NOISE: [&str; 2] = ["events", "leases.coordination.k8s.io"];

/// The arguments of `diff`.
#[derive(Debug, Args)]
pub struct Diff {
    /// TYPE, TYPE NAME…, TYPE,TYPE or TYPE/NAME…. Default: all objects
    #[arg(value_name = "RESOURCE")]
    what: Vec<String>,
    /// Point to compare from: a revision, a timestamp (2006-01-02T15:04:05Z) or a duration ago (10m)
    #[arg(long, value_name = "REVISION|TIME")]
    at: PointInTime,
    /// Point to compare to, in the same format. Default: now
    #[arg(long, value_name = "REVISION|TIME")]
    to: Option<PointInTime>,
    /// The default is all namespaces or, for named objects, the namespace of the kubeconfig.
    #[command(flatten)]
    target: TargetFlags,
    /// Output format
    #[arg(short, long, value_enum)]
    output: Option<Output>,
    /// Ask a Steersman server to redact Secret values in messages
    #[arg(long, hide = true)]
    hide_secrets: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Response {
    items: Vec<Change>,
    from: Point,
    to: Point,
    left_out: Vec<String>,
}

/// Runs `diff`.
///
/// # Errors
/// When the server rejects the request, or the arguments select nothing.
pub async fn run(diff: Diff) -> anyhow::Result<()> {
    let api = Api::with_history(&diff.target.client).await?;
    let targets = match diff.what.is_empty() {
        true => Vec::new(),
        false => client::resolve(&diff.what, &Discovery::load(&api).await?)?,
    };
    let mut call = ApiRequest::get("/apis/steersman.io/v1/changes").query("from", diff.at.to_query());
    call = call
        .query("to", diff.to.as_ref().map(PointInTime::to_query).unwrap_or_default())
        .hide_secrets(diff.hide_secrets);
    call = targets.iter().fold(call, |call, target| call.query("resource", target.resource.qualified()));
    let is_named = targets.iter().any(|target| !target.names.is_empty() && target.resource.namespaced);
    let namespace = if is_named { Some(diff.target.namespace(&api.namespace)) } else { diff.target.namespace.clone() };
    let may_narrow = namespace.is_none() && targets.iter().all(|target| target.resource.namespaced);
    let mut response = match api.json(call.clone().query("namespace", namespace.unwrap_or_default())).await {
        Err(error) if may_narrow && has_status(&error, 403) => {
            let response = api.json(call.query("namespace", api.namespace.as_str())).await?;
            let namespace = &api.namespace;
            out::eprintln(format!("note: you may not list all namespaces, so only the namespace {namespace} is shown"));
            response
        }
        response => response?,
    };
    // The response is filtered as JSON, so that `-o json` keeps the fields that this client does not know.
    if let Some(items) = response["items"].as_array_mut() {
        items.retain(|item| is_selected(&decode(item), &targets));
    }
    match diff.output {
        Some(Output::Json) => return out::print(format!("{response:#}\n")),
        Some(Output::Yaml) => return out::print(&out::yaml(&response)?),
        Some(Output::Wide) | None => {}
    }
    let Response { items, from, to, left_out } = decode(&response);
    let max = if diff.output.is_some() { usize::MAX } else { MAX_VALUE_CHARS };
    items.iter().try_for_each(|item| out::print_escaped(&block(item, max, out::coloured())))?;
    let count =
        if items.len() == 1 { "1 object differs".to_owned() } else { format!("{} objects differ", items.len()) };
    out::eprintln(format!("{count} between {from} and {to}."));
    if !left_out.is_empty() {
        out::eprintln(format!(
            "You are not allowed to list these resources, so they were omitted: {}.",
            left_out.join(", ")
        ));
    }
    Ok(())
}

fn is_selected(item: &Change, targets: &[Target]) -> bool {
    if targets.is_empty() {
        return !NOISE.contains(&item.resource.as_str());
    }
    let mut targets = targets.iter().filter(|target| target.resource.qualified() == item.resource);
    targets.any(|target| target.names.is_empty() || target.names.contains(&item.object.name))
}

/// Formats an object with its differences: `+` added, `-` removed, `~` changed.
fn block(item: &Change, max: usize, colour: bool) -> String {
    let (sign, shade) = match item.kind.as_str() {
        "ADDED" => ("+", Colour::Green),
        "DELETED" => ("-", Colour::Red),
        _ => ("~", Colour::Yellow),
    };
    let ObjectName { namespace, name } = &item.object;
    let location = if namespace.is_empty() { String::new() } else { format!(" in {namespace}") };
    let by = if item.by.is_empty() { String::new() } else { format!(", by {}", item.by) };
    let sign = if colour { shade.paint(sign) } else { sign.to_owned() };
    let mut block = format!("{sign} {}/{name}{location} (revision {}{by})\n", item.resource, item.resource_version);
    for difference in &item.differences {
        block.push_str(&format!("    {}\n", difference.format(max)));
    }
    block
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn objects_are_shown_with_their_differences() {
        let item = json!({"type": "MODIFIED", "resource": "deployments.apps", "resourceVersion": "9", "by": "me",
            "object": {"namespace": "shop", "name": "web"}, "differences": [{"path": "spec.replicas", "from": 2, "to": 3}]});
        let expected = "~ deployments.apps/web in shop (revision 9, by me)\n    spec.replicas: 2 -> 3\n";
        assert_eq!(block(&decode(&item), MAX_VALUE_CHARS, false), expected);
        let gone = json!({"type": "DELETED", "resource": "nodes", "resourceVersion": "9", "object": {"name": "n"}});
        assert_eq!(block(&decode(&gone), MAX_VALUE_CHARS, false), "- nodes/n (revision 9)\n");
        assert!(is_selected(&decode(&item), &[]) && !is_selected(&decode(&json!({"resource": "events"})), &[]));
    }
}

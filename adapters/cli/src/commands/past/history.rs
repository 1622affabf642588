//! `steer history`: shows the changes of an object with their times and authors.

use super::Point;
use crate::client::{self, Api, ApiRequest, Discovery, TargetFlags};
use crate::out;
use clap::{Args, ValueEnum};
use serde::Deserialize;
use steersman_domain::views::{decode, if_valid};
use steersman_projects::changes::Change;

/// The arguments of `history`.
#[derive(Debug, Args)]
pub struct History {
    /// TYPE/NAME or TYPE NAME
    #[arg(required = true, value_name = "RESOURCE", num_args = 1..=2)]
    what: Vec<String>,
    #[command(flatten)]
    target: TargetFlags,
    /// Number of changes to show, newest first
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Output format
    #[arg(short, long, value_enum)]
    output: Option<Output>,
    /// Ask a Steersman server to redact Secret values in messages
    #[arg(long, hide = true)]
    hide_secrets: bool,
}

/// Output formats of a history or a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// All fields with their full values
    Wide,
    Yaml,
    Json,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Response {
    items: Vec<Change>,
    since: Point,
    metadata: ListMetadata,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ListMetadata {
    #[serde(deserialize_with = "if_valid")]
    remaining_item_count: Option<u64>,
}

/// Runs `history`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(history: History) -> anyhow::Result<()> {
    let api = Api::with_history(&history.target.client).await?;
    let namespace = history.target.namespace(&api.namespace);
    let (resource, name) = client::resolve_one(&history.what, &Discovery::load(&api).await?)?;
    let path = resource.path(Some(&namespace), Some(&name));
    let request = ApiRequest::get(format!("{path}/history")).query("limit", history.limit.to_string());
    let response = api.json(request.hide_secrets(history.hide_secrets)).await?;
    match history.output {
        Some(Output::Json) => return out::print(format!("{response:#}\n")),
        Some(Output::Yaml) => return out::print(&out::yaml(&response)?),
        Some(Output::Wide) | None => {}
    }
    let Response { items, since, metadata } = decode(&response);
    if items.is_empty() {
        return out::println(format!(
            "{} has not changed since {since}; older changes are no longer kept",
            resource.object_ref(&name)
        ));
    }
    out::print_escaped(&out::columns(&lines(&items, history.output == Some(Output::Wide)), false))?;
    match metadata.remaining_item_count.unwrap_or(0) {
        0 if since.resource_version == "0" => {}
        0 => out::eprintln(format!("Changes before {since} are no longer kept.")),
        more => out::eprintln(format!("{more} older changes are not shown: use --limit to see them.")),
    }
    Ok(())
}

/// Returns changes as lines of cells, header first.
fn lines(items: &[Change], wide: bool) -> Vec<Vec<String>> {
    let mut lines = vec![["REVISION", "TIME", "BY", "WHAT"].map(str::to_owned).to_vec()];
    for item in items {
        let by = if item.by.is_empty() { "<unknown>" } else { &item.by };
        let mut cells = vec![item.resource_version.clone(), item.time.clone(), by.to_owned()];
        for description in if wide { item.details() } else { vec![item.summary()] } {
            cells.push(description);
            // Further fields of the same change follow on their own lines.
            lines.push(std::mem::replace(&mut cells, vec![String::new(); 3]));
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn changes_are_shown_in_a_line_or_field_by_field() {
        let field = |path: &str| json!({"path": path, "from": 1, "to": 2});
        let items = [
            json!({"type": "ADDED", "resourceVersion": "7", "time": "T", "by": "me"}),
            json!({"type": "MODIFIED", "resourceVersion": "8", "time": "T", "by": "",
                "differences": [field("metadata.d"), field("a"), field("b"), field("c")]}),
        ]
        .map(|item| decode::<Change>(&item));
        let short = out::columns(&lines(&items, false), false);
        let expected = "REVISION   TIME   BY          WHAT\n7          T      me          created\n\
            8          T      <unknown>   a: 1 -> 2, b: 1 -> 2, c: 1 -> 2, 1 more\n";
        assert_eq!(short, expected);
        let wide = lines(&items, true);
        assert_eq!((wide.len(), wide[5].join("|")), (6, "|||c: 1 -> 2".to_owned()));
    }
}

//! `steer events`: lists events, the latest last. Also returns the events of one object for
//! `describe` and `why`.

use crate::client::{self, Api, ApiRequest, Discovery, Scope, ScopeFlags};
use crate::event_table::{table, type_of};
use crate::out;
use clap::Args;
use serde_json::Value;
use steersman_projects::{lists, typed};

/// The arguments of `events`.
#[derive(Debug, Args)]
pub struct Events {
    #[command(flatten)]
    scope: ScopeFlags,
    /// Show only events for this object, given as TYPE/NAME
    #[arg(long = "for", value_name = "TYPE/NAME")]
    object: Option<String>,
    /// Show only events of these types
    #[arg(long, value_name = "TYPE", value_delimiter = ',', value_parser = ["Normal", "Warning"], ignore_case = true)]
    types: Vec<String>,
    /// Stream new events as they happen
    #[arg(short, long)]
    watch: bool,
    /// Omit the header line
    #[arg(long)]
    no_headers: bool,
}

impl Events {
    /// Returns true if `--types` selects the event.
    fn is_wanted(&self, event: &Value) -> bool {
        self.types.is_empty() || self.types.iter().any(|kind| type_of(event).eq_ignore_ascii_case(kind))
    }
}

/// Runs `events`.
///
/// # Errors
/// When the server rejects the request.
pub async fn run(events: Events) -> anyhow::Result<()> {
    let api = Api::new(&events.scope.target.client)?;
    let scope = events.scope.scope(&api.namespace);
    let mut fields = String::new();
    if let Some(object) = &events.object {
        let (resource, name) = client::resolve_one(std::slice::from_ref(object), &Discovery::load(&api).await?)?;
        fields = format!("involvedObject.kind={},involvedObject.name={name}", resource.kind);
    }
    let path = match scope.namespace() {
        Some(namespace) => format!("/api/v1/namespaces/{namespace}/events"),
        None => "/api/v1/events".to_owned(),
    };
    let call = ApiRequest::get(path).query("fieldSelector", fields);
    let chunks = api.chunks(&call).await?;
    let revision = typed::resource_version(&chunks[0]).to_owned();
    let mut list: Vec<Value> = chunks.iter().flat_map(lists::items).collect();
    list.retain(|event| events.is_wanted(event));
    let all = scope == Scope::All;
    if list.is_empty() && !events.watch {
        crate::out::eprintln(format!(
            "No events found{}.",
            scope.namespace().map(|name| format!(" in {name} namespace")).unwrap_or_default()
        ));
        return Ok(());
    }
    let lines = table(&mut list, out::now(), all);
    let text = out::columns(&lines, out::coloured());
    text.lines().skip(usize::from(events.no_headers)).try_for_each(out::println)?;
    if !events.watch {
        return Ok(());
    }
    let widths = out::widths(&lines, &[]);
    let mut watch = api.watch(call, &revision);
    loop {
        let (kind, event) = watch.next().await?;
        if kind != "DELETED" && events.is_wanted(&event) {
            let lines = table(&mut [event], out::now(), all);
            let text = out::columns_at_least(&lines, &widths, out::coloured());
            text.lines().skip(1).try_for_each(out::println)?;
        }
    }
}

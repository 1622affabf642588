//! `steer get`: prints objects as tables, YAML, JSON or names, once or as they change.

use crate::client::{self, ACCEPT_TABLE, Api, ApiRequest, Discovery, Scope, ScopeFlags, Select, Target, has_status};
use crate::out;
use crate::point_in_time::PointInTime;
use crate::table::{Style, Table};
use anyhow::bail;
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use steersman_projects::{lists, typed};

/// The arguments of `get`.
#[derive(Debug, Args)]
pub struct Get {
    /// TYPE, TYPE NAME…, TYPE,TYPE, TYPE/NAME… or `all`
    #[arg(required = true, value_name = "RESOURCE")]
    what: Vec<String>,
    #[command(flatten)]
    scope: ScopeFlags,
    #[command(flatten)]
    select: Select,
    /// Output format
    #[arg(short, long, value_enum)]
    output: Option<Output>,
    /// Watch for changes and print them
    #[arg(short, long)]
    watch: bool,
    /// Show the state as of a revision, a timestamp (2006-01-02T15:04:05Z) or a duration ago (10m)
    #[arg(long, value_name = "REVISION|TIME", conflicts_with = "watch")]
    at: Option<PointInTime>,
    /// Omit the header line
    #[arg(long)]
    no_headers: bool,
    /// Add a column with all labels
    #[arg(long)]
    show_labels: bool,
    /// Add a column for each of these labels
    #[arg(short = 'L', long, value_name = "LABEL", value_delimiter = ',')]
    label_columns: Vec<String>,
    /// Do not treat missing objects as an error
    #[arg(long)]
    ignore_not_found: bool,
    /// Ask a Steersman server to redact Secret values in messages
    #[arg(long, hide = true, conflicts_with = "watch")]
    hide_secrets: bool,
}

/// Output formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// A table with all columns
    Wide,
    Yaml,
    Json,
    /// TYPE/NAME
    Name,
}

struct Getter<'a> {
    get: &'a Get,
    api: &'a Api,
    scope: Scope,
    /// The revision to read; empty means now.
    at: String,
}

/// Runs `get`.
///
/// # Errors
/// When the server rejects the request, or the arguments select nothing.
pub async fn run(get: Get) -> anyhow::Result<()> {
    let flags = &get.scope.target.client;
    let api = if get.at.is_some() { Api::with_history(flags).await? } else { Api::new(flags)? };
    let targets = client::resolve(&get.what, &Discovery::load(&api).await?)?;
    if targets.iter().any(|target| !target.names.is_empty()) && (get.scope.all_namespaces || !get.select.is_empty()) {
        bail!("a selector or --all-namespaces cannot be combined with a name");
    }
    let at = match &get.at {
        Some(at) => at.revision(&api).await?,
        None => String::new(),
    };
    let run = Getter { get: &get, api: &api, scope: get.scope.scope(&api.namespace), at };
    match get.output {
        None | Some(Output::Wide) => run.tables(&targets).await,
        Some(Output::Name) => run.names(&targets).await,
        Some(Output::Yaml | Output::Json) => run.objects(&targets).await,
    }
}

impl Getter<'_> {
    fn collection(&self, target: &Target) -> ApiRequest {
        self.get.select.apply(self.request(target, None))
    }

    fn single(&self, target: &Target, name: &str) -> ApiRequest {
        self.request(target, Some(name))
    }

    fn request(&self, target: &Target, name: Option<&str>) -> ApiRequest {
        let path = target.resource.path(self.scope.namespace(), name);
        ApiRequest::get(path).at(&self.at).hide_secrets(self.get.hide_secrets)
    }

    /// Returns the server's responses for a target: the chunks of a list, or one response per name.
    async fn fetch(&self, target: &Target, accept: &'static str) -> anyhow::Result<Vec<Value>> {
        if target.names.is_empty() {
            return Ok(self.api.chunks(&self.collection(target).accept(accept)).await?);
        }
        let mut responses = Vec::new();
        for name in &target.names {
            match self.api.json(self.single(target, name).accept(accept)).await {
                Ok(response) => responses.push(response),
                Err(error) if self.get.ignore_not_found && has_status(&error, 404) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(responses)
    }

    async fn tables(&self, targets: &[Target]) -> anyhow::Result<()> {
        let colour = out::coloured();
        let mut printed = 0;
        for target in targets {
            let responses = self.fetch(target, ACCEPT_TABLE).await?;
            let mut table = Table::default();
            responses.iter().for_each(|response| table.add(response, out::now()));
            if table.is_empty() && !self.get.watch {
                continue;
            }
            let style = self.style(target, targets.len() > 1);
            let mut lines = if self.get.no_headers { Vec::new() } else { vec![table.head(&style)] };
            lines.extend(table.lines(&style));
            if printed > 0 {
                out::println("")?;
            }
            // Without a header line, the first row would be coloured as one.
            let colour = colour && !self.get.no_headers;
            if !table.is_empty() {
                out::print_escaped(&out::columns(&lines, colour))?;
            }
            printed += 1;
            if self.get.watch {
                let widths = out::widths(&lines, &[]);
                let revision = responses.last().and_then(revision_of).unwrap_or_default();
                let print = |event: &Value, first: bool| {
                    let mut table = Table::default();
                    table.add(event, out::now());
                    let mut lines = vec![table.head(&style)];
                    lines.extend(table.lines(&style));
                    let text = out::columns_at_least(&lines, &widths, colour);
                    let skip = if first && lines.len() > 1 && !self.get.no_headers { 0 } else { 1 };
                    text.lines().skip(skip).try_for_each(out::println)
                };
                return self.watch(targets, ACCEPT_TABLE, &revision, table.is_empty(), print).await;
            }
        }
        self.report_empty(printed, targets);
        Ok(())
    }

    fn style(&self, target: &Target, several: bool) -> Style {
        Style {
            wide: self.get.output == Some(Output::Wide),
            namespace: self.scope == Scope::All && target.resource.namespaced,
            labels: self.get.show_labels,
            label_columns: self.get.label_columns.clone(),
            prefix: if several { target.resource.object_ref("") } else { String::new() },
        }
    }

    fn report_empty(&self, printed: usize, targets: &[Target]) {
        if printed > 0 || self.get.ignore_not_found {
            return;
        }
        match self.scope.namespace() {
            Some(namespace) if targets.iter().any(|target| target.resource.namespaced) => {
                crate::out::eprintln(format!("No resources found in {namespace} namespace."));
            }
            _ => crate::out::eprintln("No resources found"),
        }
    }

    async fn names(&self, targets: &[Target]) -> anyhow::Result<()> {
        let named =
            |target: &Target, object: &Value| out::println(target.resource.object_ref(&typed::metadata(object).name));
        let mut revision = String::new();
        for target in targets {
            for response in self.fetch(target, "application/json").await? {
                revision = revision_of(&response).unwrap_or_default();
                objects_of(target, &response).iter().try_for_each(|object| named(target, object))?;
            }
        }
        if !self.get.watch {
            return Ok(());
        }
        self.watch(targets, "application/json", &revision, false, |object, _| named(&targets[0], object)).await
    }

    /// Prints lists as one, chunk by chunk, since a large list does not fit in memory.
    async fn list(&self, targets: &[Target]) -> anyhow::Result<()> {
        let is_json = self.get.output == Some(Output::Json);
        let mut writer = ListWriter { is_json, items: 0 };
        for target in targets {
            let mut chunks = self.api.in_chunks(self.collection(target).accept("application/json"));
            while let Some(chunk) = chunks.next().await? {
                out::print(&writer.append(lists::items(&chunk))?)?;
            }
        }
        out::print(writer.end())
    }

    async fn objects(&self, targets: &[Target]) -> anyhow::Result<()> {
        if !self.get.watch && targets.iter().all(|target| target.names.is_empty()) {
            return self.list(targets).await;
        }
        let mut objects = Vec::new();
        let mut revision = String::new();
        for target in targets {
            for response in self.fetch(target, "application/json").await? {
                revision = revision_of(&response).unwrap_or_default();
                objects.extend(objects_of(target, &response));
            }
        }
        let single = matches!(targets, [Target { names, .. }] if names.len() == 1);
        if self.get.watch {
            objects.iter().try_for_each(|object| self.print(object))?;
            return self.watch(targets, "application/json", &revision, false, |object, _| self.print(object)).await;
        }
        match objects.as_slice() {
            [] if single => Ok(()),
            [object] if single => self.print(object),
            _ => self.print(&json!({
                "apiVersion": "v1", "kind": "List", "items": objects, "metadata": {"resourceVersion": ""}
            })),
        }
    }

    fn print(&self, object: &Value) -> anyhow::Result<()> {
        let mut object = object.clone();
        strip_managed_fields(&mut object);
        if self.get.output == Some(Output::Json) {
            out::print(format!("{object:#}\n"))
        } else if self.get.watch {
            out::print(format!("---\n{}", out::yaml(&object)?))
        } else {
            out::print(&out::yaml(&object)?)
        }
    }

    /// Prints every change of the only target until interrupted. `print` also receives whether it
    /// is the first call.
    async fn watch(
        &self,
        targets: &[Target],
        accept: &'static str,
        revision: &str,
        mut first: bool,
        print: impl Fn(&Value, bool) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let [target] = targets else { bail!("--watch needs exactly one type") };
        let call = match target.names.as_slice() {
            [] => self.collection(target),
            [name] => ApiRequest::get(target.resource.path(self.scope.namespace(), None))
                .query("fieldSelector", format!("metadata.name={name}")),
            _ => bail!("--watch accepts at most one name"),
        };
        let mut watch = self.api.watch(call.accept(accept), revision);
        loop {
            let (_, object) = watch.next().await?;
            print(&object, first)?;
            first = false;
        }
    }
}

/// A `List` that is written in pieces.
struct ListWriter {
    is_json: bool,
    /// Number of items so far.
    items: usize,
}

impl ListWriter {
    /// Returns the text of the next items.
    fn append(&mut self, items: Vec<Value>) -> anyhow::Result<String> {
        let mut text = String::new();
        for mut item in items {
            strip_managed_fields(&mut item);
            text.push_str(match (self.is_json, self.items) {
                (true, 0) => "{\n  \"apiVersion\": \"v1\",\n  \"items\": [\n",
                (false, 0) => "apiVersion: v1\nitems:\n",
                (true, _) => ",\n",
                (false, _) => "",
            });
            self.items += 1;
            if self.is_json {
                // JSON strings contain no raw line feeds.
                text.push_str(&format!("    {}", format!("{item:#}").replace('\n', "\n    ")));
            } else {
                text.push_str(&out::yaml(&json!([item]))?);
            }
        }
        Ok(text)
    }

    /// Returns the text after the last item.
    fn end(&self) -> String {
        let end = match (self.is_json, self.items) {
            (true, 0) => "{\n  \"apiVersion\": \"v1\",\n  \"items\": [],\n",
            (false, 0) => "apiVersion: v1\nitems: []\n",
            (true, _) => "\n  ],\n",
            (false, _) => "",
        };
        let rest = if self.is_json {
            "  \"kind\": \"List\",\n  \"metadata\": {\n    \"resourceVersion\": \"\"\n  }\n}\n"
        } else {
            "kind: List\nmetadata:\n  resourceVersion: \"\"\n"
        };
        format!("{end}{rest}")
    }
}

fn objects_of(target: &Target, response: &Value) -> Vec<Value> {
    if target.names.is_empty() { lists::items(response) } else { vec![response.clone()] }
}

/// Returns the revision to watch from: that of the list or of the single object.
fn revision_of(response: &Value) -> Option<String> {
    let first_row = &response["rows"][0]["object"];
    [response, first_row].into_iter().map(typed::resource_version).find(|text| !text.is_empty()).map(str::to_owned)
}

/// Removes fields that only machines read.
fn strip_managed_fields(object: &mut Value) {
    if let Some(items) = object.get_mut("items").and_then(Value::as_array_mut) {
        items.iter_mut().for_each(strip_managed_fields);
    }
    if let Some(metadata) = object.get_mut("metadata").and_then(Value::as_object_mut) {
        metadata.remove("managedFields");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunked_list_output_equals_unchunked_output() {
        let pod =
            |name: &str| json!({"kind": "Pod", "metadata": {"name": name, "labels": {}}, "spec": {"a": ["x\ny", []]}});
        for items in [vec![], vec![pod("a")], vec![pod("a"), pod("b"), pod("c")]] {
            let whole =
                json!({"apiVersion": "v1", "kind": "List", "items": items, "metadata": {"resourceVersion": ""}});
            for (is_json, expected) in [(true, format!("{whole:#}\n")), (false, out::yaml(&whole).expect("writable"))] {
                let mut list = ListWriter { is_json, items: 0 };
                let pieces: Vec<String> =
                    items.chunks(2).map(|chunk| list.append(chunk.to_vec()).expect("writable")).collect();
                assert_eq!(pieces.concat() + &list.end(), expected);
            }
        }
    }

    #[test]
    fn managed_fields_are_not_shown() {
        let mut list = json!({"items": [{"metadata": {"name": "a", "managedFields": [1]}}]});
        strip_managed_fields(&mut list);
        assert_eq!(list, json!({"items": [{"metadata": {"name": "a"}}]}));
    }

    #[test]
    fn the_revision_is_the_lists_or_the_objects() {
        let table =
            json!({"metadata": {"resourceVersion": ""}, "rows": [{"object": {"metadata": {"resourceVersion": "4"}}}]});
        assert_eq!(revision_of(&table).as_deref(), Some("4"));
        assert_eq!(revision_of(&json!({"metadata": {"resourceVersion": "9"}})).as_deref(), Some("9"));
        assert_eq!(revision_of(&json!({})), None);
    }
}

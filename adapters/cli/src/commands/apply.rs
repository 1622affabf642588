//! `steer apply`: brings the cluster to the state in the manifests, like kubectl's client-side
//! apply. An annotation keeps the last manifest, so that the next apply can detect removed fields.

mod dry_run;
mod placement;
pub(crate) mod project;
mod three_way;
mod watch;

use crate::client::{
    self, Api, ApiRequest, ClientFlags, Discovery, LAST_APPLIED, MERGE_PATCH, STRATEGIC_PATCH, TargetFlags,
};
use crate::commands::develop::{self, NodeImages};
use crate::commands::why::print_addresses;
use crate::follow::progress::workloads;
use crate::follow::{FollowOptions, Source, follow};
use crate::project::Project;
use crate::project::waiting::{Until, Wait};
use crate::sources::{ComposeFlags, Sources};
use crate::{files, out};
use anyhow::{Context as _, bail};
use clap::{Args, ValueEnum};
pub(crate) use dry_run::DryRun;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use steersman_kubernetes::k4s::{DocumentKind, kind_of};
use steersman_kubernetes::{Gvk, schema::schema};
pub(crate) use watch::watch;
pub use watch::watch_project;

/// Maximum attempts when another client creates or deletes the object meanwhile.
const MAX_ATTEMPTS: u32 = 5;
/// Maximum size of the annotation. Servers allow 256 KiB for all annotations of an object.
const MAX_LAST_APPLIED_BYTES: usize = 240 * 1024;
/// Time limit until a server serves the kinds of new definitions.
const DEFINITION_TIMEOUT: Duration = Duration::from_secs(5);
const DEFINITION_INTERVAL: Duration = Duration::from_millis(100);

/// The arguments of `apply`.
#[derive(Debug, Args)]
pub struct Apply {
    #[command(flatten)]
    files: ManifestArgs,
    #[command(flatten)]
    target: TargetFlags,
    #[command(flatten)]
    how: ApplyOptions,
    /// Wait until all workloads are ready (jobs: complete), show their progress, and print the URLs of Ingresses
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    /// Give up waiting after this time, such as `30s` or `2m`
    #[arg(long, requires = "wait", value_name = "SPAN", value_parser = steersman_domain::spans::read)]
    timeout: Option<Duration>,
    #[command(flatten)]
    compose: ComposeFlags,
    /// Keep running: sync, restart or rebuild services by their `develop` sections, and show their logs
    #[arg(long, conflicts_with_all = ["dry_run", "wait"], help_heading = "Compose")]
    watch: bool,
}

impl Apply {
    /// Returns the flags that select the cluster.
    pub fn client(&self) -> &ClientFlags {
        &self.target.client
    }
}

/// Options that control how objects are applied.
#[derive(Debug, Clone, Copy, Args)]
pub struct ApplyOptions {
    /// Only validate and show the result on the server; change nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Server policy for unknown fields
    #[arg(long, value_enum, default_value_t = Validate::Strict)]
    pub validate: Validate,
    /// True to print no line for each object.
    #[arg(skip)]
    is_quiet: bool,
}

impl ApplyOptions {
    /// The options of an apply without flags.
    pub const PLAIN: Self = ApplyOptions { dry_run: false, validate: Validate::Strict, is_quiet: false };
    pub(crate) const QUIET: Self = ApplyOptions { is_quiet: true, ..Self::PLAIN };

    /// Prints a result. A closed standard output must not stop an apply half way.
    fn print(self, line: &str) {
        if !self.is_quiet {
            let _closed = out::println(line);
        }
    }
}

/// Manifests to read.
#[derive(Debug, Clone, Default, Args)]
pub struct ManifestArgs {
    /// Manifest or Compose file, directory, or `-` for standard input; can be repeated
    #[arg(short, long = "filename", value_name = "FILE|DIR|-", required = true)]
    pub files: Vec<PathBuf>,
    /// Include subdirectories
    #[arg(short = 'R', long)]
    pub recursive: bool,
}

/// Server policy for unknown fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Validate {
    /// Reject the object
    Strict,
    /// Accept it with a warning
    Warn,
    /// Accept it silently
    Ignore,
}

impl Validate {
    fn as_str(self) -> &'static str {
        match self {
            Validate::Strict => "Strict",
            Validate::Warn => "Warn",
            Validate::Ignore => "Ignore",
        }
    }
}

/// Runs `apply` for all documents, even when one fails. `images` receives the results of builds.
///
/// # Errors
/// The error itself when there is one, else the number of errors, each already printed.
pub async fn run(apply: Apply, images: &dyn NodeImages) -> anyhow::Result<()> {
    let requested = apply.target.namespace.as_deref();
    let mut sources = Sources::read(&apply.files.files, apply.files.recursive, &apply.compose, requested)?;
    if let Some(compose) = &sources.compose {
        compose.note_devices();
    }
    let api = Arc::new(Api::new(&apply.target.client)?);
    let watcher = if apply.how.dry_run {
        develop::find_images(&mut sources, images).await;
        None
    } else {
        develop::prepare(&mut sources, images, apply.watch).await?
    };
    if let Some(compose) = &mut sources.compose {
        compose.is_followed = apply.wait || watcher.is_some();
    }
    apply_sources(&api, &mut sources, requested, images, apply.how).await?;
    if let Some(watcher) = watcher
        && let Some(compose) = &mut sources.compose
    {
        show_addresses(&api, &compose.documents(), &compose.translation.namespace).await;
        return watch_project(&api, compose, watcher, images, apply.how).await;
    }
    if !apply.wait {
        return Ok(());
    }
    let documents = sources.documents();
    let namespace = apply.target.namespace(&api.namespace);
    let ready = wait_until_ready(Source::Remote(api.clone()), &api, &sources, &namespace);
    match apply.timeout {
        None => ready.await?,
        Some(limit) => match tokio::time::timeout(limit, ready).await {
            Ok(ready) => ready?,
            Err(_) => bail!("not all workloads are ready after {limit:?}: `steer why` shows what they wait for"),
        },
    }
    show_addresses(&api, &documents, &namespace).await;
    Ok(())
}

/// Shows the progress of the workloads of applied sources until all are ready. `namespace` is the default one.
///
/// # Errors
/// When a workload cannot become ready.
pub async fn wait_until_ready(
    source: Source,
    api: &Arc<Api>,
    sources: &Sources,
    namespace: &str,
) -> anyhow::Result<()> {
    let only = Some(workloads(&sources.documents(), namespace));
    let following = follow(source, FollowOptions { only, until_ready: true, explain_with: Some(api.clone()) });
    let Some(compose) = &sources.compose else { return following.await };
    // To its workload, a service that has ended for good or is unhealthy is only not ready yet.
    let workloads = compose.translation.objects.iter().filter(|object| object.is_workload());
    let services = workloads.map(|workload| workload.name().to_owned()).collect();
    let wait = Wait { services, until: Until::Ready, resting: Default::default(), ignores_other_services: false };
    let project = Project::of(api, compose);
    tokio::try_join!(biased; following, Box::pin(wait.run(&project))).map(drop)
}

pub(crate) async fn show_addresses(api: &Api, documents: &[files::Document], namespace: &str) {
    if let Err(error) = print_addresses(api, documents, namespace).await {
        out::eprintln(format!("cannot show the addresses of Ingresses: {error:#}"));
    }
}

/// Applies the Compose project and the manifests, and removes the objects that the project no longer has. The images of
/// `build` have to be built before.
///
/// # Errors
/// As [`apply_documents`].
pub async fn apply_sources(
    api: &Arc<Api>,
    sources: &mut Sources,
    namespace: Option<&str>,
    images: &dyn NodeImages,
    options: ApplyOptions,
) -> anyhow::Result<()> {
    if !sources.neighbours.is_empty() {
        sources.take_neighbours(&Discovery::load(api).await?, namespace.unwrap_or(&api.namespace));
    }
    let mut failures = Vec::new();
    if let Some(compose) = &mut sources.compose {
        let project = Project::of(api, compose);
        failures.extend(Box::pin(project::apply_and_resume(&project, compose, images, options)).await.err());
    }
    failures.extend(apply_documents(api, &sources.manifests, namespace, options).await.err());
    crate::errors::combine_errors(failures)
}

/// Applies documents in order, CustomResourceDefinitions first, and prints each result. Continues
/// when one fails.
///
/// # Errors
/// The error itself when there is one, else the number of errors, each already printed.
pub async fn apply_documents(
    api: &Api,
    documents: &[files::Document],
    namespace: Option<&str>,
    options: ApplyOptions,
) -> anyhow::Result<()> {
    let (definitions, others): (Vec<_>, Vec<_>) = documents.iter().partition(|document| files::is_definition(document));
    let mut failures = Vec::new();
    let mut printed = Ok(());
    let mut defined = Vec::new();
    for documents in [definitions, others].into_iter().filter(|documents| !documents.is_empty()) {
        let discovery = discover(api, &defined).await?;
        let applier = Applier { api, discovery: &discovery, namespace, options };
        for document in documents {
            let line = applier.apply_object(&document.object).await;
            if line.is_ok() && files::is_definition(document) && !options.dry_run {
                defined.push(&document.object);
            }
            match line.with_context(|| format!("applying {}", document.origin)) {
                // A closed standard output does not stop the remaining documents.
                Ok(line) => printed = printed.and_then(|()| out::println(line)),
                Err(error) => failures.push(error),
            }
        }
    }
    crate::errors::combine_errors(failures).and(printed)
}

/// Applies documents whose kinds a discovery has, as [`apply_documents`] does.
async fn apply_known(
    api: &Api,
    discovery: &Discovery,
    documents: &[files::Document],
    options: ApplyOptions,
) -> anyhow::Result<()> {
    let applier = Applier { api, discovery, namespace: None, options };
    let mut failures = Vec::new();
    for document in documents {
        match applier.apply_object(&document.object).await.with_context(|| format!("applying {}", document.origin)) {
            Ok(line) => options.print(&line),
            Err(error) => failures.push(error),
        }
    }
    crate::errors::combine_errors(failures)
}

/// Loads the resource types as soon as they include those of the definitions, or the time is up.
async fn discover(api: &Api, definitions: &[&Value]) -> anyhow::Result<Discovery> {
    let deadline = tokio::time::Instant::now() + DEFINITION_TIMEOUT;
    loop {
        let discovery = Discovery::load(api).await?;
        let is_served = |definition: &&Value| {
            let spec = &definition["spec"];
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let versions = spec["versions"].as_array().into_iter().flatten();
            versions.filter(|version| version["served"] == true).all(|version| {
                let api_version = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
                discovery.of_kind(&api_version, &text(&spec["names"]["kind"])).is_ok()
            })
        };
        if definitions.iter().all(is_served) || tokio::time::Instant::now() >= deadline {
            return Ok(discovery);
        }
        tokio::time::sleep(DEFINITION_INTERVAL).await;
    }
}

/// The effect of an apply on one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Created,
    Configured,
    Unchanged,
}

impl Effect {
    fn as_str(self) -> &'static str {
        match self {
            Effect::Created => "created",
            Effect::Configured => "configured",
            Effect::Unchanged => "unchanged",
        }
    }
}

/// An object after its apply.
pub(crate) struct Written {
    pub(crate) effect: Effect,
    pub(crate) object: Value,
    /// The object before a patch, and else null.
    pub(crate) earlier: Value,
    line: String,
}

struct Applier<'a> {
    api: &'a Api,
    discovery: &'a Discovery,
    namespace: Option<&'a str>,
    options: ApplyOptions,
}

impl Applier<'_> {
    /// Applies one object and returns the line to print.
    async fn apply_object(&self, object: &Value) -> anyhow::Result<String> {
        if let Some(kind) = kind_of(object) {
            return self.apply_worker(kind, object).await;
        }
        Ok(self.write(object).await?.line)
    }

    /// Creates or patches an object of a kind that the cluster serves.
    async fn write(&self, object: &Value) -> anyhow::Result<Written> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let kind = text(&object["kind"]);
        let resource = self.discovery.of_kind(&text(&object["apiVersion"]), &kind)?;
        let name = text(&object["metadata"]["name"]);
        if name.is_empty() {
            bail!("the {kind} has no metadata.name: `apply` needs one to find the object again");
        }
        let mut object = object.clone();
        let namespace = if resource.namespaced {
            Some(choose_namespace(&mut object, self.namespace, &self.api.namespace)?)
        } else {
            None
        };
        let modified = with_last_applied(&object)?;
        let path = resource.path(namespace.as_deref(), Some(&name));
        let written = |effect: Effect, object: Value| {
            let dry = if self.options.dry_run { " (server dry run)" } else { "" };
            let placement = if effect == Effect::Created { placement::placement_lines(&object) } else { String::new() };
            Written {
                line: format!("{} {}{dry}{placement}", resource.object_ref(&name), effect.as_str()),
                effect,
                object,
                earlier: Value::Null,
            }
        };
        for last in (1..=MAX_ATTEMPTS).map(|attempt| attempt == MAX_ATTEMPTS) {
            let Some(current) = self.api.find(ApiRequest::get(path.clone())).await? else {
                let call = self.with_options(ApiRequest::post(resource.path(namespace.as_deref(), None), &modified));
                let shows_placement = self.options.dry_run && !self.options.is_quiet;
                let call = call.query("placement", if shows_placement { "true" } else { "" });
                match self.api.json(call).await {
                    Ok(created) => return Ok(written(Effect::Created, created)),
                    Err(error) if client::has_status(&error, 409) && !last => continue,
                    Err(error) => return Err(error),
                }
            };
            let type_id = schema().of_kind(Gvk::of(&object));
            let patch = three_way::patch(&last_applied(&current), &modified, &current, type_id);
            if patch.is_empty() {
                return Ok(written(Effect::Unchanged, current));
            }
            let only_records = kind == "Namespace" && only_records_manifest(&patch);
            let patch_type = if type_id.is_some() { STRATEGIC_PATCH } else { MERGE_PATCH };
            match self
                .api
                .json(self.with_options(ApiRequest::patch(path.clone(), patch_type, &Value::Object(patch))))
                .await
            {
                Ok(after) => {
                    let revision = |object: &Value| object["metadata"]["resourceVersion"].clone();
                    let same = !self.options.dry_run && revision(&after) == revision(&current);
                    let effect = if same { Effect::Unchanged } else { Effect::Configured };
                    return Ok(Written { earlier: current, ..written(effect, after) });
                }
                // A role in a namespace may not change that Namespace, which is already as the manifest has it.
                Err(error) if only_records && client::has_status(&error, 403) => {
                    return Ok(written(Effect::Unchanged, current));
                }
                Err(error) if (client::has_status(&error, 404) || client::has_status(&error, 409)) && !last => {}
                Err(error) => return Err(error),
            }
        }
        bail!("another client changed {} during every attempt to apply it: try again", resource.object_ref(&name))
    }

    /// Applies a document without an `apiVersion`, which the server expands into objects. Returns
    /// the line to print.
    async fn apply_worker(&self, kind: DocumentKind, object: &Value) -> anyhow::Result<String> {
        let mut object = object.clone();
        let namespace = choose_namespace(&mut object, self.namespace, &self.api.namespace)?;
        let call = self.with_options(ApiRequest::post("/k4s/apply", &object)).query("namespace", namespace);
        let response = self.api.json(call).await?;
        let applied = &response["items"][0];
        let text = |field: &str| applied[field].as_str().unwrap_or_default();
        let dry = if self.options.dry_run { " (server dry run)" } else { "" };
        Ok(format!("{}/{} {}: {}{dry}", kind.to_string().to_lowercase(), text("name"), text("change"), text("runs")))
    }

    fn with_options(&self, call: ApiRequest) -> ApiRequest {
        call.idempotent()
            .query("dryRun", if self.options.dry_run { "All" } else { "" })
            .query("fieldManager", "steer")
            .query("fieldValidation", self.options.validate.as_str())
    }
}

/// Sets the namespace of the object and returns it.
fn choose_namespace(object: &mut Value, requested: Option<&str>, default: &str) -> anyhow::Result<String> {
    let declared = object["metadata"]["namespace"].as_str().filter(|declared| !declared.is_empty());
    if let (Some(declared), Some(requested)) = (declared, requested)
        && declared != requested
    {
        bail!(
            "the object has the namespace {declared:?}, not {requested:?}: omit --namespace, or pass --namespace={declared}"
        );
    }
    let namespace = declared.or(requested).unwrap_or(default).to_owned();
    object["metadata"]["namespace"] = json!(namespace);
    Ok(namespace)
}

/// Returns the object with its own manifest in the annotation, unless that is too large. A later
/// apply then removes no fields.
fn with_last_applied(object: &Value) -> anyhow::Result<Value> {
    let mut object = object.clone();
    let metadata = object.get_mut("metadata").and_then(Value::as_object_mut).context("metadata is not an object")?;
    let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
    if annotations.is_null() {
        *annotations = json!({});
    }
    annotations.as_object_mut().context("metadata.annotations is not an object")?.remove(LAST_APPLIED);
    let text = format!("{object}\n");
    if text.len() <= MAX_LAST_APPLIED_BYTES {
        object["metadata"]["annotations"][LAST_APPLIED] = text.into();
    }
    Ok(object)
}

/// Returns whether a patch changes nothing but the last applied manifest.
fn only_records_manifest(patch: &serde_json::Map<String, Value>) -> bool {
    let patch = Value::Object(patch.clone());
    patch == json!({"metadata": {"annotations": {LAST_APPLIED: patch["metadata"]["annotations"][LAST_APPLIED]}}})
}

/// Returns the last applied manifest, or null if there is none.
pub(crate) fn last_applied(current: &Value) -> Value {
    let text = current["metadata"]["annotations"][LAST_APPLIED].as_str().unwrap_or("null");
    serde_json::from_str(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::testing::{plain_client, serve, test_response};
    use std::sync::Mutex;

    /// Applies a ConfigMap to a server that holds `current`. Returns the write requests.
    async fn sent_writes(current: Option<Value>, options: ApplyOptions) -> Vec<String> {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let (address, _) = serve(move |method, uri| {
            match (method, uri) {
                ("GET", "/api") => return test_response(200, r#"{"versions": ["v1"]}"#),
                ("GET", "/apis") => return test_response(200, r#"{"groups": []}"#),
                ("GET", "/api/v1") => return test_response(
                    200,
                    r#"{"resources": [{"name": "configmaps", "kind": "ConfigMap", "namespaced": true, "verbs": ["get"]}]}"#,
                ),
                ("GET", _) => return match &current {
                    Some(current) => test_response(200, &current.to_string()),
                    None => test_response(404, "{}"),
                },
                _ => log.lock().expect("no panic").push(format!("{method} {uri}")),
            }
            test_response(200, r#"{"metadata": {"resourceVersion": "9"}}"#)
        })
        .await;
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"x": "1"}});
        let document = files::Document { origin: "a.yaml".to_owned(), object };
        apply_documents(&plain_client(address), &[document], Some("n"), options).await.expect("applied");
        std::mem::take(&mut *requests.lock().expect("no panic"))
    }

    #[tokio::test]
    async fn missing_objects_are_created_and_changed_ones_patched() {
        let options = ApplyOptions::PLAIN;
        let query = "fieldManager=steer&fieldValidation=Strict";
        let maps = "/api/v1/namespaces/n/configmaps";
        assert_eq!(sent_writes(None, options).await, [format!("POST {maps}?{query}")]);
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "n"}, "data": {"x": "1"}});
        let mut current = with_last_applied(&object).expect("good");
        assert!(sent_writes(Some(current.clone()), options).await.is_empty(), "unchanged");
        current["data"]["x"] = json!("2");
        let dry = ApplyOptions { dry_run: true, validate: Validate::Warn, is_quiet: false };
        let dry_query = "dryRun=All&fieldManager=steer&fieldValidation=Warn";
        assert_eq!(sent_writes(Some(current.clone()), options).await, [format!("PATCH {maps}/a?{query}")]);
        assert_eq!(sent_writes(Some(current), dry).await, [format!("PATCH {maps}/a?{dry_query}")]);
    }

    #[test]
    fn last_applied_annotation_matches_kubectl() {
        let object = json!({"kind": "A", "apiVersion": "v1", "metadata": {"name": "a"}});
        let kept = with_last_applied(&object).expect("good");
        let text = kept["metadata"]["annotations"][LAST_APPLIED].as_str().expect("an annotation");
        assert_eq!(text, "{\"apiVersion\":\"v1\",\"kind\":\"A\",\"metadata\":{\"annotations\":{},\"name\":\"a\"}}\n");
        assert_eq!(with_last_applied(&kept).expect("good"), kept, "it never holds itself");
        assert_eq!(last_applied(&kept)["metadata"]["name"], "a");
        assert_eq!(last_applied(&json!({"metadata": {"annotations": {LAST_APPLIED: "{oops"}}})), Value::Null);
        assert!(with_last_applied(&json!({"metadata": {"annotations": []}})).is_err());
        assert!(with_last_applied(&json!({})).is_err());
    }

    #[test]
    fn the_namespace_is_the_objects_then_the_flags_then_the_default() {
        let choose = |declared: Value, requested: Option<&str>| {
            let mut object = json!({"metadata": {"namespace": declared}});
            let chosen = choose_namespace(&mut object, requested, "default");
            chosen.inspect(|chosen| assert_eq!(object["metadata"]["namespace"], json!(chosen)))
        };
        assert_eq!(choose(json!("a"), None).expect("good"), "a");
        assert_eq!(choose(Value::Null, Some("b")).expect("good"), "b");
        assert_eq!(choose(json!(""), None).expect("good"), "default");
        let error = choose(json!("a"), Some("b")).expect_err("they differ").to_string();
        assert!(error.contains("--namespace=a"), "{error}");
    }
}

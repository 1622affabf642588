//! Brings the cluster to the state in the manifests, like kubectl's client-side apply. An annotation keeps the last
//! manifest, so that the next apply can detect removed fields.

mod applier;
mod dry_run;
mod override_file;
pub mod pasted;
mod placement;
pub mod project;
mod three_way;

use crate::api::{ApiClient, Discovery};
use crate::data::{self, Command, Guard};
use crate::errors::{Error, Result, WithContext as _};
use crate::files;
use crate::host::Host;
use crate::ports::NodeImages;
use crate::project::Project;
use crate::sources::Sources;
use crate::typed::text;
use applier::Applier;
pub(crate) use applier::{AppliedObject, Effect};
pub(crate) use dry_run::DryRun;
pub use override_file::check_override_file;
use serde_json::Value;
use std::time::Duration;

/// Time limit until a server serves the kinds of new definitions.
const DEFINITION_TIMEOUT: Duration = Duration::from_secs(5);
const DEFINITION_INTERVAL: Duration = Duration::from_millis(100);

/// Options that control how objects are applied.
#[derive(Debug, Clone, Copy)]
pub struct ApplyOptions {
    /// True to have the server validate each object without storing it.
    pub dry_run: bool,
    pub validate: FieldValidation,
    /// True to omit the result line for each of a Compose project's objects.
    pub is_quiet: bool,
    /// True to apply a project even if a path that holds data would get another volume, or none.
    pub allows_volume_change: bool,
}

impl ApplyOptions {
    /// The options of an apply without flags.
    pub const PLAIN: Self = ApplyOptions {
        dry_run: false,
        validate: FieldValidation::Strict,
        is_quiet: false,
        allows_volume_change: false,
    };
    /// Like [`Self::PLAIN`], without the result lines.
    pub const QUIET: Self = ApplyOptions { is_quiet: true, ..Self::PLAIN };

    fn print(self, host: &Host, line: &str) {
        if !self.is_quiet {
            host.show(line);
        }
    }
}

/// How the server treats unknown fields.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FieldValidation {
    /// It rejects the object.
    Strict,
    /// It accepts the object with a warning.
    Warn,
    /// It accepts the object silently.
    Ignore,
}

impl FieldValidation {
    fn as_str(self) -> &'static str {
        match self {
            FieldValidation::Strict => "Strict",
            FieldValidation::Warn => "Warn",
            FieldValidation::Ignore => "Ignore",
        }
    }
}

/// Applies the Compose project and the manifests, and removes the objects that the project no longer has. Call
/// [`build()`](crate::build()) first if any service has a `build` section.
///
/// # Errors
/// As [`apply_documents`].
pub async fn apply(
    api: &ApiClient,
    sources: &mut Sources,
    namespace: Option<&str>,
    images: &dyn NodeImages,
    options: ApplyOptions,
) -> Result<()> {
    if !sources.adjacent.is_empty() {
        sources.take_adjacent(&api.host, &Discovery::load(api).await?, namespace.unwrap_or(&api.namespace))?;
    }
    let mut failures = Vec::new();
    if let Some(compose) = &mut sources.compose {
        let project = Project::of(api, compose);
        let namespace = namespace.unwrap_or(&api.namespace);
        let guard = Guard { api, namespace, command: Command::Apply, is_waived: options.allows_volume_change };
        Box::pin(data::check_by_namespace(guard, &sources.manifests)).await?;
        match Box::pin(project::apply_and_resume(&project, compose, images, options)).await {
            Err(error) if matches!(error.root(), Error::DataAtRisk(_)) => return Err(error),
            applied => failures.extend(applied.err()),
        }
    }
    failures.extend(apply_documents(api, &sources.manifests, namespace, options).await.err());
    api.host.combine_errors(failures)
}

/// Applies documents in order, CustomResourceDefinitions first, and prints each result. Continues
/// when one fails.
///
/// # Errors
/// The error itself when there is one, else the number of errors, each already printed.
pub async fn apply_documents(
    api: &ApiClient,
    documents: &[files::Document],
    namespace: Option<&str>,
    options: ApplyOptions,
) -> Result<()> {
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
                Ok(line) => printed = printed.and_then(|()| api.host.line(line)),
                Err(error) => failures.push(error),
            }
        }
    }
    api.host.combine_errors(failures).and(printed)
}

/// Applies documents whose kinds a discovery has, as [`apply_documents`] does.
async fn apply_known(
    api: &ApiClient,
    discovery: &Discovery,
    documents: &[files::Document],
    options: ApplyOptions,
) -> Result<()> {
    let applier = Applier { api, discovery, namespace: None, options };
    let mut failures = Vec::new();
    for document in documents {
        match applier.apply_object(&document.object).await.with_context(|| format!("applying {}", document.origin)) {
            Ok(line) => options.print(&api.host, &line),
            Err(error) => failures.push(error),
        }
    }
    api.host.combine_errors(failures)
}

/// Loads the resource types as soon as they include those of the definitions, or the time is up.
pub(crate) async fn discover(api: &ApiClient, definitions: &[&Value]) -> Result<Discovery> {
    let deadline = api.host.monotonic() + DEFINITION_TIMEOUT;
    loop {
        let discovery = Discovery::load(api).await?;
        if definitions.iter().all(|definition| is_served(definition, &discovery)) || api.host.monotonic() >= deadline {
            return Ok(discovery);
        }
        api.host.sleep(DEFINITION_INTERVAL).await;
    }
}

/// Returns whether discovery lists every served version of a CustomResourceDefinition.
fn is_served(definition: &Value, discovery: &Discovery) -> bool {
    let spec = &definition["spec"];
    let versions = spec["versions"].as_array().into_iter().flatten();
    versions.filter(|version| version["served"] == true).all(|version| {
        let api_version = format!("{}/{}", text(&spec["group"]), text(&version["name"]));
        discovery.of_kind(&api_version, text(&spec["names"]["kind"])).is_ok()
    })
}

//! Releases a project: an apply with a record and a verdict (ADR 0062).
//!
//! The client builds, and makes a `plan` from the dry runs of an apply, in `stages` around the migrations. The controller
//! of releases writes that plan, judges it and undoes it, so none of that depends on this process.

mod candidate;
mod changes;
mod checkout;
mod dns;
mod dry_run;
mod images;
mod leftovers;
mod migrations;
mod omissions;
mod plan;
mod preview;
mod promotion;
mod routes;
mod stages;
mod variables;

use crate::api::ApiClient;
use crate::apply::project;
use crate::errors::{Error, Result};
use crate::host::Host;
use crate::images::Builds;
use crate::maintenance;
use crate::manifest::claims;
use crate::ports::NodeImages;
use crate::project::Project;
use crate::releases::history::{Waivers, next_number};
use crate::releases::progress::follow;
use crate::releases::scope::project_of_folder;
use crate::releases::verdict::verify_release;
use crate::sources::{ComposeOptions, Sources};
use crate::typed;
use candidate::Candidate;
pub use changes::Changes;
pub use plan::Plan;
pub use promotion::PromotionSource;
use serde_json::json;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::time::Duration;
use steersman_application::releases::{OTHER_OBJECTS, SOURCE_FILES, Spec};
use steersman_compose::namespace_of;

const START_FIRST_HINT: &str = "if two copies of a service can share its volumes, which a database cannot, set \
                                `deploy.update_config.order: start-first` to avoid the downtime";

/// What to release, and how long to wait for it. The defaults are those of `steer deploy`.
#[derive(Clone, Debug)]
pub struct DeployOptions {
    /// Compose files, manifests and directories.
    pub files: Vec<PathBuf>,
    /// True to include subdirectories.
    pub recursive: bool,
    pub compose: ComposeOptions,
    /// The name for a project that consists of manifests. The default is the name of their folder.
    pub project: Option<String>,
    /// Overrides the project's own namespace.
    pub namespace: Option<String>,
    /// The time limit for the migrations, and again for the pods to become ready.
    pub timeout: Duration,
    /// How long a crash or a rise in errors can still undo the release.
    pub observe: Duration,
    /// The name of a preview to release instead of the project itself.
    pub preview: Option<String>,
    /// The preview's lifetime. The default is a week.
    pub expires: Option<Duration>,
    /// The files from which a preview may get secret values of the live project.
    pub shared_files: Vec<PathBuf>,
    /// [`Builds::None`] releases the existing images of services with a `build` section.
    pub builds: Builds,
    /// The checks to waive.
    pub waivers: Waivers,
    /// True to release a checkout that lacks the current release's commit.
    pub allow_stale_checkout: bool,
    /// True to release even if a path that holds data would get another volume, or none.
    pub allow_volume_change: bool,
    /// The files of the current release that this release may do without.
    pub dropped_files: Vec<PathBuf>,
    /// The variables that may lose the value that they have in the current release.
    pub dropped_variables: Vec<String>,
    /// The objects that may stay in the cluster although the files no longer have them, such as `rolebinding/bob`.
    pub kept_objects: Vec<String>,
    /// The addresses that the DNS records of the release's hostnames must point to. If there are none, any record will do.
    pub site_addresses: Vec<IpAddr>,
    /// True to print the plan and run the checks, without building or changing anything.
    pub dry_run: bool,
}

impl Default for DeployOptions {
    fn default() -> Self {
        DeployOptions {
            files: vec![".".into()],
            recursive: false,
            compose: ComposeOptions::default(),
            project: None,
            namespace: None,
            timeout: Duration::from_secs(300),
            observe: Duration::from_secs(30),
            preview: None,
            expires: None,
            shared_files: Vec::new(),
            builds: Builds::All,
            waivers: Waivers::default(),
            allow_stale_checkout: false,
            allow_volume_change: false,
            dropped_files: Vec::new(),
            dropped_variables: Vec::new(),
            kept_objects: Vec::new(),
            site_addresses: Vec::new(),
            dry_run: false,
        }
    }
}

impl DeployOptions {
    /// Returns the folder that names a project of manifests, and whose commit the release records.
    fn folder(&self, host: &Host) -> &Path {
        let first = self.files.first().map_or(Path::new("."), PathBuf::as_path);
        let parent = first.parent().filter(|parent| !parent.as_os_str().is_empty());
        if host.is_dir(first) { first } else { parent.unwrap_or(Path::new(".")) }
    }

    fn project_name(&self, host: &Host, sources: &Sources) -> Result<String> {
        match (&sources.compose, &self.project) {
            (Some(_), Some(_)) => Err(Error::Invalid(
                "--project applies only to manifests: set `name` or COMPOSE_PROJECT_NAME for a Compose file".to_owned(),
            )),
            (Some(compose), None) => Ok(namespace_of(&compose.project.name)),
            (None, Some(name)) => Ok(namespace_of(name)),
            (None, None) => match project_of_folder(host, self.folder(host)) {
                Some(name) => Ok(name),
                None => Err(Error::Invalid(
                    "cannot derive a project name from the folder: specify one with --project".to_owned(),
                )),
            },
        }
    }

    /// Returns the one namespace of the release.
    fn namespace(&self, sources: &Sources, api: &ApiClient) -> Result<String> {
        if let Some(compose) = &sources.compose {
            return Ok(compose.translation.namespace.clone());
        }
        let declared = sources.manifests.iter().map(|document| typed::metadata(&document.object).namespace);
        let declared: BTreeSet<String> = declared.filter(|name| !name.is_empty()).map(String::from).collect();
        if declared.len() > 1 {
            return Err(Error::Invalid(format!(
                "a release is limited to one namespace, but the manifests use {}: deploy them separately, or use \
                 `steer apply`",
                Vec::from_iter(declared).join(", ")
            )));
        }
        Ok(self.namespace.clone().or(declared.into_iter().next()).unwrap_or_else(|| api.namespace.clone()))
    }
}

/// Builds, plans and releases a project, and waits for the verdict. `store` receives the built images.
///
/// `interrupt` is first polled once the release has started. If it completes, this function stops waiting and the
/// cluster continues the release.
///
/// # Errors
/// When a file has a mistake, a build fails, the cluster refuses an object, the release does not succeed, or visitors
/// cannot reach one of its sites.
pub async fn deploy(
    api: &ApiClient,
    store: &dyn NodeImages,
    options: &DeployOptions,
    interrupt: impl Future<Output = ()>,
) -> Result<()> {
    let candidate = Box::pin(Candidate::prepare(api, store, options, None)).await?;
    Box::pin(release(candidate, options, interrupt)).await
}

/// Like [`deploy()`], but releases the images that another environment is running instead of building any. `store` must
/// support [`NodeImages::copy_from`].
///
/// # Errors
/// Also when the source has no successful release, or the local files may differ from that release's.
pub async fn promote(
    api: &ApiClient,
    store: &dyn NodeImages,
    source: PromotionSource<'_>,
    options: &DeployOptions,
    interrupt: impl Future<Output = ()>,
) -> Result<()> {
    let candidate = Box::pin(Candidate::prepare(api, store, options, Some(source))).await?;
    Box::pin(release(candidate, options, interrupt)).await
}

async fn release(
    mut candidate: Candidate<'_>,
    options: &DeployOptions,
    interrupt: impl Future<Output = ()>,
) -> Result<()> {
    let Candidate { api, store, .. } = candidate;
    let commit = api.host.workspace.commit(options.folder(&api.host)).await;
    // A plan holds only for the state from which it was made, so a client that loses its turn makes another one.
    let (release, plan) = loop {
        let (plan, earlier) = candidate.plan(options).await?;
        Box::pin(dns::check(candidate.history(), &plan.record, &options.site_addresses)).await?;
        let spec = Spec {
            project: candidate.project.clone(),
            number: next_number(&earlier),
            commit: commit.clone(),
            images: candidate.known_images(),
            timeout_seconds: Some(options.timeout.as_secs()),
            observe_seconds: if plan.changes.is_empty() { 0 } else { options.observe.as_secs() },
            ..Spec::default()
        };
        if options.dry_run {
            return Box::pin(dry_run::report(candidate.history(), &spec, &plan, options)).await;
        }
        let files = json!(omissions::source_files(&api.host, options, &candidate.sources)).to_string();
        let others = json!(leftovers::other_objects(&candidate.sources)).to_string();
        let mut annotations = plan.record.route_checksums();
        annotations.extend([(SOURCE_FILES.to_owned(), files), (OTHER_OBJECTS.to_owned(), others)]);
        if let Some(release) = candidate.history().create_annotated(&spec, &options.waivers, annotations).await? {
            break (release, plan);
        }
    };
    let history = candidate.history();
    history.send(&release, &plan.record).await?;
    api.host.show(&format!("release {}: {}", release.metadata.name, plan.changes));
    let has_volumes = plan.record.objects.iter().flat_map(|entry| claims(&entry.manifest)).next().is_some();
    if plan.changes.has_downtime() && has_volumes && candidate.sources.compose.is_some() {
        api.host.note(format!("note: {START_FIRST_HINT}"));
    }
    let pruning = async {
        if let Some(compose) = &candidate.sources.compose {
            project::images::prune(&Project::of(api, compose), store, &compose.pinned_images()).await;
        }
    };
    let mut interrupt = pin!(interrupt);
    let (result, ()) = tokio::join!(biased; follow(history, &release, &mut interrupt), pruning);
    result?;
    maintenance::note_if_on(history, &plan.record).await;
    verify_release(api, &release, &plan.documents, !options.waivers.no_site_checks, interrupt).await
}

/// Returns the plan that [`deploy()`] would release, without creating a release.
///
/// Unless [`DeployOptions::dry_run`] is set, it builds images, starts stopped services, and applies the objects that no release can undo,
/// such as the namespace and volume claims.
///
/// # Errors
/// When a file has a mistake, a build fails, or the cluster refuses an object.
pub async fn plan(api: &ApiClient, store: &dyn NodeImages, options: &DeployOptions) -> Result<Plan> {
    let (plan, _) = Box::pin(Candidate::prepare(api, store, options, None)).await?.plan(options).await?;
    Ok(plan)
}

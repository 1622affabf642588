//! Loads a project, provides its images, and plans its release.

use super::plan::{Mode, Plan, Planner};
use super::preview::Preview;
use super::promotion::{Promotion, PromotionSource};
use super::{DeployOptions, checkout, images, leftovers, omissions, variables};
use crate::api::{ApiClient, ApiRequest, Discovery, path_of};
use crate::errors::{Error, Result};
use crate::images::{Builds, ImageEndpoint, build_for_release, check_buildable, find_images, keep_builds};
use crate::manifest::reference;
use crate::ports::NodeImages;
use crate::releases::history::{History, define_kinds};
use crate::releases::progress::wait_for_earlier_releases;
use crate::releases::scope::named_namespace;
use crate::sources::{ComposeOptions, Sources};
use serde_json::json;
use std::collections::BTreeSet;
use steersman_application::releases::{Image, Release, preview_namespace};
use steersman_compose::Purpose;
use steersman_domain::{Kind, Namespace};

/// A user whose grant covers only one namespace may not even look for it.
async fn is_missing(api: &ApiClient, namespace: &str) -> bool {
    let path = format!("{}/{namespace}", path_of(Kind::Namespace, None));
    api.json(ApiRequest::get(path)).await.is_err_and(|error| error.has_status(404))
}

fn defines_namespace(sources: &Sources, namespace: &str) -> bool {
    sources.documents().iter().map(|it| reference(&it.object)).any(|it| it.kind == "Namespace" && it.name == namespace)
}

/// Creates an environment's namespace if it is missing.
async fn create_namespace(api: &ApiClient, name: &str) -> Result<()> {
    if !is_missing(api, name).await {
        return Ok(());
    }
    let collection = path_of(Kind::Namespace, None);
    let mut namespace = Namespace::default();
    namespace.metadata.name = name.into();
    match api.json(ApiRequest::post(collection, &json!(namespace)).idempotent()).await {
        Err(error) if !error.has_status(409) => Err(error.context(format!("cannot create the namespace {name}"))),
        _ => Ok(()),
    }
}

/// A project that has been loaded and built, and is ready to be planned.
pub(super) struct Candidate<'a> {
    pub(super) api: &'a ApiClient,
    pub(super) store: &'a dyn NodeImages,
    pub(super) sources: Sources,
    pub(super) project: String,
    namespace: String,
    discovery: Discovery,
    preview: Option<Preview>,
    /// The locally built images that the manifests use.
    pinned: Vec<Image>,
    promotion: Option<Promotion<'a>>,
    mode: Mode,
}

impl<'a> Candidate<'a> {
    pub(super) async fn prepare(
        api: &'a ApiClient,
        store: &'a dyn NodeImages,
        options: &DeployOptions,
        source: Option<PromotionSource<'a>>,
    ) -> Result<Self> {
        let host = &api.host;
        if options.preview.is_some() && (options.dry_run || source.is_some()) {
            return Err(Error::Invalid("a preview cannot be a dry run or a promotion".to_owned()));
        }
        let environment = options.compose.environment.as_ref();
        let requested = named_namespace(api, options.namespace.as_deref());
        let purpose = if options.preview.is_some() { Purpose::Preview } else { Purpose::Release };
        let compose = ComposeOptions { purpose, preview: options.preview.clone(), ..options.compose.clone() };
        let mut sources = Sources::read(host, &options.files, options.recursive, &compose, requested.as_deref())?;
        let project = options.project_name(host, &sources)?;
        let mut namespace = options.namespace(&sources, api)?;
        let shown = options.preview.as_ref().map_or(namespace.clone(), |name| preview_namespace(&namespace, name));
        api.announce(&shown, &sources.file_names(host, &options.files));
        omissions::note_override_file(host, options, &sources);
        let discovery = Discovery::load(api).await?;
        sources.take_adjacent(host, &discovery, &namespace)?;
        let promotion = match source {
            Some(source) if source.api.server() == api.server() && source.namespace == namespace => {
                let name = source.name;
                return Err(Error::Invalid(format!(
                    "this release would go to {name} itself: select its target with -e"
                )));
            }
            Some(source) => {
                let commit = host.workspace.commit(options.folder(host)).await;
                Some(Promotion::find(source, &project, commit.as_deref(), options.dry_run).await?)
            }
            None => None,
        };
        let is_of_environment = environment.is_some_and(|environment| environment.namespace == namespace);
        let would_create = || is_of_environment || defines_namespace(&sources, &namespace);
        let mut mode = Mode::Release;
        if !would_create() && is_missing(api, &namespace).await {
            return Err(Error::NotFound(format!(
                "the namespace {namespace} was not found: create it with `kubectl create namespace {namespace}`, or \
                 choose another with --namespace"
            )));
        }
        if options.dry_run && would_create() && is_missing(api, &namespace).await {
            host.note(format!("note: the server cannot validate the objects until the namespace {namespace} exists"));
            mode = Mode::DryRunWithoutNamespace;
        } else if options.dry_run {
            mode = Mode::DryRun;
        } else {
            if is_of_environment {
                create_namespace(api, &namespace).await?;
            }
            define_kinds(api, &namespace).await?;
        }
        let preview = options.preview.as_deref().map(|name| Preview::new(name, &namespace)).transpose()?;
        if let Some(preview) = &preview {
            preview.separate(host, &mut sources)?;
            preview.check_secrets(api, &sources, &options.shared_files).await?;
            namespace = preview.provide(api, options.expires).await?;
        }
        if let Some(compose) = &mut sources.compose {
            compose.note_devices();
            compose.is_followed = true;
            compose.dropped_files = options.dropped_files.clone();
        }
        let mut candidate = Candidate {
            api,
            store,
            sources,
            project,
            namespace,
            discovery,
            preview,
            pinned: Vec::new(),
            promotion,
            mode,
        };
        Box::pin(candidate.provide_images(options)).await?;
        variables::add_salts(api, &candidate.namespace, &mut candidate.sources.manifests).await?;
        variables::add_checksums(&mut candidate.sources.manifests);
        Ok(candidate)
    }

    /// Builds or copies the images, and sends them to the cluster.
    async fn provide_images(&mut self, options: &DeployOptions) -> Result<()> {
        let Candidate { api, store, sources, namespace, .. } = self;
        if let Some(promotion) = &self.promotion {
            api.host.show(&format!("promoting {}", promotion.title()));
            if let Some(compose) = &mut sources.compose {
                promotion.provide_for_services(compose, *store).await?;
            }
            promotion.check_loaded_images(sources, ImageEndpoint { api, namespace }).await?;
            self.pinned = promotion.provide_for_manifests(&mut sources.manifests, namespace, *store).await?;
            return Ok(());
        }
        if options.dry_run && options.builds != Builds::None {
            if let Some(compose) = &sources.compose {
                let remote_store = store.remote_store(namespace);
                check_buildable(&api.host, &compose.project, remote_store.as_deref().unwrap_or(*store)).await?;
            }
            find_images(sources, *store).await;
        } else {
            build_for_release(sources, *store, options.builds).await?;
        }
        self.pinned = images::pin_builds(&api.host, &mut sources.manifests, namespace, *store, options.dry_run).await?;
        if let Some(compose) = &sources.compose {
            images::note_unused_builds(&api.host, compose, *store).await;
        }
        Ok(())
    }

    pub(super) fn history(&self) -> History<'_> {
        History { api: self.api, namespace: &self.namespace, project: &self.project }
    }

    /// Waits until no other release is in progress. Returns the plan, and the releases that it follows.
    pub(super) async fn plan(&mut self, options: &DeployOptions) -> Result<(Plan, Vec<Release>)> {
        let api = self.api;
        let history = History { api, namespace: &self.namespace, project: &self.project };
        // A preview's volumes are disposable: they start empty, and expire with it.
        let allows_volume_change = options.allow_volume_change || self.preview.is_some();
        let preview = self.preview.as_ref();
        let planner = Planner {
            api,
            discovery: &self.discovery,
            images: self.store,
            history,
            preview,
            allows_volume_change,
            options,
            mode: self.mode,
        };
        loop {
            let earlier = wait_for_earlier_releases(history).await?;
            checkout::check_commit(&api.host, options, &earlier).await?;
            Box::pin(omissions::check(history, options, &self.sources, &earlier)).await?;
            Box::pin(leftovers::check(history, &self.discovery, options, &self.sources, &earlier)).await?;
            if self.mode == Mode::Release && self.promotion.is_none() {
                Box::pin(keep_builds(&api.host, &mut self.sources, self.store, options.builds)).await?;
            }
            if let Some(plan) = Box::pin(planner.plan(&mut self.sources, &earlier)).await? {
                self.promotion.iter().try_for_each(|promotion| promotion.check_mounted_files(&plan.record))?;
                return Ok((plan, earlier));
            }
        }
    }

    /// Returns the images whose IDs are known, for the release's record.
    pub(super) fn known_images(&self) -> Vec<Image> {
        let of_services = self.sources.compose.iter().flat_map(images::of_services);
        let known: BTreeSet<Image> = of_services.chain(self.pinned.clone()).collect();
        known.into_iter().collect()
    }
}

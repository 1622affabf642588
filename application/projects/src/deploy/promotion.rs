//! Releases the images and files that another environment is running.
//!
//! The objects are made from the local files as for any release, because they need this environment's variables. So the
//! checkout has to be the one that the other environment's release came from.

use super::images::container_images;
use crate::api::ApiClient;
use crate::errors::{Error, Result, WithContext as _};
use crate::files::Document;
use crate::images::{ImageEndpoint, build_of, reference};
use crate::manifest::pod_template;
use crate::ports::NodeImages;
use crate::project::list;
use crate::releases::history::History;
use crate::sources::{Compose, FixedImage, Sources};
use crate::typed;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::image_sharing::sent::{FoundImage, LookupPull};
use steersman_application::releases::{Image, Record, Release, current};
use steersman_compose::CARRIED_FROM;
use steersman_domain::compose::{IMAGE_ID, IMAGE_SOURCE, pinned_name};
use steersman_domain::ports::HeldImage;
use steersman_domain::{ImageReference, Pod, Str};

const OTHER_FILES_HINT: &str = "To release your own files with its images, add --allow-other-files";

/// The environment whose current release is promoted.
#[derive(Clone, Copy)]
pub struct PromotionSource<'a> {
    /// The environment's name, for messages.
    pub name: &'a str,
    /// The client for its cluster, which need not be the one that gets the release.
    pub api: &'a ApiClient,
    pub namespace: &'a str,
    /// True to release the local files even if they may differ from the ones that it runs.
    pub allow_other_files: bool,
}

/// The release that is promoted.
pub(super) struct Promotion<'a> {
    source: PromotionSource<'a>,
    release: Release,
    record: Record,
    /// True to copy no image.
    is_dry_run: bool,
}

impl<'a> Promotion<'a> {
    /// Reads a project's current release in the source. `commit` is the local checkout's commit.
    pub(super) async fn find(
        source: PromotionSource<'a>,
        project: &str,
        commit: Option<&str>,
        is_dry_run: bool,
    ) -> Result<Self> {
        let PromotionSource { name, api, namespace, .. } = source;
        let history = History { api, namespace, project };
        let all = history.list().await.with_context(|| format!("cannot read the releases in {name}"))?;
        if let Some(other) = all.iter().find(|release| !release.phase().is_final()) {
            let other = &other.metadata.name;
            return Err(Error::Conflict(format!("release {other} is in progress in {name}: wait for its result")));
        }
        let missing = || {
            Error::NotFound(format!(
                "{name} has no successful release of {project}: deploy it there first, or specify its name with --project"
            ))
        };
        let release = current(&all).ok_or_else(missing)?.clone();
        let record = history.record(&release).await?.ok_or_else(missing)?;
        let promotion = Promotion { source, release, record, is_dry_run };
        if !source.allow_other_files {
            promotion.check_commit(commit)?;
        }
        Ok(promotion)
    }

    /// Returns words such as `release shop-5 in staging`.
    pub(super) fn title(&self) -> String {
        format!("release {} in {}", self.release.metadata.name, self.source.name)
    }

    fn check_commit(&self, local: Option<&str>) -> Result<()> {
        let title = self.title();
        let problem = match (self.release.spec.commit.as_deref(), local) {
            (None, _) => format!("{title} did not come from a git commit, so its files are unknown"),
            (Some(theirs), _) if theirs.ends_with("-dirty") => {
                format!("{title} came from uncommitted changes: commit them, and deploy there again")
            }
            (Some(theirs), Some(ours)) if ours.ends_with("-dirty") => {
                format!("your checkout has uncommitted changes, but {title} came from commit {theirs}: stash them")
            }
            // Clones abbreviate a commit to different lengths.
            (Some(theirs), Some(ours)) if theirs.starts_with(ours) || ours.starts_with(theirs) => return Ok(()),
            (Some(theirs), _) => format!("{title} came from commit {theirs}: check out that commit"),
        };
        Err(Error::Refused(format!("{problem}. {OTHER_FILES_HINT}")))
    }

    /// Fails if a bind mount has other files than in the source. Git may ignore them, as it does a build's output.
    pub(super) fn check_mounted_files(&self, planned: &Record) -> Result<()> {
        let theirs = mounted_files(&self.record);
        let is_different = |(path, files): &(_, _)| theirs.get(path).is_some_and(|other| other != files);
        match mounted_files(planned).into_iter().find(is_different) {
            Some((path, _)) if !self.source.allow_other_files => {
                Err(Error::Refused(format!("{path} differs from the one in {}. {OTHER_FILES_HINT}", self.title())))
            }
            _ => Ok(()),
        }
    }

    /// Gives the services the source's images, instead of builds or whatever their tags point to by now.
    pub(super) async fn provide_for_services(&self, compose: &mut Compose, store: &dyn NodeImages) -> Result<()> {
        let namespace = compose.translation.namespace.clone();
        for key in compose.project.services.keys() {
            let name = reference(&compose.project, key)?;
            let build = build_of(&compose.project, key);
            let Some(id) = self.id_of(&name) else {
                if build.is_none() {
                    continue;
                }
                let title = self.title();
                return Err(Error::NotFound(format!(
                    "{title} has no image {name}, so service {key} would need a build"
                )));
            };
            if build.is_some_and(|build| !build.args.is_empty()) {
                let source = self.source.name;
                compose
                    .host()
                    .note(format!("note: the image of {key} keeps the build arguments that it had in {source}"));
            }
            if compose.fixed_images.contains_key(&name) {
                continue;
            }
            let source = match self.uploaded(&name, id).await? {
                Some(held) => {
                    let copy = self.copy(&held, &name, &namespace, store).await?;
                    compose.built.extend(copy.map(|image| (name.clone(), image)));
                    steersman_compose::image_name(&compose.project, key)
                }
                None => self.registry_digest(id).ok_or_else(|| self.lost(&name))?,
            };
            compose.fixed_images.insert(name, FixedImage { id: id.to_owned(), source });
        }
        Ok(())
    }

    /// Gives the containers in the manifests the images that were uploaded to the source. Returns those images.
    pub(super) async fn provide_for_manifests(
        &self,
        manifests: &mut [Document],
        namespace: &str,
        store: &dyn NodeImages,
    ) -> Result<Vec<Image>> {
        let mut pins: BTreeMap<String, (ImageReference, &str)> = BTreeMap::new();
        for container in container_images(manifests).filter(|container| !container.is_always_pulled()) {
            let written = container.image().to_owned();
            let Some((name, id)) = written.parse().ok().and_then(|name| self.id_of(&name).map(|id| (name, id))) else {
                continue;
            };
            if !pins.contains_key(&written) {
                // A Compose service may run the same name from a registry.
                let held = match self.uploaded(&name, id).await? {
                    None if self.registry_digest(id).is_some() => continue,
                    found => found.ok_or_else(|| self.lost(&name))?,
                };
                self.copy(&held, &name, namespace, store).await?;
                pins.insert(written.clone(), (pinned_name(&name, namespace, id).ok_or_else(|| self.lost(&name))?, id));
            }
            container.pin(&pins[&written].0);
        }
        Ok(pins.into_iter().map(|(name, (_, id))| Image { name, id: id.to_owned() }).collect())
    }

    /// Fails if the source runs a loaded image whose ID its release did not record, and the `target` would get another
    /// image under that name. A later load takes over the name, so the earlier image cannot be copied.
    pub(super) async fn check_loaded_images(&self, sources: &Sources, target: ImageEndpoint<'_>) -> Result<()> {
        let theirs = images_of(self.record.objects.iter().map(|entry| &entry.manifest));
        let documents = sources.documents();
        for name in theirs.intersection(&images_of(documents.iter().map(|document| &document.object))) {
            if name.parse().is_ok_and(|name| self.id_of(&name).is_some()) {
                continue;
            }
            let found = self.endpoint().look_up(name, &Value::Null, LookupPull::Never).await?;
            let Some(FoundImage { image, .. }) = found.filter(|found| found.image.is_loaded) else { continue };
            let in_target = target.look_up(name, &Value::Null, LookupPull::Never).await?;
            let pods: Vec<Pod> = list(self.source.api, Some(self.source.namespace), "").await?;
            let is_same = in_target.is_some_and(|found| found.image.id == image.id)
                && pods.iter().flat_map(|pod| running_ids(pod, name)).all(|id| id.ends_with(image.digest.as_str()));
            if !is_same {
                return Err(Error::Refused(format!(
                    "{} runs the loaded image {name}, and this release would get another image under that name: load \
                     the same one here, and give each version its own tag",
                    self.title()
                )));
            }
        }
        Ok(())
    }

    fn id_of(&self, name: &ImageReference) -> Option<&str> {
        let mut images = self.release.spec.images.iter();
        images.find(|image| image.name.parse::<ImageReference>().is_ok_and(|it| it == *name)).map(|it| it.id.as_str())
    }

    fn endpoint(&self) -> ImageEndpoint<'a> {
        ImageEndpoint { api: self.source.api, namespace: self.source.namespace }
    }

    /// Returns an image of the release if it was built or loaded, rather than pulled.
    async fn uploaded(&self, name: &ImageReference, id: &str) -> Result<Option<HeldImage>> {
        let Some(pinned) = pinned_name(name, self.source.namespace, id) else { return Ok(None) };
        let found = self.endpoint().describe(&pinned).await;
        let found = found.with_context(|| format!("cannot read the image {name} in {}", self.source.name))?;
        Ok(found.filter(|held| held.image.id == id))
    }

    /// Returns the name and digest by which the source's pods pulled an image.
    fn registry_digest(&self, id: &str) -> Option<String> {
        self.record.objects.iter().find_map(|entry| {
            let annotations = pod_template(&entry.manifest).metadata.annotations;
            let source = annotations.get(IMAGE_SOURCE).filter(|source| source.contains('@'))?;
            (*annotations.get(IMAGE_ID)? == id).then(|| source.to_string())
        })
    }

    /// Returns `None` in a dry run.
    async fn copy(
        &self,
        held: &HeldImage,
        name: &ImageReference,
        namespace: &str,
        store: &dyn NodeImages,
    ) -> Result<Option<steersman_domain::ports::Image>> {
        if self.is_dry_run {
            return Ok(None);
        }
        let remote_store = store.remote_store(namespace);
        let copied = remote_store.as_deref().unwrap_or(store).copy_from(&self.endpoint(), held, name).await;
        copied.map(Some).with_context(|| format!("cannot copy the image {name} from {}", self.source.name))
    }

    fn lost(&self, name: &ImageReference) -> Error {
        let title = self.title();
        Error::NotFound(format!("no server's node has the image {name} of {title}: deploy there again"))
    }
}

fn images_of<'a>(manifests: impl Iterator<Item = &'a Value>) -> BTreeSet<Str> {
    let mut images = BTreeSet::new();
    for spec in manifests.map(|manifest| pod_template(manifest).spec) {
        images.extend(spec.init_containers.iter().chain(&spec.containers).map(|container| container.image.clone()));
    }
    images
}

/// Returns the image IDs, which end with a digest, that an active pod's containers got for an image name.
fn running_ids<'a>(pod: &'a Pod, image: &'a str) -> impl Iterator<Item = &'a str> {
    let statuses = pod.status.container_statuses.iter().filter(move |status| {
        pod.is_active() && pod.spec.containers.iter().any(|it| it.name == status.name && it.image == image)
    });
    statuses.map(|status| status.image_id.0.as_str()).filter(|id| !id.is_empty())
}

/// Returns the files of each bind mount that travels with a release, by its path in the project.
fn mounted_files(record: &Record) -> BTreeMap<String, Option<&Value>> {
    let secrets = record.objects.iter().filter(|entry| entry.reference.kind == "Secret").map(|entry| &entry.manifest);
    let files = secrets.filter_map(|secret| {
        Some((typed::metadata(secret).annotations.get(CARRIED_FROM)?.to_string(), secret.get("data")))
    });
    files.collect()
}

//! The image of each service, known by its ID.
//!
//! The store of the node on this machine decides what a name stands for. The image also gets a name with its ID there,
//! which stays for as long as a revision of a workload refers to it. Without such a node, the cluster is asked about the
//! images that this command has not built.

mod remote;

use super::ReconcileOptions;
use crate::api::ApiClient;
use crate::errors::{Error, Result, WithContext as _};
use crate::images::{ImageEndpoint, from_builder, pin, reference};
use crate::manifest::template;
use crate::ports::NodeImages;
use crate::project::Project;
use crate::project::services::{Service, status_of};
use crate::sources::Compose;
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use steersman_compose::{ImageCheck, ServiceImage, image_claim, image_name, object_name};
use steersman_domain::compose::{IMAGE_ID, IMAGE_SOURCE, REQUIRES_VOLUMES, pinned_name, pinning_namespace};
use steersman_domain::ports::Image;
use steersman_domain::sent_images::owner;
use steersman_domain::{ImageReference, PodSpec, Str};

/// The images that an apply pulls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Pull {
    /// As `pull_policy` says
    #[default]
    Policy,
    /// All
    Always,
    /// Those that the node lacks
    Missing,
    /// None
    Never,
}

/// What is known about the images, by the names of their services.
#[derive(Default)]
struct Resolution {
    images: BTreeMap<String, ServiceImage>,
    /// The services whose nodes have to check the image's volumes.
    unread: BTreeSet<String>,
}

/// A service whose image is to be found.
struct Wanted<'a> {
    key: &'a str,
    /// The image as the pods name it.
    name: String,
    /// The service as it runs.
    earlier: Option<&'a Service>,
    pull: Pull,
}

impl Wanted<'_> {
    /// Returns the service as it runs, if its image has the same name.
    fn unchanged(&self) -> Option<&Service> {
        self.earlier.filter(|earlier| earlier.container().is_some_and(|container| container.image == self.name))
    }

    /// Returns what the earlier apply has known of the image. A volume must stay mounted even if the image is unknown.
    fn as_before(&self) -> Option<ServiceImage> {
        let annotations = self.unchanged().map(|earlier| &earlier.template.metadata.annotations);
        let annotation = |key: &str| annotations?.get(key).map(Str::to_string);
        let volumes = self.earlier.map(|earlier| image_volumes(self.key, &earlier.template.spec)).unwrap_or_default();
        let image = ServiceImage { id: annotation(IMAGE_ID), source: annotation(IMAGE_SOURCE), volumes, check: None };
        (image != ServiceImage::default()).then_some(image)
    }

    /// Returns whether the service's nodes already check the volumes of this image. Ending that would replace its pods.
    fn was_unread(&self) -> bool {
        self.unchanged().is_some_and(|earlier| earlier.template.metadata.annotations.contains_key(REQUIRES_VOLUMES))
    }
}

/// Returns the directories of a pod whose claims stand for a `VOLUME`.
fn image_volumes(key: &str, spec: &PodSpec) -> Vec<String> {
    let claims: BTreeSet<&str> = spec
        .volumes
        .iter()
        .filter_map(|it| it.persistent_volume_claim.as_ref())
        .map(|it| it.claim_name.as_str())
        .collect();
    let mounts = spec.containers.iter().flat_map(|container| &container.volume_mounts);
    let paths = mounts.map(|mount| mount.mount_path.to_string());
    paths.filter(|path| claims.contains(image_claim(key, path).as_str())).collect()
}

/// Returns the directories that get a claim while a service's image is unknown, which are those of a well-known database.
fn database_volumes(key: &str, compose: &Compose) -> Vec<String> {
    let name = object_name(key);
    let workloads = compose.translation.objects.iter().filter(|object| object.is_workload() && object.name() == name);
    workloads.flat_map(|workload| image_volumes(key, &template(&workload.manifest).spec)).collect()
}

/// Returns the directories that a well-known database already keeps in claims. It must not lose them just because its
/// image turns out to declare no `VOLUME`.
fn existing_database_volumes(wanted: &Wanted<'_>, compose: &Compose) -> Vec<String> {
    let mut volumes = database_volumes(wanted.key, compose);
    volumes.retain(|path| match wanted.earlier {
        Some(earlier) => image_volumes(wanted.key, &earlier.template.spec).contains(path),
        None => compose.options.claims.contains(&image_claim(wanted.key, path)),
    });
    volumes
}

/// Finds the images of the services, and puts them into the options of the project.
///
/// # Errors
/// When the store fails, or the cluster cannot check for a newer image. For `compose up`, also when an image cannot be had.
pub(super) async fn resolve(
    api: &ApiClient,
    compose: &mut Compose,
    services: &[Service],
    store: &dyn NodeImages,
    intent: &ReconcileOptions,
    is_dry_run: bool,
) -> Result<()> {
    let services: BTreeMap<&str, &Service> = services.iter().map(|service| (service.name(), service)).collect();
    let has_store = compose.options.node.is_some() && store.is_available();
    let remote_store = store.remote_store(&compose.translation.namespace);
    let store = remote_store.as_deref().unwrap_or(store);
    let mut resolution = Resolution::default();
    let mut elsewhere: BTreeMap<ImageReference, Vec<Wanted<'_>>> = BTreeMap::new();
    let mut by_name: BTreeMap<ImageReference, Vec<Wanted<'_>>> = BTreeMap::new();
    for (key, service) in &compose.project.services {
        let workload = object_name(key);
        let pull = match (intent.pull, service.pull_policy.as_deref()) {
            _ if is_dry_run || service.image.is_none() => Pull::Never,
            (Pull::Policy, Some("always")) => Pull::Always,
            (Pull::Policy, Some("never")) => Pull::Never,
            (Pull::Policy, _) => Pull::Missing,
            (chosen, _) => chosen,
        };
        let earlier = services.get(workload.as_str()).copied();
        let wanted = Wanted { key, name: image_name(&compose.project, key), earlier, pull };
        resolution.images.extend(wanted.as_before().map(|image| (key.clone(), image)));
        if wanted.was_unread() {
            resolution.unread.insert(key.clone());
        }
        // The node reports a name that is not valid.
        let Ok(name) = reference(&compose.project, key) else { continue };
        let is_here =
            compose.built.contains_key(&name) || has_store && is_for_this_machine(service.platform.as_deref());
        if intent.selects(Some(&workload)) {
            let images = if is_here { &mut by_name } else { &mut elsewhere };
            images.entry(name).or_default().push(wanted);
        }
    }
    let found =
        join_all(by_name.iter().map(|(name, users)| find(name, users, compose, store, intent, is_dry_run))).await;
    for ((name, users), image) in by_name.iter().zip(found) {
        let Some(image) = image? else {
            resolution.unread.extend(users.iter().filter(|it| it.unchanged().is_none()).map(|it| it.key.to_owned()));
            continue;
        };
        if !is_dry_run && let Some(pinned) = pinned_name(name, &compose.translation.namespace, &image.id) {
            pin(name, &image.id, &pinned, store).await.with_context(|| format!("failed to pin the image {name}"))?;
        }
        let details = store.details(&image).await.with_context(|| format!("cannot read the image {name}"))?;
        let check = details.check.as_ref().map(|probe| ImageCheck {
            interval: probe.period(),
            retries: probe.failures(),
            start_period: details.start_period,
        });
        for wanted in users {
            let source = source_of(wanted, name, &image);
            let volumes = if details.volumes.is_empty() {
                existing_database_volumes(wanted, compose)
            } else {
                details.volumes.iter().map(Str::to_string).collect()
            };
            resolution
                .images
                .insert(wanted.key.to_owned(), ServiceImage { id: Some(image.id.to_string()), source, volumes, check });
        }
    }
    remote::resolve(api, compose, elsewhere, &mut resolution).await?;
    use_fixed_images(compose, &mut resolution.images);
    compose.options.images = resolution.images;
    compose.options.unread_images = resolution.unread;
    Ok(())
}

fn use_fixed_images(compose: &Compose, images: &mut BTreeMap<String, ServiceImage>) {
    for key in compose.project.services.keys() {
        let fixed = reference(&compose.project, key).ok().and_then(|name| compose.fixed_images.get(&name));
        let Some(fixed) = fixed else { continue };
        let image = images.entry(key.clone()).or_default();
        if image.id.as_ref() != Some(&fixed.id) {
            image.id = Some(fixed.id.clone());
            image.source = Some(fixed.source.clone());
        }
    }
}

fn is_for_this_machine(platform: Option<&str>) -> bool {
    let own: &[&str] = if cfg!(target_arch = "aarch64") { &["arm64", "aarch64"] } else { &["amd64", "x86_64"] };
    platform.is_none_or(|platform| platform == "linux" || own.iter().any(|name| platform.contains(name)))
}

/// Returns the image that a name stands for. `None` leaves the services as they are, or their image to their nodes.
async fn find(
    name: &ImageReference,
    users: &[Wanted<'_>],
    compose: &Compose,
    store: &dyn NodeImages,
    intent: &ReconcileOptions,
    is_dry_run: bool,
) -> Result<Option<Image>> {
    if let Some(built) = compose.built.get(name) {
        return Ok(Some(built.clone()));
    }
    let Some(first) = users.first() else { return Ok(None) };
    let pulls_always = users.iter().any(|wanted| wanted.pull == Pull::Always);
    let mut present = store.find(name).await?;
    if !pulls_always {
        // The name may have been removed here, or have been pulled only on another node.
        if present.is_none() && users.iter().all(|wanted| wanted.unchanged().is_some_and(has_image)) {
            return Ok(None);
        }
        if !is_dry_run {
            present = from_builder(compose.host(), &first.name, name, present, store).await?;
        }
        if present.is_some() || users.iter().all(|wanted| wanted.pull == Pull::Never) {
            return Ok(present);
        }
    }
    if !compose.pulls_quietly {
        compose.host().note(format!("pulling {}", first.name));
    }
    let error = match store.pull(name).await {
        Ok(image) => return Ok(Some(image)),
        Err(error) => error,
    };
    let place = compose.project.services[first.key].keys.of("image");
    let cause = format!("{place}: cannot pull {}", first.name);
    if intent.is_up {
        return Err(error.context(cause));
    }
    let effect = if present.is_some() { "uses the image already on the node" } else { "leaves the pull to its node" };
    compose.host().note(format!("Warning: {cause}, so {} {effect}: {error:#}", first.key));
    Ok(present)
}

/// Returns whether a service is pinned to an image, or has a pod that got one.
fn has_image(service: &Service) -> bool {
    service.template.metadata.annotations.contains_key(IMAGE_ID)
        || service.pods.iter().filter_map(status_of).any(|status| status.image_id.0.contains('@'))
}

/// Returns the value of [`IMAGE_SOURCE`]. A service whose image is unchanged keeps its value, even if it has none,
/// because a different value would replace its pods.
fn source_of(wanted: &Wanted<'_>, name: &ImageReference, image: &Image) -> Option<String> {
    let before = wanted.as_before().unwrap_or_default();
    if before.id.as_deref() == Some(image.id.as_str()) {
        return before.source;
    }
    let is_named_by_tag = !image.is_loaded && name.digest().is_none();
    Some(if is_named_by_tag { format!("{}@{}", wanted.name, image.digest) } else { wanted.name.clone() })
}

/// Removes the pinned names of a namespace that no revision refers to any longer. `in_use` are known to be needed.
pub async fn prune(project: &Project, store: &dyn NodeImages, in_use: &BTreeSet<ImageReference>) {
    if !store.is_available() {
        return;
    }
    let pruning = async {
        let mut unused: BTreeSet<ImageReference> = store.names().await?.into_iter().collect();
        unused.retain(|name| pinning_namespace(name) == Some(&project.namespace) && !in_use.contains(name));
        // The server removes the images that were sent through the API.
        unused.retain(|name| owner(name).is_none());
        if !unused.is_empty() {
            let endpoint = ImageEndpoint { api: &project.api, namespace: &project.namespace };
            for name in &unused - &endpoint.in_use().await? {
                store.remove(&name).await?;
            }
        }
        Ok::<_, Error>(())
    };
    if let Err(error) = pruning.await {
        project
            .api
            .host
            .note(format!("note: could not remove the images of earlier revisions from the node: {error:#}"));
    }
}

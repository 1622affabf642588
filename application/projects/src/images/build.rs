//! The images of the services with `build`. `steer apply` builds them all: the builder's cache knows best what has changed.

use crate::errors::{Error, Result, WithContext as _};
use crate::host::Host;
use crate::ports::{BuildJob, ImageBuilder, NodeImages};
use crate::sources::{Compose, Sources};
use std::collections::BTreeSet;
use std::path::Path;
use steersman_compose::image_name;
use steersman_compose::model::{Build, Project, Service};
use steersman_domain::ImageReference;
use steersman_domain::ports::Image;

/// The builder for an image store, or the reason why there is none.
enum Choice {
    Builder(Box<dyn ImageBuilder>),
    None(String),
}

/// Prefers a builder on this machine, whose cache and base images the user already has.
async fn choose_builder(host: &Host, images: &dyn NodeImages) -> Result<Choice> {
    let is_required = images.requires_built_in_builder();
    if !is_required && let Some(installed) = host.workspace.builder()? {
        return Ok(Choice::Builder(installed));
    }
    match images.built_in_builder().await {
        Err(Error::Unsupported(reason)) if !is_required => Ok(Choice::None(format!(
            "no builder is installed, and {reason}. You can also install docker, podman or buildah"
        ))),
        built_in => built_in.map(Choice::Builder),
    }
}

/// The images that a command builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Builds {
    All,
    /// Those that the node lacks, and those with `pull_policy: build`.
    Missing,
    None,
}

/// Builds the image of every service that has a `build` section. Call it before [`apply()`](crate::apply()).
///
/// # Errors
/// When a build or a load fails, or a service needs a builder and there is none.
pub async fn build(sources: &mut Sources, images: &dyn NodeImages) -> Result<()> {
    let Some(compose) = &mut sources.compose else { return Ok(()) };
    let services = compose.project.services.keys().cloned().collect();
    Box::pin(build_images(compose, images, Builds::All, &services)).await
}

/// Provides the images for a release. Unlike [`build()`], it never falls back on an existing image, which may have been
/// built from older sources. [`Builds::None`] asks for those images.
pub(crate) async fn build_for_release(sources: &mut Sources, images: &dyn NodeImages, builds: Builds) -> Result<()> {
    let Some(compose) = &mut sources.compose else { return Ok(()) };
    if builds != Builds::None {
        let remote_store = images.remote_store(&compose.translation.namespace);
        check_buildable(compose.host(), &compose.project, remote_store.as_deref().unwrap_or(images)).await?;
    }
    let services = compose.project.services.keys().cloned().collect();
    Box::pin(build_images(compose, images, builds, &services)).await?;
    for service in build_order(&compose.project) {
        let name = image_name(&compose.project, &service);
        if compose.project.services[&service].image.is_none()
            && !compose.built.contains_key(&reference(&compose.project, &service)?)
        {
            return Err(Error::NotFound(format!(
                "{service} has no `image` to pull, and the cluster does not have {name}: build it, or run `steer image \
                 load --name {name} FILE`"
            )));
        }
    }
    Ok(())
}

/// Fails if a service has a `build` section that cannot be built.
pub(crate) async fn check_buildable(host: &Host, project: &Project, images: &dyn NodeImages) -> Result<()> {
    let services = build_order(project);
    if services.is_empty() {
        return Ok(());
    }
    let choice = choose_builder(host, images).await?;
    for service in services {
        let Some(build) = build_of(project, &service) else { continue };
        let cause = match &choice {
            Choice::None(reason) => reason.clone(),
            Choice::Builder(builder) => match builder.missing_dockerfile(build) {
                Some(file) => format!("{} does not exist: correct `context` or `dockerfile`", file.display()),
                None => continue,
            },
        };
        return Err(Error::Refused(format!(
            "{}: cannot build the image of {service}: {cause}. To release the existing image {}, which may be older \
             than your files, add --no-build",
            project.services[&service].keys.of("build"),
            image_name(project, &service)
        )));
    }
    Ok(())
}

/// Builds and loads the images of some services, and records them in the project.
///
/// # Errors
/// When a build or a load fails, or a service needs a builder and there is none.
pub async fn build_images(
    compose: &mut Compose,
    images: &dyn NodeImages,
    builds: Builds,
    services: &BTreeSet<String>,
) -> Result<()> {
    let remote_store = images.remote_store(&compose.translation.namespace);
    let images = remote_store.as_deref().unwrap_or(images);
    let mut needed = BTreeSet::new();
    for service in services {
        needed.insert(image_name(&compose.project, service));
    }
    for service in with_bases(&compose.project, |key| needed.contains(&image_name(&compose.project, key))) {
        let name = reference(&compose.project, &service)?;
        let is_demanded = compose.project.services[&service].pull_policy.as_deref() == Some("build");
        let image = match builds {
            Builds::None => earlier_result(&name, images).await,
            Builds::Missing if !is_demanded && images.find(&name).await?.is_some() => {
                earlier_result(&name, images).await
            }
            Builds::All | Builds::Missing => {
                build_image(compose.host(), &compose.project, &service, images, compose.shares_registry_auth).await?
            }
        };
        compose.built.extend(image.map(|image| (name, image)));
    }
    Ok(())
}

/// Builds and loads the images of some services, for a command that does nothing else.
///
/// # Errors
/// When a build or a load fails, or there is no builder.
pub async fn build_services(
    host: &Host,
    project: &Project,
    services: &BTreeSet<String>,
    images: &dyn NodeImages,
    shares_registry_auth: bool,
) -> Result<()> {
    let order = with_bases(project, |key| services.contains(key));
    if order.is_empty() {
        host.note("Warning: no service to build");
        return Ok(());
    }
    if let Choice::None(reason) = choose_builder(host, images).await? {
        return Err(Error::Unsupported(reason));
    }
    for service in order {
        build_image(host, project, &service, images, shares_registry_auth).await?;
    }
    Ok(())
}

/// Returns the services to build that `is_wanted` selects, and those whose images they start from, in order.
fn with_bases(project: &Project, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let mut order = build_order(project);
    let mut wanted: BTreeSet<String> = order.iter().filter(|key| is_wanted(key)).cloned().collect();
    for key in order.iter().rev() {
        if wanted.contains(key) {
            wanted.extend(bases(&project.services[key]).map(str::to_owned));
        }
    }
    order.retain(|key| wanted.contains(key));
    order
}

fn bases(service: &Service) -> impl Iterator<Item = &str> {
    let contexts = service.build.iter().flat_map(|build| build.additional_contexts.values());
    contexts.filter_map(|context| context.strip_prefix("service:"))
}

/// Records the images of earlier builds, for a dry run.
pub async fn find_images(sources: &mut Sources, images: &dyn NodeImages) {
    let Some(compose) = &mut sources.compose else { return };
    let remote_store = images.remote_store(&compose.translation.namespace);
    let images = remote_store.as_deref().unwrap_or(images);
    for service in build_order(&compose.project) {
        compose.host().note(format!("note: a dry run does not build the image of {service}"));
        if let Ok(name) = reference(&compose.project, &service)
            && let Some(image) = earlier_result(&name, images).await
        {
            compose.built.insert(name, image);
        }
    }
}

/// Returns the image that was loaded under a name. A pulled image does not count: its ID would appear in the pod
/// template only at the second apply, and replace the pods without a change.
async fn earlier_result(name: &ImageReference, images: &dyn NodeImages) -> Option<Image> {
    images.find(name).await.ok().flatten().filter(|image| image.is_loaded)
}

/// Returns the services that run an image. A worker often names the image that another service builds.
pub fn services_with(project: &Project, image: &Image) -> Vec<String> {
    let mut services: Vec<String> = project.services.keys().cloned().collect();
    services.retain(|service| reference(project, service).is_ok_and(|name| name.to_string() == image.name.as_str()));
    services
}

/// Returns the name of a service's image.
pub fn reference(project: &Project, service: &str) -> Result<ImageReference> {
    let place = project.services[service].keys.of("image");
    image_name(project, service).parse::<ImageReference>().with_context(|| place.to_string())
}

/// Returns the `build` of a service, unless the service asks for the image of its registry.
pub fn build_of<'a>(project: &'a Project, service: &str) -> Option<&'a Build> {
    let service = project.services.get(service)?;
    let is_pulled = service.image.is_some() && service.pull_policy.as_deref() == Some("always");
    if is_pulled { None } else { service.build.as_ref() }
}

/// Returns the services to build, each after those whose images it may start from.
pub fn build_order(project: &Project) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut order = Vec::new();
    for service in project.services.keys() {
        visit(project, service, &mut seen, &mut order);
    }
    order
}

fn visit<'a>(project: &'a Project, name: &'a str, seen: &mut BTreeSet<&'a str>, order: &mut Vec<String>) {
    let Some(service) = project.services.get(name) else { return };
    if !seen.insert(name) {
        return;
    }
    for earlier in bases(service).chain(service.depends_on.keys().map(String::as_str)) {
        visit(project, earlier, seen, order);
    }
    if build_of(project, name).is_some() {
        order.push(name.to_owned());
    }
}

/// Builds and loads the image of a service. Returns `None` if the image is left to its registry.
pub async fn build_image(
    host: &Host,
    project: &Project,
    service: &str,
    images: &dyn NodeImages,
    shares_registry_auth: bool,
) -> Result<Option<Image>> {
    let Some(build) = build_of(project, service) else { return Ok(None) };
    let place = project.services[service].keys.of("build");
    let failed = || format!("{place}: cannot build the image of {service}");
    let name = reference(project, service)?;
    let written_name = image_name(project, service);
    let builder = match choose_builder(host, images).await? {
        Choice::Builder(builder) => builder,
        Choice::None(reason) => {
            let earlier = earlier_result(&name, images).await;
            return without_builder(host, project, service, &reason, earlier).with_context(failed);
        }
    };
    if let Some(file) = builder.missing_dockerfile(build) {
        let earlier = earlier_result(&name, images).await;
        return without_sources(host, project, service, &file, earlier).with_context(failed);
    }
    // A missing node shows before the build, which may take minutes.
    let present = images.find(&name).await.with_context(failed)?;
    let mut build = build.clone();
    if let Some(platform) = images.platform().await.with_context(failed)?
        && (build.platforms.is_empty() || build.platforms.iter().any(|listed| listed.starts_with(&platform)))
    {
        build.platforms = vec![platform];
    }
    host.note(format!("building {written_name} with {}", builder.name()));
    let job = BuildJob { project, service, build: &build, images, shares_registry_auth };
    let id = builder.build(job).await.with_context(failed)?;
    // Docker names the digest of the manifest if it keeps its images in containerd.
    if let Some(image) = present.filter(|image| image.id.as_str() == id || image.digest.as_str() == id) {
        host.note(format!("image {written_name} unchanged"));
        return Ok(Some(image));
    }
    let image = builder.export(&written_name, &id, &name, images).await.with_context(failed)?;
    host.note(format!("image {written_name} loaded"));
    Ok(Some(image))
}

/// Falls back on an image that the node has, or that a registry may have.
fn without_builder(
    host: &Host,
    project: &Project,
    service: &str,
    reason: &str,
    earlier: Option<Image>,
) -> Result<Option<Image>> {
    if earlier.is_none() && project.services[service].image.is_none() {
        let name = image_name(project, service);
        return Err(Error::Unsupported(format!(
            "{reason}, or build the image on another machine and run `steer image load --name {name} FILE`"
        )));
    }
    warn_of_fallback(host, project, service, earlier.as_ref(), reason);
    Ok(earlier)
}

/// Falls back on the `image` of a service. A Compose file is often copied to a server without the sources, where
/// Docker pulls that image.
fn without_sources(
    host: &Host,
    project: &Project,
    service: &str,
    dockerfile: &Path,
    earlier: Option<Image>,
) -> Result<Option<Image>> {
    let cause = format!("{} does not exist", dockerfile.display());
    let written = &project.services[service];
    let may_pull = written.image.is_some() && written.pull_policy.as_deref() != Some("build");
    if !may_pull {
        return Err(Error::NotFound(format!("{cause}: correct `context` or `dockerfile`")));
    }
    warn_of_fallback(host, project, service, earlier.as_ref(), &cause);
    Ok(earlier)
}

fn warn_of_fallback(host: &Host, project: &Project, service: &str, earlier: Option<&Image>, detail: &str) {
    let place = project.services[service].keys.of("build");
    let name = image_name(project, service);
    let source = if earlier.is_some() { "already on the node" } else { "from its registry" };
    host.note(format!("Warning: {place}: {service} was not built and will run the image {name} {source}: {detail}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ports::NoImageStore;
    use crate::testing::host;
    use std::collections::BTreeMap;
    use std::path::PathBuf;
    use steersman_compose::Input;

    const PROJECT: &str = r#"
services:
  a: {build: {context: ., additional_contexts: {base: "service:z"}}, depends_on: [m]}
  m: {image: "docker.io/library/app:latest", depends_on: [n]}
  n: {build: ., image: app}
  pulled: {build: ., image: other, pull_policy: always}
  z: {build: .}
"#;

    fn project() -> Project {
        let files = BTreeMap::from([(PathBuf::from("/shop/compose.yaml"), Vec::from(PROJECT))]);
        steersman_compose::load(&Input::new("/shop"), &files).unwrap()
    }

    #[test]
    fn bases_are_built_first_and_serve_every_service_that_names_them() {
        let project = project();
        assert_eq!(build_order(&project), ["z", "n", "a"]);
        let name = "docker.io/library/app:latest".into();
        let image = Image { name, id: "i".into(), digest: "d".into(), size_bytes: 0, is_loaded: true };
        assert_eq!(services_with(&project, &image), ["m", "n"]);
    }

    #[tokio::test]
    async fn a_release_does_not_fall_back_on_an_existing_image() {
        let error = check_buildable(&host(), &project(), &NoImageStore).await.unwrap_err().to_string();
        assert!(error.contains("cannot build the image of z: no builder") && error.ends_with("--no-build"), "{error}");
        let mut pulled = project();
        pulled.services.retain(|key, _| ["m", "pulled"].contains(&key.as_str()));
        check_buildable(&host(), &pulled, &NoImageStore).await.unwrap();
    }

    #[test]
    fn a_service_without_its_sources_needs_an_image_to_pull() {
        let file = Path::new("/shop/Dockerfile");
        assert_eq!(without_sources(&host(), &project(), "n", file, None).unwrap(), None);
        let error = without_sources(&host(), &project(), "z", file, None).unwrap_err();
        assert!(error.to_string().starts_with("/shop/Dockerfile does not exist: "), "{error}");
    }
}

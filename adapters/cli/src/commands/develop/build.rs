//! The images of the services with `build`. `steer apply` builds them all: the builder's cache knows best what has changed.

use super::builder::{Builder, dockerfile};
use super::node_images::NodeImages;
use crate::out;
use crate::sources::{Compose, Sources};
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeSet;
use std::path::Path;
use steersman_compose::image_name;
use steersman_compose::model::{Build, Project, Service};
use steersman_domain::ImageReference;
use steersman_domain::ports::Image;

/// The images that a command builds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Builds {
    All,
    /// Those that the node lacks, and those with `pull_policy: build`.
    Missing,
    None,
}

/// Builds and loads the images of some services, and records them in the project.
///
/// # Errors
/// When a build or a load fails, or a service needs a builder and none is installed.
pub(crate) async fn build_images(
    compose: &mut Compose,
    images: &dyn NodeImages,
    builds: Builds,
    services: &BTreeSet<String>,
) -> anyhow::Result<()> {
    let stand_in = images.stand_in(&compose.translation.namespace);
    let images = stand_in.as_deref().unwrap_or(images);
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
            Builds::All | Builds::Missing => build_image(&compose.project, &service, images).await?,
        };
        compose.built.extend(image.map(|image| (name, image)));
    }
    Ok(())
}

/// Builds and loads the images of some services, for a command that does nothing else.
///
/// # Errors
/// When a build or a load fails, or no builder is installed.
pub(crate) async fn build_services(
    project: &Project,
    services: &BTreeSet<String>,
    images: &dyn NodeImages,
) -> anyhow::Result<()> {
    let order = with_bases(project, |key| services.contains(key));
    if order.is_empty() {
        out::eprintln("Warning: no service to build");
        return Ok(());
    }
    ensure!(Builder::find()?.is_some(), "no builder is installed: install docker, podman or buildah");
    for service in order {
        build_image(project, &service, images).await?;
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
pub(crate) async fn find_images(sources: &mut Sources, images: &dyn NodeImages) {
    let Some(compose) = &mut sources.compose else { return };
    let stand_in = images.stand_in(&compose.translation.namespace);
    let images = stand_in.as_deref().unwrap_or(images);
    for service in build_order(&compose.project) {
        out::eprintln(format!("note: a dry run does not build the image of {service}"));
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
pub(super) fn services_with(project: &Project, image: &Image) -> Vec<String> {
    let mut services: Vec<String> = project.services.keys().cloned().collect();
    services.retain(|service| reference(project, service).is_ok_and(|name| name.to_string() == image.name.as_str()));
    services
}

/// Returns the name of a service's image.
pub(crate) fn reference(project: &Project, service: &str) -> anyhow::Result<ImageReference> {
    let place = project.services[service].keys.of("image");
    image_name(project, service).parse::<ImageReference>().with_context(|| place.to_string())
}

/// Returns the `build` of a service, unless the service asks for the image of its registry.
pub(super) fn build_of<'a>(project: &'a Project, service: &str) -> Option<&'a Build> {
    let service = project.services.get(service)?;
    let is_pulled = service.image.is_some() && service.pull_policy.as_deref() == Some("always");
    if is_pulled { None } else { service.build.as_ref() }
}

/// Returns the services to build, each after those whose images it may start from.
pub(super) fn build_order(project: &Project) -> Vec<String> {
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
pub(super) async fn build_image(
    project: &Project,
    service: &str,
    images: &dyn NodeImages,
) -> anyhow::Result<Option<Image>> {
    let Some(build) = build_of(project, service) else { return Ok(None) };
    let place = project.services[service].keys.of("build");
    let failed = || format!("{place}: cannot build the image of {service}");
    let name = reference(project, service)?;
    let written_name = image_name(project, service);
    let Some(builder) = Builder::find()? else {
        let earlier = earlier_result(&name, images).await;
        return without_builder(project, service, earlier).with_context(failed);
    };
    if let Some(file) = dockerfile(build).filter(|file| file.is_absolute() && !file.exists()) {
        let earlier = earlier_result(&name, images).await;
        return without_sources(project, service, &file, earlier).with_context(failed);
    }
    // A missing node shows before the build, which may take minutes.
    let present = images.find(&name).await.with_context(failed)?;
    let mut build = build.clone();
    if let Some(platform) = images.platform().await.with_context(failed)?
        && (build.platforms.is_empty() || build.platforms.iter().any(|listed| listed.starts_with(&platform)))
    {
        build.platforms = vec![platform];
    }
    out::eprintln(format!("building {written_name} with {}", builder.name));
    let id = builder.build(project, service, &build).await.with_context(failed)?;
    // Docker names the digest of the manifest if it keeps its images in containerd.
    if let Some(image) = present.filter(|image| image.id.as_str() == id || image.digest.as_str() == id) {
        out::eprintln(format!("image {written_name} unchanged"));
        return Ok(Some(image));
    }
    let image = load(&builder, &written_name, &id, &name, images).await.with_context(failed)?;
    out::eprintln(format!("image {written_name} loaded"));
    Ok(Some(image))
}

/// Falls back on an image that the node has, or that a registry may have.
fn without_builder(project: &Project, service: &str, earlier: Option<Image>) -> anyhow::Result<Option<Image>> {
    if earlier.is_none() && project.services[service].image.is_none() {
        let name = image_name(project, service);
        bail!(
            "no builder is installed: install docker, podman or buildah (`sudo apt install buildah`, `sudo dnf install \
             buildah`). Or build it on another machine, and run `steer image load --name {name} FILE`"
        );
    }
    warn_of_fallback(project, service, earlier.as_ref(), "install docker, podman or buildah");
    Ok(earlier)
}

/// Falls back on the `image` of a service. A Compose file is often copied to a server without the sources, where
/// Docker pulls that image.
fn without_sources(
    project: &Project,
    service: &str,
    dockerfile: &Path,
    earlier: Option<Image>,
) -> anyhow::Result<Option<Image>> {
    let cause = format!("there is no {}", dockerfile.display());
    let written = &project.services[service];
    let may_pull = written.image.is_some() && written.pull_policy.as_deref() != Some("build");
    ensure!(may_pull, "{cause}: correct `context` or `dockerfile`");
    warn_of_fallback(project, service, earlier.as_ref(), &cause);
    Ok(earlier)
}

fn warn_of_fallback(project: &Project, service: &str, earlier: Option<&Image>, detail: &str) {
    let place = project.services[service].keys.of("build");
    let name = image_name(project, service);
    let source = if earlier.is_some() { "that the node has" } else { "of its registry" };
    out::eprintln(format!("Warning: {place}: {service} is not built, and runs the image {name} {source}: {detail}"));
}

/// Pipes the result of a build into the store, so that it needs no space in between.
pub(super) async fn load(
    builder: &Builder,
    written_name: &str,
    id: &str,
    name: &ImageReference,
    images: &dyn NodeImages,
) -> anyhow::Result<Image> {
    let spawned = builder.save_command(written_name, id).spawn();
    let mut child = spawned.with_context(|| format!("cannot run {}", builder.name))?;
    let archive = child.stdout.take().expect("the command has a pipe");
    let loaded = images.load(Box::new(archive), name).await;
    // The load verifies every digest, so its success is enough. It may close the pipe before the last padding.
    let status = tokio::task::spawn_blocking(move || child.wait()).await??;
    loaded.with_context(|| format!("cannot load the archive of {} ({status})", builder.name))
}

#[cfg(test)]
mod tests {
    use super::*;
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

    #[test]
    fn a_service_without_its_sources_needs_an_image_to_pull() {
        let file = Path::new("/shop/Dockerfile");
        assert_eq!(without_sources(&project(), "n", file, None).unwrap(), None);
        let error = without_sources(&project(), "z", file, None).unwrap_err();
        assert!(error.to_string().starts_with("there is no /shop/Dockerfile: "), "{error}");
    }
}

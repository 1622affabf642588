//! The files that were synced to one service.
//!
//! A new pod has only the files of its image, and a container that has ended takes no copy. So the changes are added to
//! the image as a layer whenever a new container needs them: for `sync+restart`, after a crash, and if a copy fails.

use super::changes::Changes;
use super::containers::Container;
use super::plan::Plan;
use crate::client::ApiClient;
use crate::out;
use anyhow::Context as _;
use std::collections::BTreeSet;
use steersman_compose::model::Project;
use steersman_domain::ImageReference;
use steersman_projects::images::reference;
use steersman_projects::ports::NodeImages;
use steersman_projects::sources::Compose;

/// The annotation by which `kubectl rollout restart` replaces pods.
const RESTARTED_AT: &str = "kubectl.kubernetes.io/restartedAt";

/// The project whose services are updated.
pub(super) struct Deployed<'a> {
    /// The project as its files have it.
    pub(super) written: &'a Project,
    /// The project of the next apply.
    pub(super) compose: &'a mut Compose,
    pub(super) images: &'a dyn NodeImages,
}

/// The changes of one service since its image was built.
#[derive(Debug)]
pub(super) struct Synced {
    service: String,
    for_image: Changes,
    /// The IDs of the containers with changes that their image lacks. `None` if the image has all changes.
    holders: Option<BTreeSet<String>>,
    /// The changes in volumes that wait for a running container.
    for_volumes: Changes,
}

impl Synced {
    pub(super) fn new(service: &str) -> Self {
        let service = service.to_owned();
        Synced { service, for_image: Changes::default(), holders: None, for_volumes: Changes::default() }
    }

    /// Starts again from a new image, with the files of a plan.
    pub(super) async fn reset(&mut self, plan: &Plan, deployed: &mut Deployed<'_>) -> anyhow::Result<()> {
        self.for_image = plan.for_image.clone();
        self.for_volumes.extend(&plan.for_volumes);
        self.add_layer(deployed).await
    }

    /// Carries out a plan, which is empty for the periodic look at the containers. Returns whether the project has
    /// to be applied.
    pub(super) async fn update(
        &mut self,
        api: &ApiClient,
        plan: &Plan,
        deployed: &mut Deployed<'_>,
    ) -> anyhow::Result<bool> {
        self.for_image.extend(&plan.for_image);
        self.for_volumes.extend(&plan.for_volumes);
        if plan.paths.is_empty() && self.holders.is_none() && self.for_volumes.is_empty() {
            return Ok(false);
        }
        let namespace = &deployed.compose.translation.namespace;
        let containers = Container::of(api, namespace, deployed.written, &self.service).await?;
        let running: Vec<&Container> = containers.iter().filter(|container| container.id.is_some()).collect();
        if !running.is_empty() && !self.for_volumes.is_empty() {
            // The changes are tried only once, or an error would be repeated at every look.
            let changes = std::mem::take(&mut self.for_volumes);
            for container in &running {
                container.copy(api, &changes).await.context("cannot sync the files of a volume")?;
            }
            out::eprintln(format!("{}: synced the files of a volume", self.service));
        }
        let changed = plan.describe(&deployed.written.directory);
        let obstacle = if plan.restarts { Some(changed.clone()) } else { self.copy(api, plan, &containers).await };
        if let Some(cause) = obstacle {
            out::eprintln(format!("{}: restarting: {cause}", self.service));
            self.restart(deployed).await?;
            return Ok(true);
        }
        if !plan.for_image.is_empty() {
            out::eprintln(format!("{}: synced {changed}", self.service));
        }
        for command in &plan.commands {
            for container in &running {
                let output = container.run(api, command.clone(), &[]).await.context("sync+exec")?;
                output.lines().try_for_each(|line| out::println(format!("{} | {line}", self.service)))?;
            }
        }
        Ok(false)
    }

    /// Copies the files of a plan into all containers. Returns the reason if only new containers can have all changes.
    async fn copy(&mut self, api: &ApiClient, plan: &Plan, containers: &[Container]) -> Option<String> {
        let ids: Option<BTreeSet<String>> = containers.iter().map(|container| container.id.clone()).collect();
        if let Some(holders) = &self.holders
            && !ids.as_ref().is_some_and(|ids| ids.is_subset(holders))
        {
            return Some("a new container does not have the synced files".to_owned());
        }
        if plan.for_image.is_empty() {
            return None;
        }
        if ids.as_ref().is_none_or(BTreeSet::is_empty) {
            return Some("files changed while its container was not running".to_owned());
        }
        for container in containers {
            if let Err(error) = container.copy(api, &plan.for_image).await {
                return Some(format!("cannot copy the files into the running container: {error:#}"));
            }
        }
        self.holders = ids;
        None
    }

    /// Has the next apply replace the pods, by pods with all changes.
    async fn restart(&mut self, deployed: &mut Deployed<'_>) -> anyhow::Result<()> {
        self.add_layer(deployed).await?;
        if let Some(service) = deployed.compose.project.services.get_mut(&self.service) {
            service.annotations.insert(RESTARTED_AT.to_owned(), jiff::Timestamp::now().to_string());
        }
        Ok(())
    }

    /// Gives the service an image with all changes. It has another name, since other pods may use the original.
    async fn add_layer(&mut self, deployed: &mut Deployed<'_>) -> anyhow::Result<()> {
        // Also after an error, which would otherwise be repeated at every look.
        self.holders = None;
        if self.for_image.is_empty() {
            return Ok(());
        }
        let name = format!("synced:{}.{}", deployed.written.name, self.service);
        let synced: ImageReference = name.parse()?;
        let base = reference(deployed.written, &self.service)?;
        let image = deployed.images.add_layer(&base, self.for_image.layer()?, &synced).await;
        let image = image.with_context(|| format!("cannot add the synced files to the image {base}"))?;
        deployed.compose.built.insert(synced, image);
        if let Some(service) = deployed.compose.project.services.get_mut(&self.service) {
            service.image = Some(name);
            service.pull_policy = None;
        }
        Ok(())
    }
}

//! The loop of `--watch`: it waits for changed files, and brings them to their services.

use super::plan::{Plan, hiding_mount};
use super::rules::Rule;
use super::synced::{Deployed, Synced};
use super::tree::{Change, Tree};
use crate::client::ApiClient;
use crate::{errors, out};
use anyhow::{Context as _, anyhow, ensure};
use futures_util::future::LocalBoxFuture;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use steersman_compose::model::Project;
use steersman_projects::images::{Builds, build_image, build_images, build_order, reference, services_with};
use steersman_projects::ports::NodeImages;
use steersman_projects::sources::{Compose, Sources};
use tokio::time::sleep;

/// The shortest pause between two looks at the files.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A pause is at least this many times as long as the look took, which limits the load of a large tree.
const PAUSE_PER_WORK: u32 = 5;
/// The time for which changed files must stay the same. Editors save in several steps, and Git writes many files.
const QUIET_TIME: Duration = Duration::from_millis(30);
/// Maximum number of those waits, since a log among the files is never quiet.
const MAX_QUIET_WAITS: u32 = 20;
/// The interval at which services are checked for new containers that lack the synced files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The watched files of a project, and the state of its services.
pub struct Watcher {
    /// The project as its files have it.
    project: Project,
    rules: Arc<[Rule]>,
    /// The files of each rule, as the services have them.
    trees: Vec<Tree>,
    /// The files from which the project was read.
    definition: Tree,
    synced: BTreeMap<String, Synced>,
    /// The time of the start, from which logs are shown.
    pub(crate) since: String,
}

/// Builds the images of the sources before their first apply. With `is_watching`, returns their watcher.
///
/// # Errors
/// When a build fails, or there is nothing to watch.
pub fn prepare<'a>(
    sources: &'a mut Sources,
    images: &'a dyn NodeImages,
    is_watching: bool,
) -> LocalBoxFuture<'a, anyhow::Result<Option<Watcher>>> {
    Box::pin(async move {
        match &mut sources.compose {
            Some(compose) if is_watching => Watcher::start(compose, images).await.map(Some),
            None if is_watching => Err(anyhow!("--watch needs a Compose file: specify one with -f")),
            _ => Ok(steersman_projects::build(sources, images).await.map(|()| None)?),
        }
    })
}

async fn build_all(compose: &mut Compose, images: &dyn NodeImages) -> anyhow::Result<()> {
    let services = compose.project.services.keys().cloned().collect();
    Ok(build_images(compose, images, Builds::All, &services).await?)
}

impl Watcher {
    pub(crate) async fn start(compose: &mut Compose, images: &dyn NodeImages) -> anyhow::Result<Self> {
        // The first look precedes the builds, so that a file which is saved during a build counts as changed.
        let mut watcher = Watcher::new(&compose.project).await?;
        build_all(compose, images).await?;
        let services: Vec<String> = watcher.synced.keys().cloned().collect();
        for service in services {
            watcher.reset(&service, Plan::default(), compose, images).await?;
        }
        Ok(watcher)
    }

    async fn new(project: &Project) -> anyhow::Result<Self> {
        let rules: Arc<[Rule]> = Rule::all(project)?.into();
        ensure!(
            !rules.is_empty(),
            "--watch found no rules: give a service `develop: {{watch: [{{path: ., action: rebuild}}]}}`, or the \
             action `sync` with a `target`"
        );
        for rule in rules.iter() {
            if let Some(mount) = hiding_mount(project, rule) {
                let place = &rule.watch.keys.place;
                let target = &mount.target;
                out::eprintln(format!(
                    "note: {place}: no files are copied into the bind mount {target}. To restart the service when \
                     these files change, use the action `restart`"
                ));
            }
        }
        Ok(Watcher {
            project: project.clone(),
            trees: read_trees(&rules).await?,
            definition: Tree::of_files(&project.files),
            synced: rules.iter().map(|rule| (rule.service.clone(), Synced::new(&rule.service))).collect(),
            rules,
            since: jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        })
    }

    /// Returns the names of the services with rules.
    pub(crate) fn services(&self) -> Vec<&str> {
        self.synced.keys().map(String::as_str).collect()
    }

    /// Handles changed files until a service needs new pods, which the next apply of the project starts. A failed build
    /// or sync is printed, and leaves the service as it is.
    ///
    /// # Errors
    /// When the files cannot be read.
    pub(crate) async fn next_rollout(
        &mut self,
        api: &ApiClient,
        compose: &mut Compose,
        images: &dyn NodeImages,
    ) -> anyhow::Result<()> {
        loop {
            let mut plans = self.next_plans().await?;
            let rebuilt = self.rebuild(&plans, compose, images).await;
            let mut needs_apply = !rebuilt.is_empty();
            for service in &rebuilt {
                if let Err(error) =
                    self.reset(service, plans.remove(service).unwrap_or_default(), compose, images).await
                {
                    errors::print_once(&error);
                }
            }
            let mut deployed = Deployed { written: &self.project, compose: &mut *compose, images };
            for (service, synced) in self.synced.iter_mut().filter(|(service, _)| !rebuilt.contains(*service)) {
                match synced.update(api, &plans.remove(service).unwrap_or_default(), &mut deployed).await {
                    Ok(is_restarting) => needs_apply |= is_restarting,
                    Err(error) => errors::print_once(&error.context(service.clone())),
                }
            }
            if needs_apply {
                return Ok(());
            }
        }
    }

    /// Waits for changed files, and returns the plan of each service. Returns no plans at the time of a check.
    async fn next_plans(&mut self) -> anyhow::Result<BTreeMap<String, Plan>> {
        self.check_definition();
        let mut plans: BTreeMap<String, Plan> = BTreeMap::new();
        let Some(trees) = self.changed_trees().await? else { return Ok(plans) };
        for (index, rule) in self.rules.iter().enumerate() {
            let changes = trees[index].since(&self.trees[index]);
            if !changes.is_empty() {
                plans.entry(rule.service.clone()).or_default().add(&self.project, rule, &changes);
            }
        }
        self.trees = trees;
        Ok(plans)
    }

    /// Returns the trees once they have changed and are quiet again, or `None` at the time of a check.
    async fn changed_trees(&self) -> anyhow::Result<Option<Vec<Tree>>> {
        let began = Instant::now();
        let mut trees = loop {
            let looked = Instant::now();
            let trees = read_trees(&self.rules).await?;
            if trees != self.trees {
                break trees;
            }
            sleep(POLL_INTERVAL.max(looked.elapsed() * PAUSE_PER_WORK)).await;
            if began.elapsed() >= CHECK_INTERVAL {
                return Ok(None);
            }
        };
        for _ in 0..MAX_QUIET_WAITS {
            sleep(QUIET_TIME).await;
            let earlier = std::mem::replace(&mut trees, read_trees(&self.rules).await?);
            if trees == earlier {
                break;
            }
        }
        Ok(Some(trees))
    }

    /// Tells the user that a change of the project itself has no effect yet.
    fn check_definition(&mut self) {
        let definition = Tree::of_files(&self.project.files);
        for change in definition.since(&self.definition) {
            if let Change::Written(file) = change {
                out::eprintln(format!("note: {} changed: run this command again to apply the change", file.display()));
            }
        }
        self.definition = definition;
    }

    /// Builds the images that the plans ask for. Returns the services that have a new image.
    async fn rebuild(
        &mut self,
        plans: &BTreeMap<String, Plan>,
        compose: &mut Compose,
        images: &dyn NodeImages,
    ) -> BTreeSet<String> {
        let remote_store = images.remote_store(&compose.translation.namespace);
        let images = remote_store.as_deref().unwrap_or(images);
        let mut rebuilt = BTreeSet::new();
        for service in build_order(&self.project) {
            let Some(plan) = plans.get(&service).filter(|plan| plan.rebuilds) else { continue };
            out::eprintln(format!("{service}: rebuilding: {}", plan.describe(&self.project.directory)));
            let built =
                build_image(crate::host::local(), &self.project, &service, images, compose.shares_registry_auth).await;
            let Ok(Some(image)) = built.map_err(|error| errors::print_once(&error.into())) else { continue };
            let Ok(name) = reference(&self.project, &service) else { continue };
            if compose.built.insert(name, image.clone()).is_some_and(|earlier| earlier.id == image.id) {
                continue;
            }
            for user in services_with(&self.project, &image) {
                compose.project.services.insert(user.clone(), self.project.services[&user].clone());
                rebuilt.insert(user);
            }
        }
        rebuilt
    }

    /// Gives the image of a service the files of a plan and of `initial_sync`, in place of all that were synced before.
    async fn reset(
        &mut self,
        service: &str,
        mut plan: Plan,
        compose: &mut Compose,
        images: &dyn NodeImages,
    ) -> anyhow::Result<()> {
        let Some(synced) = self.synced.get_mut(service) else { return Ok(()) };
        for (rule, tree) in self.rules.iter().zip(&self.trees) {
            if rule.service == service && rule.watch.initial_sync {
                plan.add_files(&self.project, rule, &tree.since(&Tree::default()));
            }
        }
        let mut deployed = Deployed { written: &self.project, compose, images };
        synced.reset(&plan, &mut deployed).await.with_context(|| service.to_owned())
    }
}

async fn read_trees(rules: &Arc<[Rule]>) -> anyhow::Result<Vec<Tree>> {
    let rules = Arc::clone(rules);
    tokio::task::spawn_blocking(move || rules.iter().map(Tree::read).collect::<anyhow::Result<Vec<Tree>>>()).await?
}

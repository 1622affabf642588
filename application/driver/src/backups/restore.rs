//! Restores a claim, a bind mount or a namespace into the running cluster.

use super::error::BackupError;
use super::fills::{Fills, Progress};
use super::images::Images;
use super::objects;
use super::server::{Server, change, options};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::backups::emptied::with_last_files;
use steersman_application::backups::protocol::RestoreRequest;
use steersman_application::backups::restore::objects::repin;
use steersman_application::backups::restore::plan::Plan;
use steersman_application::backups::restore::request::{Selected, choose, target_namespace};
use steersman_application::backups::restore::{PlannedFill, Present};
use steersman_application::backups::selection::LATEST;
use steersman_application::client::{ApiError, Client as _, Part, only};
use steersman_domain::backups::{BackupStore, Place, PlaceState, Report};
use steersman_domain::volume_copies::Copies;
use steersman_domain::{Resource, Str};
use tokio::sync::watch;

/// A restore.
pub(super) struct Restore<'a> {
    pub(super) server: &'a Server,
    pub(super) store: &'a dyn BackupStore,
    pub(super) fills: &'a Fills,
    pub(super) report: &'a dyn Report,
}

fn by_name<T: Resource>(objects: Vec<Arc<T>>) -> BTreeMap<Str, Arc<T>> {
    objects.into_iter().map(|object| (object.key().name, object)).collect()
}

impl Restore<'_> {
    /// Shows the plan, carries it out, and waits until the nodes have the files. Once the objects are written, the copying
    /// goes on without the caller.
    pub(super) async fn run(&self, request: &RestoreRequest) -> Result<(), BackupError> {
        let plan = self.plan(request).await?;
        for step in &plan.steps {
            self.report.note(format!("  {step}"));
        }
        for warning in &plan.warnings {
            self.report.warn(warning.clone());
        }
        let mut failures = plan.failures;
        if request.dry_run {
            self.report.note("nothing has changed, since this was a dry run".into());
        } else {
            failures += self.carry_out(&plan).await?;
        }
        match failures {
            0 => plan.shortfall.map_or(Ok(()), |shortfall| Err(BackupError::Incomplete(shortfall))),
            count => Err(BackupError::Incomplete(format!("failed to fully restore {count} objects"))),
        }
    }

    async fn plan(&self, request: &RestoreRequest) -> Result<Plan, BackupError> {
        target_namespace(request)?;
        let backups = self.store.list().await?;
        let backup = choose(&backups, &self.server.cluster().await?.0, request)?;
        let backup = &if request.backup == LATEST { with_last_files(backup, &backups) } else { backup.clone() };
        let selected = Selected::of(backup, self.store.read_objects(backup).await?, request)?;
        let plan = Plan::new(&selected, &self.present(&selected).await?, &|| self.server.entropy.uid())?;
        self.report.note(format!("restoring from {}", backup.name));
        Ok(plan)
    }

    fn images(&self) -> Images<'_> {
        Images { server: self.server, store: self.store, report: self.report }
    }

    async fn present(&self, selected: &Selected) -> Result<Present, ApiError> {
        let server = self.server;
        let mut present = Present {
            claims: by_name(server.all(Some(selected.target().clone())).await?),
            volumes: by_name(server.all(None).await?),
            nodes: by_name(server.all(None).await?),
            lacks_images: self.images().lacks_any(selected.target(), &selected.images()).await,
            ..Present::default()
        };
        if let Some(preview) = selected.preview() {
            present.has_preview = server.api.get(&preview).await.is_ok();
        }
        for key in selected.object_keys() {
            if server.api.get(&key).await.is_ok() {
                present.objects.insert(key);
            }
        }
        for (name, node, place) in selected.places(&present) {
            // A plan assumes that a silent node has the files.
            let state = server.look(&node, place).await.ok();
            present.has_files.extend(state.map(|state| (name, state.has_files)));
        }
        for volume in present.claims.values().filter_map(|claim| present.volumes.get(&claim.spec.volume_name)) {
            let name = &volume.metadata.name;
            let copies = Copies::of(volume).filter(|copies| copies.previous.is_none());
            if let Some(node) = copies.as_ref().and_then(Copies::standby_node)
                && let Ok(PlaceState { standby: None, .. }) = server.look(node, Place::Volume(name.clone())).await
            {
                present.lost_standbys.insert(name.clone());
            }
        }
        Ok(present)
    }

    /// Returns the number of objects that are not restored.
    async fn carry_out(&self, plan: &Plan) -> Result<usize, BackupError> {
        let client = &*self.server.client;
        let options = options("restore");
        match client.create(plan.namespace.clone(), &options).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => {}
            Err(error) => return Err(error.into()),
        }
        // An error ends the restore, since a StatefulSet would create an empty claim for a missing one.
        for write in &plan.writes {
            only(client.write(vec![write.clone()], &options).await)?;
        }
        let progress = self.fills.watch();
        self.fills.add(&plan.fills).await?;
        let mut failures = self.images().restore(&plan.images).await;
        failures += objects::create(self.server, &plan.objects, self.report).await;
        for (workload, node) in &plan.moved {
            change(client, workload, Part::Main, &options, &|object| repin(object, node)).await?;
        }
        Ok(failures + self.follow(&plan.fills, progress).await)
    }

    /// Reports the progress of files until all have ended. Returns the number of those that have failed.
    async fn follow(&self, fills: &[PlannedFill], mut all: watch::Receiver<BTreeMap<Str, Progress>>) -> usize {
        let mut shown = BTreeMap::<&Str, Progress>::new();
        let mut failures = 0;
        loop {
            let current = all.borrow_and_update().clone();
            let mut is_running = false;
            for PlannedFill { title, fill, .. } in fills {
                let Some(progress) = current.get(&fill.volume) else { continue };
                is_running |= !progress.has_ended();
                if shown.insert(&fill.volume, progress.clone()).as_ref() == Some(progress) {
                    continue;
                }
                match progress {
                    Progress::Adding | Progress::Queued => {}
                    Progress::Running(state) => self.report.note(format!("{title}: {state}")),
                    Progress::Done(result) => self.report.note(format!("{title} {result}")),
                    Progress::Failed(reason) => {
                        self.report.warn(format!("{title} was not restored: {reason}"));
                        failures += 1;
                    }
                }
            }
            if !is_running || all.changed().await.is_err() {
                return failures;
            }
        }
    }
}

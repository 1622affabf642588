//! Restores one claim or one namespace into the running cluster.

use super::catalog::{self, Catalog, RepositoryBackup};
use super::claims::{self, Plan, SavedClaim};
use super::cluster_archive::ClusterArchive;
use super::error::BackupRepositoryError;
use super::objects;
use super::protocol::RestoreRequest;
use super::save::is_skipped;
use super::server::{Report, Server, decode};
use super::volume_stream::SnapshotSource;
use crate::backups::restore_queue::Progress;
use crate::backups::volume_restore::options;
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_application::client::ApiError;
use steersman_domain::{DIRECTORY, Kind, Object, PersistentVolume, PersistentVolumeClaim, Resource as _, Str, names};
use steersman_store::StateFile;
use tokio::sync::watch;

/// The part of a backup that a request is about.
struct Selected {
    backup: RepositoryBackup,
    /// The object of the namespace itself.
    namespace: Object,
    /// The claims to restore.
    claims: Vec<Arc<PersistentVolumeClaim>>,
    /// The other objects in the namespace; none if the request is for one claim.
    objects: Vec<Object>,
    volumes: BTreeMap<Str, Arc<PersistentVolume>>,
}

/// A claim that gets the files of a copy.
struct Filling {
    /// `NAMESPACE/NAME` in the running cluster.
    claim: String,
    plan: Plan,
    source: SnapshotSource,
}

/// Restores what a request names, and waits until the nodes have the files. Once the objects are written, the copying
/// goes on without the caller.
pub(super) async fn restore(
    server: &Server,
    request: &RestoreRequest,
    report: &dyn Report,
) -> Result<(), BackupRepositoryError> {
    let namespace = target_namespace(request)?;
    let selected = select(server, request).await?;
    report.note(format!("restoring from {}", selected.backup.name));
    let mut restore = Restore { server, request, report, fillings: Vec::new(), unfilled: Vec::new(), failures: 0 };
    for claim in &selected.claims {
        restore.plan_claim(&selected, claim, namespace).await?;
    }
    // Nothing has changed up to here.
    restore.create_namespace(&selected.namespace, namespace).await?;
    let progress = server.restores.watch();
    restore.write_claims().await?;
    if request.claim.is_none() {
        restore.failures += objects::restore(&*server.core.host_client(), &selected.objects, namespace, report).await;
    }
    restore.follow_copies(progress).await;
    match restore.failures {
        0 => Ok(()),
        count => Err(BackupRepositoryError::Incomplete(format!("the restore is incomplete in {count} of its objects"))),
    }
}

/// Checks the new name, and returns the namespace that the request writes to.
fn target_namespace(request: &RestoreRequest) -> Result<&str, BackupRepositoryError> {
    let Some(name) = &request.new_name else { return Ok(&request.namespace) };
    match &request.claim {
        Some(_) if names::subdomain(name).is_ok() => Ok(&request.namespace),
        None if names::label(name).is_ok() => Ok(name),
        _ => Err(BackupRepositoryError::Refused(format!(
            "{name:?} is no valid name: use lower-case letters, digits and -"
        ))),
    }
}

/// Chooses the backup. `latest` is the last one that has files for the request, since later ones may show the loss.
fn choose<'a>(
    catalog: &'a Catalog,
    cluster: &str,
    request: &RestoreRequest,
) -> Result<&'a RepositoryBackup, BackupRepositoryError> {
    let mut backups: Vec<&RepositoryBackup> = catalog.backups.iter().collect();
    if catalog::is_latest(&request.backup) {
        if backups.iter().any(|backup| has_files(backup, request)) {
            backups.retain(|backup| has_files(backup, request));
        }
        if backups.iter().any(|backup| backup.cluster == cluster) {
            backups.retain(|backup| backup.cluster == cluster);
        }
    }
    catalog::select(&backups, &request.backup)
}

fn has_files(backup: &RepositoryBackup, request: &RestoreRequest) -> bool {
    backup.copies.iter().filter_map(|copy| copy.claim.split_once('/')).any(|(namespace, name)| {
        namespace == request.namespace && request.claim.as_ref().is_none_or(|claim| claim == name)
    })
}

async fn select(server: &Server, request: &RestoreRequest) -> Result<Selected, BackupRepositoryError> {
    let catalog = server.repository.catalog().await?;
    let cluster = server.cluster().await?;
    let backup = choose(&catalog, &cluster, request)?.clone();
    let archive = ClusterArchive::download(&server.repository.restic, &backup.snapshot).await?;
    select_objects(backup, &archive.state, request)
}

fn select_objects(
    backup: RepositoryBackup,
    state: &StateFile,
    request: &RestoreRequest,
) -> Result<Selected, BackupRepositoryError> {
    let wanted = request.namespace.as_str();
    let Some(namespace) = state.objects.iter().find(|it| it.key.kind == Kind::Namespace && it.key.name == wanted)
    else {
        return Err(BackupRepositoryError::NotFound(format!("{} has no namespace {wanted}", backup.name)));
    };
    let namespace = decode(namespace)?;
    let mut selected =
        Selected { backup, namespace, claims: Vec::new(), objects: Vec::new(), volumes: BTreeMap::new() };
    for saved in &state.objects {
        let is_inside = saved.key.is_served() && saved.key.object_namespace() == wanted;
        if !is_inside && saved.key.kind != Kind::PersistentVolume {
            continue;
        }
        match decode(saved)? {
            Object::PersistentVolume(volume) => {
                selected.volumes.insert(volume.metadata.name.clone(), volume);
            }
            Object::PersistentVolumeClaim(claim) => selected.claims.push(claim),
            object => selected.objects.push(object),
        }
    }
    let Some(name) = request.claim.as_deref() else {
        // The claim of an ephemeral volume belongs to a pod that no longer exists.
        let is_ephemeral =
            |claim: &PersistentVolumeClaim| claim.metadata.controller().is_some_and(|it| it.kind == "Pod");
        selected.claims.retain(|claim| !is_ephemeral(claim));
        return Ok(selected);
    };
    selected.objects.clear();
    selected.claims.retain(|claim| claim.metadata.name == name);
    if selected.claims.iter().all(|claim| selected.backup.copy_of(&claim.spec.volume_name).is_none()) {
        return Err(BackupRepositoryError::NotFound(format!(
            "{} has no files of claim {wanted}/{name}",
            selected.backup.name
        )));
    }
    Ok(selected)
}

/// A restore in progress.
struct Restore<'a> {
    server: &'a Server,
    request: &'a RestoreRequest,
    report: &'a dyn Report,
    fillings: Vec<Filling>,
    /// The claims to create for which the backup has no files.
    unfilled: Vec<PersistentVolumeClaim>,
    failures: usize,
}

impl Restore<'_> {
    async fn plan_claim(
        &mut self,
        selected: &Selected,
        saved: &PersistentVolumeClaim,
        namespace: &str,
    ) -> Result<(), BackupRepositoryError> {
        let new_name = if self.request.claim.is_some() { self.request.new_name.as_deref() } else { None };
        let claim = claims::unbound(saved, namespace, new_name.unwrap_or(saved.metadata.name.as_str()));
        let title = format!("{namespace}/{}", claim.metadata.name);
        let volume = selected.volumes.get(&saved.spec.volume_name).map(Arc::as_ref);
        let (Some(volume), Some(copy)) = (volume, selected.backup.copy_of(&saved.spec.volume_name)) else {
            if self.server.find::<PersistentVolumeClaim>(&claim.key()).await?.is_none() {
                self.plan_unfilled(claim, volume, &title);
            }
            return Ok(());
        };
        let Some(plan) = claims::plan(self.server, &SavedClaim { claim, volume }, self.request).await? else {
            let problem = format!(
                "claim {title} exists, and keeps its files: --replace replaces them, and --as restores beside it"
            );
            if self.request.claim.is_some() {
                return Err(BackupRepositoryError::Refused(problem));
            }
            self.report.warn(problem);
            return Ok(());
        };
        if copy.backup != selected.backup.name {
            self.report
                .warn(format!("the files of claim {title} are older than the objects: they are from {}", copy.backup));
        }
        let source = SnapshotSource::new(&self.server.repository.restic, &copy.snapshot);
        self.fillings.push(Filling { claim: title, plan, source });
        Ok(())
    }

    /// Plans a claim without a copy. It begins empty only if it had no files, or none that were to be saved.
    fn plan_unfilled(&mut self, mut claim: PersistentVolumeClaim, volume: Option<&PersistentVolume>, title: &str) {
        match volume {
            Some(volume) if volume.made_by().is_none() => {
                let name = &volume.metadata.name;
                claim.spec.volume_name = name.clone();
                self.report.warn(format!(
                    "claim {title} waits for its volume {name}, whose files are in no backup: create that volume, or \
                     remove its claimRef"
                ));
            }
            Some(volume) if volume.metadata.has_finalizer(DIRECTORY) && !is_skipped(&claim) => {
                claim.spec.volume_name = claims::new_volume_name(self.server);
                self.report.warn(format!(
                    "claim {title} waits, since this backup lacks its files: restore it from another one, or delete it"
                ));
                self.failures += 1;
            }
            _ => self.report.note(format!("claim {title} begins empty")),
        }
        self.unfilled.push(claim);
    }

    async fn create_namespace(&self, saved: &Object, name: &str) -> Result<(), ApiError> {
        let mut namespace = saved.clone();
        *namespace.meta_mut() = objects::new_metadata(saved.meta(), "");
        namespace.meta_mut().name = name.into();
        match self.server.core.host_client().create(namespace, &options()).await {
            Ok(_) | Err(ApiError::AlreadyExists(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Writes all claims. An error ends the restore, since a StatefulSet would create an empty claim for a missing one.
    async fn write_claims(&mut self) -> Result<(), BackupRepositoryError> {
        for claim in std::mem::take(&mut self.unfilled) {
            self.server.core.host_client().create(Object::PersistentVolumeClaim(Arc::new(claim)), &options()).await?;
        }
        let mut sources = Vec::new();
        for filling in &self.fillings {
            filling.plan.apply(self.server).await?;
            sources.push((filling.plan.volume.to_string(), filling.source.clone()));
        }
        let queue = Arc::clone(&self.server.restores);
        let added = tokio::task::spawn_blocking(move || queue.add(&sources)).await.map_err(std::io::Error::from)?;
        added.map_err(|error| BackupRepositoryError::file(&self.server.data_dir, error))
    }

    async fn follow_copies(&mut self, mut all: watch::Receiver<BTreeMap<String, Progress>>) {
        let mut shown = BTreeMap::<String, Progress>::new();
        loop {
            let current = all.borrow_and_update().clone();
            let mut is_running = false;
            for filling in &self.fillings {
                let Some(progress) = current.get(filling.plan.volume.as_str()) else { continue };
                is_running |= matches!(progress, Progress::Queued | Progress::Running(_));
                if shown.insert(filling.claim.clone(), progress.clone()).as_ref() == Some(progress) {
                    continue;
                }
                let claim = &filling.claim;
                match progress {
                    Progress::Queued => {}
                    Progress::Running(state) => self.report.note(format!("claim {claim}: {state}")),
                    Progress::Done => self.report.note(format!("claim {claim} is restored")),
                    Progress::Failed(reason) => {
                        self.report.warn(format!("claim {claim} is not restored: {reason}"));
                        self.failures += 1;
                    }
                }
            }
            if !is_running || all.changed().await.is_err() {
                return;
            }
        }
    }
}

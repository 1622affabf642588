//! Joins the operations on backups to their adapters, and starts their tasks.

use super::cluster_settings::Settings;
use super::repository_task::{RepositoryTask, States};
use super::{Cluster, ClusterBuilder, StartError, store_files};
use crate::core::Core;
use crate::{BackupFolder, Backups};
use std::sync::Arc;
use steersman_backup::{DiskQueue, FolderStore};
use steersman_domain::backups::BackupRetention;
use steersman_domain::ports::SavedSecrets;
use steersman_driver::backups::{
    Filler, Fills, FolderSchedule, FolderSettings, Server, record_bind_mounts, report_kept_aside,
};
use steersman_system::spawn;

/// The backups of a server that is about to start its nodes.
pub(super) struct BackupTasks {
    server: Server,
    /// `None` without a data directory.
    restores: Option<Restores>,
}

/// The queue of volumes to restore, and its task.
struct Restores {
    queue: Arc<DiskQueue>,
    filler: Filler,
}

impl BackupTasks {
    /// Keeps the pods from starting whose files a restore is about to replace.
    pub(super) async fn prepare(cluster: &Cluster, core: &Core, name: &str) -> Self {
        let server = Server {
            name: name.into(),
            api: core.api.clone(),
            client: core.host_client(),
            clock: core.clock.clone(),
            entropy: core.entropy.clone(),
        };
        let Some(data_dir) = cluster.server.data_dir.as_ref().map(|lease| lease.dir.path()) else {
            return BackupTasks { server, restores: None };
        };
        let queue = Arc::new(DiskQueue::new(data_dir, None));
        let filler = Filler { server: server.clone(), fills: Arc::new(Fills::new(queue.clone())) };
        filler.prepare().await;
        BackupTasks { server, restores: Some(Restores { queue, filler }) }
    }

    /// Starts the restore of volumes, the schedules, and the report of what a restore has kept aside.
    pub(super) fn start(
        self,
        cluster: &mut Cluster,
        core: &Arc<Core>,
        options: &ClusterBuilder,
        settings: &Settings,
    ) -> Result<(), StartError> {
        if let (Some(Restores { queue, filler }), Some(data_dir)) = (&self.restores, &cluster.server.data_dir) {
            // Another server may hand over a repository at any time, so the filler always waits for more.
            cluster.loops.push(spawn(core.supervisor.once("restore", filler.clone().run(true))));
            let task = Arc::new(RepositoryTask {
                filler: filler.clone(),
                queue: queue.clone(),
                consensus: core.consensus.clone(),
                admin: cluster.server.admin.clone(),
                api_service: cluster.server.service.clone(),
                data_dir: data_dir.dir.path().to_owned(),
                plan: settings.repository.clone(),
                meter: Arc::default(),
            });
            core.meters.add(task.meter.clone());
            // The endpoint has its repository before the server is ready.
            task.open(task.plan.borrow().as_ref());
            cluster.loops.push(spawn(core.supervised("repository", move |_| task.clone().run())));
        } else if options.server.backup_repository.is_some() {
            return Err(StartError::NoPlace);
        }
        self.start_folder(cluster, core, options, settings)?;
        if cluster.server.data_dir.is_some() && !core.is_mirror {
            let server = self.server.clone();
            cluster.loops.push(spawn(core.supervised("bind-mounts", move |_| record_bind_mounts(server.clone()))));
            let options = options.clone();
            let task = report_kept_aside(self.server, move || store_files::kept_aside(options.clone()));
            cluster.loops.push(spawn(core.supervisor.once("kept-aside", Box::pin(task))));
        }
        Ok(())
    }

    fn start_folder(
        &self,
        cluster: &mut Cluster,
        core: &Core,
        options: &ClusterBuilder,
        settings: &Settings,
    ) -> Result<(), StartError> {
        let backups = options.server.backups.as_ref();
        let folder = BackupFolder::new(match (backups.and_then(|it| it.folder.as_ref()), &cluster.server.data_dir) {
            (Some(dir), _) => dir.clone(),
            (None, Some(data_dir)) => data_dir.dir.path().join(Backups::FOLDER),
            (None, None) if backups.is_none() => return Ok(()),
            (None, None) => return Err(StartError::NoPlace),
        });
        let store = Arc::new(FolderStore::new(folder.clone()));
        // Even without a schedule, `steer backup save` writes to this folder.
        cluster.server.service.set_backup_folder(&self.server.name, store.clone());
        let Some(backups) = backups else { return Ok(()) };
        let repository = settings.repository.subscribe();
        let settings = FolderSettings {
            retention: BackupRetention::last(backups.retention),
            // A mirror has only the objects of its volumes.
            volume_copies: if core.is_mirror { 0 } else { backups.volume_retention },
            has_binds: backups.has_binds,
            has_repository: Box::new(move || repository.borrow().as_ref().is_some_and(|plan| plan.backups.is_some())),
        };
        let admin = cluster.server.admin.clone();
        let states = Arc::new(States { admin: admin.clone(), secrets: SavedSecrets::Encrypted });
        let schedule = Arc::new(FolderSchedule::new(self.server.clone(), admin, states, store, settings));
        // The metrics survive a restart. If the folder is unreadable, the next backup reports that.
        if let Some(last) = folder.list().unwrap_or_default().iter().rfind(|it| it.series == schedule.series()) {
            schedule.set_last(last.time, last.size);
        }
        core.meters.add(schedule.clone());
        cluster.loops.push(spawn(core.supervisor.once("backups", schedule.run(backups.schedule))));
        Ok(())
    }
}

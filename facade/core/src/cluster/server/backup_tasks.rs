//! Joins the operations on backups to their adapters, and starts their tasks.

use super::old_state;
use super::{Cluster, ClusterBuilder, StartError};
use crate::core::Core;
use crate::{BackupFolder, Backups};
use async_trait::async_trait;
use std::io;
use std::sync::Arc;
use steersman_application::backups::contents::KINDS;
use steersman_application::backups::protocol::{RepositoryReply, RepositoryRequest};
use steersman_backup::{DiskQueue, FolderStore, ResticStore, objects_of};
use steersman_domain::backups::Report;
use steersman_domain::ports::{ClusterAdmin, ClusterAdminError, SavedSecrets};
use steersman_driver::backups::{
    Filler, Fills, FolderSchedule, RepositoryService, RepositorySettings, SavedStates, Server, StateWithObjects,
    Stores, report_kept_aside,
};
use steersman_http::BackupRequests;
use steersman_store::StateFile;
use steersman_system::spawn;
use tokio::sync::mpsc::UnboundedSender;

/// The backups of a server that is about to start its nodes.
pub(super) struct BackupTasks {
    server: Server,
    /// `None` if nothing is left to restore, and no repository can add anything.
    filler: Option<Filler>,
}

impl BackupTasks {
    /// Keeps the pods from starting whose files a restore is about to replace.
    pub(super) async fn prepare(cluster: &Cluster, core: &Core, options: &ClusterBuilder, name: &str) -> Self {
        let server = Server {
            name: name.into(),
            api: core.api.clone(),
            client: core.host_client(),
            clock: core.clock.clone(),
            entropy: core.entropy.clone(),
        };
        let Some(data_dir) = cluster.server.data_dir.as_ref().map(|lease| lease.dir.path()) else {
            return BackupTasks { server, filler: None };
        };
        let queue = DiskQueue::new(data_dir, options.server.backup_repository.clone().map(|it| it.of_server(data_dir)));
        if options.server.backup_repository.is_none() && !queue.path().exists() {
            return BackupTasks { server, filler: None };
        }
        let filler = Filler { server: server.clone(), fills: Arc::new(Fills::new(Arc::new(queue))) };
        filler.prepare().await;
        BackupTasks { server, filler: Some(filler) }
    }

    /// Starts the restore of volumes, the schedules, and the report of what a restore has kept aside.
    pub(super) fn start(
        self,
        cluster: &mut Cluster,
        core: &Arc<Core>,
        options: &ClusterBuilder,
    ) -> Result<(), StartError> {
        if let Some(filler) = &self.filler {
            let task = filler.clone().run(options.server.backup_repository.is_some());
            cluster.loops.push(spawn(core.supervisor.once("restore", task)));
        }
        self.start_repository(cluster, core, options)?;
        self.start_folder(cluster, core, options)?;
        if cluster.server.data_dir.is_some() && !core.is_mirror {
            let options = options.clone();
            let task = report_kept_aside(self.server, move || old_state::kept_aside(options.clone()));
            cluster.loops.push(spawn(core.supervisor.once("kept-aside", Box::pin(task))));
        }
        Ok(())
    }

    fn start_repository(
        &self,
        cluster: &mut Cluster,
        core: &Arc<Core>,
        options: &ClusterBuilder,
    ) -> Result<(), StartError> {
        let Some(repository) = options.server.backup_repository.clone() else { return Ok(()) };
        let (Some(data_dir), Some(filler)) = (&cluster.server.data_dir, &self.filler) else {
            return Err(StartError::NoPlace);
        };
        let repository = repository.of_server(data_dir.dir.path());
        let (retention, binds) = repository.policy();
        let schedule = options.server.backups.as_ref().map(|backups| backups.schedule);
        let stores: Stores = Box::new(move |report| Arc::new(ResticStore::new(&repository, report)));
        let service = Arc::new(RepositoryService::new(
            self.server.clone(),
            core.consensus.clone(),
            Arc::new(States(cluster.server.admin.clone())),
            stores,
            filler.fills.clone(),
            RepositorySettings { schedule, retention, binds },
        ));
        core.meters.add(service.clone());
        cluster.server.service.set_backups(Arc::new(Requests(service.clone())));
        cluster.loops.push(spawn(core.supervised("repository", move |_| service.clone().run())));
        Ok(())
    }

    fn start_folder(&self, cluster: &mut Cluster, core: &Core, options: &ClusterBuilder) -> Result<(), StartError> {
        let Some(backups) = &options.server.backups else { return Ok(()) };
        let folder = BackupFolder::new(match (&backups.folder, &cluster.server.data_dir) {
            (Some(dir), _) => dir.clone(),
            (None, Some(data_dir)) => data_dir.dir.path().join(Backups::FOLDER),
            (None, None) => return Err(StartError::NoPlace),
        });
        let store = Arc::new(FolderStore::new(folder.clone()));
        let schedule =
            Arc::new(FolderSchedule::new(self.server.clone(), cluster.server.admin.clone(), store, backups.retention));
        // The metrics survive a restart. If the folder is unreadable, the next backup reports that.
        if let Some(last) = folder.list().unwrap_or_default().iter().rfind(|it| it.series == schedule.series()) {
            schedule.set_last(last.time, last.size);
        }
        core.meters.add(schedule.clone());
        cluster.loops.push(spawn(core.supervisor.once("backups", schedule.run(backups.schedule))));
        Ok(())
    }
}

/// The states of a cluster, in the format of `steer state`.
struct States(Arc<dyn ClusterAdmin>);

#[async_trait]
impl SavedStates for States {
    async fn save(&self) -> Result<StateWithObjects, ClusterAdminError> {
        let state = self.0.save(SavedSecrets::Plain).await?;
        let decode = move || -> io::Result<StateWithObjects> {
            let chunks: Vec<_> = state.collect();
            let text = String::from_utf8(chunks.concat()).map_err(io::Error::other)?;
            let file = StateFile::read(&text).map_err(io::Error::other)?;
            let objects = objects_of(&file, |kind| KINDS.contains(&kind))?;
            Ok(StateWithObjects { text: Box::new(chunks.into_iter()), objects })
        };
        let decoded = tokio::task::spawn_blocking(decode).await.map_err(io::Error::from).flatten();
        decoded.map_err(|error| ClusterAdminError::Unavailable(error.to_string()))
    }
}

/// The endpoint of `steer backup repository`.
struct Requests(Arc<RepositoryService>);

#[async_trait]
impl BackupRequests for Requests {
    async fn serve(&self, request: &[u8], lines: UnboundedSender<String>) {
        let response = Arc::new(Response(lines));
        let result = match serde_json::from_slice::<RepositoryRequest>(request) {
            Ok(request) => self.0.perform(request, response.clone()).await.map_err(|error| error.to_string()),
            Err(error) => Err(format!("the server does not know this request: {error}")),
        };
        match result {
            Ok(backups) => {
                backups.into_iter().for_each(|backup| response.send(&RepositoryReply::Backup(backup)));
                response.send(&RepositoryReply::Done);
            }
            Err(reason) => response.send(&RepositoryReply::Failed(reason)),
        }
    }
}

/// The lines of a response.
struct Response(UnboundedSender<String>);

impl Response {
    fn send(&self, reply: &RepositoryReply) {
        let _client_is_gone = self.0.send(serde_json::json!(reply).to_string());
    }
}

impl Report for Response {
    fn note(&self, text: String) {
        self.send(&RepositoryReply::Note(text));
    }

    fn warn(&self, text: String) {
        self.send(&RepositoryReply::Warning(text));
    }
}

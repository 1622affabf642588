//! Serves the repository for backups that is in effect on a server, which another server may change at any time.

use super::cluster_settings::RepositoryPlan;
use async_trait::async_trait;
use parking_lot::Mutex;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use steersman_application::backups::contents::KINDS;
use steersman_application::backups::protocol::{RepositoryReply, RepositoryRequest};
use steersman_backup::{DiskQueue, ResticStore, objects_of};
use steersman_domain::backups::{Report, RepositoryBackup};
use steersman_domain::ports::{
    ClusterAdmin, ClusterAdminError, Consensus, Meter, Page, SavedSecrets, SavedState, Task,
};
use steersman_driver::backups::BackupError;
use steersman_driver::backups::{Filler, RepositoryService, RepositorySettings, SavedStates, StateWithObjects, Stores};
use steersman_http::{ApiService, BackupRequests};
use steersman_store::StateFile;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;

/// The parts of a server that each repository needs.
pub(super) struct RepositoryTask {
    pub(super) filler: Filler,
    pub(super) queue: Arc<DiskQueue>,
    pub(super) consensus: Arc<dyn Consensus>,
    pub(super) admin: Arc<dyn ClusterAdmin>,
    pub(super) api_service: ApiService,
    pub(super) data_dir: PathBuf,
    pub(super) plan: watch::Sender<Option<RepositoryPlan>>,
    pub(super) meter: Arc<OpenRepository>,
}

/// The repository that is in effect, with its metrics.
#[derive(Default)]
pub(super) struct OpenRepository(Mutex<Option<Opened>>);

struct Opened {
    plan: RepositoryPlan,
    service: Arc<RepositoryService>,
}

impl Meter for OpenRepository {
    fn read(&self, page: &mut dyn Page) {
        if let Some(opened) = &*self.0.lock() {
            opened.service.read(page);
        }
    }
}

impl RepositoryTask {
    /// Returns the loop of scheduled backups. A change of the plan ends the one that is being written.
    pub(super) fn run(self: Arc<Self>) -> Task {
        Box::pin(async move {
            let mut changes = self.plan.subscribe();
            loop {
                let service = self.open(changes.borrow_and_update().as_ref());
                let schedule =
                    service.map_or_else(|| -> Task { Box::pin(std::future::pending()) }, RepositoryService::run);
                tokio::select! {
                    biased;
                    _ = changes.changed() => {}
                    () = schedule => return,
                }
            }
        })
    }

    /// Gives the repository of a plan to the endpoint, the restore queue and the metrics, unless they have it.
    pub(super) fn open(&self, plan: Option<&RepositoryPlan>) -> Option<Arc<RepositoryService>> {
        let mut opened = self.meter.0.lock();
        let Some(plan) = plan else {
            self.api_service.unset_backups();
            *opened = None;
            return None;
        };
        if let Some(opened) = opened.as_ref().filter(|opened| opened.plan == *plan) {
            return Some(opened.service.clone());
        }
        let repository = plan.repository.clone().of_server(&self.data_dir);
        self.queue.set_repository(repository.clone());
        let (retention, binds) = repository.policy();
        let schedule = plan.backups.as_ref().map(|backups| backups.schedule);
        let address = repository.address().to_owned();
        let stores: Stores = Box::new(move |report| Arc::new(ResticStore::new(&repository, report)));
        let service = Arc::new(RepositoryService::new(
            self.filler.server.clone(),
            self.consensus.clone(),
            Arc::new(States { admin: self.admin.clone(), secrets: SavedSecrets::Plain }),
            stores,
            self.filler.fills.clone(),
            RepositorySettings { schedule, retention, binds },
        ));
        self.api_service.set_backups(Arc::new(Requests { service: service.clone(), address }));
        *opened = Some(Opened { plan: plan.clone(), service: service.clone() });
        Some(service)
    }
}

/// The states of a cluster, in the format of `steer state`.
pub(super) struct States {
    pub(super) admin: Arc<dyn ClusterAdmin>,
    pub(super) secrets: SavedSecrets,
}

#[async_trait]
impl SavedStates for States {
    async fn save(&self) -> Result<StateWithObjects, ClusterAdminError> {
        let state = self.admin.save(self.secrets).await?;
        let decoded = tokio::task::spawn_blocking(move || decode_state(state)).await.map_err(io::Error::from).flatten();
        decoded.map_err(|error| ClusterAdminError::Unavailable(error.to_string()))
    }
}

/// Reads a saved state to its end, and decodes the objects that a backup needs. Blocks.
fn decode_state(state: SavedState) -> io::Result<StateWithObjects> {
    let chunks: Vec<_> = state.collect();
    let text = String::from_utf8(chunks.concat()).map_err(io::Error::other)?;
    let file = StateFile::read(&text).map_err(io::Error::other)?;
    let objects = objects_of(&file, |kind| KINDS.contains(&kind))?;
    Ok(StateWithObjects { text: Box::new(chunks.into_iter()), objects })
}

/// The endpoint of `steer backup repository`.
struct Requests {
    service: Arc<RepositoryService>,
    address: String,
}

#[async_trait]
impl BackupRequests for Requests {
    async fn serve(&self, request: &[u8], lines: UnboundedSender<String>) {
        let response = Arc::new(Response(lines));
        let result = match serde_json::from_slice::<RepositoryRequest>(request) {
            Ok(request) => self.service.perform(request, response.clone()).await.map_err(|error| error.to_string()),
            Err(error) => Err(format!("the server does not support this request: {error}")),
        };
        match result {
            Ok(backups) => {
                backups.into_iter().for_each(|backup| response.send(&RepositoryReply::Backup(backup)));
                response.send(&RepositoryReply::Done);
            }
            Err(reason) => response.send(&RepositoryReply::Failed(reason)),
        }
    }

    fn location(&self) -> String {
        self.address.clone()
    }

    async fn list(&self) -> Result<Vec<RepositoryBackup>, BackupError> {
        let (unread_progress, _) = unbounded_channel();
        self.service.perform(RepositoryRequest::List, Arc::new(Response(unread_progress))).await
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

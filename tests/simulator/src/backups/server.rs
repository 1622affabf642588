//! The one server of a cluster with backups: its starts, its requests, and its restore on a new machine.

use super::repository::{Queue, Repository};
use crate::machines::Machines;
use crate::plan::Bug;
use crate::sim::{Server, Sim};
use crate::trace::Trace;
use async_trait::async_trait;
use std::sync::Arc;
use std::time::Duration;
use steersman::simulation::hooks::{member_id, peer};
use steersman_application::backups::protocol::RepositoryRequest;
use steersman_application::backups::restore::cluster::{ClusterPlan, Files};
use steersman_domain::backups::{BackupStore as _, Report, RepositoryBackup, RestoreQueue as _};
use steersman_domain::cron::Cron;
use steersman_domain::ports::{Clock as _, ClusterAdminError, ListQuery, Op, Spawner as _, Store as _, Txn};
use steersman_domain::{Kind, Object};
use steersman_driver::backups::{
    self, Filler, Fills, RepositoryService, RepositorySettings, SavedStates, StateWithObjects,
};
use steersman_driver::virtual_time::SeededRng;
use steersman_raft::Member;
use tokio::sync::oneshot;

/// The interval of scheduled backups.
pub(super) const PERIOD: Duration = Duration::from_secs(60);

pub(super) struct BackupServer {
    sim: Arc<Sim>,
    pub(super) repository: Repository,
    rng: Arc<SeededRng>,
    number: usize,
    queue: Arc<Queue>,
    service: Option<Arc<RepositoryService>>,
}

impl BackupServer {
    /// Starts a new cluster.
    pub(super) async fn new(sim: Arc<Sim>, rng: SeededRng) -> Result<Self, String> {
        let repository = Repository::default();
        let queue = Queue::new(&repository);
        let mut server = BackupServer { sim, repository, rng: Arc::new(rng), number: 0, queue, service: None };
        server.start_on_new_machine(Vec::new()).await?;
        Ok(server)
    }

    pub(super) fn running(&self) -> Server {
        self.sim.network().server(self.number).expect("the server restarts at once")
    }

    async fn start_on_new_machine(&mut self, objects: Vec<Object>) -> Result<(), String> {
        self.number = self.sim.servers.add_server();
        self.sim.servers.start(self.number).await.map_err(|error| error.to_string())?;
        let Server { member, api, .. } = self.running();
        let peers = [(member_id(self.number), peer(self.number))].into();
        member.bootstrap(peers).await.map_err(|error| error.to_string())?;
        self.wait_for_leadership().await;
        if !objects.is_empty() {
            let ops = objects.into_iter().map(|object| Op::Put(object.key(), object)).collect();
            member
                .commit(vec![Txn { preconditions: Vec::new(), ops, at: self.sim.clock.now(), by: "restore".into() }])
                .await
                .map_err(|error| error.to_string())?;
        }
        api.bootstrap().await.map_err(|error| error.to_string())?;
        self.start_tasks().await;
        Ok(())
    }

    async fn wait_for_leadership(&self) {
        while self.sim.servers.leader().is_none() {
            self.sim.servers.sleep(Duration::from_millis(50)).await;
        }
    }

    async fn start_tasks(&mut self) {
        let Server { member, tasks, api, client, .. } = self.running();
        let clock = Arc::new(self.sim.clock.clone());
        let server = backups::Server { name: "server".into(), api, client, clock, entropy: self.rng.clone() };
        let fills = Arc::new(Fills::new(self.queue.clone()));
        let filler = Filler { server: server.clone(), fills: fills.clone() };
        filler.prepare().await;
        tasks.spawn("restore", filler.run(true)).detach();
        let states =
            Arc::new(States { member: member.clone(), repository: self.repository.clone(), bug: self.sim.bug });
        let repository = self.repository.clone();
        let stores: backups::Stores = Box::new(move |_| Arc::new(repository.clone()));
        let schedule = Cron::parse(&format!("@every {}s", PERIOD.as_secs())).ok();
        let settings = RepositorySettings { schedule, ..RepositorySettings::default() };
        let service = Arc::new(RepositoryService::new(server, Arc::new(member), states, stores, fills, settings));
        tasks.spawn("repository", service.clone().run()).detach();
        self.service = Some(service);
    }

    /// Cuts the power, and starts the server again.
    pub(super) async fn restart(&mut self) -> Result<(), String> {
        self.sim.servers.crash(self.number);
        self.sim.servers.start(self.number).await.map_err(|error| error.to_string())?;
        self.wait_for_leadership().await;
        self.start_tasks().await;
        Ok(())
    }

    /// Loses the server with its disk, and restores a backup on a new one. The pods of the nodes go on meanwhile.
    pub(super) async fn replace(&mut self, backup: &RepositoryBackup, machines: &Machines) -> Result<(), String> {
        self.sim.servers.crash(self.number);
        // The revisions of a restored store go on from far ahead, which makes real agents list again.
        Machines::addresses().for_each(|address| machines.kill_agent(address));
        let objects = self.repository.read_objects(backup).await.map_err(|error| error.to_string())?;
        let files = if self.sim.bug == Some(Bug::RestoredOverFiles) { Files::Replaced } else { Files::Missing };
        self.queue = Queue::new(&self.repository);
        for planned in ClusterPlan::of(backup, &objects, files).fills {
            self.queue.add(&planned.fill, planned.stage).await.map_err(|error| error.to_string())?;
        }
        self.start_on_new_machine(objects).await?;
        Machines::addresses().for_each(|address| machines.start(address));
        Ok(())
    }

    pub(super) async fn is_restoring(&self) -> bool {
        !self.queue.pending().await.is_empty()
    }

    /// Begins a request, as `steer backup repository` does. The sender is dropped if the server crashes.
    pub(super) fn begin(&self, request: RepositoryRequest) -> oneshot::Receiver<Result<(), String>> {
        self.sim.trace.record(format_args!("{request:?}"));
        let service = self.service.clone().expect("the tasks have started");
        let report = Arc::new(Output(self.sim.trace.clone()));
        let (sender, receiver) = oneshot::channel();
        let perform = async move {
            let result = service.perform(request, report).await;
            let _no_client = sender.send(result.map(drop).map_err(|error| error.to_string()));
        };
        self.running().tasks.spawn("request", Box::pin(perform)).detach();
        receiver
    }
}

struct Output(Trace);

impl Report for Output {
    fn note(&self, text: String) {
        self.0.record(format_args!("{text}"));
    }

    fn warn(&self, text: String) {
        self.0.record(format_args!("warning: {text}"));
    }
}

struct States {
    member: Member,
    repository: Repository,
    bug: Option<Bug>,
}

#[async_trait]
impl SavedStates for States {
    async fn save(&self) -> Result<StateWithObjects, ClusterAdminError> {
        let page = self.member.list(ListQuery::default()).await;
        let page = page.map_err(|error| ClusterAdminError::Unavailable(error.to_string()))?;
        let mut objects: Vec<Object> = page.items.iter().map(|stored| stored.object.clone()).collect();
        let text = self.repository.state_of(objects.clone());
        if self.bug == Some(Bug::SkippedTerminatingVolumes) {
            objects.retain(|object| object.kind() != Kind::PersistentVolume || !object.meta().is_deleting());
        }
        Ok(StateWithObjects { text, objects })
    }
}

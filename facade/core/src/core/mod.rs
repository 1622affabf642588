//! The core that every cluster has, live or simulated, whatever its store, clock and executor: the
//! API and the loops that run on the leader.

#[cfg_attr(not(feature = "server"), path = "no_authorities.rs")]
mod authorities;
mod explain;
mod jobs;
mod own_thread;
mod servers;

use crate::handle::{LocalCluster, ServerHealth};
use crate::history::HistoryLimits;
use crate::options::controllers::ControllerChoice;
use crate::{Autoscaling, Handle, Healing, Scheduling};
pub(crate) use authorities::Authorities;
use explain::{MAX_DRY_RUNS, RecordExplainer};
pub(crate) use jobs::CoreJobs;
use own_thread::on_own_thread;
use std::collections::BTreeSet;
use std::sync::Arc;
use steersman_apiserver::ApiServer;
use steersman_apiserver::access::user::User;
use steersman_apiserver::reader::ServerReader;
use steersman_application::client::Client;
use steersman_application::controllers::cluster::api_access::ApiBoard;
use steersman_application::controllers::cluster::housekeeping::Retention;
use steersman_application::controllers::{Reconciler, Settings};
use steersman_application::pod_certificates::SimulatedCryptography;
use steersman_application::scheduling::SchedulingContext;
use steersman_domain::meter::Meters;
use steersman_domain::ports::{Clock, Consensus, Entropy, Spawner, Store};
use steersman_domain::{Key, Str};
use steersman_driver::api::logs::LogRegistry;
use steersman_driver::api::{Api, ApiBuilder, ApiConfig, ApiPorts, sent_images};
use steersman_driver::controllers::{self, ControllerHost, ControllerMeter, ReasonLog};
use steersman_driver::housekeeping;
use steersman_driver::jobs::upkeep::Upkeep;
use steersman_driver::jobs::{JobClient, JobPorts};
use steersman_driver::leadership::{Fenced, Gate, Leading};
use steersman_driver::scheduler::{self, Records, SchedulerCore, SchedulerMeter};
use steersman_driver::spawner::Task;
use steersman_driver::supervision::Supervisor;
use steersman_driver::volume_jobs::VolumeJobs;
use steersman_store::WriteThroughStore;
use tokio::sync::{Semaphore, watch};

/// The users whose writes are those of the controllers and of the scheduler.
pub(crate) const CONTROLLER_USER: &str = "system:kube-controller-manager";
pub(crate) const SCHEDULER_USER: &str = "system:kube-scheduler";

/// The name of the scheduler's loop.
const SCHEDULER: &str = "scheduler";

/// Returns the loops that call decisions of the host program: the scheduler, and controllers by their names.
pub(crate) fn custom_loops(scheduling: &Scheduling, autoscaling: &Autoscaling, healing: &Healing) -> Vec<&'static str> {
    let mut loops = Vec::new();
    if scheduling.is_custom {
        loops.push(SCHEDULER);
    }
    // It asks the scheduler where a pod can move.
    if scheduling.is_custom || healing.is_custom {
        loops.push("healing-controller");
    }
    if healing.is_custom {
        loops.push("node-controller");
    }
    if autoscaling.is_custom {
        loops.push("horizontal-pod-autoscaler");
    }
    loops
}

/// The ports that the core needs.
pub(crate) struct CorePorts {
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) jobs: CoreJobs,
    pub(crate) authorities: Authorities,
    /// False in virtual time, where no webhook can be called.
    pub(crate) has_network: bool,
    pub(crate) supervisor: Supervisor,
    /// The part of the store that writes to the repositories of the host program.
    pub(crate) repositories: Option<Arc<WriteThroughStore>>,
}

/// The parts that the components of a cluster share.
pub(crate) struct Core {
    pub(crate) api: Arc<Api>,
    pub(crate) server: ApiServer,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) consensus: Arc<dyn Consensus>,
    pub(crate) jobs: JobClient,
    /// True if the background jobs are objects in `store`.
    pub(crate) are_jobs_objects: bool,
    pub(crate) logs: Arc<LogRegistry>,
    pub(crate) config: ApiConfig,
    /// Settings of the controllers.
    pub(crate) settings: Settings,
    /// API addresses and CA certificate for programs in pods.
    pub(crate) api_access: Arc<ApiBoard>,
    authorities: Authorities,
    /// Limits of the store's history.
    pub(crate) retention: Retention,
    pub(crate) history: HistoryLimits,
    /// True if only the controllers of the API server run, and no scheduler.
    pub(crate) is_api_server_only: bool,
    /// True if the members of the consensus are all servers of the cluster. A database lists only those that respond,
    /// and the consensus of a host program may have other members.
    pub(crate) counts_servers: bool,
    /// True if the writes of the host program skip admission and schemas.
    pub(crate) exempts_host: bool,
    /// True for the mirror of another cluster, which runs no controllers.
    pub(crate) is_mirror: bool,
    /// True if the host program saves pods in a database, but keeps its background jobs in memory.
    pub(crate) loses_jobs: bool,
    /// Metrics of this process.
    pub(crate) meters: Meters,
    pub(crate) supervisor: Supervisor,
    pub(crate) repositories: Option<Arc<WriteThroughStore>>,
    pub(crate) controller_choice: ControllerChoice,
    /// The loops that get a thread each in a live cluster; see [`custom_loops`].
    pub(crate) custom_loops: Vec<&'static str>,
    scheduling: Scheduling,
    records: Records,
    reasons: ReasonLog,
    pub(crate) controller_meter: Arc<ControllerMeter>,
    scheduler_meter: Arc<SchedulerMeter>,
}

impl Core {
    /// Builds the API on these ports. Writes nothing to the store and starts nothing.
    pub(crate) fn new(
        ports: CorePorts,
        config: ApiConfig,
        scheduling: Scheduling,
        configure: impl FnOnce(ApiBuilder) -> ApiBuilder,
    ) -> Self {
        let CorePorts { store, clock, entropy, consensus, jobs, authorities, has_network, supervisor, repositories } =
            ports;
        let CoreJobs { store: job_store, spawner, are_objects: are_jobs_objects } = jobs;
        let jobs =
            JobClient::new(JobPorts { store: job_store, clock: clock.clone(), entropy: entropy.clone(), spawner });
        let logs = Arc::new(LogRegistry::default());
        let ports =
            ApiPorts { store: store.clone(), clock: clock.clone(), entropy: entropy.clone(), logs: logs.clone() };
        let records = Records::default();
        let reasons = ReasonLog::default();
        let explainer = Arc::new(RecordExplainer {
            records: records.clone(),
            reasons: reasons.clone(),
            legend: scheduling.legend(),
            scheduling: scheduling.clone(),
            default_runtime: config.default_runtime.clone(),
            dry_runs: Arc::new(Semaphore::new(MAX_DRY_RUNS)),
            supervisor: supervisor.clone(),
        });
        let api = Arc::new(configure(Api::builder(ports, config.clone()).explainer(explainer)).build());
        let placing = (scheduling.scheduler.clone(), scheduling.profiles.clone(), config.default_runtime.clone());
        let settings = Settings { placing, reported: api.reported().clone(), ..Settings::default() };
        let meters = Meters::default();
        let scheduler_meter = Arc::new(SchedulerMeter::default());
        let controller_meter = Arc::new(ControllerMeter::new(clock.clone()));
        meters.add(controller_meter.clone());
        meters.add(scheduler_meter.clone());
        meters.add(Arc::new(jobs.clone()));
        let api_access = Arc::new(ApiBoard::default());
        authorities.serve_gateway(&api_access);
        match authorities.pod_signer() {
            // Earlier versions have no kind for the trust bundle of the signer.
            _ if api.kubernetes_version().minor() < 37 => {}
            Some(signer) => api_access.set_pod_signer(signer),
            None if !has_network => api_access.set_pod_signer(Arc::new(SimulatedCryptography)),
            None => {}
        }
        Core {
            server: authorities.api_server(api.clone(), has_network),
            api,
            store,
            clock,
            entropy,
            consensus,
            jobs,
            are_jobs_objects,
            logs,
            config,
            settings,
            api_access,
            authorities,
            retention: Retention::default(),
            history: HistoryLimits::default(),
            is_api_server_only: false,
            counts_servers: true,
            exempts_host: false,
            is_mirror: false,
            loses_jobs: false,
            meters,
            supervisor,
            repositories,
            controller_choice: ControllerChoice::default(),
            custom_loops: Vec::new(),
            scheduling,
            records,
            reasons,
            controller_meter,
            scheduler_meter,
        }
    }

    /// Returns the client of agents and of the server's own start. It skips admission: a webhook that
    /// needs a node must not keep that node away.
    pub(crate) fn client(&self) -> Arc<dyn Client> {
        self.api.clone()
    }

    /// Returns the client of the host program and its functions.
    pub(crate) fn host_client(&self) -> Arc<dyn Client> {
        if self.exempts_host {
            return self.client();
        }
        self.server.client(User::new("system:steersman", &[]).into())
    }

    /// Returns a new handle that uses `client`. The host program and its functions get clones of it.
    pub(crate) fn handle(&self, client: Arc<dyn Client>) -> Handle {
        Handle::over(client, self.clock.clone()).with_local(LocalCluster {
            api: self.api.clone(),
            jobs: self.jobs.clone(),
            is_stopped: watch::Sender::new(false),
            loses_jobs: self.loses_jobs,
        })
    }

    /// Lets a handle diagnose this server too. `server` is its name in findings.
    pub(crate) fn with_diagnosis(&self, handle: Handle, server: Str) -> Handle {
        let health =
            ServerHealth { server, supervisor: self.supervisor.clone(), repositories: self.repositories.clone() };
        handle.with_reader(Arc::new(ServerReader::new(self.server.clone()))).with_health(health)
    }

    /// Returns the task that looks after the repositories of the host program, if there are any. It ends the life of a
    /// server that has lost them.
    pub(crate) fn repair_repositories(&self) -> Option<Task> {
        let repositories = self.repositories.clone()?;
        let supervisor = self.supervisor.clone();
        Some(Box::pin(async move { supervisor.give_up(repositories.repair().await).await }))
    }

    /// Returns the client of a control loop, whose writes count only in the term of its leader, if it has one.
    pub(crate) fn control_client(&self, user: &str, term: Option<u64>) -> Arc<dyn Client> {
        let client = self.server.control_client(user);
        match term {
            Some(term) => Arc::new(Fenced::new(client, term)),
            None => client,
        }
    }

    /// Returns the tasks that the leader runs for one term: the controllers, the scheduler, the jobs for volumes and the
    /// compaction of the store.
    fn leader_tasks(self: Arc<Self>, spawner: Arc<dyn Spawner>) -> Leading {
        Box::new(move |term| {
            let housekeeping = ("housekeeping", self.supervised("housekeeping", move |core| core.housekeeping(term)));
            if self.is_mirror {
                return vec![housekeeping];
            }
            let controllers = self.supervised("controllers", move |core| core.controllers_of(None, term));
            let mut tasks = vec![("controllers", controllers), housekeeping];
            for name in self.custom_loops.iter().copied().filter(|name| *name != SCHEDULER) {
                tasks.push((name, self.supervised(name, move |core| core.controllers_of(Some(name), term))));
            }
            if self.is_api_server_only {
                return tasks;
            }
            let scheduler = self.supervised(SCHEDULER, move |core| core.scheduler(Some(term), core.entropy.clone()));
            tasks.push((SCHEDULER, scheduler));
            let spawner = spawner.clone();
            let jobs = self.supervised("volume-jobs", move |core| core.volume_jobs(Some(term), spawner.clone()));
            tasks.push(("volume-jobs", jobs));
            tasks.push(("job-queues", self.supervised("job-queues", move |core| core.job_upkeep(Some(term)))));
            tasks.push(("sent-images", self.supervised("sent-images", |core| sent_images::keep_up(core.api.clone()))));
            if let Some(order) = self.authorities.orders() {
                let acme = self.supervised("acme", move |core| {
                    order(core.control_client(CONTROLLER_USER, Some(term)), core.clock.clone())
                });
                tasks.push(("acme", acme));
            }
            tasks
        })
    }

    /// Returns a loop that starts again after a panic. A loop that calls decisions of the host
    /// program runs on a thread of its own.
    pub(crate) fn supervised(
        self: &Arc<Self>,
        name: &'static str,
        start: impl Fn(&Arc<Core>) -> Task + Send + Sync + 'static,
    ) -> Task {
        let core = self.clone();
        let start = move || {
            let task = start(&core);
            if core.custom_loops.contains(&name) { on_own_thread(name, task, core.supervisor.clone()) } else { task }
        };
        self.supervisor.restarting(name, start)
    }

    /// Runs these tasks whenever this server is the leader.
    pub(crate) fn run_when_leader(self: &Arc<Self>, spawner: Arc<dyn Spawner>) -> Task {
        Box::pin(self.gate(spawner.clone()).run(self.clone().leader_tasks(spawner)))
    }

    /// Starts one of the controllers in `custom_loops`, or with `None` all others.
    fn controllers_of(&self, custom: Option<&str>, term: u64) -> Task {
        let mut reconcilers = self.reconcilers();
        reconcilers.retain(|reconciler| match custom {
            Some(name) => reconciler.name() == name,
            None => !self.custom_loops.contains(&reconciler.name()),
        });
        self.run_controllers(reconcilers, self.control_client(CONTROLLER_USER, Some(term)))
    }

    pub(crate) fn gate(&self, spawner: Arc<dyn Spawner>) -> Gate {
        Gate { consensus: self.consensus.clone(), store: self.store.clone(), clock: self.clock.clone(), spawner }
    }

    /// Starts the controllers with empty caches.
    pub(crate) fn controllers(&self, term: Option<u64>) -> Task {
        self.run_controllers(self.reconcilers(), self.control_client(CONTROLLER_USER, term))
    }

    pub(crate) fn reconcilers(&self) -> Vec<Box<dyn Reconciler>> {
        let all = steersman_application::controllers::all_with_api(&self.settings, &self.api_access);
        let mut all = self.controller_choice.select(all, self.is_api_server_only);
        // The released `Settings` cannot take the limits of Events.
        let housekeeping = self.history.housekeeping();
        if let Some(default) = all.iter_mut().find(|reconciler| reconciler.name() == housekeeping.name()) {
            *default = housekeeping;
        }
        all
    }

    pub(crate) fn run_controllers(&self, reconcilers: Vec<Box<dyn Reconciler>>, client: Arc<dyn Client>) -> Task {
        let host = ControllerHost::new(reconcilers, self.reasons.clone())
            .with_meter(self.controller_meter.clone())
            .with_repositories(self.repositories.is_some());
        self.with_server_count(Box::pin(controllers::run(host, client, self.clock.clone())))
    }

    /// Starts the scheduler with an empty cache. The decisions of former schedulers can still be
    /// explained.
    pub(crate) fn scheduler(&self, term: Option<u64>, entropy: Arc<dyn Entropy>) -> Task {
        self.run_scheduler(self.control_client(SCHEDULER_USER, term), entropy)
    }

    pub(crate) fn run_scheduler(&self, client: Arc<dyn Client>, entropy: Arc<dyn Entropy>) -> Task {
        let Scheduling { scheduler, profiles, is_custom } = self.scheduling.clone();
        let context = SchedulingContext::new(profiles, &self.config.default_runtime);
        let core = SchedulerCore::new(scheduler, context, self.records.clone(), self.clock.clone(), entropy);
        let core = core.with_meter(self.scheduler_meter.clone());
        let core = core.rebalancing(self.settings.rebalancing).custom(is_custom);
        Box::pin(scheduler::run(core, client, self.clock.clone()))
    }

    /// Starts the rounds to standbys, and the steps of moves and promotions.
    pub(crate) fn volume_jobs(&self, term: Option<u64>, spawner: Arc<dyn Spawner>) -> Task {
        let client = self.control_client(CONTROLLER_USER, term);
        let supervisor = self.supervisor.clone();
        VolumeJobs { api: self.api.clone(), client, clock: self.clock.clone(), spawner, supervisor }.run()
    }

    /// Starts the upkeep of job queues.
    pub(crate) fn job_upkeep(&self, term: Option<u64>) -> Task {
        let api = self.control_client(CONTROLLER_USER, term);
        Upkeep { jobs: self.jobs.clone(), api, are_jobs_objects: self.are_jobs_objects }.run()
    }

    /// Starts the compaction of old revisions for one term.
    pub(crate) fn housekeeping(&self, term: u64) -> Task {
        Box::pin(housekeeping::expire(self.store.clone(), self.clock.clone(), self.retention, term))
    }

    /// Starts the limit on the size of the history, which every server runs. The explanations of deleted objects
    /// go with their history.
    pub(crate) fn limit_history(&self) -> Task {
        let records = self.records.clone();
        let reasons = self.reasons.clone();
        let forget = move |gone: &BTreeSet<Key>| {
            records.forget(gone);
            reasons.forget(gone);
        };
        Box::pin(housekeeping::limit_size(self.store.clone(), self.clock.clone(), self.history.bytes(), forget))
    }
}

//! Generated fleets of hosts that come and go under new names. They run two releases of a program, and some jobs crash
//! the host that runs them.

use super::{Gauge, MINUTE, Record, SECOND};
use crate::seeds::each_seed;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman::domain::ports::{Clock, Entropy};
use steersman::functions::{Registry, Switchboard};
use steersman::jobs::{JobContext, JobError, JobPhase, JobQueue, JobType};
use steersman::simulation::{SimulatedCluster, Simulation};
use steersman_domain::AddressRange;
use steersman_driver::jobs::{HostPorts, JobHost};
use steersman_functions::{JobRuntime, TaskConfig};

const LIMIT: u32 = 6;

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Task {
    Sleep(u64),
    Crash,
    /// Only the new release knows this one.
    New,
}

#[derive(Serialize, Deserialize)]
enum OldTask {
    Sleep(u64),
    Crash,
}

/// It has no retries, so it fails if anything but its own error ever counts as an attempt.
const fn work<P>() -> JobType<P> {
    JobType::new("work").retries(0).concurrency(LIMIT).keep_for(Duration::MAX)
}

/// Hosts that share one job store. Unlike the nodes of a simulation, each has its own functions.
struct Fleet {
    cluster: SimulatedCluster,
    hosts: BTreeMap<usize, JobHost>,
    started: usize,
    observed: Observed,
}

#[derive(Clone)]
struct Observed {
    gauge: Gauge,
    /// The hosts that a job has crashed.
    crashed: Record<usize>,
    queue: JobQueue<Task>,
}

impl Observed {
    async fn run(self, host: usize, job: JobContext, task: Task) {
        let _running = self.gauge.enter();
        let stored = self.queue.get(job.id()).await.expect("the store is available").expect("a running job exists");
        assert_eq!(stored.phase().await, Ok(JobPhase::Active), "{} ran after its result was recorded", job.id());
        match task {
            Task::Sleep(millis) => job.sleep(Duration::from_millis(millis)).await,
            Task::New => {}
            Task::Crash => {
                job.sleep(SECOND).await;
                self.crashed.push(host);
                std::future::pending().await
            }
        }
    }
}

impl Fleet {
    fn new(cluster: &SimulatedCluster) -> Self {
        let queue = cluster.jobs(work());
        let observed = Observed { gauge: Gauge::default(), crashed: Record::new(), queue };
        Fleet { cluster: cluster.clone(), hosts: BTreeMap::new(), started: 0, observed }
    }

    fn start_host(&mut self, is_upgraded: bool) {
        self.started += 1;
        let number = self.started;
        let observed = self.observed.clone();
        let registry = Registry::new();
        let registered = if is_upgraded {
            registry.register_job(work(), async move |job, task| {
                observed.run(number, job, task).await;
                Ok(())
            })
        } else {
            registry.register_job(work(), async move |job, task| {
                let task = if let OldTask::Sleep(millis) = task { Task::Sleep(millis) } else { Task::Crash };
                observed.run(number, job, task).await;
                Ok(())
            })
        };
        registered.expect("the name is free");
        let cluster = &self.cluster;
        let clock: Arc<dyn Clock> = cluster.clock();
        let config = TaskConfig {
            registry: registry.clone(),
            switchboard: Switchboard::new(clock.clone(), cluster.entropy(1), cluster.spawner()),
            clock,
            entropy: cluster.entropy(2),
            spawner: cluster.spawner(),
            host: Arc::new(()),
            addresses: AddressRange { first: [127, 0, 0, 1].into(), count: 1 },
            scratch: None,
            live: false,
        };
        let client = cluster.job_client().expect("the cluster has a job store");
        let functions = Arc::new(JobRuntime::new(config, |_| false));
        let ports = HostPorts { node: format!("host-{number}").into(), store: client.ports().store.clone(), functions };
        self.hosts.insert(number, JobHost::start(client, ports, registry.job_types()));
    }

    /// Lets time pass, and replaces each host that a job crashes.
    async fn run_for(&mut self, duration: Duration) {
        for _ in 0..duration.as_millis() / 250 {
            self.cluster.sleep(SECOND / 4).await;
            for number in self.observed.crashed.items() {
                if self.hosts.remove(&number).is_some() {
                    self.start_host(true);
                }
            }
        }
    }

    async fn disturb(&mut self, rng: &dyn Entropy) {
        let oldest = self.hosts.keys().next().copied().expect("there is always a host");
        match rng.random() % 4 {
            0 => self.hosts[&oldest].control().drain(SECOND).await,
            1 => self.hosts.retain(|number, _| *number == oldest),
            _ => {}
        }
        self.hosts.remove(&oldest);
        while self.hosts.len() < 3 {
            self.start_host(rng.random().is_multiple_of(2));
        }
    }
}

fn simulate(seed: u64, test: impl AsyncFnOnce(Fleet) + Send) {
    let mut simulation = Simulation::builder().seed(seed).limit(24 * 60 * MINUTE).start().expect("the cluster starts");
    simulation.run(async |cluster| test(Fleet::new(cluster)).await).expect("the test finishes");
}

#[test]
fn only_the_job_that_crashes_its_hosts_fails() {
    simulate(1, async |mut fleet| {
        let mut tasks = [Task::Sleep(5000); 6];
        tasks[0] = Task::Crash;
        let mut jobs = fleet.observed.queue.submit_all(tasks).await.unwrap().into_iter();
        fleet.start_host(true);
        fleet.run_for(5 * MINUTE).await;
        let message = "the host program crashed 10 times while running this job".into();
        assert_eq!(jobs.next().unwrap().result().await, Err(JobError::Failed { attempts: 1, message }));
        for job in jobs {
            assert_eq!(job.result().await, Ok(()));
        }
    });
}

#[test]
fn the_jobs_of_lost_hosts_are_taken_over_within_fifteen_seconds() {
    for offset in 0..8 {
        simulate(offset.into(), async |mut fleet| {
            (0..6).for_each(|_| fleet.start_host(true));
            fleet.observed.queue.submit_all([Task::Sleep(3000); 30]).await.unwrap();
            fleet.observed.queue.submit_all([Task::Sleep(1_000_000); 6]).await.unwrap();
            fleet.run_for(MINUTE + offset * SECOND / 4).await;
            fleet.start_host(true);
            fleet.run_for(SECOND * 3 / 4).await;
            fleet.hosts.retain(|number, _| *number == 7);
            fleet.run_for(9 * SECOND).await;
            assert_eq!(fleet.observed.gauge.now(), 0, "the lost hosts might only have been slow");
            fleet.run_for(6 * SECOND).await;
            assert_eq!(fleet.observed.gauge.now(), 6);
        });
    }
}

#[test]
fn new_jobs_do_not_wait_for_a_lost_host_or_an_old_release() {
    simulate(1, async |mut fleet| {
        [false, false, true, true].into_iter().for_each(|is_upgraded| fleet.start_host(is_upgraded));
        fleet.observed.queue.submit(Task::Sleep(1)).await.unwrap().result().await.unwrap();
        fleet.hosts.remove(&4);
        let start = fleet.cluster.now();
        for job in fleet.observed.queue.submit_all([Task::New; 40]).await.unwrap() {
            assert_eq!(job.result().await, Ok(()));
        }
        // A job can be offered to both old hosts first, and waits one and then two seconds.
        assert!(fleet.cluster.now() - start < 5 * SECOND, "{:?}", fleet.cluster.now() - start);
    });
}

#[test]
fn a_host_that_is_cut_off_stops_its_jobs_before_they_start_elsewhere() {
    super::simulate(1, async |cluster| {
        let (runs, gauge) = super::queue::register_nap(cluster, super::queue::NAP);
        let job = cluster.jobs(super::queue::NAP).submit(100).await.unwrap();
        cluster.sleep(SECOND).await;
        cluster.add_node("node-2", steersman::simulation::size(4, 8));
        cluster.cut_node("node-1").unwrap();
        cluster.sleep(4 * SECOND).await;
        cluster.join_node("node-1").unwrap();
        cluster.sleep(20 * SECOND).await;
        assert_eq!(runs.items().len(), 1, "a short outage interrupts nothing");
        cluster.cut_node("node-1").unwrap();
        assert_eq!(job.result().await, Ok(100));
        assert_eq!((runs.items().len(), gauge.peak()), (2, 1));
    });
}

#[test]
#[cfg_attr(not(optimised), ignore = "slow")]
fn no_job_is_stranded_by_changing_hosts_releases_and_poison() {
    each_seed("no_job_is_stranded", |seed| {
        simulate(seed, async |mut fleet| {
            let rng = fleet.cluster.entropy(3);
            fleet.start_host(false);
            let mut jobs = Vec::new();
            for round in 0..6 {
                let task = |_| {
                    [Task::New, Task::Sleep(rng.random() % 100), Task::Sleep(rng.random() % 8000)]
                        [rng.random() as usize % 3]
                };
                let mut tasks = Vec::from_iter((0..12).map(task));
                tasks.extend((round == seed % 8).then_some(Task::Crash));
                jobs.extend(tasks.clone().into_iter().zip(fleet.observed.queue.submit_all(tasks).await.unwrap()));
                fleet.run_for(Duration::from_millis(rng.random() % 20_000)).await;
                fleet.disturb(&*rng).await;
            }
            fleet.start_host(true);
            fleet.run_for(10 * MINUTE).await;
            for (task, job) in jobs {
                let expected = if task == Task::Crash { JobPhase::Failed } else { JobPhase::Succeeded };
                assert_eq!(job.phase().await, Ok(expected), "{task:?} {}", job.id());
            }
            assert_eq!(fleet.observed.gauge.peak(), LIMIT as usize);
        });
    });
}

#[test]
fn a_job_that_is_taken_over_runs_before_the_jobs_behind_it() {
    super::simulate(1, async |cluster| {
        let nap = super::queue::NAP.concurrency(1);
        super::queue::register_nap(cluster, nap);
        let jobs = cluster.jobs(nap).submit_all([20, 3600, 3600]).await.unwrap();
        cluster.sleep(SECOND).await;
        cluster.add_node("node-2", steersman::simulation::size(4, 8));
        cluster.lose_node("node-1").unwrap();
        let start = cluster.now();
        jobs[0].result().await.unwrap();
        assert!(cluster.now() - start < 35 * SECOND, "{:?}", cluster.now() - start);
    });
}

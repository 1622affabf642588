//! apalis, in memory or on PostgreSQL with `LISTEN`/`NOTIFY`.
//!
//! Its in-memory backend cannot return results, and its PostgreSQL backend polls for them every 500 ms. So its jobs hand
//! their results to the client through a channel. To measure latency, the client then reads the job's row until the
//! result is there.

use crate::{CONCURRENCY, Candidate};
use apalis::prelude::*;
use apalis_postgres::{Config, PgPool, PostgresStorage};
use futures_util::future::LocalBoxFuture;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;

/// A job's ID, its number and its text.
type Job = (u64, u32, String);

static NEXT_ID: AtomicU64 = AtomicU64::new(0);
static REPLIES: LazyLock<Mutex<HashMap<u64, oneshot::Sender<usize>>>> = LazyLock::new(Mutex::default);

async fn add(job: Job) -> Result<usize, BoxDynError> {
    let (id, number, text) = job;
    let reply = REPLIES.lock().expect("not poisoned").remove(&id).ok_or("the job ran twice")?;
    let result = number as usize + text.len();
    reply.send(result).map_err(|_| "the client is gone")?;
    Ok(result)
}

/// One host's connection to its queue.
enum Backend {
    Memory(mpsc::UnboundedSender<Job>),
    Postgres(PgPool),
}

#[derive(Default)]
struct Apalis {
    hosts: Vec<Backend>,
    workers: Vec<AbortHandle>,
}

/// Formats an ID as a ULID, which apalis requires on PostgreSQL.
fn ulid(id: u64) -> String {
    format!("{id:026}")
}

fn storage(pool: &PgPool, batch_size: usize) -> PostgresStorage<Job> {
    PostgresStorage::new(pool).with_config(Config::default().queue("add").batch_size(batch_size))
}

pub(crate) async fn start(url: Option<&str>, hosts: u32) -> Box<dyn Candidate> {
    let mut apalis = Apalis::default();
    // apalis limits each worker, so the hosts divide the limit.
    let limit = CONCURRENCY.div_ceil(hosts) as usize;
    for number in 0..hosts {
        let worker = WorkerBuilder::new(format!("host-{number}-of-{hosts}"));
        let Some(url) = url else {
            let (sender, mut receiver) = mpsc::unbounded_channel();
            let jobs = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
            let tasks = futures_util::StreamExt::map(jobs, |job: Job| TaskBuilder::new(job).build());
            // The sink of a memory storage cannot be shared with clients once a worker owns it.
            let unused_sink = futures_util::SinkExt::sink_map_err(futures_util::sink::drain(), |never| match never {});
            let sink = MemorySink::new(std::sync::Arc::new(futures_util::lock::Mutex::new(Box::new(unused_sink))));
            let backend = MemoryStorage::new_with(sink, Box::pin(tasks));
            apalis
                .workers
                .push(tokio::spawn(worker.backend(backend).concurrency(limit).build(add).run()).abort_handle());
            apalis.hosts.push(Backend::Memory(sender));
            continue;
        };
        let pool = PgPool::connect(url).await.expect("PostgreSQL is running");
        PostgresStorage::setup(&pool).await.expect("the tables are created");
        let polling = Strategy::new().interval(Duration::from_millis(100));
        let backend = storage(&pool, limit).with_pubsub().poll_with_strategy(polling);
        apalis.workers.push(tokio::spawn(worker.backend(backend).concurrency(limit).build(add).run()).abort_handle());
        apalis.hosts.push(Backend::Postgres(pool));
    }
    Box::new(apalis)
}

impl Apalis {
    fn host(&self, client: u32) -> &Backend {
        &self.hosts[client as usize % self.hosts.len()]
    }

    /// Submits a job, and returns its ID and the channel for its result.
    async fn submit(&self, client: u32, number: u32, text: &str) -> (u64, oneshot::Receiver<usize>) {
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        let (reply, result) = oneshot::channel();
        REPLIES.lock().expect("not poisoned").insert(id, reply);
        let job = (id, number, text.to_owned());
        match self.host(client) {
            Backend::Memory(sender) => sender.send(job).expect("the worker is running"),
            Backend::Postgres(pool) => {
                let task = TaskBuilder::new(job).task_id(TaskId::String(ulid(id))).build();
                storage(pool, 1).push_task(task).await.expect("the job is accepted");
            }
        }
        (id, result)
    }
}

impl Candidate for Apalis {
    fn name(&self) -> &'static str {
        "apalis"
    }

    fn run<'a>(&'a self, client: u32, jobs: u32, text: &'a str) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let mut results = Vec::new();
            for number in 0..jobs {
                results.push(self.submit(client, number, text).await.1);
            }
            for (number, result) in results.into_iter().enumerate() {
                assert_eq!(result.await, Ok(number + text.len()));
            }
        })
    }

    fn run_until_stored<'a>(&'a self, client: u32, text: &'a str) -> LocalBoxFuture<'a, ()> {
        Box::pin(async move {
            let (id, result) = self.submit(client, 0, text).await;
            assert_eq!(result.await, Ok(text.len()));
            let Backend::Postgres(pool) = self.host(client) else { return };
            let mut connection = pool.acquire().await.expect("PostgreSQL is running");
            loop {
                let query = sqlx::query_scalar("SELECT status = 'Done' FROM apalis.jobs WHERE id = $1");
                if query.bind(ulid(id)).fetch_one(&mut *connection).await.expect("the job has a row") {
                    return;
                }
            }
        })
    }

    fn stop(self: Box<Self>) -> LocalBoxFuture<'static, ()> {
        self.workers.iter().for_each(AbortHandle::abort);
        Box::pin(async {})
    }
}

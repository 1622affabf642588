//! apalis, in memory or on PostgreSQL with `LISTEN`/`NOTIFY`.
//!
//! Its in-memory backend cannot return results, and its PostgreSQL backend polls for them every 500 ms. So its jobs hand
//! their results to the client through a channel, before they are stored. That favours apalis.

use crate::{CONCURRENCY, Candidate};
use apalis::prelude::*;
use apalis_postgres::{Config, PgPool, PostgresStorage};
use futures_util::future::LocalBoxFuture;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{LazyLock, Mutex};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// A job's ID and its number.
type Job = (u64, u32);

static NEXT_ID: AtomicU64 = AtomicU64::new(0);
static REPLIES: LazyLock<Mutex<HashMap<u64, oneshot::Sender<u32>>>> = LazyLock::new(Mutex::default);

async fn increment(job: Job) -> Result<u32, BoxDynError> {
    let (id, number) = job;
    let reply = REPLIES.lock().expect("not poisoned").remove(&id).ok_or("the job ran twice")?;
    reply.send(number + 1).map_err(|_| "the client is gone")?;
    Ok(number + 1)
}

enum Apalis {
    Memory(mpsc::UnboundedSender<Job>),
    Postgres(PgPool),
}

fn storage(pool: &PgPool) -> PostgresStorage<Job> {
    PostgresStorage::new(pool).with_config(Config::default().queue("increment").batch_size(CONCURRENCY as usize))
}

pub(crate) async fn start(url: Option<&str>) -> Box<dyn Candidate> {
    let worker = WorkerBuilder::new("bench");
    let Some(url) = url else {
        let (sender, mut receiver) = mpsc::unbounded_channel();
        let jobs = futures_util::stream::poll_fn(move |context| receiver.poll_recv(context));
        let tasks = futures_util::StreamExt::map(jobs, |job: Job| TaskBuilder::new(job).build());
        // The sink of a memory storage cannot be shared with clients once a worker owns it.
        let unused_sink = futures_util::SinkExt::sink_map_err(futures_util::sink::drain(), |never| match never {});
        let sink = MemorySink::new(std::sync::Arc::new(futures_util::lock::Mutex::new(Box::new(unused_sink))));
        let backend = MemoryStorage::new_with(sink, Box::pin(tasks));
        tokio::spawn(worker.backend(backend).concurrency(CONCURRENCY as usize).build(increment).run());
        return Box::new(Apalis::Memory(sender));
    };
    let pool = PgPool::connect(url).await.expect("PostgreSQL is running");
    PostgresStorage::setup(&pool).await.expect("the tables are created");
    let polling = Strategy::new().interval(Duration::from_millis(100));
    let backend = storage(&pool).with_pubsub().poll_with_strategy(polling);
    tokio::spawn(worker.backend(backend).concurrency(CONCURRENCY as usize).build(increment).run());
    Box::new(Apalis::Postgres(pool))
}

impl Candidate for Apalis {
    fn name(&self) -> &'static str {
        "apalis"
    }

    fn run(&self, numbers: std::ops::Range<u32>) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let mut results = Vec::new();
            for number in numbers.clone() {
                let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
                let (reply, result) = oneshot::channel();
                REPLIES.lock().expect("not poisoned").insert(id, reply);
                results.push(result);
                match self {
                    Apalis::Memory(sender) => sender.send((id, number)).expect("the worker is running"),
                    Apalis::Postgres(pool) => storage(pool).push((id, number)).await.expect("the job is accepted"),
                }
            }
            for (result, number) in results.into_iter().zip(numbers) {
                assert_eq!(result.await, Ok(number + 1));
            }
        })
    }
}

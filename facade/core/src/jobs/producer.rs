//! Submits jobs through the caller's own PostgreSQL connection.

use super::options::encode_batch;
use super::{JobType, SubmitError, SubmitOptions, encode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use sqlx::PgConnection;
use std::fmt;
use std::time::Duration;
use steersman_application::jobs::Start;
use steersman_domain::Time;
use steersman_domain::jobs::QueueId;
use steersman_domain::ports::{Clock as _, Entropy as _};
use steersman_store::{InsertTarget, InsertedJob, insert_jobs};
use steersman_system::{OsEntropy, SystemClock};

/// Submits jobs to a cluster whose store is PostgreSQL, without starting a cluster. It needs only a connection to that
/// database, which may go through a pooler such as PgBouncer.
///
/// If you pass a transaction, the job exists only once you commit it:
///
/// ```no_run
/// use steersman::jobs::{JobType, Producer};
///
/// const RECEIPT: JobType<i64> = JobType::new("receipt");
///
/// # async fn place_order(pool: sqlx::PgPool) -> Result<(), Box<dyn std::error::Error>> {
/// let mut transaction = pool.begin().await?;
/// let order = sqlx::query_scalar("INSERT INTO orders DEFAULT VALUES RETURNING id").fetch_one(&mut *transaction).await?;
/// Producer::new(RECEIPT).submit(&mut transaction, order).await?;
/// transaction.commit().await?;
/// # Ok(()) }
/// ```
///
/// Requires the `postgres` feature.
pub struct Producer<P, R = (), E = String> {
    job_type: JobType<P, R, E>,
    queue: QueueId,
    schema: Option<String>,
}

impl<P, R, E> Clone for Producer<P, R, E> {
    fn clone(&self) -> Self {
        Producer { job_type: self.job_type, queue: self.queue.clone(), schema: self.schema.clone() }
    }
}

impl<P, R, E> fmt::Debug for Producer<P, R, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer").field("queue", &self.queue).field("schema", &self.schema).finish_non_exhaustive()
    }
}

/// A job that a [`Producer`] has inserted.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Produced {
    /// The job's ID. Once the transaction is committed, [`JobQueue::get`](super::JobQueue::get) finds the job by it.
    pub id: String,
    /// True if a job with the same idempotency key existed already, so nothing was inserted.
    pub is_duplicate: bool,
}

impl<P: Serialize + DeserializeOwned, R, E> Producer<P, R, E> {
    /// Creates a producer for one type of job, in the `default` namespace.
    pub fn new(job_type: JobType<P, R, E>) -> Self {
        Producer { job_type, queue: QueueId::new(super::DEFAULT_NAMESPACE, job_type.name()), schema: None }
    }

    /// Submits to another namespace. Unlike a [`JobQueue`](super::JobQueue), a producer cannot check that it exists.
    #[must_use]
    pub fn in_namespace(mut self, namespace: &str) -> Self {
        self.queue.namespace = super::namespace_or_default(namespace);
        self
    }

    /// Sets the schema of the cluster's tables. You only need this if it is not in your connection's `search_path`.
    #[must_use]
    pub fn in_schema(self, schema: impl Into<String>) -> Self {
        Producer { schema: Some(schema.into()), ..self }
    }

    /// Inserts a job.
    ///
    /// # Errors
    /// Fails if the parameters are too large, or if the database rejects the statement. The table exists once a cluster has
    /// started on this database.
    pub async fn submit(&self, connection: &mut PgConnection, parameters: P) -> Result<Produced, SubmitError> {
        self.submit_with(connection, parameters, &SubmitOptions::new()).await
    }

    /// Inserts a job with an idempotency key, a delay or a priority.
    ///
    /// # Errors
    /// Same as [`submit`](Self::submit).
    pub async fn submit_with(
        &self,
        connection: &mut PgConnection,
        parameters: P,
        options: &SubmitOptions,
    ) -> Result<Produced, SubmitError> {
        let job = self.job(encode(parameters)?, options);
        let id = job.id.to_string();
        Ok(Produced { id, is_duplicate: self.insert(connection, &[job]).await?.is_empty() })
    }

    /// Inserts several jobs with one statement.
    ///
    /// # Errors
    /// Same as [`submit`](Self::submit). It also fails if the batch exceeds [`MAX_BATCH_JOBS`](super::MAX_BATCH_JOBS) or
    /// [`MAX_BATCH_BYTES`](super::MAX_BATCH_BYTES).
    pub async fn submit_all(
        &self,
        connection: &mut PgConnection,
        parameters: impl IntoIterator<Item = P>,
    ) -> Result<Vec<Produced>, SubmitError> {
        let jobs =
            Vec::from_iter(encode_batch(parameters)?.into_iter().map(|json| self.job(json, &SubmitOptions::new())));
        self.insert(connection, &jobs).await?;
        Ok(jobs.iter().map(|job| Produced { id: job.id.to_string(), is_duplicate: false }).collect())
    }

    fn job(&self, parameters: String, options: &SubmitOptions) -> InsertedJob {
        let now = SystemClock::new().now();
        let job = options.job(self.job_type.name(), parameters, now.micros(), OsEntropy.random());
        let due = job.start.time(now);
        let (delay, not_before) = match job.start {
            Start::After(_) => (due.since(now), Time::default()),
            Start::At(time) => (Duration::ZERO, time.min(due)),
        };
        InsertedJob {
            id: job.id,
            is_keyed: job.is_keyed,
            parameters: job.parameters,
            priority: job.priority,
            delay,
            not_before,
        }
    }

    async fn insert(&self, connection: &mut PgConnection, jobs: &[InsertedJob]) -> Result<Vec<String>, SubmitError> {
        let keep_for = self.job_type.options().keep_for;
        let target = InsertTarget { schema: self.schema.as_deref(), queue: &self.queue, keep_for };
        insert_jobs(connection, target, jobs).await.map_err(|error| {
            // undefined_table
            match error.as_database_error().and_then(|error| error.code()).is_some_and(|code| code == "42P01") {
                true => SubmitError::NoTable,
                false => SubmitError::Database(error),
            }
        })
    }
}

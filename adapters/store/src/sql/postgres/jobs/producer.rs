//! Inserts jobs through a connection that belongs to another program.

use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Connection as _, Executor as _, Row as _};
use std::time::Duration;
use steersman_domain::jobs::QueueId;
use steersman_domain::{Str, Time};

/// A job to insert.
#[derive(Clone, Debug)]
pub struct InsertedJob {
    /// The ID.
    pub id: Str,
    /// True if the ID comes from an idempotency key.
    pub is_keyed: bool,
    /// The parameters as JSON.
    pub parameters: Str,
    /// The priority.
    pub priority: i8,
    /// The job is due after this delay, on the database's clock.
    pub delay: Duration,
    /// The job is not due before this time either.
    pub not_before: Time,
}

/// The queue that jobs are inserted into.
#[derive(Clone, Copy, Debug)]
pub struct InsertTarget<'a> {
    /// The schema that contains the jobs table. `None` uses the connection's search path.
    pub schema: Option<&'a str>,
    /// The queue.
    pub queue: &'a QueueId,
    /// How long a finished job keeps its idempotency key.
    pub keep_for: Duration,
}

/// Inserts jobs, and returns the IDs of those that were new.
///
/// The statements are unnamed and run inside a transaction, so they work through any connection pooler.
///
/// # Errors
/// Fails if the database rejects a statement, for example because no host has created the table yet.
pub async fn insert_jobs(
    connection: &mut PgConnection,
    target: InsertTarget<'_>,
    jobs: &[InsertedJob],
) -> Result<Vec<String>, sqlx::Error> {
    if connection.is_in_transaction() {
        return insert(connection, target, jobs).await;
    }
    let mut transaction = connection.begin().await?;
    let inserted = insert(&mut transaction, target, jobs).await?;
    transaction.commit().await?;
    Ok(inserted)
}

async fn insert(
    connection: &mut PgConnection,
    target: InsertTarget<'_>,
    jobs: &[InsertedJob],
) -> Result<Vec<String>, sqlx::Error> {
    let InsertTarget { schema, queue, keep_for } = target;
    let table = match schema {
        Some(schema) => format!("\"{}\".steersman_job", schema.replace('"', "\"\"")),
        None => "steersman_job".to_owned(),
    };
    let statement = |sql: String| {
        sqlx::query(AssertSqlSafe(sql)).persistent(false).bind(queue.namespace.as_str()).bind(queue.name.as_str())
    };
    let keyed = Vec::from_iter(jobs.iter().filter(|job| job.is_keyed).map(|job| job.id.as_str()));
    if !keyed.is_empty() {
        // `ON CONFLICT DO UPDATE` would lock a running duplicate until the caller commits, and so hold up its runner.
        let free_keys = statement(format!(
            "DELETE FROM {table} WHERE namespace = $1 AND queue = $2 AND id = ANY($3) \
             AND state NOT IN ('queued', 'running') AND extract(epoch FROM clock_timestamp() - changed_at) >= $4"
        ));
        connection.execute(free_keys.bind(keyed).bind(keep_for.as_secs_f64())).await?;
    }
    let insert = statement(format!(
        "INSERT INTO {table} (namespace, queue, id, is_keyed, parameters, priority, run_at, sequence) \
         SELECT $1, $2, id, is_keyed, parameters, priority, greatest(statement_timestamp() + delay * interval '1 second', \
         timestamptz 'epoch' + not_before * interval '1 microsecond'), sequence \
         FROM unnest($3::text[], $4::boolean[], $5::text[], $6::smallint[], $7::float8[], $8::bigint[]) \
         WITH ORDINALITY AS job (id, is_keyed, parameters, priority, delay, not_before, sequence) \
         ON CONFLICT DO NOTHING RETURNING id"
    ));
    let insert = insert
        .bind(Vec::from_iter(jobs.iter().map(|job| job.id.as_str())))
        .bind(Vec::from_iter(jobs.iter().map(|job| job.is_keyed)))
        .bind(Vec::from_iter(jobs.iter().map(|job| job.parameters.as_str())))
        .bind(Vec::from_iter(jobs.iter().map(|job| i16::from(job.priority))))
        .bind(Vec::from_iter(jobs.iter().map(|job| job.delay.as_secs_f64())))
        .bind(Vec::from_iter(jobs.iter().map(|job| job.not_before.micros())));
    connection.fetch_all(insert).await?.iter().map(|row| row.try_get(0)).collect()
}

//! The statements of the job store.

use super::rows::{self, bind_jobs};
use sqlx::postgres::{PgConnection, PgRow};
use sqlx::{Connection as _, Executor as _, Row as _};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use steersman_domain::Object;
use steersman_domain::jobs::{
    Expiry, JobOptions, JobRecord, JobState, Listing, Position, QueueChanges, QueueCounts, QueueId, QueueRead,
    QueueState, QueueView, StoredRecord,
};

/// How many jobs one statement deletes.
pub(super) const MAX_DELETED_PER_STEP: u64 = 5000;

type Statement<'a> = sqlx::query::Query<'a, sqlx::Postgres, sqlx::postgres::PgArguments>;

/// Returns a statement whose first two parameters are the queue's namespace and name.
fn about<'a>(queue: &QueueId, sql: &'static str) -> Statement<'a> {
    sqlx::query(sql).bind(queue.namespace.as_str()).bind(queue.name.as_str())
}

fn bigint(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Returns a view, and the version of the queue's state.
pub(super) async fn read(
    connection: &mut PgConnection,
    queue: &QueueId,
    read: &QueueRead,
) -> Result<(QueueView, i64), sqlx::Error> {
    let ids = Vec::from_iter(read.ids.iter().map(|id| id.as_str()));
    let statement = about(queue, include_str!("read.sql")).bind(ids).bind(read.with_parameters);
    let mut view = QueueView::default();
    let mut version = 0;
    for row in connection.fetch_all(statement.bind(read.running).bind(bigint(read.due))).await? {
        match row.try_get::<i16, _>(0)? {
            0 => {
                view.next_due = rows::time(&row, 4)?;
                version = row.try_get(5)?;
                view.now = rows::time(&row, 7)?.unwrap_or_default();
                view.state = row.try_get::<Option<&str>, _>(9)?.map(rows::json).transpose()?;
            }
            1 => view.jobs.push(rows::job(&row)?),
            _ => view.due.push(rows::job(&row)?),
        }
    }
    Ok((view, version))
}

/// The notifications that a write sends.
pub(super) struct Notify<'a> {
    pub(super) channel: &'a str,
    pub(super) payloads: Vec<String>,
}

/// Writes changes. Returns false if another writer got in first.
pub(super) async fn write(
    connection: &mut PgConnection,
    queue: &QueueId,
    version: i64,
    changes: &QueueChanges,
    notify: Notify<'_>,
) -> Result<bool, sqlx::Error> {
    let state = changes.state.as_ref().map(|state| serde_json::to_string(state).expect("a state has only text keys"));
    let statement = bind_jobs(about(queue, include_str!("write.sql")).bind(version).bind(state), changes);
    let deleted = Vec::from_iter(changes.delete.iter().map(|id| id.as_str()));
    match connection.fetch_all(statement.bind(deleted).bind(notify.channel).bind(notify.payloads)).await {
        Ok(rows) => Ok(!rows.is_empty()),
        Err(sqlx::Error::Database(error)) if error.is_unique_violation() => Ok(false),
        Err(error) => Err(error),
    }
}

/// Starts a transaction in which no other host can change the queue's state.
pub(super) async fn begin_exclusive(connection: &mut PgConnection, queue: &QueueId) -> Result<(), sqlx::Error> {
    connection.execute(sqlx::raw_sql("BEGIN")).await?;
    let lock = about(queue, "SELECT FROM steersman_job_queue WHERE namespace = $1 AND name = $2 FOR UPDATE");
    connection.execute(lock).await.map(drop)
}

pub(super) async fn list(
    connection: &mut PgConnection,
    queue: &QueueId,
    listing: &Listing,
) -> Result<Vec<JobRecord>, sqlx::Error> {
    const QUEUED: &str = "SELECT 0, id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details, \
        CASE WHEN $3 THEN parameters END FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state = 'queued' \
        AND (-priority, run_at, sequence, id) > ($7, timestamptz 'epoch' + $5 * interval '1 microsecond', $8, $6) \
        ORDER BY -priority, run_at, sequence, id LIMIT $4";
    const OTHERS: &str = "SELECT job.* FROM (VALUES (false), (true)) AS wanted (keyed), LATERAL ( \
        SELECT 0, id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details, \
        CASE WHEN $3 THEN parameters END FROM steersman_job \
        WHERE namespace = $1 AND queue = $2 AND state = $7 AND state <> 'queued' AND is_keyed = keyed \
        AND (changed_at, id) < (timestamptz 'epoch' + $5 * interval '1 microsecond', $6) \
        ORDER BY changed_at DESC, id DESC LIMIT $4) AS job";
    /// The year 2255, which is later than any job.
    const END_OF_TIME: i64 = 1 << 53;
    let is_queued = listing.state == JobState::Queued;
    let start = Position { rank: i16::MIN, ..Position::default() };
    let after = listing.after.as_ref().unwrap_or(&start);
    let time =
        if listing.after.is_some() || is_queued { after.time.0.micros().clamp(0, END_OF_TIME) } else { END_OF_TIME };
    let statement = about(queue, if is_queued { QUEUED } else { OTHERS }).bind(listing.with_parameters);
    let statement = statement.bind(bigint(listing.limit)).bind(time).bind(after.id.as_str());
    let statement = if is_queued {
        statement.bind(after.rank).bind(after.sequence)
    } else {
        statement.bind(listing.state.as_str())
    };
    let mut jobs = connection.fetch_all(statement).await?.iter().map(rows::job).collect::<Result<Vec<_>, _>>()?;
    if !is_queued {
        jobs.sort_by_cached_key(|job| Reverse(job.position()));
        jobs.truncate(listing.limit);
    }
    Ok(jobs)
}

pub(super) async fn counts(connection: &mut PgConnection, queue: &QueueId) -> Result<QueueCounts, sqlx::Error> {
    const COUNTS: &str = "SELECT 'queued' COLLATE \"C\", count(*), count(*) FILTER (WHERE run_at <= statement_timestamp()), \
        min(run_at) FILTER (WHERE run_at <= statement_timestamp()) \
        FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state = 'queued' \
        UNION ALL SELECT state, count(*), 0, NULL \
        FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state <> 'queued' GROUP BY state";
    let mut counts = QueueCounts::default();
    for row in connection.fetch_all(about(queue, COUNTS)).await? {
        let Some(state) = JobState::parse(row.try_get(0)?) else { continue };
        counts.by_state[state as usize] = row.try_get::<i64, _>(1)?.unsigned_abs();
        counts.due += row.try_get::<i64, _>(2)?.unsigned_abs();
        counts.oldest_due = counts.oldest_due.or(rows::time(&row, 3)?);
    }
    Ok(counts)
}

fn queue_of(row: &PgRow, first_column: usize) -> Result<QueueId, sqlx::Error> {
    Ok(QueueId::new(row.try_get(first_column)?, row.try_get(first_column + 1)?))
}

pub(super) async fn queues(connection: &mut PgConnection) -> Result<Vec<QueueId>, sqlx::Error> {
    // Jumps from one queue to the next in the index, instead of reading every job.
    const QUEUES: &str = "WITH RECURSIVE found (namespace, queue) AS ( \
        (SELECT namespace, queue FROM steersman_job WHERE state = 'queued' ORDER BY namespace, queue LIMIT 1) \
        UNION ALL SELECT next.* FROM found, LATERAL (SELECT namespace, queue FROM steersman_job WHERE state = 'queued' \
        AND (namespace, queue) > (found.namespace, found.queue) ORDER BY namespace, queue LIMIT 1) AS next) \
        SELECT * FROM found UNION ALL SELECT namespace, name FROM steersman_job_queue";
    let rows = connection.fetch_all(sqlx::query(QUEUES)).await?;
    let mut queues = rows.iter().map(|row| queue_of(row, 0)).collect::<Result<Vec<_>, _>>()?;
    queues.sort_unstable();
    queues.dedup();
    Ok(queues)
}

/// Deletes some expired jobs, and returns their number.
pub(super) async fn trim(connection: &mut PgConnection, queue: &QueueId, expiry: &Expiry) -> Result<u64, sqlx::Error> {
    // `newest` is the newest job that `keep_last` does not cover. Jobs that finished together are ordered by ID.
    const TRIM: &str = "WITH newest AS (SELECT changed_at, id FROM steersman_job \
        WHERE namespace = $1 AND queue = $2 AND state = $3 AND state <> 'queued' AND NOT is_keyed \
        ORDER BY changed_at DESC, id DESC OFFSET $5 LIMIT 1), \
        old AS (SELECT job.* FROM (VALUES (false), (true)) AS wanted (keyed), LATERAL (SELECT ctid FROM steersman_job \
        WHERE namespace = $1 AND queue = $2 AND state = $3 AND state <> 'queued' AND is_keyed = keyed \
        AND changed_at < timestamptz 'epoch' + $4 * interval '1 microsecond' LIMIT $7 FOR UPDATE SKIP LOCKED) AS job), \
        surplus AS (SELECT job.* FROM newest, LATERAL (SELECT ctid FROM steersman_job \
        WHERE namespace = $1 AND queue = $2 AND state = $3 AND state <> 'queued' AND NOT is_keyed \
        AND (changed_at, id) <= (newest.changed_at, newest.id) \
        AND changed_at < timestamptz 'epoch' + $6 * interval '1 microsecond' LIMIT $7 FOR UPDATE SKIP LOCKED) AS job) \
        DELETE FROM steersman_job WHERE ctid = ANY(ARRAY(SELECT * FROM old UNION ALL SELECT * FROM surplus))";
    let statement = about(queue, TRIM).bind(expiry.state.as_str()).bind(expiry.before.micros());
    let statement = statement.bind(i64::from(expiry.keep_last)).bind(expiry.surplus_before.micros());
    Ok(connection.execute(statement.bind(bigint(MAX_DELETED_PER_STEP))).await?.rows_affected())
}

/// Deletes some of a queue's jobs, and returns their number.
pub(super) async fn remove_jobs(connection: &mut PgConnection, queue: &QueueId) -> Result<u64, sqlx::Error> {
    const REMOVE: &str = "DELETE FROM steersman_job WHERE ctid = ANY(ARRAY( \
        (SELECT ctid FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state = 'queued' LIMIT $3) UNION ALL \
        (SELECT ctid FROM steersman_job WHERE namespace = $1 AND queue = $2 AND state <> 'queued' LIMIT $3)))";
    // With the lock, no runner can move a job out of this statement's sight.
    begin_exclusive(connection, queue).await?;
    let deleted = connection.execute(about(queue, REMOVE).bind(bigint(MAX_DELETED_PER_STEP))).await?.rows_affected();
    let state = match deleted < MAX_DELETED_PER_STEP {
        true => "DELETE FROM steersman_job_queue WHERE namespace = $1 AND name = $2",
        false => "UPDATE steersman_job_queue SET version = version + 1 WHERE namespace = $1 AND name = $2",
    };
    connection.execute(about(queue, state)).await?;
    connection.execute(sqlx::raw_sql("COMMIT")).await?;
    Ok(deleted)
}

pub(super) async fn export(connection: &mut PgConnection) -> Result<Vec<Object>, sqlx::Error> {
    const JOBS: &str = "SELECT 0, id, state, priority, run_at, sequence, submitted_at, changed_at, is_keyed, details, \
        parameters, namespace, queue FROM steersman_job";
    let mut transaction = connection.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY").await?;
    transaction.execute(sqlx::raw_sql("SET LOCAL idle_in_transaction_session_timeout = 0")).await?;
    // A queue that only other programs have inserted into has no state yet, but a restore may have to pause it.
    let default_state = |queue| (queue, QueueState::new(JobOptions::DEFAULT));
    let mut states = BTreeMap::from_iter(queues(&mut transaction).await?.into_iter().map(default_state));
    for row in transaction.fetch_all(sqlx::query("SELECT namespace, name, state FROM steersman_job_queue")).await? {
        states.insert(queue_of(&row, 0)?, rows::json(row.try_get(2)?)?);
    }
    let mut objects =
        Vec::from_iter(states.into_iter().map(|(queue, state)| StoredRecord::Queue(state).object(&queue)));
    let mut jobs = transaction.fetch(sqlx::query(JOBS));
    while let Some(row) = futures_util::TryStreamExt::try_next(&mut jobs).await? {
        objects.push(StoredRecord::Job(rows::job(&row)?).object(&queue_of(&row, 11)?));
    }
    drop(jobs);
    transaction.commit().await?;
    Ok(objects)
}

//! Converts jobs to and from rows.

use sqlx::Postgres;
use sqlx::Row as _;
use sqlx::postgres::{PgArguments, PgRow};
use sqlx::query::Query;
use steersman_domain::jobs::{JobRecord, JobState, QueueChanges};
use steersman_domain::{MicroTime, Str, Time};

/// PostgreSQL's binary format counts microseconds from the year 2000.
const EPOCH_2000: i64 = 946_684_800_000_000;

/// Reads a `timestamptz` column. Its binary format is that of a `bigint`, which saves a conversion in the database.
pub(super) fn time(row: &PgRow, column: usize) -> Result<Option<Time>, sqlx::Error> {
    let micros: Option<i64> = row.try_get_unchecked(column)?;
    Ok(micros.map(|micros| Time::from_micros(micros.saturating_add(EPOCH_2000))))
}

pub(super) fn json<T: serde::de::DeserializeOwned>(text: &str) -> Result<T, sqlx::Error> {
    serde_json::from_str(text).map_err(|error| sqlx::Error::Decode(error.into()))
}

/// Decodes a job from the columns that follow the first one, in the order of `read.sql`.
pub(super) fn job(row: &PgRow) -> Result<JobRecord, sqlx::Error> {
    let state: &str = row.try_get(2)?;
    let time = |column| Ok::<_, sqlx::Error>(MicroTime(time(row, column)?.unwrap_or_default()));
    Ok(JobRecord {
        id: row.try_get::<&str, _>(1)?.into(),
        state: JobState::parse(state)
            .ok_or_else(|| sqlx::Error::Decode(format!("unknown job state {state:?}").into()))?,
        priority: i8::try_from(row.try_get::<i16, _>(3)?).unwrap_or_default(),
        run_at: time(4)?,
        sequence: row.try_get(5)?,
        submitted_at: time(6)?,
        changed_at: time(7)?,
        is_keyed: row.try_get(8)?,
        // Other programs write to this table, and one bad row must not stop the whole queue.
        details: json(row.try_get(9)?).unwrap_or_default(),
        parameters: row.try_get::<Option<&str>, _>(10)?.map(Str::from),
    })
}

/// Binds the jobs of `changes` as the eleven arrays that `write.sql` expects.
pub(super) fn bind_jobs<'a>(
    query: Query<'a, Postgres, PgArguments>,
    changes: &QueueChanges,
) -> Query<'a, Postgres, PgArguments> {
    const UPDATE: i16 = 1;
    let lists = [&changes.insert, &changes.update, &changes.replace].into_iter().zip(0_i16..);
    let rows = Vec::from_iter(lists.flat_map(|(jobs, operation)| jobs.iter().map(move |job| (operation, job))));
    let jobs = || rows.iter().map(|(_, job)| *job);
    let numbers = |field: fn(&JobRecord) -> i64| Vec::from_iter(jobs().map(field));
    let details = jobs().map(|job| serde_json::to_string(&job.details).expect("details have only text keys"));
    let parameters = rows.iter().map(|(operation, job)| match *operation {
        UPDATE => None,
        _ => job.parameters.as_deref(),
    });
    query
        .bind(Vec::from_iter(rows.iter().map(|(operation, _)| *operation)))
        .bind(Vec::from_iter(jobs().map(|job| job.id.as_str())))
        .bind(Vec::from_iter(jobs().map(|job| job.state.as_str())))
        .bind(Vec::from_iter(jobs().map(|job| i16::from(job.priority))))
        .bind(numbers(|job| job.run_at.0.micros()))
        .bind(numbers(|job| job.sequence))
        .bind(numbers(|job| job.submitted_at.0.micros()))
        .bind(numbers(|job| job.changed_at.0.micros()))
        .bind(Vec::from_iter(jobs().map(|job| job.is_keyed)))
        .bind(Vec::from_iter(details))
        .bind(Vec::from_iter(parameters))
}

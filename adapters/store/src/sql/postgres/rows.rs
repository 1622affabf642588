//! Rows of the log: read in pages, and written as arrays.

use crate::sql::log::{COLUMNS, Row};
use sqlx::postgres::{PgConnection, PgRow};
use sqlx::{AssertSqlSafe, Executor as _, Row as _};

/// Number of rows to read at once.
pub(super) const PAGE_ROWS: i64 = 4096;

/// Returns the rows after a revision, up to another.
pub(super) async fn fetch_page(
    connection: &mut PgConnection,
    after: i64,
    last: i64,
) -> Result<Vec<PgRow>, sqlx::Error> {
    let page = format!(
        "SELECT {COLUMNS} FROM steersman_log WHERE revision > $1 AND revision <= $2 ORDER BY revision LIMIT {PAGE_ROWS}"
    );
    connection.fetch_all(sqlx::query(AssertSqlSafe(page)).bind(after).bind(last)).await
}

pub(super) fn decode_row(row: &PgRow) -> Result<Row<'_>, sqlx::Error> {
    Ok(Row {
        revision: row.try_get(0)?,
        time: row.try_get(1)?,
        kind: row.try_get(2)?,
        namespace: row.try_get(3)?,
        name: row.try_get(4)?,
        object: row.try_get(5)?,
        actor: row.try_get(6)?,
        request: row.try_get(7)?,
    })
}

/// End of the log after a revision.
pub(super) struct Tail {
    pub(super) newest: i64,
    pub(super) oldest: i64,
    pub(super) term: i64,
    /// ID of the key that encrypts Secrets.
    pub(super) key: String,
    pub(super) rows: Vec<PgRow>,
}

/// Fetches the changes after a revision. This takes a single query, except after a long absence.
pub(super) async fn fetch_tail(connection: &mut PgConnection, after: i64) -> Result<Tail, sqlx::Error> {
    let first = format!(
        "SELECT log.*, head.revision, head.oldest, head.term, head.key FROM steersman_head AS head \
         LEFT JOIN (SELECT {COLUMNS} FROM steersman_log) AS log ON log.revision > $1 AND log.revision <= head.revision \
         ORDER BY log.revision LIMIT {PAGE_ROWS}"
    );
    let mut rows = connection.fetch_all(sqlx::query(AssertSqlSafe(first)).bind(after)).await?;
    let head = rows.first().ok_or(sqlx::Error::RowNotFound)?;
    let newest = head.try_get(8)?;
    let oldest = head.try_get(9)?;
    let term = head.try_get(10)?;
    let key = head.try_get(11)?;
    if newest <= after {
        rows.clear();
    }
    // All pages end at the same revision, so that no transaction is read partially.
    while let Some(last) = rows.last() {
        let last: i64 = last.try_get(0)?;
        let more = if last < newest { fetch_page(connection, last, newest).await? } else { Vec::new() };
        if more.is_empty() {
            break;
        }
        rows.extend(more);
    }
    Ok(Tail { newest, oldest, term, key, rows })
}

/// Columns of rows as arrays, so that one statement inserts any number of rows.
#[derive(Default)]
pub(super) struct Columns<'a> {
    pub(super) revisions: Vec<i64>,
    pub(super) times: Vec<i64>,
    pub(super) kinds: Vec<&'a str>,
    pub(super) namespaces: Vec<&'a str>,
    pub(super) names: Vec<&'a str>,
    pub(super) objects: Vec<Option<&'a str>>,
    pub(super) actors: Vec<&'a str>,
    pub(super) requests: Vec<i64>,
}

impl<'a> Columns<'a> {
    pub(super) fn new(rows: impl Iterator<Item = Row<'a>>) -> Self {
        let mut columns = Columns::default();
        for row in rows {
            columns.revisions.push(row.revision);
            columns.times.push(row.time);
            columns.kinds.push(row.kind);
            columns.namespaces.push(row.namespace);
            columns.names.push(row.name);
            columns.objects.push(row.object);
            columns.actors.push(row.actor);
            columns.requests.push(row.request);
        }
        columns
    }
}

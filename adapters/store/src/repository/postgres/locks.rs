//! The locks of a repository, as advisory locks in transactions that stay open. The database releases the lock of a
//! program that has crashed, but also all locks when it restarts.
//!
//! So a cluster watches its lock, and takes it again. Each cluster also writes a new number to the table
//! `steersman_repository_owner`, which every write checks: another cluster may have been faster.

use parking_lot::Mutex;
use sqlx::{AssertSqlSafe, Executor as _, PgPool, Postgres, Row as _, Transaction};
use std::time::Duration;
use steersman_domain::ports::RepositoryLock;

/// Time to wait for a lock, so that a program which hangs while it holds one makes others fail instead of hang.
const LOCK_TIMEOUT_SECONDS: u32 = 30;
/// The interval at which a cluster checks its lock, or tries to take it again.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time after which a silent connection counts as lost.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

const NEXT_OWNER: &str = "INSERT INTO steersman_repository_owner VALUES (true, nextval('steersman_repository_revision')) \
    ON CONFLICT (is_only) DO UPDATE SET number = excluded.number RETURNING number";

pub(super) type Holder = Transaction<'static, Postgres>;

/// The state of a cluster's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Held,
    /// Its connection has ended, and no other cluster is known to have it.
    Interrupted,
    /// Another cluster has started since.
    Lost,
}

/// The use of a repository by one cluster.
#[derive(Debug)]
pub(super) struct Ownership {
    pub(super) number: i64,
    state: Mutex<State>,
}

/// Begins a transaction, and runs a lock function of PostgreSQL in it.
async fn begin(pool: &PgPool, function: &str, lock: RepositoryLock) -> Result<(Holder, Option<bool>), sqlx::Error> {
    let mut transaction = pool.begin().await?;
    // Not a prepared statement, whose snapshot would keep the database from removing dead rows.
    let statements = AssertSqlSafe(format!(
        "SET LOCAL lock_timeout = '{LOCK_TIMEOUT_SECONDS} s'; SET LOCAL idle_in_transaction_session_timeout = 0; \
        SELECT {function}('steersman_repository'::regclass::oid::integer, hashtext('{lock:?}'))"
    ));
    let row = transaction.fetch_one(sqlx::raw_sql(statements)).await?;
    Ok((transaction, row.try_get(0).ok()))
}

/// Waits for a lock.
pub(super) async fn take(pool: &PgPool, lock: RepositoryLock) -> Result<Holder, sqlx::Error> {
    begin(pool, "pg_advisory_xact_lock", lock).await.map(|(holder, _)| holder)
}

impl Ownership {
    /// Records the start of the cluster that has just got the lock.
    pub(super) async fn begin(pool: &PgPool) -> Result<Self, sqlx::Error> {
        let number = pool.fetch_one(sqlx::query(NEXT_OWNER)).await?.try_get(0)?;
        Ok(Ownership { number, state: Mutex::new(State::Held) })
    }

    pub(super) fn state(&self) -> State {
        *self.state.lock()
    }

    fn set_state(&self, next: State) {
        let mut state = self.state.lock();
        if *state != State::Lost {
            *state = next;
        }
    }

    /// Notes whether another cluster has started since this one.
    pub(super) async fn check(&self, pool: &PgPool) -> Result<(), sqlx::Error> {
        let query = sqlx::query("SELECT FROM steersman_repository_owner WHERE number = $1").bind(self.number);
        if pool.fetch_optional(query).await?.is_none() {
            self.set_state(State::Lost);
        }
        Ok(())
    }

    /// Keeps the lock until another cluster has it.
    pub(super) async fn keep(&self, pool: &PgPool, first: Holder) {
        let mut holder = Some(first);
        while self.state() != State::Lost {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let was_held = holder.is_some();
            let renewed = tokio::time::timeout(CHECK_TIMEOUT, self.renew(pool, holder.take())).await;
            holder = renewed.ok().and_then(Result::ok).flatten();
            if was_held && holder.is_none() {
                tracing::warn!("lost the connection that held the repository lock: reacquiring the lock");
            }
            self.set_state(if holder.is_some() { State::Held } else { State::Interrupted });
        }
    }

    async fn renew(&self, pool: &PgPool, holder: Option<Holder>) -> Result<Option<Holder>, sqlx::Error> {
        if let Some(mut holder) = holder {
            holder.execute(sqlx::raw_sql("SELECT")).await?;
            return Ok(Some(holder));
        }
        let (holder, is_taken) = begin(pool, "pg_try_advisory_xact_lock", RepositoryLock::Cluster).await?;
        self.check(pool).await?;
        Ok((is_taken == Some(true)).then_some(holder))
    }
}

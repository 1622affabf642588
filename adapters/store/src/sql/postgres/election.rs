//! Leader election for servers that share a database. The leader has a lease in the database and
//! renews it. After the lease has expired, another server takes the next term. Expiry is decided by
//! the database's clock. The leader measures its lease with its own clock from before the renewal,
//! so it stops leading before another can start.

#[cfg(feature = "redis")]
mod redis;

use super::session::Session;
use super::url::parse_url;
use crate::sql::SqlError;
use crate::sql::log::{LogError, signed};
use async_trait::async_trait;
use serde_json::Value;
use sqlx::postgres::PgRow;
use sqlx::{Executor as _, Row as _};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{
    Clock, Consensus, ConsensusError, ConsensusRole, ConsensusState, Leadership, LogEntry, Member,
};
use steersman_domain::{Str, Time};
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;

/// Duration of the leader's lease. After a crash, another leader is active within three seconds,
/// including its start.
const LEASE_DURATION: Duration = Duration::from_secs(2);
/// Interval at which the leader renews its lease and the others check it. Three renewals can be
/// lost.
const RENEW_INTERVAL: Duration = Duration::from_millis(500);
// A follower notices the expiry at its next check. That leaves it half a second to start.
const _: () = assert!(LEASE_DURATION.as_millis() + RENEW_INTERVAL.as_millis() <= 2500);
/// Timeout for a renewal or check.
const RENEW_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of renewal intervals between updates of a server's presence.
const PRESENCE_INTERVAL: u32 = 10;
/// Maximum entries in the log, and maximum size of an entry in bytes.
const MAX_ENTRIES: i64 = 10_000;
const MAX_ENTRY_BYTES: usize = 64 << 10;

const RENEW: &str = "UPDATE steersman_leader SET until = clock_timestamp() + interval '2 s' WHERE id = $1 \
    RETURNING term, id, name, address, TRUE, set_config('synchronous_commit', 'off', true)";
const ACQUIRE: &str = "WITH turn AS (UPDATE steersman_leader \
        SET term = greatest(term, (SELECT term FROM steersman_head)) + 1, id = $1, name = $2, address = $3, until = clock_timestamp() + interval '2 s' \
        WHERE until < clock_timestamp() RETURNING term, id, name, address) \
    SELECT term, id, name, address, TRUE FROM turn UNION ALL \
    SELECT term, id, name, address, until > clock_timestamp() FROM steersman_leader WHERE NOT EXISTS (SELECT 1 FROM turn)";
/// A restarted server replaces its old row, which has the same name.
const UPDATE_PRESENCE: &str = "WITH gone AS (DELETE FROM steersman_server \
        WHERE id <> $1 AND (name = $2 OR seen < clock_timestamp() - interval '1 day')) \
    INSERT INTO steersman_server VALUES ($1, $2, $3, clock_timestamp()) ON CONFLICT (id) DO UPDATE SET seen = excluded.seen";
const MEMBERS: &str =
    "SELECT name, address FROM steersman_server WHERE seen > clock_timestamp() - interval '15 s' ORDER BY name";
const LEAVE: &str = "WITH gone AS (DELETE FROM steersman_server WHERE id = $1) \
    UPDATE steersman_leader SET until = '-infinity' WHERE id = $1";
const APPEND: &str = "WITH turn AS (UPDATE steersman_leader SET entry = entry + 1 WHERE id = $1 AND term = $2 \
        RETURNING entry, term), \
    gone AS (DELETE FROM steersman_entry WHERE number <= (SELECT entry FROM turn) - $3) \
    INSERT INTO steersman_entry SELECT entry, term, $4 FROM turn RETURNING number";
const LOG_BOUNDS: &str = "SELECT entry, (SELECT coalesce(min(number), 0) FROM steersman_entry) FROM steersman_leader";

/// The leader according to the database.
#[derive(Clone, Debug, Default)]
struct KnownLeader {
    term: u64,
    leader: Option<Member>,
    is_self: bool,
    /// Monotonic time until which this is guaranteed.
    until: Duration,
    /// Monotonic time before which this server does not act on a term of its own, since the former leader may
    /// still count on its lease.
    leads_from: Duration,
    last_contact: Time,
}

impl KnownLeader {
    fn leadership(&self, now: Duration) -> Leadership {
        if now >= self.until || (self.is_self && now < self.leads_from) {
            return Leadership { term: self.term, ..Leadership::default() };
        }
        Leadership { term: self.term, leader: self.leader.clone(), is_self: self.is_self }
    }
}

struct Shared {
    member: Member,
    /// Random for each start, so that a restarted server counts as another one.
    id: i64,
    clock: Arc<dyn Clock>,
    known: watch::Sender<KnownLeader>,
    /// For all queries except the lease, which must not wait for them.
    session: Mutex<Session>,
}

/// A member of a cluster whose servers share a PostgreSQL database.
///
/// There are no votes: the first server to claim an expired lease becomes the leader. The log keeps
/// its newest 10,000 entries, of at most 64 KiB each.
pub struct DatabaseGroup {
    shared: Arc<Shared>,
    lease_task: JoinHandle<()>,
}

impl std::fmt::Debug for DatabaseGroup {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DatabaseGroup").field("member", &self.shared.member).finish_non_exhaustive()
    }
}

impl Drop for DatabaseGroup {
    fn drop(&mut self) {
        self.lease_task.abort();
    }
}

fn unavailable(error: LogError) -> ConsensusError {
    ConsensusError::Unavailable(reason(error))
}

fn reason(error: LogError) -> String {
    match error {
        LogError::Refused(reason) | LogError::OutcomeUnknown(reason) | LogError::Fatal(reason) => reason,
        LogError::Outdated => "another server committed a write first".into(),
    }
}

impl DatabaseGroup {
    /// Joins the servers of a database, in which a store must already have been opened. Returns
    /// once the leader is known.
    ///
    /// # Errors
    /// If the database is unreachable.
    pub async fn join(url: &str, member: Member, clock: Arc<dyn Clock>) -> Result<Self, SqlError> {
        Self::start(url, member, clock, |_| {}).await
    }

    async fn start(
        url: &str,
        member: Member,
        clock: Arc<dyn Clock>,
        prepare: impl FnOnce(&mut LeaseTask),
    ) -> Result<Self, SqlError> {
        let (options, location) = parse_url(url)?;
        let session = || Session::new(options.clone(), location.clone(), "");
        let random_id = "SELECT ('x' || left(md5(gen_random_uuid()::text), 16))::bit(64)::bigint";
        let failed = |error| SqlError::Unavailable { place: location.0.clone(), what: reason(error) };
        let mut query_session = session();
        let rows = fetch(&mut query_session, sqlx::query(random_id)).await.map_err(failed)?;
        let id = rows.first().and_then(|row| row.try_get(0).ok()).unwrap_or_default();
        let known = watch::Sender::default();
        let session = session();
        let shared = Arc::new(Shared { member, id, clock, known, session: Mutex::new(query_session) });
        let mut task = LeaseTask {
            shared: shared.clone(),
            #[cfg(feature = "redis")]
            redis: None,
            session,
            count: 0,
        };
        prepare(&mut task);
        task.tick().await.map_err(failed)?;
        Ok(DatabaseGroup { shared, lease_task: tokio::spawn(task.run()) })
    }

    /// Leaves the cluster and releases the lease, so that another server can lead immediately.
    pub async fn leave(&self) {
        self.lease_task.abort();
        self.shared.known.send_modify(|known| known.until = Duration::ZERO);
        let leave = sqlx::query(LEAVE).bind(self.shared.id);
        // If this fails, the lease expires by itself.
        let _ignored = fetch(&mut *self.shared.session.lock().await, leave).await;
    }

    async fn fetch(&self, statement: super::Statement<'_>) -> Result<Vec<PgRow>, ConsensusError> {
        fetch(&mut *self.shared.session.lock().await, statement).await.map_err(unavailable)
    }
}

async fn fetch(session: &mut Session, statement: super::Statement<'_>) -> Result<Vec<PgRow>, LogError> {
    let mut connection = session.connection().await?;
    let response = super::with_timeout(connection.fetch_all(statement)).await;
    session.handle_response(connection, response)
}

/// Task that renews the lease or waits for its expiry.
struct LeaseTask {
    shared: Arc<Shared>,
    #[cfg(feature = "redis")]
    redis: Option<redis::RedisLease>,
    session: Session,
    count: u32,
}

impl LeaseTask {
    async fn run(mut self) {
        loop {
            self.shared.clock.sleep(RENEW_INTERVAL).await;
            // Without responses, the known leader expires; see `KnownLeader::until`.
            if !matches!(tokio::time::timeout(RENEW_TIMEOUT, self.tick()).await, Ok(Ok(()))) {
                self.session.disconnect();
            }
        }
    }

    /// Renews or claims the lease if it can. Returns term, ID, name and address of the leader, and whether
    /// its lease is valid.
    async fn leader(&mut self) -> Result<Vec<PgRow>, LogError> {
        let shared = &self.shared;
        #[cfg(feature = "redis")]
        if let Some(redis) = &mut self.redis
            && let Some(rows) = redis.leader(shared, &mut self.session).await?
        {
            return Ok(rows);
        }
        if shared.known.borrow().is_self {
            let rows = fetch(&mut self.session, sqlx::query(RENEW).bind(shared.id)).await?;
            if !rows.is_empty() {
                return Ok(rows);
            }
        }
        let Member { name, address } = &shared.member;
        fetch(&mut self.session, sqlx::query(ACQUIRE).bind(shared.id).bind(name.as_str()).bind(address.as_str())).await
    }

    async fn tick(&mut self) -> Result<(), LogError> {
        let shared = self.shared.clone();
        let started = self.shared.clock.monotonic();
        let Member { name, address } = &shared.member;
        let rows = self.leader().await?;
        let row = rows.first().ok_or_else(|| LogError::Refused("no leader has been elected yet".into()))?;
        let known = shared.read(row, started).map_err(|error| LogError::Refused(error.to_string()))?;
        #[cfg(feature = "redis")]
        let known = match &self.redis {
            Some(redis) => redis.with_wait(known, &shared.known.borrow(), shared.clock.monotonic()),
            None => known,
        };
        // Sent after each check. Receivers compare it with the previous value.
        shared.known.send_replace(known);
        if self.count.is_multiple_of(PRESENCE_INTERVAL) {
            let present = sqlx::query(UPDATE_PRESENCE).bind(shared.id).bind(name.as_str()).bind(address.as_str());
            fetch(&mut self.session, present).await?;
        }
        self.count = self.count.wrapping_add(1);
        Ok(())
    }
}

impl Shared {
    fn read(&self, row: &PgRow, started: Duration) -> Result<KnownLeader, sqlx::Error> {
        let term: i64 = row.try_get(0)?;
        let id: i64 = row.try_get(1)?;
        let is_valid: bool = row.try_get(4)?;
        let leader = Member { name: row.try_get::<&str, _>(2)?.into(), address: row.try_get::<&str, _>(3)?.into() };
        Ok(KnownLeader {
            term: term.unsigned_abs(),
            leader: is_valid.then_some(leader),
            is_self: is_valid && id == self.id,
            until: started + LEASE_DURATION,
            leads_from: Duration::ZERO,
            last_contact: self.clock.now(),
        })
    }

    fn leadership(&self) -> Leadership {
        self.known.borrow().leadership(self.clock.monotonic())
    }
}

#[async_trait]
impl Consensus for DatabaseGroup {
    async fn state(&self) -> ConsensusState {
        let bounds = self.fetch(sqlx::query(LOG_BOUNDS)).await.ok();
        let bounds = bounds.as_ref().and_then(|rows| rows.first());
        let number =
            |at: usize| bounds.and_then(|row| row.try_get::<i64, _>(at).ok()).unwrap_or_default().unsigned_abs();
        let commit_index = number(0);
        let oldest = number(1);
        let Leadership { term, leader, is_self } = self.shared.leadership();
        ConsensusState {
            member: self.shared.member.name.clone(),
            role: if is_self { ConsensusRole::Leader } else { ConsensusRole::Follower },
            term,
            voted_for: None,
            votes: BTreeSet::new(),
            leader: leader.map(|leader| leader.name),
            commit_index,
            last_applied: commit_index,
            oldest,
            election_timeout: LEASE_DURATION,
            last_heard: self.shared.known.borrow().last_contact,
        }
    }

    fn leadership(&self) -> Leadership {
        self.shared.leadership()
    }

    async fn changed(&self, known: &Leadership) -> Leadership {
        let mut updates = self.shared.known.subscribe();
        loop {
            let until = updates.borrow_and_update().until;
            let now = self.shared.leadership();
            if now != *known {
                return now;
            }
            // After the expiry, only the next check brings new information.
            let remaining = until.checked_sub(self.shared.clock.monotonic()).filter(|remaining| !remaining.is_zero());
            let expiry = async {
                match remaining {
                    Some(remaining) => self.shared.clock.sleep(remaining).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                _ = updates.changed() => {}
                () = expiry => {}
            }
        }
    }

    async fn members(&self) -> Vec<Member> {
        let Ok(rows) = self.fetch(sqlx::query(MEMBERS)).await else { return vec![self.shared.member.clone()] };
        let text = |row: &PgRow, at: usize| row.try_get::<&str, _>(at).map(Str::from).unwrap_or_default();
        rows.iter().map(|row| Member { name: text(row, 0), address: text(row, 1) }).collect()
    }

    async fn append(&self, data: Value) -> Result<u64, ConsensusError> {
        let data = data.to_string();
        if data.len() > MAX_ENTRY_BYTES {
            return Err(ConsensusError::TooLarge { bytes: data.len(), most: MAX_ENTRY_BYTES });
        }
        let Leadership { term, leader, is_self } = self.shared.leadership();
        if is_self {
            let append = sqlx::query(APPEND).bind(self.shared.id).bind(signed(term)).bind(MAX_ENTRIES).bind(data);
            if let Some(row) = self.fetch(append).await?.first() {
                let number: i64 = row.try_get(0).map_err(|error| ConsensusError::Unavailable(error.to_string()))?;
                return Ok(number.unsigned_abs());
            }
        }
        let leader = leader.filter(|_| !is_self).map(|leader| leader.name);
        Err(ConsensusError::NotLeader { leader })
    }

    async fn entries(&self, after: u64, limit: usize) -> Result<Vec<LogEntry>, ConsensusError> {
        let bounds = self.fetch(sqlx::query(LOG_BOUNDS)).await?;
        let oldest = bounds.first().and_then(|row| row.try_get::<i64, _>(1).ok()).unwrap_or_default().unsigned_abs();
        if after.saturating_add(1) < oldest {
            return Err(ConsensusError::Compacted { oldest });
        }
        let page = "SELECT term, number, data FROM steersman_entry WHERE number > $1 ORDER BY number LIMIT $2";
        let page = sqlx::query(page).bind(signed(after)).bind(i64::try_from(limit).unwrap_or(MAX_ENTRIES));
        let entry = |row: &PgRow| {
            let term: i64 = row.try_get(0)?;
            let index: i64 = row.try_get(1)?;
            let data = serde_json::from_str(row.try_get(2)?).map_err(|error| sqlx::Error::Decode(error.into()))?;
            Ok(LogEntry { term: term.unsigned_abs(), index: index.unsigned_abs(), data })
        };
        let entries: Result<Vec<LogEntry>, sqlx::Error> = self.fetch(page).await?.iter().map(entry).collect();
        entries.map_err(|error| ConsensusError::Unavailable(error.to_string()))
    }
}

//! The lease of the leader as a key in Redis, so that the database is written only when the leader changes.
//!
//! Redis decides who may lead, and nothing else. A server that holds the key takes the next term from the
//! database, and leads while both name it. So a Redis that restarts empty, or whose stale replica gives the
//! key out a second time, can cause a change of the leader, but neither a term twice nor a lower one.

use super::{DatabaseGroup, LEASE_DURATION, LogError, Session, Shared, SqlError, fetch};
use redis::aio::MultiplexedConnection;
use sqlx::Row as _;
use sqlx::postgres::PgRow;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{Clock, Member};

/// Takes a free key, or renews the own one. Returns the holder.
const CLAIM: &str = "local holder = redis.call('GET', KEYS[1])
    if holder and holder ~= ARGV[1] then return holder end
    redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
    return ARGV[1]";
/// Tells apart the clusters that share a Redis server.
const KEY: &str = "SELECT 'steersman:leader:' || current_database() || ':' || 'steersman_leader'::regclass::oid";
/// `$2`: the caller has held the key for a whole lease, so that no earlier holder still counts on it. A
/// leader that has left needs no such wait.
const TAKE: &str = "UPDATE steersman_leader \
    SET term = greatest(term, (SELECT term FROM steersman_head)) + 1, id = $1, name = $3, address = $4, \
        until = clock_timestamp() \
    WHERE id <> $1 AND until < clock_timestamp() AND ($2 OR until = '-infinity')";
const READ: &str = "SELECT term, id, name, address, (id = $1 AND until > '-infinity') OR until > clock_timestamp() \
    FROM steersman_leader";

pub(super) struct RedisLease {
    client: redis::Client,
    connection: Option<MultiplexedConnection>,
    key: Option<String>,
    /// Monotonic time since which every claim has succeeded, while this server does not lead.
    held_since: Option<Duration>,
}

impl DatabaseGroup {
    /// Joins as [`DatabaseGroup::join`] does, with the lease in the Redis server at
    /// `redis://[USER:PASSWORD@]HOST:PORT/DB`. While that is unreachable, there is no leader.
    ///
    /// # Errors
    /// If the database or Redis is unreachable.
    pub async fn join_with_redis(
        url: &str,
        redis: &str,
        member: Member,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, SqlError> {
        let invalid =
            |error: redis::RedisError| SqlError::Unavailable { place: "redis://…".into(), what: error.to_string() };
        let client = redis::Client::open(redis).map_err(invalid)?;
        let lease = RedisLease { client, connection: None, key: None, held_since: None };
        Self::start(url, member, clock, |task| task.redis = Some(lease)).await
    }
}

impl RedisLease {
    pub(super) async fn leader(&mut self, shared: &Shared, session: &mut Session) -> Result<Vec<PgRow>, LogError> {
        // Both stay empty if this call fails or is dropped.
        let held_since = self.held_since.take();
        let connection = self.connection.take();
        let key = match &self.key {
            Some(key) => key.clone(),
            None => {
                fetch(session, sqlx::query(KEY)).await?.first().and_then(|row| row.try_get(0).ok()).unwrap_or_default()
            }
        };
        let holder = self.claim(connection, &key, shared.id).await;
        let holder = holder.map_err(|error| LogError::Refused(format!("Redis: {error}")))?;
        self.key = Some(key);
        if holder == shared.id && !shared.known.borrow().is_self {
            let now = shared.clock.monotonic();
            let has_waited = now >= *self.held_since.insert(held_since.unwrap_or(now)) + LEASE_DURATION;
            let Member { name, address } = &shared.member;
            fetch(
                session,
                sqlx::query(TAKE).bind(shared.id).bind(has_waited).bind(name.as_str()).bind(address.as_str()),
            )
            .await?;
        }
        fetch(session, sqlx::query(READ).bind(holder)).await
    }

    /// Returns the ID of the server that holds the key.
    async fn claim(
        &mut self,
        connection: Option<MultiplexedConnection>,
        key: &str,
        id: i64,
    ) -> redis::RedisResult<i64> {
        let mut connection = match connection {
            Some(connection) => connection,
            None => self.client.get_multiplexed_async_connection().await?,
        };
        let mut claim = redis::cmd("EVAL");
        claim.arg(CLAIM).arg(1).arg(key).arg(id).arg(LEASE_DURATION.as_secs() * 1000);
        let holder = claim.query_async(&mut connection).await?;
        self.connection = Some(connection);
        Ok(holder)
    }
}

//! The lease of the leader as a key in Redis, so that its renewals do not write to the database.
//!
//! Redis decides who may lead, and nothing else. A server that holds the key takes the next term from the
//! database, and leads while both name it. So a Redis that restarts empty, or whose stale replica gives the
//! key out a second time, can cause a change of the leader, but neither a term twice nor a lower one.
//! While Redis is unreachable, the lease is in the database.
//!
//! The row of a leader that has the key is always expired, so a server that alone has lost Redis can take the row at
//! any time. The leader learns of that at its next check. The new owner of the row therefore waits a whole lease
//! before it leads.

use super::{DatabaseGroup, KnownLeader, LEASE_DURATION, LogError, RENEW_INTERVAL, Session, Shared, SqlError, fetch};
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
const KEY: &str = "SELECT concat_ws(':', 'steersman:leader', system_identifier, current_database(), \
    'steersman_leader'::regclass::oid) FROM pg_control_system()";
/// `$2`: the caller has held the key for a whole lease, so that no earlier holder still counts on it. A
/// leader that has left needs no such wait.
const TAKE: &str = "UPDATE steersman_leader \
    SET term = greatest(term, (SELECT term FROM steersman_head)) + 1, id = $1, name = $3, address = $4, \
        until = clock_timestamp() \
    WHERE id <> $1 AND until < clock_timestamp() AND ($2 OR until = '-infinity') RETURNING term";
const READ: &str = "SELECT term, id, name, address, (id = $1 AND until > '-infinity') OR until > clock_timestamp() \
    FROM steersman_leader";

pub(super) struct RedisLease {
    client: redis::Client,
    connection: Option<MultiplexedConnection>,
    key: Option<String>,
    /// Monotonic time since which every claim has succeeded, while the row of another server has been expired.
    held_since: Option<Duration>,
    /// Monotonic time since which every claim has failed.
    failing_since: Option<Duration>,
    /// The last term that this server has taken as the holder of the key.
    taken_term: Option<u64>,
}

impl DatabaseGroup {
    /// Joins as [`DatabaseGroup::join`] does, with the lease in the Redis server at
    /// `redis://[USER:PASSWORD@]HOST:PORT/DB`. With `rediss://`, it uses TLS, and trusts the authorities of the system, or
    /// those in the file of the parameter `sslrootcert`.
    ///
    /// # Errors
    /// If the database or Redis is unreachable.
    pub async fn join_with_redis(
        url: &str,
        redis: &str,
        member: Member,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, SqlError> {
        // The URL may contain a password, so errors show the address only.
        let client = client(redis).map_err(|error| SqlError::Unavailable {
            place: "in the `redis` setting".into(),
            what: format!("{error}; expected redis://[USER:PASSWORD@]HOST:PORT/DB, or rediss:// for TLS"),
        })?;
        let connection = client.get_multiplexed_async_connection().await.map_err(|error| SqlError::Unavailable {
            place: format!("Redis at {}", client.get_connection_info().addr()),
            what: format!("{error}; start Redis, or correct the `redis` setting"),
        })?;
        let lease = RedisLease { connection: Some(connection), ..RedisLease::new(client) };
        Self::start(url, member, clock, |task| task.redis = Some(lease)).await
    }
}

fn client(url: &str) -> Result<redis::Client, String> {
    let parsed = redis::parse_redis_url(url).ok_or("the URL is invalid")?;
    if parsed.scheme() == "rediss" {
        // The client takes the default provider, and panics if a program has compiled two and installed none.
        let _is_installed_already = rustls::crypto::ring::default_provider().install_default();
    }
    let Some((_, file)) = parsed.query_pairs().find(|(name, _)| name == "sslrootcert") else {
        return redis::Client::open(url).map_err(|error| error.to_string());
    };
    let authorities = std::fs::read(&*file).map_err(|error| format!("cannot read {file}: {error}"))?;
    let certificates = redis::TlsCertificates { client_tls: None, root_cert: Some(authorities) };
    redis::Client::build_with_tls(url, certificates).map_err(|error| error.to_string())
}

impl RedisLease {
    fn new(client: redis::Client) -> Self {
        RedisLease { client, connection: None, key: None, held_since: None, failing_since: None, taken_term: None }
    }

    /// Returns `None` if the lease in the database has to stand in.
    pub(super) async fn leader(
        &mut self,
        shared: &Shared,
        session: &mut Session,
    ) -> Result<Option<Vec<PgRow>>, LogError> {
        // Both stay empty if this call fails or is dropped.
        let held_since = self.held_since.take();
        let connection = self.connection.take();
        let key = match &self.key {
            Some(key) => key.clone(),
            None => {
                fetch(session, sqlx::query(KEY)).await?.first().and_then(|row| row.try_get(0).ok()).unwrap_or_default()
            }
        };
        // The first claim has no deadline, and its failure fails the start.
        let deadline = if self.key.is_some() { RENEW_INTERVAL } else { Duration::MAX };
        let claimed = tokio::time::timeout(deadline, self.claim(connection, &key, shared.id)).await;
        let claimed = claimed.map_err(|error| error.to_string()).and_then(|it| it.map_err(|error| error.to_string()));
        let is_leader = shared.known.borrow().is_self;
        let now = shared.clock.monotonic();
        let holder = match claimed {
            Ok(holder) => holder,
            Err(error) if self.key.is_some() && self.has_failed(is_leader, now, &error) => return Ok(None),
            Err(error) => return Err(LogError::Refused(format!("Redis: {error}"))),
        };
        self.failing_since = None;
        self.key = Some(key);
        let is_candidate = holder == shared.id && !is_leader;
        if is_candidate {
            let has_waited = held_since.is_some_and(|since| now >= since + LEASE_DURATION);
            let Member { name, address } = &shared.member;
            let take = sqlx::query(TAKE).bind(shared.id).bind(has_waited).bind(name.as_str()).bind(address.as_str());
            if let Some(row) = fetch(session, take).await?.first() {
                self.taken_term = row.try_get(0).ok().map(i64::unsigned_abs);
            }
        }
        let rows = fetch(session, sqlx::query(READ).bind(holder)).await?;
        // A leader counts on a whole lease after each check that has found its row valid. So the wait for the row
        // begins when the row has expired.
        let is_expired = rows.first().is_some_and(|row| matches!(row.try_get::<bool, _>(4), Ok(false)));
        if is_candidate && is_expired {
            self.held_since = Some(held_since.unwrap_or_else(|| shared.clock.monotonic()));
        }
        Ok(Some(rows))
    }

    /// Adds to the result of a check the time from which this server may lead.
    pub(super) fn with_wait(&self, known: KnownLeader, previous: &KnownLeader, now: Duration) -> KnownLeader {
        let leads_from = if previous.is_self && previous.term == known.term {
            previous.leads_from
        } else if self.taken_term == Some(known.term) {
            now
        } else {
            now + LEASE_DURATION
        };
        KnownLeader { leads_from, ..known }
    }

    /// Notes a failed claim, and returns whether to turn to the database. The leader does so first, and so
    /// keeps its term.
    fn has_failed(&mut self, is_leader: bool, now: Duration, error: &str) -> bool {
        let since = *self.failing_since.get_or_insert_with(|| {
            tracing::warn!(error, "Redis is unreachable: keeping the leader lease in the database until Redis is back");
            now
        });
        is_leader || now >= since + LEASE_DURATION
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

#[cfg(test)]
mod tests {
    use super::*;

    fn lease() -> RedisLease {
        RedisLease::new(redis::Client::open("redis://127.0.0.1:1").unwrap())
    }

    /// Returns the result of a check that has found this server in the row of the leader.
    fn own_term(term: u64, now: Duration) -> KnownLeader {
        KnownLeader { term, is_self: true, until: now + LEASE_DURATION, ..KnownLeader::default() }
    }

    #[test]
    fn a_follower_that_alone_loses_redis_leads_after_the_lease_of_the_leader_has_ended() {
        let mut lease = lease();
        let mut leader = KnownLeader::default();
        let mut follower = KnownLeader::default();
        let mut taken_at = None;
        let mut leads_at = None;
        for millis in 0..10_000 {
            let now = Duration::from_millis(millis);
            // In the worst case, the leader checks just before its row is taken, and never again.
            if taken_at.is_none() {
                leader = own_term(1, now);
            }
            let is_check = now.as_millis().is_multiple_of(RENEW_INTERVAL.as_millis());
            if is_check && lease.has_failed(follower.is_self, now, "refused") {
                taken_at.get_or_insert(now);
                follower = lease.with_wait(own_term(2, now), &follower, now);
            }
            if follower.leadership(now).is_self {
                assert!(!leader.leadership(now).is_self, "both lead at {now:?}");
                leads_at.get_or_insert(now);
            }
        }
        assert_eq!([taken_at, leads_at], [Some(LEASE_DURATION), Some(2 * LEASE_DURATION)]);
    }

    #[test]
    fn the_holder_of_the_key_leads_at_once_and_goes_on_without_redis() {
        let mut lease = RedisLease { taken_term: Some(1), ..lease() };
        let start = Duration::from_secs(10);
        let known = lease.with_wait(own_term(1, start), &KnownLeader::default(), start);
        assert!(known.leadership(start).is_self);
        let now = start + RENEW_INTERVAL;
        assert!(lease.has_failed(true, now, "refused"));
        assert!(lease.with_wait(own_term(1, now), &known, now).leadership(now).is_self);
    }
}

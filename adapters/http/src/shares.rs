//! Bounds the connections and the open streams of each user, so that a client with a leak leaves room for the others.
//! Nodes, servers and administrators are not counted.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;

/// The limited things of a server.
pub(crate) struct Shares {
    pub(crate) connections: Arc<Pool>,
    /// Watches and followed logs.
    pub(crate) streams: Arc<Pool>,
}

impl Default for Shares {
    /// A thousand connections of the listener stay free. A stream takes up to 64 kB.
    fn default() -> Self {
        Shares { connections: Pool::new("connections", 2_000, 7_000), streams: Pool::new("watches", 4_000, 20_000) }
    }
}

#[derive(Debug)]
pub(crate) struct Pool {
    noun: &'static str,
    per_user: usize,
    capacity: usize,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    total: usize,
    users: HashMap<Arc<str>, UserUsage>,
}

#[derive(Debug, Default)]
struct UserUsage {
    count: usize,
    /// The log has named the user since it began to hold anything.
    is_reported: bool,
}

/// One place in a pool, until it is dropped.
#[derive(Debug)]
pub(crate) struct Share(Arc<Pool>, Arc<str>);

impl Pool {
    fn new(noun: &'static str, per_user: usize, capacity: usize) -> Arc<Self> {
        Arc::new(Pool { noun, per_user, capacity, state: Mutex::default() })
    }

    /// Takes a place for a user who needs one, or returns 429.
    pub(crate) fn take(self: &Arc<Self>, user: &User) -> Result<Option<Share>, Failure> {
        if user.is_master() || user.node().is_some() || user.is_server() {
            return Ok(None);
        }
        let State { total, users } = &mut *self.state.lock();
        let count = users.get(&user.name).map_or(0, |held| held.count);
        if count < self.per_user && *total < self.capacity {
            users.entry(user.name.clone()).or_default().count += 1;
            *total += 1;
            return Ok(Some(Share(self.clone(), user.name.clone())));
        }
        let message = format!(
            "limit reached: user {:?} has {count} open {} (maximum {} per user), and {total} are open across all users \
             (maximum {})",
            user.name, self.noun, self.per_user, self.capacity
        );
        if users.get_mut(&user.name).is_some_and(|held| !std::mem::replace(&mut held.is_reported, true)) {
            tracing::warn!("{message}");
        }
        Err(ApiError::TooManyRequests { message, retry_after_secs: 5 }.into())
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        let State { total, users } = &mut *self.0.state.lock();
        let Some(held) = users.get_mut(&self.1) else { return };
        *total -= 1;
        held.count -= 1;
        if held.count == 0 {
            users.remove(&self.1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_gets_a_share_and_administrators_always_get_in() {
        let pool = Pool::new("watches", 2, 3);
        let take = |name| pool.take(&User::new(name, &[]));
        let mut held = vec![take("ann"), take("ann")];
        let refused = take("ann").expect_err("her share is full");
        assert!(refused.code == 429 && refused.message.contains("\"ann\" has 2 open watches"), "{refused:?}");
        held.push(take("bob"));
        assert!(held.iter().all(Result::is_ok) && take("eve").is_err());
        assert!(pool.take(&User::master("admin")).is_ok());
        held.clear();
        assert!(take("ann").is_ok() && pool.state.lock().users.is_empty());
    }
}

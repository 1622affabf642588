//! Idle connections to one member.
//!
//! A heartbeat has less time than a handshake may take on a busy host or a slow network. If every
//! late one lost its connection, each following one would start a handshake, be late as well and add
//! to the load. So work on a connection outlives its caller, and the connection is kept.

use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Maximum idle connections: more than the usual number of concurrent requests.
const MAX_IDLE_CONNECTIONS: usize = 16;
/// Time for which work continues without its caller.
const MAX_LATENESS: Duration = Duration::from_secs(5);

type Work<C, T> = Pin<Box<dyn Future<Output = io::Result<(C, T)>> + Send>>;

/// Idle connections of type `C`.
pub(super) struct Pool<C>(Mutex<Vec<C>>);

impl<C> Default for Pool<C> {
    fn default() -> Self {
        Pool(Mutex::default())
    }
}

impl<C: Send + 'static> Pool<C> {
    pub(super) fn take(&self) -> Option<C> {
        self.0.lock().pop()
    }

    pub(super) fn put(&self, connection: C) {
        let mut idle = self.0.lock();
        if idle.len() < MAX_IDLE_CONNECTIONS {
            idle.push(connection);
        }
    }

    /// Runs work that ends with a usable connection. If the caller is cancelled, the work continues
    /// in a task and the connection goes to the pool.
    pub(super) async fn run<T: Send + 'static>(self: &Arc<Self>, work: Work<C, T>) -> io::Result<(C, T)> {
        let mut unfinished = Unfinished { pool: self, work: None };
        let result = unfinished.work.insert(work).await;
        unfinished.work = None;
        result
    }
}

/// Moves work to a task when it is dropped.
struct Unfinished<'a, C: Send + 'static, T: Send + 'static> {
    pool: &'a Arc<Pool<C>>,
    work: Option<Work<C, T>>,
}

impl<C: Send + 'static, T: Send + 'static> Drop for Unfinished<'_, C, T> {
    fn drop(&mut self) {
        let Some(work) = self.work.take().filter(|_| !std::thread::panicking()) else { return };
        let Ok(runtime) = Handle::try_current() else { return };
        let pool = self.pool.clone();
        runtime.spawn(async move {
            if let Ok(Ok((connection, _))) = tokio::time::timeout(MAX_LATENESS, work).await {
                pool.put(connection);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{sleep, timeout};

    /// Returns the idle connection after work of this duration, whose caller waits 75 ms.
    async fn left_after(duration: Duration) -> Option<&'static str> {
        let pool = Arc::new(Pool::default());
        let work = async move {
            sleep(duration).await;
            Ok(("connection", ()))
        };
        let _result = timeout(Duration::from_millis(75), pool.run(Box::pin(work))).await;
        sleep(duration).await;
        pool.take()
    }

    #[tokio::test(start_paused = true)]
    async fn the_connection_of_a_cancelled_caller_is_kept_unless_it_hangs() {
        assert_eq!(left_after(Duration::from_millis(10)).await, None, "the caller has it");
        assert_eq!(left_after(Duration::from_secs(1)).await, Some("connection"));
        assert_eq!(left_after(MAX_LATENESS * 2).await, None);
    }
}

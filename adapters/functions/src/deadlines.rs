//! Timeouts of requests. Nearly all requests complete long before, so adding and removing one must
//! be cheap: an entry in an unordered table. A single task sleeps until the earliest timeout, and
//! ends when there is none.

use super::exchange::Responder;
use parking_lot::Mutex;
use slab::Slab;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use steersman_domain::ports::{Clock, SpawnHandle, Spawner, Task};
use tokio::sync::Notify;

/// Additional delay of the task after the earliest timeout, in nanoseconds per entry to scan. With
/// 100,000 entries, it scans at most every 10 ms.
const SCAN_DELAY_NANOS: u64 = 100;
/// Number of tables, to reduce lock contention.
const TABLES: usize = 8;
/// The task has no scheduled wakeup.
const NEVER: u64 = u64::MAX;

struct Entry {
    due: u64,
    /// `None` once the timeout was reported.
    responder: Option<Arc<dyn Responder>>,
}

/// The pending timeouts. Times are nanoseconds of the monotonic clock.
pub(crate) struct Deadlines {
    clock: Arc<dyn Clock>,
    spawner: Arc<dyn Spawner>,
    tables: [Mutex<Slab<Entry>>; TABLES],
    /// Next wakeup of the task. Changed only under the task's lock.
    next_wakeup: AtomicU64,
    task: Mutex<Option<SpawnHandle>>,
    rescheduled: Arc<Notify>,
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).map_or(NEVER - 1, |nanos| nanos.min(NEVER - 1))
}

impl Deadlines {
    pub(crate) fn new(clock: Arc<dyn Clock>, spawner: Arc<dyn Spawner>) -> Arc<Self> {
        Arc::new(Deadlines {
            clock,
            spawner,
            tables: Default::default(),
            next_wakeup: AtomicU64::new(NEVER),
            task: Mutex::default(),
            rescheduled: Arc::default(),
        })
    }

    /// Adds a timeout to a request. Dropping the guard removes it.
    pub(crate) fn insert(self: &Arc<Self>, timeout: Duration, responder: Arc<dyn Responder>) -> TimeoutGuard<'_> {
        let due = nanos(self.clock.monotonic().saturating_add(timeout));
        // Concurrent requests are separate allocations, whose addresses differ at least by their
        // size.
        let table = &self.tables[(Arc::as_ptr(&responder).cast::<()>().addr() >> 6) % TABLES];
        let key = table.lock().insert(Entry { due, responder: Some(responder) });
        if due < self.next_wakeup.load(Ordering::Relaxed) {
            self.schedule_wakeup(due);
        }
        TimeoutGuard { table, key }
    }

    #[cold]
    fn schedule_wakeup(self: &Arc<Self>, due: u64) {
        let mut task = self.task.lock();
        if self.next_wakeup.load(Ordering::Relaxed) <= due {
            return;
        }
        self.next_wakeup.store(due, Ordering::Relaxed);
        match &*task {
            Some(_) => self.rescheduled.notify_one(),
            None => {
                let work = timer_task(Arc::downgrade(self), self.clock.clone(), self.rescheduled.clone());
                *task = Some(self.spawner.spawn("function-deadlines", work));
            }
        }
    }

    /// Removes the expired entries. Also returns the time until the next one, if any.
    fn take_expired(&self) -> (Vec<Arc<dyn Responder>>, Option<Duration>) {
        let now = nanos(self.clock.monotonic());
        let mut task = self.task.lock();
        // Callers whose entry this scan has missed see the new value, and wake the task once the
        // lock is free.
        self.next_wakeup.store(NEVER, Ordering::Relaxed);
        let mut due = Vec::new();
        let mut next = NEVER;
        let mut count = 0;
        for table in &self.tables {
            for (_, entry) in &mut *table.lock() {
                count += 1;
                match &entry.responder {
                    Some(_) if entry.due <= now => due.extend(entry.responder.take()),
                    Some(_) => next = next.min(entry.due),
                    None => {}
                }
            }
        }
        if next == NEVER {
            if let Some(task) = task.take() {
                // The task itself calls this, and then ends.
                task.detach();
            }
            return (due, None);
        }
        let next = next.max(now.saturating_add(SCAN_DELAY_NANOS * count));
        self.next_wakeup.store(next, Ordering::Relaxed);
        (due, Some(Duration::from_nanos(next - now)))
    }
}

fn timer_task(deadlines: Weak<Deadlines>, clock: Arc<dyn Clock>, rescheduled: Arc<Notify>) -> Task {
    Box::pin(async move {
        loop {
            let Some(this) = deadlines.upgrade() else { return };
            let (due, delay) = this.take_expired();
            drop(this);
            for responder in due {
                responder.expire();
            }
            let Some(delay) = delay else { return };
            tokio::select! {
                biased;
                () = rescheduled.notified() => {}
                () = clock.sleep(delay) => {}
            }
        }
    })
}

/// A guard of a timeout, which is removed when this is dropped.
pub(crate) struct TimeoutGuard<'a> {
    table: &'a Mutex<Slab<Entry>>,
    key: usize,
}

impl Drop for TimeoutGuard<'_> {
    fn drop(&mut self) {
        let entry = self.table.lock().remove(self.key);
        // Dropped outside the lock.
        drop(entry);
    }
}

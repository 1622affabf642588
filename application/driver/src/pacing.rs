//! Keeps the controllers and the scheduler from starving requests. A request waits behind the writes that are in flight,
//! and behind the work that they cause, such as watch events and the start of pods. So the writes of a pass go to the
//! store in groups, one after the other, and the groups shrink while they take long.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_application::client::{ApiError, Client, Write, WriteOptions};
use steersman_domain::ports::Clock;
use steersman_domain::{Kind, Stored};

/// The time that a group should take at most.
const TARGET: Duration = Duration::from_millis(20);
/// The smallest size of a group. Even a disk that needs the whole target for a sync takes thousands of writes per second.
const MIN_GROUP: usize = 48;
/// The largest size, which is more than a usual pass.
const MAX_GROUP: usize = 4096;
/// The Events that count as one write, since they cause no further work. Otherwise the groups would grow while Events are
/// deleted, and the next group of pods would be far too large.
const EVENTS_PER_WRITE: usize = 4;
/// The time after which the rest of a pass is sent at once. Without a quorum each group would wait for its own timeout,
/// and the last decisions would be minutes old.
const MAX_DELAY: Duration = Duration::from_secs(5);

/// Sends the writes of one loop.
pub(crate) struct Pacer<'a> {
    client: &'a dyn Client,
    clock: &'a dyn Clock,
    group_size: AtomicUsize,
}

impl<'a> Pacer<'a> {
    pub(crate) fn new(client: &'a dyn Client, clock: &'a dyn Clock) -> Self {
        Pacer { client, clock, group_size: AtomicUsize::new(MAX_GROUP) }
    }

    /// Like [`Client::write`], for writes that need not be atomic.
    pub(crate) async fn write(&self, writes: &[Write], options: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
        let deadline = self.clock.monotonic() + MAX_DELAY;
        let mut results = Vec::with_capacity(writes.len());
        while results.len() < writes.len() {
            let rest = &writes[results.len()..];
            let started = self.clock.monotonic();
            let size = self.group_size.load(Ordering::Relaxed);
            let count = if started < deadline { count_within(rest, size) } else { rest.len() };
            let used = rest[..count].iter().map(weight).sum::<usize>() / EVENTS_PER_WRITE;
            let end = results.len() + count;
            results.extend(self.client.write(rest[..count].to_vec(), options).await);
            results.resize_with(end, || Err(ApiError::Unavailable("no response from the server".into())));
            let took = self.clock.monotonic().saturating_sub(started);
            self.group_size.store(next_size(size, used, took), Ordering::Relaxed);
        }
        results
    }
}

/// Returns the cost of a write, as a number of Events.
fn weight(write: &Write) -> usize {
    match write {
        Write::Create(object) | Write::Update(object, _) if object.kind() == Kind::Event => 1,
        Write::Delete(key, _) if key.kind == Kind::Event => 1,
        _ => EVENTS_PER_WRITE,
    }
}

/// Returns how many of the first writes fill a group of this size.
fn count_within(writes: &[Write], size: usize) -> usize {
    let mut total = 0;
    for (index, write) in writes.iter().enumerate() {
        if total >= size * EVENTS_PER_WRITE {
            return index;
        }
        total += weight(write);
    }
    writes.len()
}

/// Returns the size after a group of `count` writes.
fn next_size(size: usize, count: usize, took: Duration) -> usize {
    let wanted = match took > TARGET {
        true => count.min(size) / 2,
        false if count >= size => size + size / 4,
        // A group that was not full says nothing about a larger one.
        false => size,
    };
    wanted.clamp(MIN_GROUP, MAX_GROUP)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Mutex;
    use steersman_application::client::{DeleteOptions, Selection};
    use steersman_domain::ports::{ListPage, WatchStream};
    use steersman_domain::{Key, Revision, Time};

    /// An API whose writes take time on its own clock. It finds no object.
    #[derive(Default)]
    struct SlowApi {
        per_write: Mutex<Duration>,
        elapsed: Mutex<Duration>,
        groups: Mutex<Vec<usize>>,
    }

    #[async_trait::async_trait]
    impl Clock for SlowApi {
        fn now(&self) -> Time {
            Time::default()
        }

        fn monotonic(&self) -> Duration {
            *self.elapsed.lock().unwrap()
        }

        async fn sleep(&self, duration: Duration) {
            *self.elapsed.lock().unwrap() += duration;
        }
    }

    #[async_trait::async_trait]
    impl Client for SlowApi {
        async fn get(&self, _: &Key) -> Result<Arc<Stored>, ApiError> {
            unreachable!("a pacer only writes")
        }

        async fn list(&self, _: &Selection) -> Result<ListPage, ApiError> {
            unreachable!("a pacer only writes")
        }

        async fn watch(&self, _: &Selection, _: Revision) -> Result<Box<dyn WatchStream>, ApiError> {
            unreachable!("a pacer only writes")
        }

        async fn write(&self, writes: Vec<Write>, _: &WriteOptions) -> Vec<Result<Arc<Stored>, ApiError>> {
            self.groups.lock().unwrap().push(writes.len());
            let per_write = *self.per_write.lock().unwrap();
            let mut results = Vec::new();
            for write in writes {
                let Write::Delete(key, _) = write else { unreachable!("the tests only delete") };
                self.sleep(per_write).await;
                results.push(Err(ApiError::NotFound(key)));
            }
            results
        }
    }

    /// Sends a pass of 1,000 writes, and returns the sizes of its groups.
    async fn groups(api: &SlowApi, pacer: &Pacer<'_>, micros_per_write: u64) -> Vec<usize> {
        *api.per_write.lock().unwrap() = Duration::from_micros(micros_per_write);
        let keys = (0..1000).map(|number| Key::cluster(Kind::Node, &number.to_string()));
        let writes: Vec<Write> = keys.clone().map(|key| Write::Delete(key, DeleteOptions::default())).collect();
        let results = pacer.write(&writes, &WriteOptions::default()).await;
        let errors = results.into_iter().filter_map(Result::err);
        assert!(errors.eq(keys.map(ApiError::NotFound)), "each write has its own result");
        std::mem::take(&mut api.groups.lock().unwrap())
    }

    #[tokio::test]
    async fn groups_shrink_while_they_are_slow_and_grow_again() {
        let api = SlowApi::default();
        let pacer = Pacer::new(&api, &api);
        assert_eq!(groups(&api, &pacer, 1000).await, [1000]);
        assert_eq!(groups(&api, &pacer, 1000).await, [500, 250, 125, 62, 48, 15]);
        assert_eq!(groups(&api, &pacer, 1).await[..3], [48, 60, 75]);
    }

    #[tokio::test]
    async fn the_rest_of_a_late_pass_is_sent_at_once() {
        let api = SlowApi::default();
        let pacer = Pacer::new(&api, &api);
        pacer.group_size.store(MIN_GROUP, Ordering::Relaxed);
        assert_eq!(groups(&api, &pacer, 100_000).await, [48, 48, 904]);
    }

    #[test]
    fn events_take_less_of_a_group() {
        let deletions = |kind, count| vec![Write::Delete(Key::new(kind, "a", "b"), DeleteOptions::default()); count];
        let writes = [deletions(Kind::Event, 40), deletions(Kind::Pod, 40)].concat();
        assert_eq!([5, 15, 100].map(|size| count_within(&writes, size)), [20, 45, 80]);
    }
}

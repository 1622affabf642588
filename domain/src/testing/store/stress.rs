//! Stress test with many concurrent watches and writes. Each watch must receive every change in its
//! scope once and in order, even if it reads nothing until the end. Watches are only polled after a
//! wake-up, so a lost wake-up is detected.

use super::{poll_next, put, txn};
use crate::ports::{Scope, Store, WatchStream};
use crate::{Key, Kind, Revision};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};

const WATCHES: u64 = 2_000;
/// One in this many watches covers everything. The others cover one namespace.
const GLOBAL_WATCH_RATIO: u64 = 20;
/// One in this many watches reads nothing until after the last write.
const SLOW_WATCH_RATIO: u64 = 9;

const COMMITS: u64 = 40;
/// Changes per commit. Consecutive changes affect different namespaces.
const CHANGES_PER_COMMIT: u64 = 5;
const NAMESPACES: u64 = 8;

type Task<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// Records whether a task was woken since its last poll.
struct WakeFlag {
    woken: AtomicBool,
    /// Waker of the parent task.
    parent: Arc<Mutex<Waker>>,
}

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.woken.store(true, Ordering::Release);
        self.parent.lock().expect("no holder panics").wake_by_ref();
    }
}

/// Runs all tasks concurrently.
async fn run_concurrently(tasks: Vec<Task<'_>>) {
    let parent = Arc::new(Mutex::new(Waker::noop().clone()));
    let flag = || Arc::new(WakeFlag { woken: AtomicBool::new(true), parent: parent.clone() });
    let mut tasks: Vec<_> = tasks.into_iter().map(|task| (flag(), task)).collect();
    poll_fn(|context| {
        parent.lock().expect("no holder panics").clone_from(context.waker());
        tasks.retain_mut(|(flag, task)| {
            let waker = Waker::from(flag.clone());
            !flag.woken.swap(false, Ordering::AcqRel)
                || task.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
        });
        if tasks.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// Yields to other tasks.
async fn yield_now() {
    let mut paused = false;
    poll_fn(|context| {
        if std::mem::replace(&mut paused, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

fn namespace(number: u64) -> String {
    format!("ns-{}", number % NAMESPACES)
}

async fn write(store: &dyn Store) {
    for commit in 0..COMMITS {
        let revisions = commit * CHANGES_PER_COMMIT + 1..=(commit + 1) * CHANGES_PER_COMMIT;
        let keys = revisions.map(|revision| Key::new(Kind::ConfigMap, &namespace(revision), "map"));
        let ops = keys.map(|key| put(&key, &commit.to_string())).collect();
        let results = store.commit(vec![txn(Vec::new(), ops)]).await.expect("the store responds");
        assert!(results.iter().all(Result::is_ok), "no preconditions");
        yield_now().await;
    }
}

/// Reads all pending events of a watch.
async fn drain_watch(number: u64, watch: &mut Box<dyn WatchStream>) {
    let concerns =
        |revision: &u64| number.is_multiple_of(GLOBAL_WATCH_RATIO) || namespace(*revision) == namespace(number);
    let expected: Vec<u64> = (1..=COMMITS * CHANGES_PER_COMMIT).filter(concerns).collect();
    let mut received = Vec::new();
    while received.len() < expected.len() {
        received.extend(watch.next().await.expect("retained").iter().map(|change| change.revision().0));
    }
    assert_eq!(received, expected, "watch {number} receives each change once, and in order");
    assert!(poll_next(watch).is_pending(), "watch {number} has received everything");
}

pub(super) async fn many_watches(store: &dyn Store) {
    let mut fast = Vec::new();
    let mut slow = Vec::new();
    for number in 0..WATCHES {
        let scope = match number.is_multiple_of(GLOBAL_WATCH_RATIO) {
            true => Scope::default(),
            false => Scope::namespaced(Kind::ConfigMap, &namespace(number)),
        };
        let watch = store.watch(scope, Revision(0)).await.expect("retained");
        if number.is_multiple_of(SLOW_WATCH_RATIO) { &mut slow } else { &mut fast }.push((number, watch));
    }
    let mut tasks: Vec<Task<'_>> = vec![Box::pin(write(store))];
    tasks.extend(fast.iter_mut().map(|(number, watch)| Box::pin(drain_watch(*number, watch)) as Task<'_>));
    run_concurrently(tasks).await;
    for (number, watch) in &mut slow {
        drain_watch(*number, watch).await;
    }
}

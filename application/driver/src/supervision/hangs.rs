//! Finds loops that block their thread, and calls that do not return.
//!
//! The age of a poll or a call is the number of checks that have seen it, and not a time. While the machine is suspended,
//! or so starved that the checks do not run, nothing grows older.

use super::{Problem, Supervisor};
use crate::spawner::Task;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

/// Interval between checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The checks after which a poll or a call hangs: half a minute. A slow scheduler may need seconds for a batch of pods,
/// and a store without a quorum takes ten seconds to refuse a write.
const MAX_CHECKS: u32 = 15;

/// Work that ends soon if all is well.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Work {
    /// One poll of the loop with this name.
    Poll(&'static str),
    /// One call of the part with this name.
    Call(&'static str),
}

impl Work {
    fn problem(self) -> String {
        match self {
            Work::Poll(name) => format!("the loop {name} is blocked"),
            Work::Call(part) => format!("{part} does not respond"),
        }
    }
}

struct Activity {
    work: Work,
    checks: u32,
}

/// The work in progress.
#[derive(Default)]
pub(super) struct Activities {
    last_id: u64,
    running: BTreeMap<u64, Activity>,
}

impl Activities {
    /// Counts a check, and returns the work that hangs.
    fn check(&mut self) -> BTreeSet<Work> {
        let mut hanging = BTreeSet::new();
        for activity in self.running.values_mut() {
            activity.checks = activity.checks.saturating_add(1);
            if activity.checks >= MAX_CHECKS {
                hanging.insert(activity.work);
            }
        }
        hanging
    }
}

/// Stands for work in progress until it is dropped.
struct InProgress<'a> {
    supervisor: &'a Supervisor,
    id: u64,
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.supervisor.activities.lock().running.remove(&self.id);
    }
}

impl Supervisor {
    /// Returns the task that reports hangs. Without that task, none is noticed.
    pub fn find_hangs(&self) -> Task {
        let this = self.clone();
        Box::pin(async move {
            let mut reported = BTreeMap::new();
            loop {
                this.clock.sleep(CHECK_INTERVAL).await;
                this.update_hangs(&mut reported);
            }
        })
    }

    /// Runs a call, and reports while it hangs. `part` names the callee in a sentence, such as "the store".
    pub async fn watch_call<T>(&self, part: &'static str, call: impl Future<Output = T>) -> T {
        let _in_progress = self.begin(Work::Call(part));
        call.await
    }

    /// Runs a loop, and reports while it blocks its thread.
    pub fn watch_polls<F: Future + Unpin>(
        &self,
        name: &'static str,
        mut future: F,
    ) -> impl Future<Output = F::Output> + Unpin + use<F> {
        let this = self.clone();
        poll_fn(move |context| {
            let _in_progress = this.begin(Work::Poll(name));
            Pin::new(&mut future).poll(context)
        })
    }

    fn update_hangs(&self, reported: &mut BTreeMap<Work, Problem>) {
        let hanging = self.activities.lock().check();
        if hanging.iter().eq(reported.keys()) {
            return;
        }
        for work in reported.keys().filter(|work| !hanging.contains(work)) {
            tracing::warn!("resolved: {}", work.problem());
        }
        reported.retain(|work, _| hanging.contains(work));
        for work in hanging {
            reported.entry(work).or_insert_with(|| {
                tracing::error!("{}", work.problem());
                self.report(&work.problem())
            });
        }
        self.failure.send_modify(|_| {});
    }

    fn begin(&self, work: Work) -> InProgress<'_> {
        let mut activities = self.activities.lock();
        activities.last_id += 1;
        let id = activities.last_id;
        activities.running.insert(id, Activity { work, checks: 0 });
        InProgress { supervisor: self, id }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;
    use std::pin::pin;
    use std::sync::Arc;
    use std::task::{Context, Waker};
    use steersman_domain::testing::ManualClock;

    /// A supervisor whose checks the test runs.
    struct Checked {
        clock: Arc<ManualClock>,
        supervisor: Supervisor,
        checks: Task,
    }

    fn poll(future: Pin<&mut (impl Future + ?Sized)>) {
        assert!(future.poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }

    impl Checked {
        fn new() -> Self {
            let clock = Arc::new(ManualClock::default());
            let supervisor = Supervisor::new(clock.clone());
            let mut checks = supervisor.find_hangs();
            poll(checks.as_mut());
            Checked { clock, supervisor, checks }
        }

        /// Lets some intervals pass, and returns the problems.
        fn after(&mut self, intervals: u32, interval: Duration) -> Vec<Arc<str>> {
            for _ in 0..intervals {
                self.clock.advance(interval);
                poll(self.checks.as_mut());
            }
            self.supervisor.problems()
        }
    }

    #[test]
    fn calls_that_hang_are_one_problem_until_the_last_has_ended() {
        let mut checked = Checked::new();
        let supervisor = checked.supervisor.clone();
        let mut calls = [0, 1].map(|_| Box::pin(supervisor.watch_call("the store", pending::<()>())));
        calls.iter_mut().for_each(|call| poll(call.as_mut()));
        assert!(checked.after(MAX_CHECKS - 1, CHECK_INTERVAL).is_empty());
        assert_eq!(checked.after(1, CHECK_INTERVAL), [Arc::from("the store does not respond")]);
        assert_eq!(supervisor.failure(), None, "a hang may pass");
        let changes = supervisor.subscribe();
        let [first, second] = calls;
        drop(first);
        assert_eq!(checked.after(1, CHECK_INTERVAL).len(), 1);
        assert!(!changes.has_changed().unwrap());
        drop(second);
        assert!(checked.after(1, CHECK_INTERVAL).is_empty());
        assert!(changes.has_changed().unwrap());
    }

    #[test]
    fn a_suspension_of_the_machine_is_no_hang() {
        let mut checked = Checked::new();
        let supervisor = checked.supervisor.clone();
        let mut call = pin!(supervisor.watch_call("the store", pending::<()>()));
        poll(call.as_mut());
        assert!(checked.after(3, Duration::from_secs(24 * 3600)).is_empty());
    }

    #[test]
    fn a_loop_hangs_while_it_blocks_its_thread_and_not_while_it_waits() {
        let checked = Arc::new(parking_lot::Mutex::new(Checked::new()));
        let supervisor = checked.lock().supervisor.clone();
        let during_the_poll = checked.clone();
        let blocking = async move {
            let problems = during_the_poll.lock().after(MAX_CHECKS, CHECK_INTERVAL);
            assert_eq!(problems, [Arc::from("the loop slow is blocked")]);
            // A problem lasts as long as any copy of its text.
            drop(problems);
            pending::<()>().await;
        };
        let mut task = supervisor.once("slow", Box::pin(blocking));
        poll(task.as_mut());
        assert_eq!(supervisor.problems(), [Arc::from("the loop slow is blocked")]);
        assert!(checked.lock().after(MAX_CHECKS * 2, CHECK_INTERVAL).is_empty());
    }
}

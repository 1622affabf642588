//! Runs transactions one at a time, without letting a hanging repository call block the others.
//!
//! A transaction normally holds the only turn until it has finished. If one of its calls is overdue, it passes the turn
//! on and keeps waiting. From then on, only transactions for the same objects or the same workload wait for it.

use super::failures::Subject;
use std::pin::pin;
use steersman_domain::Key;
use tokio::sync::{Mutex, MutexGuard, oneshot, watch};

/// Limits the number of concurrent calls. If more than these hang, the whole repository is probably down.
const MAX_OVERDUE: usize = 4;

#[derive(Default)]
pub(super) struct Turns {
    current: Mutex<()>,
    /// The subjects of each overdue transaction. No subject appears in two of them.
    overdue: watch::Sender<Vec<Vec<Subject>>>,
}

fn overlaps(overdue: &[Vec<Subject>], subjects: &[Subject]) -> bool {
    overdue.iter().flatten().any(|subject| subjects.contains(subject))
}

impl Turns {
    /// Waits for a turn to write `subjects`. `next` is dropped as soon as the caller can start its next transaction: when
    /// this one has finished, is overdue, or has to wait for an overdue one.
    pub(super) async fn take(&self, subjects: Vec<Subject>, mut next: Option<oneshot::Sender<()>>) -> Turn<'_> {
        loop {
            let guard = self.current.lock().await;
            if !overlaps(&self.overdue.borrow(), &subjects) {
                return Turn { turns: self, guard: Some(guard), subjects, is_overdue: false, next };
            }
            drop(guard);
            next = None;
            self.wait_until(|overdue| !overlaps(overdue, &subjects)).await;
        }
    }

    /// Waits for a turn during which no call is overdue.
    pub(super) async fn take_exclusive(&self) -> Turn<'_> {
        loop {
            self.wait_until(<[_]>::is_empty).await;
            let turn = self.take(Vec::new(), None).await;
            if self.overdue.borrow().is_empty() {
                return turn;
            }
        }
    }

    /// Returns whether an overdue transaction is still writing this object.
    pub(super) fn is_writing(&self, key: &Key) -> bool {
        overlaps(&self.overdue.borrow(), &[Subject::Object(key.clone())])
    }

    async fn wait_until(&self, holds: impl Fn(&[Vec<Subject>]) -> bool) {
        // `self` owns the sender, so the channel cannot close.
        drop(self.overdue.subscribe().wait_for(|overdue| holds(overdue)).await);
    }
}

/// The right to call the repositories for some subjects.
pub(super) struct Turn<'a> {
    turns: &'a Turns,
    guard: Option<MutexGuard<'a, ()>>,
    subjects: Vec<Subject>,
    is_overdue: bool,
    next: Option<oneshot::Sender<()>>,
}

impl Turn<'_> {
    /// Runs a call, and passes the turn on if `overdue` completes first.
    pub(super) async fn run<T>(&mut self, call: impl Future<Output = T>, overdue: impl Future<Output = ()>) -> T {
        if self.guard.is_none() {
            self.guard = Some(self.turns.current.lock().await);
        }
        let mut call = pin!(call);
        tokio::select! {
            biased;
            result = &mut call => return result,
            () = overdue => self.pass_on(),
        }
        call.await
    }

    fn pass_on(&mut self) {
        if !self.is_overdue {
            if self.turns.overdue.borrow().len() >= MAX_OVERDUE {
                return;
            }
            self.turns.overdue.send_modify(|overdue| overdue.push(self.subjects.clone()));
            self.is_overdue = true;
        }
        self.guard = None;
        self.next = None;
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.is_overdue {
            self.turns.overdue.send_modify(|overdue| overdue.retain(|subjects| *subjects != self.subjects));
        }
    }
}

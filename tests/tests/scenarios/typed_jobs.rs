//! Typed background jobs and workers in virtual time.

mod faults;
mod functions;
mod lifecycle;
mod operations;
mod queue;
mod requests;
mod results;
mod schedules;
mod takeover;
mod workers;

use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::Cluster;
use steersman::simulation::SimulatedCluster;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

/// Runs a test on a cluster with the nodes `node-1`, `node-2` and so on.
fn simulate(nodes: u16, test: impl AsyncFnOnce(&SimulatedCluster) + Send) {
    let builder = Cluster::builder().nodes(nodes).simulated_time(1).limit(24 * 60 * MINUTE);
    builder.start().expect("the cluster starts").run(test).expect("the test finishes");
}

/// A list that functions append to.
#[derive(Debug)]
struct Record<T>(Arc<Mutex<Vec<T>>>);

impl<T> Clone for Record<T> {
    fn clone(&self) -> Self {
        Record(self.0.clone())
    }
}

impl<T: Clone> Record<T> {
    fn new() -> Self {
        Record(Arc::default())
    }

    /// Appends an item, and returns the new length.
    fn push(&self, item: T) -> usize {
        let mut items = self.0.lock().expect("not poisoned");
        items.push(item);
        items.len()
    }

    fn items(&self) -> Vec<T> {
        self.0.lock().expect("not poisoned").clone()
    }
}

/// Counts the functions that are running, including the highest count so far.
#[derive(Clone, Debug, Default)]
struct Gauge(Arc<Mutex<(usize, usize)>>);

/// One running function. It is dropped however the function ends.
struct Running(Gauge);

impl Gauge {
    fn enter(&self) -> Running {
        let (now, peak) = &mut *self.0.lock().expect("not poisoned");
        *now += 1;
        *peak = (*peak).max(*now);
        Running(self.clone())
    }

    fn now(&self) -> usize {
        self.0.lock().expect("not poisoned").0
    }

    fn peak(&self) -> usize {
        self.0.lock().expect("not poisoned").1
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.0.lock().expect("not poisoned").0 -= 1;
    }
}

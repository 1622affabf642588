//! A client that keeps writing through one server while the cluster is upgraded.

use crate::cluster::{Cluster, TIMEOUT};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::eventually;

/// The pause between writes. Each write starts `kubectl`, so without a pause the writers would starve the servers of CPU.
const PAUSE: Duration = Duration::from_millis(100);

/// Creates ConfigMaps until it is dropped. Writes may fail while a server restarts, but acknowledged ones must survive.
pub(crate) struct Writer {
    /// The names of the ConfigMaps whose creation was acknowledged.
    acknowledged: Arc<Mutex<Vec<String>>>,
    should_stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    pub(crate) fn start(cluster: &Cluster, server: usize) -> Self {
        let kubectl = cluster.server(server).kubectl();
        let acknowledged: Arc<Mutex<Vec<String>>> = Arc::default();
        let should_stop: Arc<AtomicBool> = Arc::default();
        let thread = std::thread::spawn({
            let acknowledged = Arc::clone(&acknowledged);
            let should_stop = Arc::clone(&should_stop);
            move || write_until_stopped(&kubectl, server, &acknowledged, &should_stop)
        });
        Self { acknowledged, should_stop, thread: Some(thread) }
    }

    /// Waits for one more write to succeed, and then checks that every server has all the acknowledged writes.
    pub(crate) fn assert_no_write_lost(&self, cluster: &Cluster) {
        let before = self.acknowledged.lock().len();
        let acknowledged = eventually(TIMEOUT, "another write is acknowledged", || {
            let names = self.acknowledged.lock().clone();
            if names.len() > before { Ok(names) } else { Err(format!("{before} writes so far")) }
        });
        for server in cluster.servers() {
            let kubectl = server.kubectl();
            eventually(TIMEOUT, &format!("{} has every acknowledged write", server.url()), || {
                let listed = kubectl.run(&["get", "configmaps", "--output", "jsonpath={.items[*].metadata.name}"]);
                let stored: BTreeSet<&str> = listed.stdout.split_whitespace().collect();
                let lost: Vec<_> = acknowledged.iter().filter(|name| !stored.contains(name.as_str())).collect();
                if lost.is_empty() { Ok(()) } else { Err(format!("missing: {lost:?}\n{}", listed.stderr)) }
            });
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.should_stop.store(true, Ordering::Relaxed);
        // A panic in the thread was already printed.
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

fn write_until_stopped(kubectl: &Kubectl, server: usize, acknowledged: &Mutex<Vec<String>>, should_stop: &AtomicBool) {
    // A failed write may still have been committed, so every attempt gets a new name.
    let mut attempt = 0_u64;
    while !should_stop.load(Ordering::Relaxed) {
        attempt += 1;
        let name = format!("load-{server}-{attempt}");
        if kubectl.run(&["create", "configmap", &name, "--request-timeout=20s"]).status == Some(0) {
            acknowledged.lock().push(name);
        }
        std::thread::sleep(PAUSE);
    }
}

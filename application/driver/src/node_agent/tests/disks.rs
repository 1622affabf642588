//! A node whose disk gives errors, hangs or is slow, in virtual time.

use super::fixture::AgentFixture;
use crate::node_agent::SimulatedLife;
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use steersman_domain::meta::condition;
use steersman_domain::ports::{Clock as _, DiskCheck};
use steersman_domain::testing::ManualClock;
use steersman_domain::{Condition, Key, Kind, Node, Pod};

const POD: &str = r#"{"containers":[{"name":"a"}]}"#;

#[derive(Clone, Copy)]
enum Behavior {
    Works,
    Fails,
    /// A check passes after this many seconds.
    Takes(u64),
}

struct ScriptedDisk {
    clock: Arc<ManualClock>,
    behavior: Mutex<Behavior>,
    checks: AtomicUsize,
}

impl ScriptedDisk {
    fn set(&self, behavior: Behavior) {
        *self.behavior.lock() = behavior;
    }
}

#[async_trait::async_trait]
impl DiskCheck for ScriptedDisk {
    fn directory(&self) -> &Path {
        Path::new("/data")
    }

    async fn check(&self) -> io::Result<()> {
        self.checks.fetch_add(1, Ordering::Relaxed);
        let behavior = *self.behavior.lock();
        match behavior {
            Behavior::Works => {}
            Behavior::Fails => return Err(io::Error::other("Input/output error")),
            Behavior::Takes(seconds) => self.clock.sleep(Duration::from_secs(seconds)).await,
        }
        Ok(())
    }
}

/// Returns an agent with the ready pod `web`, and its disk.
async fn start() -> (AgentFixture, Arc<ScriptedDisk>) {
    let fixture = AgentFixture::new(|_| SimulatedLife::default());
    let clock = fixture.clock.clone();
    let disk = Arc::new(ScriptedDisk { clock, behavior: Mutex::new(Behavior::Works), checks: AtomicUsize::new(0) });
    fixture.runtime.disks.lock().push(disk.clone());
    fixture.create_pod("web", POD);
    fixture.until("web", Pod::is_ready).await;
    (fixture, disk)
}

async fn advance(fixture: &AgentFixture, seconds: u64) {
    for _ in 0..seconds {
        fixture.advance(Duration::from_secs(1)).await;
    }
}

fn node_readiness(fixture: &AgentFixture) -> Condition {
    fixture.api.with(&Key::cluster(Kind::Node, "n1"), |stored| {
        let node = stored.and_then(|stored| stored.typed::<Node>()).expect("the node is registered");
        condition(&node.status.conditions, "Ready").cloned().expect("it has the condition")
    })
}

#[tokio::test]
async fn errors_take_the_readiness_of_the_node_and_its_pods_until_the_disk_works() {
    let (fixture, disk) = start().await;
    disk.set(Behavior::Fails);
    advance(&fixture, 15).await;
    let ready = node_readiness(&fixture);
    assert_eq!((ready.status.as_str(), ready.reason.as_str()), ("False", "DiskFailure"));
    assert_eq!(ready.message.as_str(), "its disk is failing: cannot write to /data: Input/output error");
    fixture.until("web", |pod| !pod.is_ready()).await;

    let writes = fixture.api.history("web").len();
    fixture.create_pod("late", POD);
    advance(&fixture, 30).await;
    assert_eq!(fixture.api.history("web").len(), writes, "the status is written once");
    assert!(!fixture.journal.lines().contains(&"sandbox late".to_owned()));

    disk.set(Behavior::Works);
    advance(&fixture, 35).await;
    assert!(node_readiness(&fixture).is_true());
    fixture.until("late", Pod::is_ready).await;
    fixture.until("web", Pod::is_ready).await;
    assert_eq!(fixture.runtime.starts.lock().len(), 2, "no container was restarted");
}

#[tokio::test]
async fn a_deleted_pod_goes_although_its_files_stay_until_the_disk_works() {
    let (fixture, disk) = start().await;
    disk.set(Behavior::Fails);
    fixture.delete_pod("web", None);
    advance(&fixture, 5).await;
    assert!(fixture.api.pod("web").is_some(), "one error may have another cause");
    advance(&fixture, 60).await;
    fixture.until_gone("web").await;
    assert!(!fixture.journal.lines().contains(&"remove uid-web".to_owned()));
    disk.set(Behavior::Works);
    advance(&fixture, 15).await;
    fixture.until_line("remove uid-web").await;
}

#[tokio::test]
async fn a_disk_that_hangs_fails_and_gets_no_further_check_meanwhile() {
    let (fixture, disk) = start().await;
    disk.set(Behavior::Takes(200));
    advance(&fixture, 135).await;
    let message = node_readiness(&fixture).message;
    assert_eq!(message.as_str(), "its disk is not responding: a write to /data did not finish within 120s");
    disk.set(Behavior::Works);
    advance(&fixture, 65).await;
    assert_eq!(disk.checks.load(Ordering::Relaxed), 1);
    assert!(!node_readiness(&fixture).is_true());
    advance(&fixture, 25).await;
    assert!(node_readiness(&fixture).is_true());
}

#[tokio::test]
async fn a_slow_disk_changes_nothing() {
    let (fixture, disk) = start().await;
    disk.set(Behavior::Takes(110));
    for _ in 0..260 {
        advance(&fixture, 1).await;
        assert!(node_readiness(&fixture).is_true());
    }
    assert_eq!(disk.checks.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn a_pause_of_the_process_is_no_hang() {
    let (fixture, disk) = start().await;
    disk.set(Behavior::Takes(602));
    advance(&fixture, 11).await;
    disk.set(Behavior::Works);
    fixture.advance(Duration::from_secs(600)).await;
    assert_eq!(disk.checks.load(Ordering::Relaxed), 1, "the check is in flight");
    assert!(node_readiness(&fixture).is_true());
}

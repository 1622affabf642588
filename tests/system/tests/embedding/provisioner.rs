//! A custom provisioner whose nodes are tasks of the test program.

use super::{TIMEOUT, shim};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman::compat::{AsyncOrchestrator, NodeState};
use steersman::domain::healing::HealingEvent;
use steersman::domain::ports::{Fleet, NodeProvisioner, NodeRequest, ProvisionError, ProvisionedNode};
use steersman::domain::{Event, Node};
use steersman::http::JoinToken;
use steersman::{Cluster, Healing, JoinedNode, Metrics, NodeOptions, Provisioner, RecoveryRules, Snapshot};
use steersman_domain::recovery::NodeLife;
use tokio::sync::watch;

/// Start number and agent of a node; `None` after the agent has ended.
type NodeEntry = (u32, Option<JoinedNode>);

struct TaskProvisioner {
    data_dir: PathBuf,
    made: Mutex<BTreeMap<String, NodeEntry>>,
    turn: watch::Sender<u64>,
    /// If true, all starts fail.
    broken: AtomicBool,
}

impl TaskProvisioner {
    fn put(&self, name: &str, made: Option<NodeEntry>) {
        let mut all = self.made.lock().expect("no holder panics");
        match made {
            Some(made) => drop(all.insert(name.to_owned(), made)),
            None => drop(all.remove(name)),
        }
        self.turn.send_modify(|turn| *turn += 1);
    }

    fn crash(&self, name: &str) {
        let start = self.made.lock().expect("no holder panics")[name].0;
        self.put(name, Some((start, None)));
    }

    async fn start(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        if self.broken.load(Ordering::Relaxed) {
            return Err(ProvisionError::Unavailable("the host has no room".into()));
        }
        let invitation = request.invitation.clone().expect("nodes join over the network");
        let options = NodeOptions {
            server: invitation.server.to_string(),
            token: invitation.token.map(|token| JoinToken::parse(&token).expect("a token")),
            machine_parts: 2,
            address: Some(IpAddr::V4(Ipv4Addr::LOCALHOST)),
            tunnel_port: 0,
            name: Some(request.name.to_string()),
            data_dir: self.data_dir.join(&request.name),
            shim: shim(),
            usage_window: Duration::from_secs(10),
            metrics: Metrics::Runtimes,
        };
        let node = JoinedNode::join(options).await.map_err(|error| ProvisionError::Unavailable(error.to_string()))?;
        self.put(&request.name, Some((request.start, Some(node))));
        Ok(())
    }
}

#[async_trait::async_trait]
impl NodeProvisioner for TaskProvisioner {
    async fn nodes(&self) -> Result<Fleet, ProvisionError> {
        let turn = *self.turn.borrow();
        let made = self.made.lock().expect("no holder panics");
        let node = |(name, (start, node)): (&String, &NodeEntry)| ProvisionedNode {
            name: name.as_str().into(),
            start: *start,
            ended: node.is_none().then(|| "is gone".into()),
        };
        Ok(Fleet { turn, nodes: made.iter().map(node).collect() })
    }

    async fn changed(&self, turn: u64) {
        let mut turns = self.turn.subscribe();
        let _moved = turns.wait_for(|now| *now != turn).await;
    }

    async fn provision(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        self.remove(&request.name).await?;
        self.start(request).await
    }

    async fn restart(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        self.crash(&request.name);
        self.start(request).await
    }

    async fn remove(&self, name: &str) -> Result<(), ProvisionError> {
        self.put(name, None);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_custom_provisioner_creates_nodes_and_the_compat_api_reports_them() {
    let data_dir = tempfile::tempdir().expect("a directory");
    let tasks = Arc::new(TaskProvisioner {
        data_dir: data_dir.path().to_owned(),
        made: Mutex::default(),
        turn: watch::Sender::new(0),
        broken: AtomicBool::new(false),
    });
    let rules = RecoveryRules { restarts: 2, wait: Duration::from_millis(50), ..RecoveryRules::default() };
    let cluster = Cluster::builder()
        .node_name("host")
        .listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))
        .healing(Healing::default().recovery(rules))
        .provisioned_nodes(1, Provisioner::Own(tasks.clone()));
    let cluster = cluster.start().await.expect("starts");
    let k8s = AsyncOrchestrator::from(&cluster);
    let becomes = async |life: NodeLife, start: u32| {
        let is = |node: Option<&Node>| {
            node.and_then(Node::recovery).is_some_and(|recovery| (recovery.state, recovery.start) == (life, start))
        };
        cluster.wait_for(("", "host-2"), TIMEOUT, is).await.unwrap_or_else(|error| panic!("not {life}: {error}"));
    };
    let state = async || k8s.get_node_status("host-2").await.expect("it is there").state;

    becomes(NodeLife::Healthy, 1).await;
    assert_eq!(state().await, NodeState::Ready);
    tasks.crash("host-2");
    becomes(NodeLife::Healthy, 2).await;

    tasks.broken.store(true, Ordering::Relaxed);
    tasks.crash("host-2");
    becomes(NodeLife::PermanentlyFailed, 3).await;
    assert_eq!(state().await, NodeState::NotReady);
    // Events follow shortly after the decisions.
    let recorded =
        |snapshot: &Snapshot| snapshot.all::<Event>().filter(|event| HealingEvent::of(event).is_some()).count() == 4;
    cluster.until("all events are recorded", TIMEOUT, recorded).await.expect("in time");
    let events = k8s.get_healing_events(100).await;
    let recorded: Vec<&str> = events.iter().map(|event| event.event_type.as_str()).collect();
    assert_eq!(recorded, ["node_restart", "node_recovery", "node_restart", "node_failure"], "{events:?}");
    assert!(events.iter().all(|event| event.node_id == "host-2" && event.pod_id.is_empty()), "{events:?}");
    cluster.stop().await;
}

#[tokio::test]
async fn nodes_that_could_not_join_are_refused_before_anything_starts() {
    let agent = || Provisioner::Processes(vec!["false".into()]);
    let silent = Cluster::builder().provisioned_nodes(1, agent()).start().await.expect_err("no node could join");
    assert!(silent.to_string().contains("set a listen address"), "{silent}");
    let homeless = Cluster::builder().listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).provisioned_nodes(1, agent());
    let homeless = homeless.start().await.expect_err("they keep state");
    assert!(homeless.to_string().contains("a data directory"), "{homeless}");
}

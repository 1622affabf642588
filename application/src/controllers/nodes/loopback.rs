//! Reports nodes that publish a loopback address in a cluster of several hosts. The other hosts
//! would connect to themselves for the pods of such a node.

use crate::client::{Part, Write};
use crate::controllers::{Moment, Note, Outcome, Reconciler};
use crate::snapshot::Snapshot;
use std::net::IpAddr;
use std::sync::Arc;
use steersman_domain::meta::{condition, set_condition};
use steersman_domain::ports::Change;
use steersman_domain::{Condition, Key, Kind, Node, Resource as _, Stored};

/// Condition of such a node, and reason of its Event. It is absent from all others.
const LOOPBACK_ADDRESS: &str = "LoopbackAddress";

/// The controller. One key stands for all nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoopbackAddresses;

/// Returns the address at which a node takes traffic for its pods, if it takes any.
fn address(node: &Node) -> Option<IpAddr> {
    let internal = node.status.addresses.iter().find(|address| address.kind == "InternalIP")?;
    internal.address.parse().ok().filter(|_| node.status.daemon_endpoints.kubelet_endpoint.port > 0)
}

fn is_reported(node: &Node) -> bool {
    condition(&node.status.conditions, LOOPBACK_ADDRESS).is_some()
}

impl Reconciler for LoopbackAddresses {
    fn name(&self) -> &'static str {
        "node-address-controller"
    }

    fn triggers(&self, change: &Change, snapshot: &Snapshot) -> Vec<Key> {
        let input = |stored: &Arc<Stored>| stored.typed::<Node>().map(|node| (address(node), is_reported(node)));
        let is_relevant = match change {
            Change::Put { before, after } => before.as_ref().and_then(input) != input(after),
            Change::Delete { last, .. } => input(last).is_some(),
        };
        if is_relevant { self.all(snapshot) } else { Vec::new() }
    }

    fn all(&self, _: &Snapshot) -> Vec<Key> {
        vec![Key::cluster(Kind::Node, "")]
    }

    fn reconcile(&mut self, snapshot: &Snapshot, _: &Key, now: Moment) -> Outcome {
        let mut outcome = Outcome::default();
        let has_other_hosts = snapshot.all::<Node>().any(|node| address(node).is_some_and(|ip| !ip.is_loopback()));
        for node in snapshot.all::<Node>() {
            let unreachable = address(node).filter(|ip| ip.is_loopback() && has_other_hosts);
            if unreachable.is_some() == is_reported(node) {
                continue;
            }
            let mut changed = Node::clone(node);
            changed.status.conditions.retain(|condition| condition.kind != LOOPBACK_ADDRESS);
            let update = |node| Write::Update(Node::into_object(Arc::new(node)), Part::Status);
            let Some(ip) = unreachable else {
                outcome.writes.push(update(changed));
                continue;
            };
            let message = format!(
                "other hosts cannot reach this node's pods at {ip}: restart the node with --advertise-address set to \
                 the host's address (for agents: --node-ip)"
            );
            let report = Condition::new(LOOPBACK_ADDRESS, true, "SeveralHosts", message.clone(), now.time.truncated());
            set_condition(&mut changed.status.conditions, report);
            let uid = node.metadata.uid.clone();
            let note = Note { about: node.key(), uid, is_warning: true, reason: LOOPBACK_ADDRESS, message };
            outcome.write_with_event(update(changed), note);
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::testing::TestCluster;
    use serde_json::json;

    fn node(name: &str, ip: &str, port: u16) -> Node {
        let addresses = json!([{"type": "InternalIP", "address": ip}]);
        let status = json!({"addresses": addresses, "daemonEndpoints": {"kubeletEndpoint": {"Port": port}}});
        serde_json::from_value(json!({"metadata": {"name": name}, "status": status})).expect("a node")
    }

    fn reported(cluster: &mut TestCluster) -> Vec<String> {
        cluster.converge(&mut [Box::new(LoopbackAddresses)]);
        cluster.all::<Node>().iter().filter(|n| is_reported(n)).map(|n| n.metadata.name.to_string()).collect()
    }

    #[test]
    fn a_loopback_address_is_reported_while_there_are_other_hosts() {
        let mut cluster = TestCluster::default();
        cluster.create(node("first", "127.0.0.1", 7));
        cluster.create(node("without-agent", "192.0.2.9", 0));
        assert_eq!(reported(&mut cluster), [""; 0]);
        cluster.create(node("second", "192.0.2.2", 7));
        assert_eq!(reported(&mut cluster), ["first"]);
        assert!(matches!(&cluster.notes[..], [note] if note.contains("--advertise-address")), "{:?}", cluster.notes);
        cluster.edit_status::<Node>("first", |node| node.status.addresses[0].address = "192.0.2.1".into());
        assert_eq!(reported(&mut cluster), [""; 0]);
    }
}

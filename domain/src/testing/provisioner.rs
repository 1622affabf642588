//! Conformance suite for [`NodeProvisioner`].

use crate::Str;
use crate::ports::{Fleet, NodeProvisioner, NodeRequest, ProvisionError, ProvisionedNode};

/// Runs all cases on an empty provisioner that can create two nodes, `a` and `b`. `kill` crashes a node's agent.
///
/// # Panics
/// Panics with an explanation if the provisioner does not conform.
pub async fn conformance(provisioner: &dyn NodeProvisioner, kill: impl AsyncFn(&str)) {
    assert_eq!(fleet(provisioner).await.nodes, [], "there is nothing yet");
    provisioner.remove("a").await.expect("removing a missing node succeeds");
    let missing = provisioner.restart(&request("a", 1)).await;
    assert_eq!(missing, Err(ProvisionError::NotFound("a".into())), "only existing nodes can restart");

    for (name, start) in [("a", 1), ("b", 7)] {
        let before = fleet(provisioner).await.turn;
        provisioner.provision(&request(name, start)).await.expect("provisioning succeeds");
        provisioner.changed(before).await;
    }
    assert_eq!(running(provisioner).await, [("a".into(), 1), ("b".into(), 7)], "by name, with their starts");

    kill("a").await;
    let reason = wait_for_exit(provisioner, "a").await;
    assert!(!reason.is_empty(), "the exit reason is reported");
    assert_eq!(running(provisioner).await, [("b".into(), 7)], "other agents keep running");
    provisioner.restart(&request("a", 2)).await.expect("the restart succeeds");
    assert_eq!(running(provisioner).await, [("a".into(), 2), ("b".into(), 7)]);
    provisioner.restart(&request("a", 3)).await.expect("a running agent can be restarted");
    assert_eq!(running(provisioner).await, [("a".into(), 3), ("b".into(), 7)]);

    for _ in 0..2 {
        provisioner.remove("a").await.expect("removal is idempotent");
        assert_eq!(fleet(provisioner).await.nodes.len(), 1, "only the named node is removed");
    }
    provisioner.provision(&request("a", 4)).await.expect("its name is free");
    provisioner.provision(&request("a", 5)).await.expect("a new one replaces the old");
    assert_eq!(running(provisioner).await, [("a".into(), 5), ("b".into(), 7)]);
    for bad in ["", "..", "../b", "a/b", "A b"] {
        let refused = provisioner.provision(&request(bad, 1)).await;
        assert!(matches!(refused, Err(ProvisionError::Refused(_))), "{bad:?}: {refused:?}");
    }
    for name in ["a", "b"] {
        provisioner.remove(name).await.expect("it is removed");
    }
    assert_eq!(fleet(provisioner).await.nodes, [], "nothing is left");
}

fn request(name: &str, start: u32) -> NodeRequest {
    NodeRequest { name: name.into(), start, invitation: None }
}

async fn fleet(provisioner: &dyn NodeProvisioner) -> Fleet {
    provisioner.nodes().await.expect("nodes can be listed")
}

async fn running(provisioner: &dyn NodeProvisioner) -> Vec<(Str, u32)> {
    let nodes = fleet(provisioner).await.nodes;
    nodes.into_iter().filter(|node| node.ended.is_none()).map(|node| (node.name, node.start)).collect()
}

/// Waits until the agent of a node has ended and returns the reason.
async fn wait_for_exit(provisioner: &dyn NodeProvisioner, name: &str) -> Str {
    loop {
        let Fleet { turn, nodes } = fleet(provisioner).await;
        let node = nodes.into_iter().find(|node| node.name == name);
        let Some(ProvisionedNode { ended, .. }) = node else { panic!("{name} has ended, and was not removed") };
        match ended {
            Some(reason) => return reason,
            None => provisioner.changed(turn).await,
        }
    }
}

use std::collections::BTreeMap;
use std::sync::Arc;
use steersman::domain::Str;
use steersman::domain::ports::*;
use steersman::{Cluster, Provisioner};
use tokio::sync::watch;

/// Machines by node name, with the number of their last start.
struct Cloud {
    machines: watch::Sender<BTreeMap<Str, u32>>,
    turn: watch::Sender<u64>,
}

impl Cloud {
    fn start(&self, order: &NodeRequest) -> Result<(), ProvisionError> {
        let invitation = order.invitation.as_ref().ok_or_else(|| ProvisionError::Refused("no join token".into()))?;
        println!("create a machine that runs: steer agent --server {} --node-name {}", invitation.server, order.name);
        self.machines.send_modify(|machines| _ = machines.insert(order.name.clone(), order.start));
        self.turn.send_modify(|turn| *turn += 1);
        Ok(())
    }
}

#[async_trait::async_trait]
impl NodeProvisioner for Cloud {
    async fn nodes(&self) -> Result<Fleet, ProvisionError> {
        let turn = *self.turn.borrow();
        let node = |(name, start): (&Str, &u32)| ProvisionedNode { name: name.clone(), start: *start, ended: None };
        Ok(Fleet { turn, nodes: self.machines.borrow().iter().map(node).collect() })
    }
    async fn changed(&self, turn: u64) {
        let mut turns = self.turn.subscribe();
        let _changed = turns.wait_for(|now| *now != turn).await;
    }
    async fn provision(&self, order: &NodeRequest) -> Result<(), ProvisionError> {
        self.remove(&order.name).await?;
        self.start(order)
    }
    async fn restart(&self, order: &NodeRequest) -> Result<(), ProvisionError> {
        self.start(order)
    }
    async fn remove(&self, name: &str) -> Result<(), ProvisionError> {
        self.machines.send_modify(|machines| _ = machines.remove(name));
        Ok(())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let cloud = Arc::new(Cloud { machines: watch::Sender::new(BTreeMap::new()), turn: watch::Sender::new(0) });
    let cluster = Cluster::builder()
        .listen(([0, 0, 0, 0], 6443).into())
        .provisioned_nodes(3, Provisioner::Own(cloud))
        .start()
        .await?;
    cluster.stop().await;
    Ok(())
}

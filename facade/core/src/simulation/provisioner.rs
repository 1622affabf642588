//! The provisioner of a simulated cluster. Its nodes are the simulated machines, and the test
//! injects their faults.

use super::nodes::Nodes;
use std::sync::Arc;
use steersman_domain::names;
use steersman_domain::ports::{Fleet, NodeProvisioner, NodeRequest, ProvisionError};

/// Turns simulated machines into nodes.
pub(super) struct SimulatedProvisioner(pub(super) Arc<Nodes>);

#[async_trait::async_trait]
impl NodeProvisioner for SimulatedProvisioner {
    async fn nodes(&self) -> Result<Fleet, ProvisionError> {
        Ok(self.0.fleet())
    }

    async fn changed(&self, generation: u64) {
        let mut generations = self.0.subscribe();
        // The sender lives as long as the cluster.
        let _changed = generations.wait_for(|now| *now != generation).await;
    }

    async fn provision(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        names::subdomain(&request.name)
            .map_err(|reason| ProvisionError::Refused(format!("{:?}: {reason}", request.name)))?;
        self.0.provision(&request.name, request.start, true)
    }

    async fn restart(&self, request: &NodeRequest) -> Result<(), ProvisionError> {
        self.0.provision(&request.name, request.start, false)
    }

    async fn remove(&self, name: &str) -> Result<(), ProvisionError> {
        self.0.remove(name);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::simulation::{Order, SimulatedNode, Simulation, size};
    use steersman_domain::testing::provisioner;

    #[test]
    fn it_conforms() {
        let mut simulation = Simulation::builder().order(Order::Arrival).nodes(1, size(1, 1)).start().expect("starts");
        let tested = simulation.run(async |cluster| {
            for name in ["a", "b"] {
                cluster.offer_machine(SimulatedNode::new(name, size(1, 1)));
            }
            provisioner::conformance(&*cluster.provisioner(), async |node| cluster.kill_agent(node).expect("it runs"))
                .await;
        });
        tested.expect("it does not wait for ever");
    }
}

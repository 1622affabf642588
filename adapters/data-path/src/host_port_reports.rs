//! The condition `PortsBound` of a pod with a `hostPort`. The pod is ready also while another program has the port, so
//! nothing else would tell its user.

use super::Network;
use super::events::{COMPONENT, Warning};
use super::ports_bound::PortsBound;
use super::specs::host_ports;
use std::sync::Arc;
use steersman_application::client::{ApiError, Part, Selection, WriteOptions, only};
use steersman_domain::compose::has_released_ports;
use steersman_domain::meta::set_condition;
use steersman_domain::ports::Scope;
use steersman_domain::selector::{FieldRequirement, FieldSelector};
use steersman_domain::{Key, Kind, Object, Pod};
use steersman_network::proxy::ServiceKey;

/// Attempts to write the condition. The agent writes the status of a starting pod a few times in a row.
const MAX_ATTEMPTS: u32 = 8;

/// Returns the pod of a host port, whose key in the proxy has the form `/POD/ADDRESS/PORT/PROTOCOL`.
pub(crate) fn pod_of(port: &ServiceKey) -> Option<Key> {
    let (pod, _) = port.name.strip_prefix('/')?.split_once('/')?;
    Some(Key::new(Kind::Pod, &port.namespace, pod))
}

impl Network {
    /// Writes the condition of a pod, and an Event for a port that cannot be bound.
    pub(crate) async fn report_host_ports(&mut self, pod: &Key) {
        for _ in 0..MAX_ATTEMPTS {
            match self.write_host_ports(pod).await {
                Ok(()) => return,
                Err(error) => tracing::debug!(%error, %pod, "cannot record the state of a host port"),
            }
        }
    }

    async fn write_host_ports(&mut self, key: &Key) -> Result<(), ApiError> {
        let Some(pod) = self.local_pod(key).await?.filter(|pod| !has_released_ports(pod)) else { return Ok(()) };
        let Ok(address) = pod.status.pod_ip.parse() else { return Ok(()) };
        let specs = host_ports(&pod, address, true, self.cluster_cidr);
        let ports = Vec::from_iter(specs.map(|(spec, _)| self.proxy.ports(&spec.key)));
        let now = self.clock.now();
        let Some(bound) = PortsBound::of_pod(&ports, now.truncated()) else { return Ok(()) };
        let mut changed = Pod::clone(&pod);
        if !set_condition(&mut changed.status.conditions, bound.condition) {
            return Ok(());
        }
        let options = WriteOptions { field_manager: COMPONENT.into(), ..WriteOptions::default() };
        self.client.update(Object::Pod(Arc::new(changed)), Part::Status, &options).await?;
        if let Some((reason, message)) = bound.warning {
            let warning = Warning { kind: "Pod", about: &pod.metadata, action: "Bind", reason, message };
            let event = warning.create(self.entropy.random(), now);
            only(self.client.write(vec![event], &options).await)?;
        }
        Ok(())
    }

    /// Reads a pod by its node, which is the only way in which a node may list it.
    async fn local_pod(&mut self, key: &Key) -> Result<Option<Arc<Pod>>, ApiError> {
        for node in &self.local.0 {
            let fields = [("spec.nodeName", node), ("metadata.name", &key.name)]
                .map(|(path, value)| FieldRequirement { path: path.into(), value: value.clone(), equal: true });
            let scope = Scope::namespaced(Kind::Pod, &key.namespace);
            let selection = Selection { scope, fields: FieldSelector(fields.into()), ..Selection::default() };
            let page = self.client.list(&selection).await?;
            if let Some(pod) = page.items.iter().find_map(|stored| stored.typed::<Pod>()) {
                return Ok(Some(Arc::clone(pod)));
            }
        }
        Ok(None)
    }
}

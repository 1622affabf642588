//! The pods behind the stable address of a headless Service. A program such as nginx resolves a name once, and would
//! lose a pod that is replaced. The router translates all ports of the address, so the Service needs to list none.

use super::LocalNodeNames;
use std::net::Ipv4Addr;
use std::sync::Arc;
use steersman_domain::compose::STABLE_ADDRESS;
use steersman_domain::container_network::ClusterCidr;
use steersman_domain::{EndpointSlice, Service};

/// Returns whether a Service asks for a stable address.
pub(crate) fn is_wanted(service: &Service) -> bool {
    service.is_headless() && service.metadata.annotations.get(STABLE_ADDRESS).is_some_and(|value| value == "true")
}

/// The pods to which a stable address leads.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Targets {
    pub(crate) ready: Vec<Ipv4Addr>,
    /// The pods that get connections while none is ready: those that terminate and still serve, or else those that are
    /// published although they are not ready.
    pub(crate) fallback: Vec<Ipv4Addr>,
}

impl Targets {
    /// Returns `None` if one of the pods is no container that this host reaches by its address.
    pub(crate) fn of(slices: &[&Arc<EndpointSlice>], local: &LocalNodeNames, cluster: ClusterCidr) -> Option<Self> {
        let mut ready = Vec::new();
        let mut terminating = Vec::new();
        let mut unready = Vec::new();
        for endpoint in slices.iter().flat_map(|slice| &slice.endpoints) {
            let pod: Ipv4Addr = endpoint.addresses.first()?.parse().ok()?;
            if !cluster.contains(pod) || !local.reaches(endpoint.node_name.as_deref()?, pod) {
                return None;
            }
            let conditions = &endpoint.conditions;
            let is_published = conditions.ready.unwrap_or(true);
            match (conditions.serving.unwrap_or(is_published), conditions.terminating == Some(true)) {
                (true, false) => ready.push(pod),
                (true, true) => terminating.push(pod),
                (false, false) if is_published => unready.push(pod),
                (false, _) => {}
            }
        }
        Some(Targets { ready, fallback: if terminating.is_empty() { unready } else { terminating } })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn pod(host: u8) -> Ipv4Addr {
        Ipv4Addr::new(10, 216, 0, host)
    }

    fn endpoint(address: Ipv4Addr, node: &str, is_serving: bool, is_terminating: bool) -> Value {
        let conditions = json!({"ready": true, "serving": is_serving, "terminating": is_terminating});
        json!({"addresses": [address], "nodeName": node, "conditions": conditions})
    }

    fn targets(endpoints: &[&Value]) -> Option<Targets> {
        let slice: Arc<EndpointSlice> = serde_json::from_value(json!({"endpoints": endpoints})).unwrap();
        Targets::of(&[&slice], &LocalNodeNames(vec!["here".into()], None), ClusterCidr::default())
    }

    #[test]
    fn a_pod_that_is_not_ready_is_the_last_choice() {
        let ready = endpoint(pod(1), "here", true, false);
        let leaving = endpoint(pod(2), "here", true, true);
        let starting = endpoint(pod(3), "here", false, false);
        let all = Targets { ready: vec![pod(1)], fallback: vec![pod(2)] };
        assert_eq!(targets(&[&ready, &leaving, &starting]), Some(all));
        assert_eq!(targets(&[&starting]), Some(Targets { ready: Vec::new(), fallback: vec![pod(3)] }));
        assert_eq!(targets(&[]), Some(Targets { ready: Vec::new(), fallback: Vec::new() }));
    }

    #[test]
    fn pods_outside_of_the_router_get_no_stable_address() {
        assert_eq!(targets(&[&endpoint(pod(1), "unrouted", true, false)]), None);
        assert_eq!(targets(&[&endpoint(Ipv4Addr::new(127, 72, 0, 1), "here", true, false)]), None);
    }
}

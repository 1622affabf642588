//! The addresses that a load balancer has given to a Service.

use crate::entity::entity;
use crate::{Preserved, Service, Str};
use std::net::{IpAddr, Ipv4Addr};

entity! {
    /// A Service's `status.loadBalancer`.
    pub struct LoadBalancerStatus {
        ingress: Vec<LoadBalancerIngress> = "ingress",
    }

    /// An address or host name at which the load balancer accepts traffic.
    pub struct LoadBalancerIngress {
        hostname: Str = "hostname",
        ip: Str = "ip",
        /// `VIP` (the default) if packets reach the nodes with this address as their destination, or else `Proxy`.
        ip_mode: Str = "ipMode",
    }
}

impl Service {
    /// Returns the entries of `status.loadBalancer.ingress`.
    pub fn ingress_points(&self) -> &[LoadBalancerIngress] {
        self.status.load_balancer.get().map(|status| status.ingress.as_slice()).unwrap_or_default()
    }

    /// Returns the IPv4 addresses in `status.loadBalancer.ingress`.
    pub fn ingress_addresses(&self) -> Vec<Ipv4Addr> {
        self.ingress_points().iter().filter_map(|point| point.ip.parse().ok()).collect()
    }

    /// Replaces `status.loadBalancer`, or removes it if there are no addresses. `mode` is the `ipMode` of each entry.
    pub fn set_ingress_addresses(&mut self, addresses: &[IpAddr], mode: &str) {
        if addresses.is_empty() {
            self.status.load_balancer.clear();
            return;
        }
        let point = |ip: &IpAddr| LoadBalancerIngress {
            ip: ip.to_string().into(),
            ip_mode: mode.into(),
            ..LoadBalancerIngress::default()
        };
        let ingress = addresses.iter().map(point).collect();
        self.status.load_balancer = Preserved::new(LoadBalancerStatus { ingress, ..LoadBalancerStatus::default() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_written_with_their_mode_and_removed_with_the_last_one() {
        let mut service = Service::default();
        service.set_ingress_addresses(&["192.0.2.1", "2001:db8::1"].map(|ip| ip.parse::<IpAddr>().unwrap()), "Proxy");
        assert_eq!(
            serde_json::to_string(&service.status).unwrap(),
            r#"{"loadBalancer":{"ingress":[{"ip":"192.0.2.1","ipMode":"Proxy"},{"ip":"2001:db8::1","ipMode":"Proxy"}]}}"#
        );
        assert_eq!(service.ingress_addresses(), [Ipv4Addr::new(192, 0, 2, 1)]);
        service.set_ingress_addresses(&[], "Proxy");
        assert_eq!(service, Service::default());
    }

    #[test]
    fn the_status_of_another_load_balancer_is_read_and_kept() {
        let status = r#"{"loadBalancer":{"ingress":[{"ports":[{"port":80}],"ip":null,"hostname":"lb.example"}]}}"#;
        let service = Service { status: serde_json::from_str(status).unwrap(), ..Service::default() };
        assert_eq!(service.ingress_points()[0].hostname, "lb.example");
        assert!(service.ingress_addresses().is_empty());
        assert_eq!(serde_json::to_string(&service.status).unwrap(), status);
    }
}

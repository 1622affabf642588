//! The rules for Services that servers and hosts share: their addresses on the hosts, their size, and their DNS.

mod addresses;
mod announcement;
mod balancer_settings;
pub mod election;
mod size;

pub(crate) use addresses::{EXTERNAL_IPS_SERVED, PENDING, PORT_OF_GATEWAY, annotation_problem};
pub use addresses::{
    FURTHER_ADDRESSES, announced_addresses, balancer_addresses, further_addresses, intercepted_addresses,
    yields_to_gateway,
};
pub(crate) use announcement::waiting;
pub use announcement::{
    ANNOUNCED, Occupancy, Standing, announcement_report, is_announced_by, pool_address, pool_occupancy,
    serves_load_balancers,
};
pub use balancer_settings::balancer_settings_problem;
pub(crate) use balancer_settings::{BALANCER_SETTINGS, BalancerSettings};
pub use size::endpoint_limit;

/// The namespace and the name of the ConfigMap with own names and forwarders, which the DNS server of each host follows.
pub const DNS_SETTINGS: (&str, &str) = ("kube-system", "steersman-dns");

//! Nodes and pods in the order that makes a scheduling decision fast.

pub(crate) mod buckets;
pub(crate) mod candidate;
pub(crate) mod class;
pub(crate) mod demands;
pub(crate) mod drivers;
pub(crate) mod mix;
pub(crate) mod names;
pub(crate) mod node_info;
pub(crate) mod nodes;
pub(crate) mod order;
pub(crate) mod placed_pod;
pub(crate) mod ranking;
pub(crate) mod siblings;
pub(crate) mod topology;
pub(crate) mod victim;
pub(crate) mod volumes;

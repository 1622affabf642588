//! The workload with local volumes that leave their nodes, by moves, drains and promotions.

pub(crate) mod administrator;
pub(crate) mod bugs;
pub(crate) mod databases;
pub(crate) mod links;

//! What several checks need to know about an object, such as the addresses that a pod calls.
//!
//! This layer is below the checks, and never calls one.

pub(crate) mod addresses;
pub(crate) mod admitters;
pub(crate) mod blame;
pub(crate) mod calls;
pub(crate) mod configured;
pub(crate) mod ends;
pub(crate) mod environment;
pub(crate) mod intended;
pub(crate) mod listeners;
pub(crate) mod node_selection;
pub(crate) mod node_state;
pub(crate) mod observed;
pub(crate) mod peers;
pub(crate) mod ports;
pub(crate) mod selectors;
pub(crate) mod served;

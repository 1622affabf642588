//! Writes: validated, admitted and committed as transactions.

pub(crate) mod address;
pub(crate) mod atomic_write;
pub(crate) mod batch;
pub(crate) mod bind;
pub(crate) mod bootstrap;
pub(crate) mod create;
pub(crate) mod delete;
pub(crate) mod disruption;
pub(crate) mod evict;
pub(crate) mod field_tracker;
mod host_ports;
pub(crate) mod idempotency;
pub(crate) mod keys;
pub(crate) mod ledger;
pub(crate) mod limit_range;
pub(crate) mod namespace_quotas;
pub(crate) mod node_port;
pub(crate) mod open_ledger;
pub(crate) mod parts;
pub(crate) mod perform;
pub(crate) mod quota;
mod resize;
mod reviewed;
pub(crate) mod service;
pub(crate) mod update;

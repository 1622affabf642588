//! Request handlers, one file per endpoint, verb or subresource.
//! [`routing`](crate::routing) has their paths.

mod admit;
pub(crate) mod agents;
mod apply;
mod authority;
mod backups;
pub(crate) mod cluster_admin;
pub(crate) mod components;
pub(crate) mod connect;
pub(crate) mod dashboard;
pub(crate) mod delete;
pub(crate) mod diagnosis;
pub(crate) mod discovery;
pub(crate) mod exposition;
pub(crate) mod forward;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod join;
pub(crate) mod log;
pub(crate) mod members;
pub(crate) mod message;
pub(crate) mod metrics;
pub(crate) mod node_proxy;
mod openapi;
pub(crate) mod patch;
pub(crate) mod proxy;
pub(crate) mod read;
pub(crate) mod reported;
pub(crate) mod review;
pub(crate) mod subresource;
mod token;
mod trace;
mod traffic;
pub(crate) mod watch;
pub(crate) mod write;

//! The commands that work on an existing cluster, most of them through its API.

pub(crate) mod apply;
pub(crate) mod backup;
pub(crate) mod cluster;
pub(crate) mod delete;
pub(crate) mod describe;
pub(crate) mod events;
pub(crate) mod exec;
pub(crate) mod get;
pub(crate) mod image;
pub(crate) mod kubeconfig;
pub(crate) mod logs;
pub(crate) mod message;
pub(crate) mod node;
pub(crate) mod past;
pub(crate) mod port_forward;
pub(crate) mod rollout;
pub(crate) mod scale;
pub(crate) mod secrets;
pub(crate) mod state;
pub(crate) mod token;
pub(crate) mod top;
pub(crate) mod version;
pub(crate) mod why;

//! The commands that work on an existing cluster, through its API or its kubeconfig. A command never imports
//! another one: what they share lives outside this module.

pub mod access;
pub mod apply;
pub mod authority;
pub mod cluster;
pub mod compose;
pub mod convert;
pub mod dashboard;
pub mod delete;
pub mod deploy;
pub mod describe;
pub mod environment;
pub mod events;
pub mod exec;
pub mod get;
pub mod kubeconfig;
pub mod logs;
pub mod maintenance;
pub mod message;
pub mod node;
pub mod past;
pub mod port_forward;
pub mod queue;
pub mod releases;
pub mod rollout;
pub mod scale;
pub mod secrets;
pub mod shims;
pub mod token;
pub mod top;
pub mod version;
pub mod volume;
pub mod why;

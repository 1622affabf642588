//! The decisions of Steersman as pure functions: no I/O, no clock, no randomness of their own. The
//! crate `steersman-driver` runs them.
//!
//! | Module | Decides |
//! |---|---|
//! | [`scheduling`] | which node a pod gets |
//! | [`controllers`] | what is written so that objects become what their specs say |
//! | [`autoscaling`] | how many replicas a workload needs |
//! | [`disk_health`] | when the disk of a node has failed, and when it works again |
//! | [`gateway`] | which rule of an Ingress or a route serves a request |
//! | [`healing`] | what happens to failing pods and lost nodes |
//! | [`jobs`] | which objects represent a typed background job, and how the job ended |
//! | [`limits`] | which objects are too large to be admitted |
//! | [`network`] | which connections of pods are allowed |
//! | [`pod`] | what a node agent does next for one of its pods |
//! | [`pod_security`] | which pods a namespace admits |
//! | [`sandbox`] | which limits and kernel settings a pod has as a whole |
//! | [`eviction`] | when a node is short of resources, and which pod it ends |
//! | [`service_account`] | what a token claims |
//! | [`storage`] | which volume a claim gets |
//!
//! [`snapshot`] is the state of the cluster as decisions see it, [`client`] the interface of the
//! API.

#![warn(missing_docs)]

pub mod authority;
pub mod autoscaling;
pub mod backups;
pub mod builders;
pub mod claims;
pub mod client;
pub mod cluster_settings;
pub mod controllers;
pub mod csi;
pub mod disk_health;
pub mod eviction;
pub mod fencing;
pub mod gateway;
pub mod grants;
mod hash;
pub mod healing;
pub mod hiding;
#[allow(missing_docs, reason = "the variants of its requests describe their fields")]
pub mod image_sharing;
pub mod jobs;
pub mod limits;
mod lookup;
pub mod network;
mod node_lease;
pub mod node_registration;
pub mod pod;
pub mod pod_certificates;
pub mod pod_security;
pub mod releases;
pub mod rollout;
pub mod sandbox;
pub mod scheduling;
pub mod service_account;
pub mod service_account_secrets;
pub mod snapshot;
pub mod storage;
pub mod traffic;
pub mod trends;
pub mod volume_jobs;
pub mod wall_clock;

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

#[doc(hidden)]
pub mod authority;
pub mod autoscaling;
#[doc(hidden)]
pub mod backups;
#[doc(hidden)]
pub mod claims;
pub mod client;
#[doc(hidden)]
pub mod cluster_settings;
pub mod controllers;
#[doc(hidden)]
pub mod csi;
#[doc(hidden)]
pub mod disk_health;
#[doc(hidden)]
pub mod eviction;
#[doc(hidden)]
pub mod fencing;
#[doc(hidden)]
pub mod gateway;
#[doc(hidden)]
pub mod grants;
mod hash;
pub mod healing;
#[doc(hidden)]
pub mod hiding;
#[doc(hidden)]
pub mod image_sharing;
#[doc(hidden)]
pub mod jobs;
#[doc(hidden)]
pub mod limits;
mod lookup;
#[doc(hidden)]
pub mod network;
mod node_lease;
#[doc(hidden)]
pub mod node_registration;
#[doc(hidden)]
pub mod pod;
#[doc(hidden)]
pub mod pod_certificates;
pub mod pod_security;
#[doc(hidden)]
pub mod releases;
#[doc(hidden)]
pub mod rollout;
#[doc(hidden)]
pub mod sandbox;
pub mod scheduling;
pub mod service_account;
pub mod service_account_secrets;
pub mod snapshot;
pub mod storage;
#[doc(hidden)]
pub mod traffic;
#[doc(hidden)]
pub mod trends;
#[doc(hidden)]
pub mod volume_jobs;
#[doc(hidden)]
pub mod wall_clock;

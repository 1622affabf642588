//! The core of Steersman: a [`Cluster`] that runs background [`jobs`], functions and simulated pods inside your program.
//!
//! # The six ports
//!
//! | Port | Service | Adapters | Mock |
//! |---|---|---|---|
//! | [`PodRepository`](domain::ports::PodRepository) | All four [`services`] | In-memory and PostgreSQL [`repositories`] | `MockPodRepository` |
//! | [`Scheduler`](domain::ports::Scheduler) | [`PodScheduler`](services::PodScheduler) | [`DefaultScheduler`](application::scheduling::DefaultScheduler), or yours through [`Scheduling::placed_by`] | `MockScheduler` |
//! | [`AutoScaler`](domain::ports::AutoScaler) | [`AutoScaler`](services::AutoScaler) | [`HorizontalAutoScaler`](application::autoscaling::HorizontalAutoScaler), or yours through [`Autoscaling::scaler`] | `MockAutoScaler` |
//! | [`SelfHealer`](domain::ports::SelfHealer) | [`SelfHealer`](services::SelfHealer) | [`DefaultHealer`](application::healing::DefaultHealer), or yours through [`Healing::healer`] | `MockSelfHealer` |
//! | [`HealthMonitor`](domain::ports::HealthMonitor) | [`HealthMonitor`](services::HealthMonitor) | Each runtime's probes, or yours through [`ClusterBuilder::health_monitor`] | `MockHealthMonitor` |
//! | [`Consensus`](domain::ports::Consensus) | Leader election, in [`Cluster::consensus`] | Single server, Raft or PostgreSQL, depending on the [`Storage`], or yours through [`ClusterBuilder::consensus`] | `MockConsensus` |
//!
//! The mocks are in [`domain::ports`], and require the `testing` feature.
//!
//! # Where to start
//!
//! | To | Use |
//! |---|---|
//! | Start a cluster | [`Cluster`], [`ClusterBuilder`], [`Settings`], [`Storage`] |
//! | Run background [`jobs`] | [`JobType`](jobs::JobType), [`JobQueue`](jobs::JobQueue), [`JobHandle`](jobs::JobHandle), [`JobError`](jobs::JobError) |
//! | Run long-lived workers | [`WorkerType`](jobs::WorkerType), [`Workers`](jobs::Workers) |
//! | Run [`functions`] from manifests, and send them messages | [`Registry`](functions::Registry), [`Context`](functions::Context) |
//! | Read, write and watch objects | [`Handle`] (a [`Cluster`] dereferences to it), [`Query`], [`Watch`], [`ApiError`], and the entities in [`domain`] |
//! | Test in virtual time, with fault injection | [`Simulation`](simulation::Simulation), [`SimulatedCluster`](simulation::SimulatedCluster) |
//! | Run programs written for `KubernetesOrchestrator` | [`compat`] |
//!
//! # Features
//!
//! The `steersman` crate builds on this one and adds the HTTP API, data directories, containers, processes and their
//! networking. If you import this crate as `steersman`, like the examples do, you can switch to the full crate later by
//! changing just this line:
//!
//! ```toml
//! steersman = { package = "steersman-core", path = "../steersman/facade/core" }
//! ```
//!
//! | Feature | Effect |
//! |---|---|
//! | `testing` | Adds mocks to [`domain::ports`] and conformance suites in `domain::testing` |
//! | `raft` | Runs several Raft servers in virtual time. Implies `testing` |
//! | `postgres` | Stores repositories, or all objects, in a PostgreSQL database |
//! | `redis` | Uses Redis for leader election among servers that share a PostgreSQL database |
//!
//! The remaining features exist for the `steersman` crate to use.

#![warn(missing_docs)]
#![cfg_attr(not(feature = "server"), allow(dead_code, reason = "the settings and steps that only a server uses"))]

pub mod application;
#[cfg(feature = "server")]
mod backups;
#[cfg(feature = "server")]
mod certificates;
mod cluster;
pub mod compat;
mod core;
#[cfg(feature = "server")]
mod data_dir;
pub mod domain;
mod error;
pub mod functions;
mod handle;
mod history;
mod host_repositories;
#[cfg(feature = "server")]
pub mod http;
pub mod jobs;
mod mocks;
mod nodes;
mod options;
#[cfg(feature = "replication")]
mod replication;
pub mod repositories;
#[cfg(feature = "server")]
mod server_exports;
#[cfg(feature = "server")]
mod servers;
pub mod services;
mod settings;
pub mod simulation;

pub use crate::nodes::provisioner::Provisioner;
pub use crate::options::autoscaling::Autoscaling;
pub use crate::options::healing::Healing;
pub use crate::options::metrics::Metrics;
pub use crate::options::scheduling::Scheduling;
#[cfg(any(feature = "raft", feature = "replication"))]
pub use cluster::ServersBuilder;
pub use cluster::{Cluster, ClusterBuilder, InvalidStorage, Storage};
pub use error::StartError;
pub use handle::{ApplyError, Handle, Query, Timeout, WaitError, Watch, WatchEvent};
#[cfg(feature = "server")]
pub use server_exports::*;
pub use settings::{Settings, SettingsError};
#[doc(inline)]
pub use steersman_application::client::ApiError;
pub use steersman_application::controllers::cluster::housekeeping::Retention;
pub use steersman_application::eviction::{EvictionSettings, EvictionThreshold, InvalidThreshold};
pub use steersman_application::healing::RecoveryRules;
#[doc(inline)]
pub use steersman_application::pod_security::PodSecurity;
pub use steersman_application::scheduling::Rebalancing;
pub use steersman_application::snapshot::Snapshot;
pub use steersman_diagnosis::{Diagnosis, Finding, ObjectRef, Severity};
pub use steersman_domain::container_network::{ClusterCidr, InvalidClusterCidr};
pub use steersman_domain::{InvalidKubernetesVersion, KubernetesVersion};
pub use steersman_kubernetes::YamlError;
pub use steersman_store::{KeyError, KeyRing, SavedObject, StateFile, StateFileError};
pub use steersman_system::{OsEntropy, SystemClock, TokioSpawner};

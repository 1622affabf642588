//! Fixtures for the system tests of Steersman.
//!
//! - [`dependencies`], [`cycles`], [`links`], [`messages`], [`methods`], [`style`] and [`tree`]: the rules for
//!   crates, documents and files as functions over data
//! - [`steer`]: starts the real binary with a new data directory
//! - [`kubectl`]: drives it like users do
//! - [`control_plane`]: starts a real kube-apiserver
//! - [`exchanges`]: requests with the recorded responses of Kubernetes
//! - [`support_page`]: the tables that tests generate
//! - [`load`]: sends requests and counts lost ones
//! - [`shape`]: the workloads of Kubernetes' load test
//! - [`process`]: finds and signals processes
//! - [`search`]: finds texts on disk
//! - [`prometheus`]: reads the metrics of a cluster
//! - [`postgres`]: provides databases
//! - [`s3`]: provides a bucket
//! - [`disk`]: simulates power failures
//! - [`agent`] and [`netns`]: add nodes and hosts
//! - [`wait`]: the only place that waits
//!
//! Fixtures panic with the observed state when a precondition fails, since tests could not handle
//! an error.

pub mod agent;
pub mod control_plane;
pub mod cycles;
pub mod dependencies;
pub mod disk;
pub mod exchanges;
pub mod firewalls;
pub mod kubectl;
pub mod links;
pub mod load;
pub mod manifests;
pub mod messages;
pub mod methods;
pub mod netns;
pub mod postgres;
pub mod process;
pub mod prometheus;
pub mod s3;
pub mod search;
pub mod shape;
pub mod steer;
pub mod style;
pub mod support_page;
pub mod tree;
pub mod unpacked;
pub mod variations;
pub mod wait;

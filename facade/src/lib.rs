//! # Steersman
//!
//! A Kubernetes-compatible orchestrator as a library: an API for `kubectl`, controllers, a
//! scheduler, nodes that run containers, processes and functions as pods, and Services in front of them.
//!
//! Clusters are independent, so one process can run several, and each stops when it is
//! stopped or dropped. This program runs an async function as three pods behind a Service:
//!
//! ```
//! use std::time::Duration;
//! use steersman::domain::Deployment;
//! use steersman::{Cluster, functions::Context};
//!
//! const MANIFEST: &str = r#"
//! apiVersion: apps/v1
//! kind: Deployment
//! metadata: {name: echo}
//! spec:
//!   replicas: 3
//!   selector: {matchLabels: {app: echo}}
//!   template:
//!     metadata: {labels: {app: echo}}
//!     spec: {containers: [{name: main, image: workers/echo, args: ['"ECHO"']}]}
//! ---
//! apiVersion: v1
//! kind: Service
//! metadata: {name: echo}
//! spec: {selector: {app: echo}, ports: [{port: 80}]}
//! "#;
//!
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
//!     let cluster = Cluster::builder().start().await?;
//!     cluster.functions().register("workers/echo", async |mut ctx: Context, prefix: String| {
//!         let echo = |text: String| {
//!             let response = format!("{prefix}: {text}");
//!             async move { Ok::<String, String>(response) }
//!         };
//!         ctx.answer_each(echo).await;
//!     })?;
//!     cluster.apply(MANIFEST).await?;
//!     let ready = |echo: Option<&Deployment>| echo.is_some_and(|echo| echo.status.ready_replicas == 3);
//!     cluster.wait_for(("default", "echo"), Duration::from_secs(10), ready).await?;
//!
//!     let echo = cluster.reach("service/echo", "default")?;
//!     echo.ready(Duration::from_secs(10)).await?;
//!     let response: String = echo.ask("hello").await?;
//!     assert_eq!(response, "ECHO: hello");
//!     cluster.stop().await;
//!     Ok(())
//! }
//! ```
//!
//! # Where to start
//!
//! | For | See |
//! |---|---|
//! | starting a cluster | [`Cluster`], [`ClusterBuilder`], [`Settings`], [`Storage`] |
//! | objects, watches, messages | [`Handle`], to which a [`Cluster`] dereferences, [`Query`], [`Watch`] |
//! | its behaviour | [`Scheduling`], [`Autoscaling`], [`Healing`], [`Metrics`], [`Backups`], [`Provisioner`] |
//! | async functions as pods | [`functions`]: `Context`, `Registry` |
//! | virtual time and injected faults | [`simulation`]: `Simulation`, `SimulatedCluster`, `RaftSimulation` |
//! | several servers in one process | `Servers`, with the feature `raft` |
//! | scheduling, autoscaling and healing without a cluster | [`services`]: `PodScheduler`, `AutoScaler`, `HealthMonitor`, `SelfHealer`, on [`repositories`] |
//! | your own adapters | the [six ports](guides::ports), and [others](guides::write_an_adapter) in [`domain::ports`] |
//! | programs written for `KubernetesOrchestrator` | [`compat`] |
//!
//! Each of these pages has an example, and the [`guides`] have complete programs.
//!
//! # Process pods
//!
//! With a data directory, nodes run operating-system processes. A program that uses them must call
//! [`init`] first in its `main`.
//!
//! # Features
//!
//! | Feature | Effect |
//! |---|---|
//! | none | A cluster in memory, or in a data directory with a journal |
//! | `sqlite` | Objects in an SQLite file, the default with a data directory |
//! | `postgres` | Objects in a PostgreSQL database |
//! | `raft` | Several servers that replicate their objects |
//! | `redis` | Servers that share a PostgreSQL database elect their leader through Redis |
//! | `testing` | Mocks in [`domain::ports`], and conformance suites in `domain::testing` |
//! | `kube` | `Cluster::kube_client`, a [kube-rs](https://docs.rs/kube) client of the cluster |
//! | `cli` (default) | The binary `steer`, with `sqlite`, `postgres` and `raft` |
//!
//! Programs that embed a cluster set `default-features = false`. Those that need neither containers nor the HTTP API can
//! take the crate [`steersman-core`](guides::small_library), which is the same code with half the dependencies.

#![warn(missing_docs)]

// The core lists its names one by one.
pub use steersman_core::*;

/// Guides to embedding a cluster and to testing against one.
///
/// # In the repository
///
/// The guides to running `steer` are in `docs/guides`, and the programs in `docs/examples`.
// Of two definitions of a link the first counts, so these replace the paths in the guides.
#[cfg(all(doc, not(doctest)))]
pub mod guides {
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/embed.md")]
    pub mod embed {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/small-library.md")]
    pub mod small_library {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/host-service.md")]
    pub mod host_service {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/kubernetes-orchestrator.md")]
    pub mod kubernetes_orchestrator {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/health-and-scaling.md")]
    pub mod health_and_scaling {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/ports.md")]
    pub mod ports {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/choose-adapters.md")]
    pub mod settings {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/test-with-mocks.md")]
    pub mod test_with_mocks {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/test-with-raft.md")]
    pub mod test_with_raft {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/metrics.md")]
    pub mod metrics {}
    #[cfg(feature = "raft")]
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/several-servers.md")]
    pub mod several_servers {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/test-your-operator.md")]
    pub mod test_your_operator {}
    #[doc = include_str!("guide_links.md")]
    #[doc = include_str!("../guides/write-an-adapter.md")]
    pub mod write_an_adapter {}
}

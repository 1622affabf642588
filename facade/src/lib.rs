//! # Steersman
//!
//! A Kubernetes-compatible orchestrator that you can embed as a library. It includes an API for `kubectl`, controllers,
//! a scheduler, nodes that run containers, processes and functions as pods, and Services that route traffic to those
//! pods.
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
//! | Run several servers in one process | `Servers` (requires the `raft` feature) |
//!
//! See the [`guides`] for complete programs, including [custom ports](guides::ports) and
//! [other adapters](guides::write_an_adapter).
//!
//! # Example
//!
//! Clusters are independent of each other, so you can run several in one process. A cluster runs until you stop or drop
//! it. This example runs an async function as three pods behind a Service:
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
//! # Process pods
//!
//! If the cluster has a data directory, its nodes can run OS processes as pods. To use process pods, call [`init`] at
//! the very start of `main`.
//!
//! # Features
//!
//! | Feature | Effect |
//! |---|---|
//! | none | Runs a cluster in memory, or with a journal in a data directory |
//! | `sqlite` | Stores objects in an SQLite file, which becomes the default with a data directory |
//! | `postgres` | Stores objects in a PostgreSQL database |
//! | `raft` | Replicates objects across several servers |
//! | `redis` | Uses Redis for leader election among servers that share a PostgreSQL database |
//! | `testing` | Adds mocks to [`domain::ports`] and conformance suites in `domain::testing` |
//! | `kube` | Adds `Cluster::kube_client`, which returns a [kube-rs](https://docs.rs/kube) client for the cluster |
//! | `dashboard` | Adds `Dashboard`, a `tower` service with the dashboard's pages |
//! | `cli` (default) | Builds the `steer` binary, and enables `dashboard`, `sqlite`, `postgres` and `raft` |
//!
//! When you embed a cluster, set `default-features = false`. If you don't need containers or the HTTP API, you can use
//! the [`steersman-core`](guides::small_library) crate instead. It is the same code with half the dependencies.

#![warn(missing_docs)]

// The core lists its names one by one.
pub use steersman_core::*;
#[cfg(feature = "dashboard")]
pub use steersman_dashboard::Dashboard;

/// Guides to embedding a cluster and to testing against one.
///
/// # In the repository
///
/// See `docs/guides` for guides to running `steer`, and `docs/examples` for the example programs.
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
    #[doc = include_str!("../guides/jobs.md")]
    pub mod jobs {}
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

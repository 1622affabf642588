//! Application services backed by a [`PodRepository`](crate::domain::ports::PodRepository) and a
//! [`NodeRepository`](crate::domain::ports::NodeRepository). Use them if you need a cluster's decision-making without
//! its API or nodes.
//!
//! ```
//! use std::sync::Arc;
//! use steersman::compat::{AutoScalingConfig, Node, NodeState, Pod};
//! use steersman::domain::ports::NodeRepository as _;
//! use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
//! use steersman::services::{AutoScaler, PodScheduler};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let pods = Arc::new(InMemoryPodRepository::new());
//! let nodes = Arc::new(InMemoryNodeRepository::new());
//! nodes.save(Node { node_id: "node-1".into(), state: NodeState::Ready, ..Node::default() }.into()).await?;
//!
//! let scheduler = PodScheduler::new(pods.clone(), nodes.clone());
//! let pod = scheduler.schedule_pod(Pod { pod_id: "pod-123".into(), name: "my-app".into(), ..Pod::default() }).await?;
//! assert_eq!(pod.spec.node_name, "node-1");
//!
//! let auto_scaler = AutoScaler::new(pods, nodes);
//! auto_scaler.configure_autoscaling(AutoScalingConfig { deployment_name: "my-app".into(), ..Default::default() });
//! assert_eq!(auto_scaler.check_autoscaling().await?[0].to, 2, "the default minimum");
//! # Ok(())
//! # }
//! ```

use crate::SystemClock;
pub use steersman_driver::services::{DEPLOYMENT, Finding, Scaling, ScheduleError};

/// Places pods on nodes.
///
/// ```
/// use steersman::compat::{Node, NodeState, Pod};
/// use steersman::{domain::ports::NodeRepository as _, services::PodScheduler};
///
/// # use std::sync::Arc;
/// # use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let pods = Arc::new(InMemoryPodRepository::new());
/// let nodes = Arc::new(InMemoryNodeRepository::new());
/// nodes.save(Node { node_id: "a".into(), state: NodeState::Ready, ..Node::default() }.into()).await?;
/// let pod = Pod { pod_id: "web-1".into(), name: "web".into(), ..Pod::default() };
/// assert_eq!(PodScheduler::new(pods, nodes).schedule_pod(pod).await?.spec.node_name, "a");
/// # Ok(())
/// # }
/// ```
///
pub use steersman_driver::services::PodScheduler;

/// Finds failed pods and lost nodes.
///
/// ```
/// use steersman::compat::{Node, NodeState};
/// use steersman::domain::ports::NodeRepository as _;
/// use steersman::services::{Finding, HealthMonitor};
///
/// # use std::sync::Arc;
/// # use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let pods = Arc::new(InMemoryPodRepository::new());
/// let nodes = Arc::new(InMemoryNodeRepository::new());
/// nodes.save(Node { node_id: "a".into(), state: NodeState::NotReady, ..Node::default() }.into()).await?;
/// assert_eq!(HealthMonitor::new(pods, nodes).check_health().await?, [Finding::Node("a".into())]);
/// # Ok(())
/// # }
/// ```
///
pub use steersman_driver::services::HealthMonitor;

/// Scales deployments by adding and removing pods.
///
/// ```
/// use steersman::compat::{AutoScalingConfig, Node, NodeState, Pod};
/// use steersman::domain::ports::NodeRepository as _;
/// use steersman::services::{AutoScaler, PodScheduler};
///
/// # use std::sync::Arc;
/// # use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let pods = Arc::new(InMemoryPodRepository::new());
/// let nodes = Arc::new(InMemoryNodeRepository::new());
/// nodes.save(Node { node_id: "a".into(), state: NodeState::Ready, ..Node::default() }.into()).await?;
/// let pod = Pod { pod_id: "web-1".into(), name: "web".into(), ..Pod::default() };
/// PodScheduler::new(pods.clone(), nodes.clone()).schedule_pod(pod).await?;
///
/// let scaler = AutoScaler::new(pods, nodes);
/// scaler.configure_autoscaling(AutoScalingConfig { deployment_name: "web".into(), min_replicas: 3, ..Default::default() });
/// assert_eq!(scaler.check_autoscaling().await?[0].to, 3);
/// # Ok(())
/// # }
/// ```
pub type AutoScaler = steersman_driver::services::AutoScaler<SystemClock>;

/// Restarts and moves pods.
///
/// ```
/// use steersman::compat::{Node, NodeState, Pod};
/// use steersman::domain::ports::{NodeRepository as _, PodRepository as _};
/// use steersman::services::{Finding, SelfHealer};
///
/// # use std::sync::Arc;
/// # use steersman::repositories::{InMemoryNodeRepository, InMemoryPodRepository};
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
/// let pods = Arc::new(InMemoryPodRepository::new());
/// let nodes = Arc::new(InMemoryNodeRepository::new());
/// nodes.save(Node { node_id: "a".into(), state: NodeState::NotReady, ..Node::default() }.into()).await?;
/// nodes.save(Node { node_id: "b".into(), state: NodeState::Ready, ..Node::default() }.into()).await?;
/// let mut pod = steersman::domain::Pod::from(Pod { pod_id: "web-1".into(), ..Pod::default() });
/// pod.spec.node_name = "a".into();
/// pods.save(pod).await?;
///
/// SelfHealer::new(pods.clone(), nodes).heal(&Finding::Node("a".into())).await?;
/// assert_eq!(pods.list(None).await?[0].spec.node_name, "b");
/// # Ok(())
/// # }
/// ```
pub type SelfHealer = steersman_driver::services::SelfHealer<SystemClock>;

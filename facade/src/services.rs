//! Application services on a [`PodRepository`](crate::domain::ports::PodRepository) and a
//! [`NodeRepository`](crate::domain::ports::NodeRepository), for programs that need the decisions of a
//! cluster without its API and its nodes.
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
pub use steersman_driver::services::{DEPLOYMENT, Finding, HealthMonitor, PodScheduler, Scaling, ScheduleError};

/// Adds and removes the pods of deployments.
pub type AutoScaler = steersman_driver::services::AutoScaler<SystemClock>;
/// Restarts and moves pods.
pub type SelfHealer = steersman_driver::services::SelfHealer<SystemClock>;

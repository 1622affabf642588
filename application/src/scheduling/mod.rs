//! Scheduling: selects a node for each pending pod, as a pure function of nodes, placed pods and
//! pending pods.
//!
//! Filters decide which nodes are feasible and give the reason for the others. Scores rank the
//! feasible nodes. A profile selects filters and scores. Results are shared by equal pods, and
//! nodes are kept in order of preference, so that a decision evaluates only a few. Binding and
//! waiting are the driver's part. Source of the filters' semantics and messages: kube-scheduler's
//! plug-ins of the same names.
//!
//! To add a filter, see [`filters`]; to add a score, see [`scores`].
//!
//! From the bottom up: `demand` says what a pod needs, `index` what the nodes have, [`Filter`] and
//! [`Score`] are the interfaces of the plug-ins, a [`Profile`] is a choice of them, `cycle` runs
//! them for one pod, `attempt` decides on the pod, with preemption, `gang` on several together, and
//! [`schedule`] on a batch.

mod attempt;
mod budget;
mod context;
mod cycle;
mod demand;
mod eligible;
pub mod filters;
mod free_resources;
mod gang;
mod gpus;
mod index;
mod packing;
mod plugin;
mod port;
mod profile;
mod rebalance;
#[cfg(test)]
mod reference;
mod runtime_classes;
mod schedule;
pub mod scores;
mod summary;
mod terms;
#[cfg(test)]
mod tests;
mod weight;

pub use budget::Budget;
pub use context::SchedulingContext;
pub use demand::{Demand, Load};
pub use gpus::{GPU, GPU_MILLI};
pub use index::node_info::{AllocatedResources, NodeInfo};
pub use index::nodes::Nodes;
pub use index::ranking::Preference;
pub use index::topology::Eligible;
pub use index::volumes::VolumeWrites;
pub use plugin::{Basis, CycleInput, Filter, PreparedFilter, PreparedScore, Reason, Score};
pub use port::{DefaultScheduler, place_with};
pub use profile::{Profile, ProfileError, default_profiles};
pub use rebalance::{Move, Plan, Rebalancing, rebalance};
pub use runtime_classes::RuntimeClasses;
pub use schedule::schedule;
pub use steersman_domain::ports::Scheduler;
pub use terms::{PodSelector, Query, Spread, Term, Terms};
pub use weight::Weight;

//! Application services on the two repositories, for programs that run their pods themselves. Each
//! reads the objects, calls the same decision as a cluster does, and saves the result. None has a
//! loop of its own.

mod autoscaler;
mod healer;
mod monitor;
mod scheduler;
#[cfg(test)]
mod tests;
mod turn;

pub use autoscaler::{AutoScaler, DEPLOYMENT, Scaling};
pub use healer::SelfHealer;
pub use monitor::{Finding, HealthMonitor};
pub use scheduler::{PodScheduler, REPLICAS, ScheduleError};
use steersman_domain::Node;
use steersman_domain::meta::condition;

/// Returns whether a node reports anything but `Ready`. One that reports nothing counts as ready.
fn is_lost(node: &Node) -> bool {
    condition(&node.status.conditions, "Ready").is_some_and(|ready| !ready.is_true())
}

/// Implements `Debug` for a service, whose ports have nothing to display.
macro_rules! opaque {
    ($name:ident $(<$clock:ident>)?) => {
        impl$(<$clock>)? std::fmt::Debug for $name$(<$clock>)? {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
}
opaque!(PodScheduler);
opaque!(HealthMonitor);
opaque!(AutoScaler<C>);
opaque!(SelfHealer<C>);

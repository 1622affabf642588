//! Virtual time for simulations: a clock that advances only when no task is ready, the executor
//! that drives it, and seeded random numbers. Together they make every run through the ports a
//! function of its seed. The components and faults of a simulated cluster are defined elsewhere.

mod clock;
mod executor;
mod rng;
mod tasks;

pub use clock::VirtualClock;
pub(crate) use executor::is_running;
pub use executor::{Executor, Order, Stalled};
pub use rng::SeededRng;
pub use tasks::TaskSpawner;

#[cfg(test)]
mod tests;

//! The definition of a worker type.

use super::check_name;
use std::fmt;
use std::marker::PhantomData;

/// A kind of long-lived worker, such as a queue consumer. `P` is the type of its parameters.
///
/// Define it as a constant, and use the same constant to register the function and to start the workers.
pub struct WorkerType<P = ()> {
    name: &'static str,
    parameters: PhantomData<fn(P)>,
}

impl<P> Clone for WorkerType<P> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<P> Copy for WorkerType<P> {}

impl<P> fmt::Debug for WorkerType<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("WorkerType").field(&self.name).finish()
    }
}

impl<P> WorkerType<P> {
    /// Defines a worker type.
    ///
    /// # Panics
    /// Panics if the name is invalid. The rules are the same as for [`JobType::new`](crate::JobType::new).
    pub const fn new(name: &'static str) -> Self {
        check_name(name);
        WorkerType { name, parameters: PhantomData }
    }

    /// Returns the name, which is also the name of the workers' Deployment.
    pub const fn name(&self) -> &'static str {
        self.name
    }
}

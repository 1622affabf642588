//! The health of containers: probes, the checks of images, declared ports, and lifecycle hooks.

mod action;
mod hooks;
mod image_check;
mod ports;
mod probes;

use super::core::Core;
pub(crate) use action::probe_action;
pub(crate) use hooks::{HookTarget, run_hook};
pub(crate) use ports::wait_for_ports;
pub(crate) use probes::{ProbeTask, run_probes};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::ports::{HealthMonitor, Runtime};

/// The monitors that run the probes, by the handler of their runtime.
pub(crate) struct Monitors(BTreeMap<&'static str, Arc<dyn HealthMonitor>>);

impl Monitors {
    /// `wrap` returns the monitor that replaces the built-in one of a runtime.
    pub(crate) fn new(core: &Core, wrap: &dyn Fn(Arc<dyn HealthMonitor>) -> Arc<dyn HealthMonitor>) -> Self {
        Monitors(core.runtimes.iter().map(|(handler, runtime)| (*handler, wrap(runtime.clone()))).collect())
    }

    pub(crate) fn of(&self, runtime: &dyn Runtime) -> Option<Arc<dyn HealthMonitor>> {
        self.0.get(runtime.handler()).cloned()
    }
}

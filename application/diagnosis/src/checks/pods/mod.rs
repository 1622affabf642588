//! Pods on their nodes: images, exits, probes, logs and resource usage.

pub(super) mod alterations;
mod certificates;
pub(super) mod consequences;
mod containers;
mod exits;
mod images;
pub(super) mod lifecycle;
mod lingering;
mod logs;
mod probe_kills;
mod probes;
pub(super) mod ready;
mod restarts;
mod usage;

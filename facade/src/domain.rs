//! Objects and ports. The types in [`kinds`] are also available directly, as `domain::Pod`.

// Everything else of the crate stays reachable for programs written for earlier versions.
#[doc(hidden)]
pub use steersman_domain::*;
pub use steersman_domain::{
    Condition, Extra, Key, Kind, LabelSelector, Map, MetricReport, MicroTime, Object, ObjectMeta, OwnerReference,
    Quantity, Resource, Revision, Stored, Str, Time, Uid, healing, kinds, meter, ports, repository, selector, usage,
};

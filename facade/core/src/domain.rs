//! The entities, such as [`Pod`], [`Node`], [`Deployment`] and [`Job`], and the [`ports`].
//! Every type in [`kinds`] is also available directly, as in `domain::Pod`.

pub mod kinds;

#[doc(hidden)]
pub use kinds::*;
#[doc(inline)]
pub use steersman_domain::ledger::Resources;
pub use steersman_domain::{
    Condition, Extra, Key, Kind, LabelSelector, Map, MetricReport, MicroTime, Object, ObjectMeta, OwnerReference,
    Quantity, Resource, Revision, Stored, Str, Time, Uid, healing, meter, ports, repository, selector, usage,
};

// These names stay reachable for programs written for earlier versions.
#[doc(hidden)]
pub use steersman_domain::{
    Backoff, DEFAULT_REGISTRY, DEFAULT_TAG, DockerConfig, ImageReference, InvalidImageName, KindInfo, KindNames,
    LabelSelectorRequirement, MAX_SERIES, REPORT_LIFETIME, ReportError, ReportedMetrics, ReportedValue, Series, Shared,
    amounts, canonical_registry, container_network, cron, dynamic, fencing, indexes, is_digest, ledger, limits, map,
    meta, names, network_policy, object, quantity, quota, recovery, reported, sharing, spans, time, validate,
};

// Programs written for 0.1.0 and 0.1.1 enable the feature `testing` of `steersman-domain` directly, and use its module
// as `domain::testing`. This crate cannot see that feature, and only a glob imports a name that may be absent.
#[allow(unused_imports, unreachable_pub, reason = "the module is empty without that feature")]
#[doc(hidden)]
pub use steersman_domain::optional::*;

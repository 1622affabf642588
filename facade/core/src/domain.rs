//! The entities, such as [`Pod`], [`Node`], [`Deployment`] and [`Job`], and the [`ports`].

mod kinds;

pub use kinds::*;
pub use steersman_domain::amounts::Amounts;
pub use steersman_domain::container_network::HostLoopback;
pub use steersman_domain::cron::CronError;
pub use steersman_domain::dynamic::{Dynamic, DynamicKind};
pub use steersman_domain::ledger::{Resources, Shortage};
pub use steersman_domain::object::DecodeError;
pub use steersman_domain::quantity::{Amount, InvalidQuantity};
pub use steersman_domain::quota::{ExceededQuota, ExceededResource};
#[cfg(feature = "testing")]
pub use steersman_domain::testing;
pub use steersman_domain::time::InvalidTime;
pub use steersman_domain::validate::{FieldError, FieldErrorKind};
pub use steersman_domain::{
    Condition, Extra, ImageReference, InvalidImageName, Key, Kind, KindId, KindNames, LabelSelector,
    LabelSelectorRequirement, Map, MetricReport, MicroTime, Object, ObjectMeta, OwnerReference, Preserved, Quantity,
    ReportError, ReportedMetrics, ReportedValue, Resource, Revision, Series, Shared, Stored, StoredKey, Str, Time, Uid,
    ports, repository, selector,
};

/// The rules and records of self-healing.
pub mod healing {
    pub use steersman_domain::healing::{Departure, HealingEvent, HealingKind, HealingRule};
}

/// The settings that restrict a container, which a [`Runtime`](ports::Runtime) must enforce or refuse.
pub mod restrictions {
    pub use steersman_domain::restrictions::{
        MountOptions, RecursiveReadOnly, Restrictions, SeccompSource, Ulimit, UlimitResource,
    };
}

/// The metric values that a [`Meter`](ports::Meter) reports.
pub mod meter {
    pub use steersman_domain::meter::HistogramSnapshot;
}

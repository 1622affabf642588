//! Former names. They stay for programs that were written for earlier releases.

use crate::healing::{COMPAT, MAX_DEPARTURES, MAX_HEALING_EVENTS};
use crate::meter::HistogramSnapshot;
use crate::names::CheckResult;
use crate::ports::{
    DnsSettings, EvictionRate, HealInput, JoinBundle, JoinCredentials, MAX_COMPACT_SCORES, MAX_EXPLAINED_NODES,
    MAX_SCORES, NameTable, NodeRequest, ScaleInput, ScoredNode,
};
use crate::quota::{ExceededQuota, ExceededResource};
use crate::recovery::{IllegalNodeEvent, PERMANENTLY_FAILED};
use crate::{MAX_GANG_SIZE, MAX_HOST_NAME_BYTES, MAX_SERIES, PodSpec, REPORT_LIFETIME, ReportedValue};

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `COMPAT`")]
pub const FOUNDING: &str = COMPAT;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_DEPARTURES`")]
pub const MOST_DEPARTURES: usize = MAX_DEPARTURES;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_HEALING_EVENTS`")]
pub const MOST_HEALING_EVENTS: usize = MAX_HEALING_EVENTS;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_GANG_SIZE`")]
pub const LARGEST_GANG: usize = MAX_GANG_SIZE;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_HOST_NAME_BYTES`")]
pub const MOST_HOST_NAME: usize = MAX_HOST_NAME_BYTES;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `HistogramSnapshot`")]
pub type Spread = HistogramSnapshot;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `CheckResult`")]
pub type Checked = CheckResult;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_COMPACT_SCORES`")]
pub const FEW_SCORES: usize = MAX_COMPACT_SCORES;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `HealInput`")]
pub type HealQuestion<'a> = HealInput<'a>;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `JoinBundle`")]
pub type Inheritance = JoinBundle;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `JoinCredentials`")]
pub type Invitation = JoinCredentials;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `NameTable`")]
pub type Legend = NameTable;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_SCORES`")]
pub const MOST_SCORES: usize = MAX_SCORES;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `DnsSettings`")]
pub type NameLookup = DnsSettings;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `NodeRequest`")]
pub type NodeOrder = NodeRequest;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `EvictionRate`")]
pub type Pace = EvictionRate;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_EXPLAINED_NODES`")]
pub const SHOWN: usize = MAX_EXPLAINED_NODES;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `ScaleInput`")]
pub type ScaleQuestion<'a> = ScaleInput<'a>;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `ScoredNode`")]
pub type Scored = ScoredNode;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `ExceededQuota`")]
pub type Exceeded = ExceededQuota;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `ExceededResource`")]
pub type Lack = ExceededResource;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `PERMANENTLY_FAILED`")]
pub const FOR_GOOD: &str = PERMANENTLY_FAILED;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `IllegalNodeEvent`")]
pub type IllegalSign = IllegalNodeEvent;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_SERIES`")]
pub const MOST_SERIES: usize = MAX_SERIES;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `REPORT_LIFETIME`")]
pub const REPORT_LIFE: std::time::Duration = REPORT_LIFETIME;

/// Former name.
#[doc(hidden)]
#[deprecated(note = "renamed to `ReportedValue`")]
pub type Reported = ReportedValue;

impl NameTable {
    /// Former name.
    #[doc(hidden)]
    #[deprecated(note = "renamed to `NAMES_PER_CHUNK`")]
    pub const PIECE: usize = Self::NAMES_PER_CHUNK;
}

impl PodSpec {
    /// Returns whether an untyped field such as `hostNetwork` is true.
    #[deprecated(note = "use the accessor of the field, such as `host_network`")]
    pub fn is_enabled(&self, field: &str) -> bool {
        self.extra.get(field) == Some("true")
    }
}

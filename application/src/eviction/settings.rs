//! The thresholds of eviction, in the kubelet's notation.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;
use steersman_domain::Quantity;
use steersman_domain::ledger::Resources;

/// Upper limit of the default threshold of disk space. A tenth of a large disk is no shortage.
const MAX_DEFAULT_DISK_BYTES: u64 = 2 << 30;

/// A resource that a node can run out of. They are relieved in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Signal {
    /// `memory.available`.
    Memory,
    /// `pid.available`.
    Pids,
    /// `nodefs.available`.
    Disk,
    /// `nodefs.inodesFree`.
    Inodes,
}

impl Signal {
    pub(super) const ALL: [Signal; 4] = [Signal::Memory, Signal::Pids, Signal::Disk, Signal::Inodes];

    fn name(self) -> &'static str {
        match self {
            Signal::Memory => "memory.available",
            Signal::Pids => "pid.available",
            Signal::Disk => "nodefs.available",
            Signal::Inodes => "nodefs.inodesFree",
        }
    }
}

/// The amount of a resource below which a node evicts pods, such as `memory.available<500Mi` or
/// `nodefs.available<5%`. The other signals are `nodefs.inodesFree` and `pid.available`. 0 turns one off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EvictionThreshold {
    signal: Signal,
    amount: Quantity,
    is_percent: bool,
}

/// The reason why a text is not an [`EvictionThreshold`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidThreshold {
    /// It has no `<`.
    #[error("expected SIGNAL<AMOUNT, such as memory.available<500Mi, quoted if you use a shell")]
    Form,
    /// The signal is not supported.
    #[error("unknown signal {0:?}: use memory.available, nodefs.available, nodefs.inodesFree or pid.available")]
    Signal(String),
    /// The amount is malformed or out of range.
    #[error("invalid amount {0:?}: use a quantity such as 500Mi, or 0% to 100%")]
    Amount(String),
}

impl FromStr for EvictionThreshold {
    type Err = InvalidThreshold;

    fn from_str(text: &str) -> Result<Self, InvalidThreshold> {
        let (name, level) = text.split_once('<').ok_or(InvalidThreshold::Form)?;
        let name = name.trim();
        let signal = Signal::ALL.into_iter().find(|signal| signal.name() == name);
        let signal = signal.ok_or_else(|| InvalidThreshold::Signal(name.to_owned()))?;
        let level = level.trim();
        let percent = level.strip_suffix('%');
        let is_percent = percent.is_some();
        let amount = Quantity::parse(percent.unwrap_or(level).trim_end()).ok();
        let amount = amount.filter(|amount| !amount.is_negative() && (!is_percent || amount.value() <= 100));
        let amount = amount.ok_or_else(|| InvalidThreshold::Amount(level.to_owned()))?;
        Ok(EvictionThreshold { signal, amount, is_percent })
    }
}

impl fmt::Display for EvictionThreshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}<{}{}", self.signal.name(), self.amount.as_str(), if self.is_percent { "%" } else { "" })
    }
}

/// The settings by which a node protects its host from pods.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EvictionSettings {
    /// Thresholds that replace the defaults of their signals: 100 MiB of memory, 10 % of the disk but
    /// at most 2 GiB, and 5 % of the inodes and the process IDs.
    pub thresholds: Vec<EvictionThreshold>,
    /// Time for which a pressure condition outlasts the shortage, so that it does not oscillate.
    pub transition_period: Duration,
    /// CPU, memory and ephemeral storage for the host's own programs. They are not allocatable, and
    /// pods that use this memory are evicted.
    pub system_reserved: Resources,
}

impl Default for EvictionSettings {
    fn default() -> Self {
        EvictionSettings {
            thresholds: Vec::new(),
            transition_period: Duration::from_secs(300),
            system_reserved: Resources::default(),
        }
    }
}

impl EvictionSettings {
    /// Returns the amount of a resource below which the node evicts.
    pub(super) fn threshold(&self, signal: Signal, capacity: u64) -> u64 {
        match (self.thresholds.iter().rfind(|threshold| threshold.signal == signal), signal) {
            (Some(EvictionThreshold { amount, is_percent: true, .. }), _) => {
                let share = u128::from(capacity) * u128::from(amount.milli().unsigned_abs()) / 100_000;
                u64::try_from(share).unwrap_or(capacity)
            }
            (Some(threshold), _) => threshold.amount.value().unsigned_abs(),
            (None, Signal::Memory) => 100 << 20,
            (None, Signal::Disk) => (capacity / 10).min(MAX_DEFAULT_DISK_BYTES),
            (None, Signal::Inodes | Signal::Pids) => capacity / 20,
        }
    }

    /// Returns the part of a machine's capacity that is not allocatable: the system's reservation and
    /// the thresholds.
    pub fn reserved(&self, capacity: &Resources) -> Resources {
        let threshold = |signal, of: i64| i64::try_from(self.threshold(signal, of.unsigned_abs())).unwrap_or(of);
        let mut reserved = Resources {
            memory_bytes: threshold(Signal::Memory, capacity.memory_bytes),
            storage_bytes: threshold(Signal::Disk, capacity.storage_bytes),
            ..Resources::default()
        };
        reserved.add(&self.system_reserved);
        reserved
    }
}

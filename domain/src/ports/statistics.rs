//! Container counters for monitoring, beyond CPU time and working set.

use std::collections::BTreeMap;

/// The measured values for a running container. Anything that the host does not measure is omitted.
pub type Statistics = BTreeMap<Statistic, u64>;

/// A value that a runtime can measure. Counters start when the container does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Statistic {
    /// CPU time in user mode, in nanoseconds.
    CpuUserNanos,
    /// CPU time in the kernel, in nanoseconds.
    CpuSystemNanos,
    /// The number of CPU limit periods in which the container ran.
    CpuPeriods,
    /// The number of periods in which the container was throttled.
    CpuThrottledPeriods,
    /// The total time the container was throttled, in nanoseconds.
    CpuThrottledNanos,
    /// The CPU time that the container may use per period, in microseconds.
    CpuQuotaMicros,
    /// Length of a period in microseconds.
    CpuPeriodMicros,
    /// Charged memory, including all cached files.
    MemoryUsageBytes,
    /// Highest charged memory so far.
    MemoryPeakBytes,
    /// Anonymous memory.
    MemoryRssBytes,
    /// Cached files.
    MemoryCacheBytes,
    /// The enforced memory limit.
    MemoryLimitBytes,
    /// Page faults.
    PageFaults,
    /// Page faults that required disk access.
    MajorPageFaults,
    /// Processes killed by the kernel's OOM killer.
    OomKills,
    /// Running processes.
    Processes,
    /// Running threads.
    Threads,
    /// Bytes received on the pod's network.
    ReceivedBytes,
    /// Packets received on the pod's network.
    ReceivedPackets,
    /// Receive errors on the pod's network.
    ReceiveErrors,
    /// Incoming packets dropped on the pod's network.
    ReceiveDrops,
    /// Bytes sent on the pod's network.
    SentBytes,
    /// Packets sent on the pod's network.
    SentPackets,
    /// Send errors on the pod's network.
    SendErrors,
    /// Outgoing packets dropped on the pod's network.
    SendDrops,
}

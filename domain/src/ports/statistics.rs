//! Counters of a container beyond its CPU time and working set, for monitoring.

use std::collections::BTreeMap;

/// The measured values of a running container. What the host does not measure is absent.
pub type Statistics = BTreeMap<Statistic, u64>;

/// A value that a runtime can measure. Counters start with the container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Statistic {
    /// CPU time in user mode, in nanoseconds.
    CpuUserNanos,
    /// CPU time in the kernel, in nanoseconds.
    CpuSystemNanos,
    /// Periods of the CPU limit in which the container has run.
    CpuPeriods,
    /// Periods in which it has reached the limit.
    CpuThrottledPeriods,
    /// Time for which the limit has held it back, in nanoseconds.
    CpuThrottledNanos,
    /// CPU time that it may use per period, in microseconds.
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
    /// Page faults that needed the disk.
    MajorPageFaults,
    /// Processes that the kernel has killed for lack of memory.
    OomKills,
    /// Running processes.
    Processes,
    /// Running threads.
    Threads,
    /// Bytes that the network of its pod has received.
    ReceivedBytes,
    /// Packets that the network of its pod has received.
    ReceivedPackets,
    /// Errors of that network while receiving.
    ReceiveErrors,
    /// Incoming packets that it has dropped.
    ReceiveDrops,
    /// Bytes that the network of its pod has sent.
    SentBytes,
    /// Packets that the network of its pod has sent.
    SentPackets,
    /// Errors of that network while sending.
    SendErrors,
    /// Outgoing packets that it has dropped.
    SendDrops,
}

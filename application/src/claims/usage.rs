//! Warnings about the use of a claim. Charts guess the sizes of their claims, so no size is enforced, and a claim can
//! fill the disk that it shares. Its node measures it, and reports in Events of the claim, which the diagnosis reads.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;
use steersman_domain::ports::{Supply, VolumeUsage};

/// The reason of the Event that ends a warning.
pub const RECOVERED: &str = "VolumeUsageNormal";
/// The age at which a warning no longer counts, since its node would have repeated it.
pub const WARNING_LIFETIME: Duration = Duration::from_secs(15 * 60);

/// Interval at which a warning is repeated, with new figures.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10 * 60);
/// The share of a disk in percent below which its room is low.
const LOW_PERCENT: u128 = 15;
/// The time over which growth is measured. Half of it is needed, so that one burst of writes is not taken for a trend.
const GROWTH_WINDOW: Duration = Duration::from_secs(10 * 60);
/// Growth is reported if it would fill the disk within this time.
const HORIZON: Duration = Duration::from_secs(6 * 3600);

/// A reason to warn about a claim. Only the first one that applies is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Concern {
    /// The claim has much of a disk that is nearly full, or grows so fast that the disk soon will be.
    FillsDisk,
    /// The claim holds more than it has requested.
    OverRequest,
    /// The claim has requested more than its whole disk holds.
    LargerThanDisk,
}

impl Concern {
    /// Returns the reason of its Events.
    pub fn reason(self) -> &'static str {
        match self {
            Concern::FillsDisk => "VolumeFillsDisk",
            Concern::OverRequest => "VolumeOverRequest",
            Concern::LargerThanDisk => "VolumeLargerThanDisk",
        }
    }

    /// Reverses [`Concern::reason`].
    pub fn of_reason(reason: &str) -> Option<Self> {
        let all = [Concern::FillsDisk, Concern::OverRequest, Concern::LargerThanDisk];
        all.into_iter().find(|concern| concern.reason() == reason)
    }

    /// Returns what a user can do.
    pub fn remedy(self) -> &'static str {
        match self {
            Concern::FillsDisk => {
                "Delete data, or enlarge the disk. Once the disk is full, writes to every volume on it fail."
            }
            Concern::OverRequest => {
                "Delete data, or raise the claim's request if the namespace's limits allow it. Nothing stops the volume \
                 from filling the disk."
            }
            Concern::LargerThanDisk => {
                "Enlarge the disk before the data needs it, or create the claim with its real size."
            }
        }
    }
}

/// The content of an Event about the use of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// `None`: an earlier warning has ended.
    pub concern: Option<Concern>,
    /// The figures, in a sentence whose subject is the claim.
    pub message: String,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Duration,
    bytes: u64,
}

/// The recent use of one claim, and the warning about it. Times are those of the monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct UsageHistory {
    /// The samples of the growth window and one before it, oldest first.
    samples: VecDeque<Sample>,
    warning: Option<Concern>,
    warned_at: Duration,
}

impl UsageHistory {
    /// Adds a measurement of a claim that has requested so many bytes. Returns the report that is due, again and again
    /// until [`UsageHistory::confirm`] is called.
    pub fn observe(&mut self, requested: u64, usage: &VolumeUsage, now: Duration) -> Option<Report> {
        self.samples.push_back(Sample { at: now, bytes: usage.size.bytes });
        while self.samples.get(1).is_some_and(|second| now.saturating_sub(second.at) >= GROWTH_WINDOW) {
            self.samples.pop_front();
        }
        let report = self.judge(requested, usage);
        let is_repeat_due = report.concern.is_some() && now.saturating_sub(self.warned_at) >= REPEAT_INTERVAL;
        (report.concern != self.warning || is_repeat_due).then_some(report)
    }

    /// Notes that a report was recorded.
    pub fn confirm(&mut self, report: &Report, now: Duration) {
        self.warning = report.concern;
        self.warned_at = now;
    }

    fn judge(&self, requested: u64, usage: &VolumeUsage) -> Report {
        let used = amount(usage.size.bytes);
        if let Some(message) = self.filling(usage) {
            return Report { concern: Some(Concern::FillsDisk), message };
        }
        if usage.size.bytes > requested {
            let message = format!("the volume uses {used}, more than the {} requested", amount(requested));
            return Report { concern: Some(Concern::OverRequest), message };
        }
        if let Some(disk) = usage.disk
            && requested > disk.capacity
        {
            let message = format!(
                "the claim requests {}, but the whole disk holds only {}",
                amount(requested),
                amount(disk.capacity)
            );
            return Report { concern: Some(Concern::LargerThanDisk), message };
        }
        Report { concern: None, message: format!("the volume uses {used} of the {} requested", amount(requested)) }
    }

    /// Says how the claim fills its disk, if it does.
    fn filling(&self, usage: &VolumeUsage) -> Option<String> {
        if let Some(inodes) = usage.inodes
            && exhausts(usage.size.inodes, inodes)
        {
            return Some(format!(
                "the disk is running out of inodes: the volume has {} files, and only {} more can be created",
                usage.size.inodes, inodes.available
            ));
        }
        let disk = usage.disk?;
        let free = amount(disk.available);
        if exhausts(usage.size.bytes, disk) {
            let used = amount(usage.size.bytes);
            return Some(format!(
                "the disk is running out of space: the volume uses {used}, and only {free} of {} is free",
                amount(disk.capacity)
            ));
        }
        let hourly = self.hourly_growth()?;
        let minutes = u128::from(disk.available) * 60 / u128::from(hourly);
        (minutes < u128::from(HORIZON.as_secs() / 60)).then(|| {
            format!(
                "the volume is growing by {} an hour, and will fill the remaining {free} of its disk in {minutes} \
                 minutes",
                amount(hourly)
            )
        })
    }

    /// Returns the growth in bytes per hour. `None`: the claim does not grow, or has not been measured for long enough.
    fn hourly_growth(&self) -> Option<u64> {
        let first = self.samples.front()?;
        let last = self.samples.back()?;
        let span = last.at.saturating_sub(first.at);
        if span < GROWTH_WINDOW / 2 {
            return None;
        }
        let hourly = last.bytes.saturating_sub(first.bytes).saturating_mul(3600) / span.as_secs();
        (hourly > 0).then_some(hourly)
    }
}

/// Returns whether little is left of a supply, and a claim has more of it than is left. A small claim is not the cause
/// of a full disk.
fn exhausts(used: u64, supply: Supply) -> bool {
    let is_low = u128::from(supply.available) * 100 < u128::from(supply.capacity) * LOW_PERCENT;
    // A hundredth keeps the small claims out even when nothing is left.
    is_low && used > supply.available.max(supply.capacity / 100)
}

/// Writes a number of bytes with the suffix of a quantity, and at most one decimal.
fn amount(bytes: u64) -> String {
    let mut tenths = u128::from(bytes) * 10;
    let mut suffix = " bytes";
    for next in ["Ki", "Mi", "Gi", "Ti", "Pi", "Ei"] {
        if tenths < 10 * 1024 {
            break;
        }
        tenths /= 1024;
        suffix = next;
    }
    match tenths % 10 {
        0 => format!("{}{suffix}", tenths / 10),
        decimal => format!("{}.{decimal}{suffix}", tenths / 10),
    }
}

//! The warnings for series of measurements.

use super::*;

const MI: u64 = 1 << 20;
const GI: u64 = 1 << 30;

/// Returns the use of a claim on a disk of 100 GiB.
fn usage(used: u64, available: u64) -> VolumeUsage {
    let mut usage = VolumeUsage::default();
    usage.size.bytes = used;
    usage.disk = Some(Supply::new(100 * GI, available));
    usage
}

/// Measures a claim of 50 GiB once a minute. Returns the minute and the concern of each report.
fn reports(minutes: u64, at_minute: impl Fn(u64) -> VolumeUsage) -> Vec<(u64, Option<Concern>)> {
    let mut history = UsageHistory::default();
    let mut reports = Vec::new();
    for minute in 0..minutes {
        let now = Duration::from_secs(minute * 60);
        if let Some(report) = history.observe(50 * GI, &at_minute(minute), now) {
            history.confirm(&report, now);
            reports.push((minute, report.concern));
        }
        assert!(history.samples.len() <= 11);
    }
    reports
}

#[test]
fn one_measurement_shows_the_most_urgent_concern() {
    let mut many_files = usage(GI, 50 * GI);
    many_files.size.inodes = 900;
    many_files.inodes = Some(Supply::new(1000, 50));
    for (requested, usage, expected) in [
        (GI, usage(GI, 50 * GI), ""),
        (MI, usage(20 * MI + MI / 2, 50 * GI), "the volume uses 20.5Mi, more than the 1Mi requested"),
        (900 << 40, usage(0, 50 * GI), "the claim requests 900Ti, but the whole disk holds only 100Gi"),
        (
            GI,
            usage(60 * GI, 10 * GI),
            "the disk is running out of space: the volume uses 60Gi, and only 10Gi of 100Gi is free",
        ),
        (
            90 * GI,
            usage(60 * GI, 0),
            "the disk is running out of space: the volume uses 60Gi, and only 0 bytes of 100Gi is free",
        ),
        (90 * GI, usage(60 * GI, 15 * GI), ""),
        (10 * GI, usage(5 * GI, 10 * GI), ""),
        (GI, usage(MI, 0), ""),
        (
            GI,
            many_files,
            "the disk is running out of inodes: the volume has 900 files, and only 50 more can be created",
        ),
        (u64::MAX, VolumeUsage::default(), ""),
    ] {
        let report = UsageHistory::default().observe(requested, &usage, Duration::ZERO);
        assert_eq!(report.map(|report| report.message).unwrap_or_default(), expected, "{usage:?}");
    }
}

#[test]
fn a_warning_is_repeated_while_it_holds_and_then_ended() {
    let over = Some(Concern::OverRequest);
    let reported = reports(60, |minute| usage(if minute < 25 { 51 * GI } else { GI }, 40 * GI));
    assert_eq!(reported, [(0, over), (10, over), (20, over), (25, None)]);
}

#[test]
fn a_report_that_was_not_recorded_is_due_again() {
    let mut history = UsageHistory::default();
    for second in 0..3 {
        assert!(history.observe(MI, &usage(GI, 50 * GI), Duration::from_secs(second)).is_some());
    }
}

#[test]
fn fast_growth_is_reported_while_the_disk_has_room() {
    let growing = |per_minute: u64| {
        reports(40, |minute| {
            let used = minute.min(12) * per_minute;
            usage(used, 90 * GI - used)
        })
    };
    let fills = Some(Concern::FillsDisk);
    assert_eq!(growing(GI), [(5, fills), (15, fills), (20, None)]);
    assert_eq!(growing(100 * MI), []);
}

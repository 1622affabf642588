//! Selects among the backups of a store, which several clusters may share. Lists are sorted with the oldest first.

use super::Refusal;
use std::collections::BTreeSet;
use steersman_domain::Time;
use steersman_domain::backups::{BackupRetention, RepositoryBackup};

/// The name that selects the newest backup.
pub const LATEST: &str = "latest";

/// Selects a backup by its name, or the last one for `latest`.
///
/// `latest` never chooses between clusters. A new machine that was started once before its restore has written backups
/// too, of an empty cluster.
///
/// # Errors
/// When there is no such backup, or `latest` could mean several.
pub fn by_name<'a>(backups: &[&'a RepositoryBackup], name: &str) -> Result<&'a RepositoryBackup, Refusal> {
    if name != LATEST {
        let found = backups.iter().copied().find(|backup| backup.name == name);
        return found.ok_or_else(|| Refusal::NotFound(format!("the repository has no backup {name}")));
    }
    let Some(&last) = backups.last() else {
        return Err(Refusal::NotFound("the repository has no backups".into()));
    };
    match backups.iter().rfind(|backup| backup.cluster != last.cluster) {
        None => Ok(last),
        Some(other) => Err(Refusal::Impossible(format!(
            "the repository contains backups from several clusters, such as {} and {}: specify one of them",
            last.name, other.name
        ))),
    }
}

/// Returns the backup that `--restore NAME` asks for, if it belongs to another cluster than the one in the data directory.
///
/// A cluster that was started by mistake may have written backups too. So for `latest`, or a name that has expired, this
/// looks for a cluster whose backups ended before those of `cluster` began.
pub fn of_other_cluster<'a>(
    backups: &'a [RepositoryBackup],
    cluster: &str,
    name: &str,
) -> Option<&'a RepositoryBackup> {
    if let Some(named) = backups.iter().find(|backup| backup.name == name) {
        return (named.cluster != cluster).then_some(named);
    }
    let first = backups.iter().position(|backup| backup.cluster == cluster).unwrap_or(backups.len());
    let (earlier, later) = backups.split_at(first);
    earlier.iter().rfind(|backup| later.iter().all(|other| other.cluster != backup.cluster))
}

/// Returns those of some backups that have expired. The retention applies to each series.
pub fn expired(backups: &[RepositoryBackup], retention: &BackupRetention, now: Time) -> Vec<RepositoryBackup> {
    let all_series: BTreeSet<&str> = backups.iter().map(|backup| backup.series.as_str()).collect();
    let mut expired = Vec::new();
    for series in all_series {
        let own = backups.iter().filter(|backup| backup.series == series);
        let kept = retention.kept(&own.clone().map(|backup| backup.time).collect(), now);
        expired.extend(own.filter(|backup| !kept.contains(&backup.time)).cloned());
    }
    expired
}

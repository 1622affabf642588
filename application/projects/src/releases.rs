//! A project's releases: their `history`, the `progress` of a running one, the `diff` between two, and `rollback`
//! with its `kept_access` and `kept_values`. The `undo` of a single workload keeps those values too.
//! `guard` protects a released project from
//! development commands, and `one_off` runs a command in it.

pub(crate) mod diff;
pub mod guard;
pub mod history;
mod kept_access;
mod kept_routes;
mod kept_values;
pub mod one_off;
pub(crate) mod progress;
mod rollback;
pub mod scope;
pub mod undo;
pub(crate) mod verdict;

use crate::errors::{Error, Result};
use history::History;
pub use rollback::{RollbackOptions, SecretChoice, rollback};
use serde::Serialize;
use steersman_application::releases::{Record, Release, current};

/// The reminder that goes with every rollback.
pub const DATA_NOTE: &str = "data is not rolled back: volumes stay as they are, and no migration is reversed";

fn numbered(releases: &[Release], number: u64) -> Result<&Release> {
    let found = releases.iter().find(|release| release.spec.number == number);
    found.ok_or_else(|| {
        Error::NotFound(format!(
            "the project has no release {number}: run `steer releases` to list the retained releases"
        ))
    })
}

/// Returns the lines of a diff between two releases. If `numbers` has only one, it is compared with the current release.
/// The values of secret variables appear only if `shows_variables`.
///
/// # Errors
/// When a release does not exist, or its objects cannot be read.
pub async fn compare(history: History<'_>, numbers: &[u64], shows_variables: bool) -> Result<Vec<String>> {
    let all = history.list().await?;
    let mut compared: Vec<&Release> = numbers.iter().map(|number| numbered(&all, *number)).collect::<Result<_, _>>()?;
    if compared.len() == 1 {
        let missing = "no release is running: specify a second release to compare";
        compared.push(current(&all).ok_or_else(|| Error::NotFound(missing.to_owned()))?);
    }
    let mut records = Vec::new();
    for release in compared {
        records.push(stored_objects(history, release).await?);
    }
    let [from, to] = records.as_slice() else {
        return Err(Error::Invalid("--diff takes one or two releases".to_owned()));
    };
    Ok(diff::lines(from, to, shows_variables))
}

/// A release's objects, and its diff from another release.
#[derive(Debug, Serialize)]
pub struct Contents {
    /// The objects, each as `Kind/name`.
    pub objects: Vec<String>,
    /// The lines that [`compare`] returns.
    pub changes: Vec<String>,
}

/// Returns the contents of release `number`, compared with release `base` or else with an empty project.
///
/// # Errors
/// When a release does not exist, or its objects cannot be read.
pub async fn contents(history: History<'_>, number: u64, base: Option<u64>) -> Result<Contents> {
    let all = history.list().await?;
    let record = stored_objects(history, numbered(&all, number)?).await?;
    let base = match base {
        Some(base) => stored_objects(history, numbered(&all, base)?).await?,
        None => Record::default(),
    };
    let objects = record.objects.iter().map(|entry| format!("{}/{}", entry.reference.kind, entry.reference.name));
    Ok(Contents { objects: objects.collect(), changes: diff::lines(&base, &record, false) })
}

async fn stored_objects(history: History<'_>, release: &Release) -> Result<Record> {
    let record = history.record(release).await?;
    record.ok_or_else(|| Error::NotFound(format!("release {} has no stored objects", release.spec.number)))
}

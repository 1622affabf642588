//! Annotations of function pods, and suggestions for misspelled function names.

use std::time::Duration;
use steersman_domain::ports::RuntimeError;
use steersman_domain::{Map, Str};

/// On a pod: how many seconds its function can go without making progress before it is considered hung.
pub const HANG_AFTER: &str = "steersman.io/hang-after";
/// On a pod: how many messages its mailbox can hold. Setting it also gives a mailbox to a pod that runs a program.
pub const MAILBOX: &str = "steersman.io/mailbox";
/// Default capacity of a mailbox, in messages.
const DEFAULT_CAPACITY: usize = 1024;
/// Maximum capacity of a mailbox.
const MAX_CAPACITY: usize = 1 << 20;

/// Parses an annotation with a number.
fn number(annotations: &Map<Str>, key: &str, max: usize) -> Result<Option<usize>, RuntimeError> {
    let Some(text) = annotations.get(key) else { return Ok(None) };
    let number = text.parse().ok().filter(|number| (1..=max).contains(number));
    number.map(Some).ok_or_else(|| {
        RuntimeError::Refused(format!("annotation {key} is {text:?}: it must be an integer from 1 to {max}"))
    })
}

pub(crate) fn hang_after(annotations: &Map<Str>) -> Result<Option<Duration>, RuntimeError> {
    let secs = number(annotations, HANG_AFTER, 1 << 20)?;
    Ok(secs.map(|secs| Duration::from_secs(u64::try_from(secs).unwrap_or(u64::MAX))))
}

pub(crate) fn mailbox_capacity(annotations: &Map<Str>) -> Result<usize, RuntimeError> {
    Ok(number(annotations, MAILBOX, MAX_CAPACITY)?.unwrap_or(DEFAULT_CAPACITY))
}

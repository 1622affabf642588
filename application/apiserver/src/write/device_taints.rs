//! The time of the taint of a DeviceTaintRule, which the server sets.

use crate::status::Failure;
use serde_json::{Value, json};
use steersman_domain::dynamic::Dynamic;
use steersman_domain::dynamic::builtin::DEVICE_TAINT_RULE;
use steersman_domain::{Object, Time};

/// Sets `timeAdded` if it is missing, or if the effect has changed and the client has kept the time.
pub(super) fn with_time_added(rule: Object, old: Option<&Object>, now: Time) -> Result<Object, Failure> {
    let mut value = Dynamic::of(&rule).map(Dynamic::value).unwrap_or_default();
    let old = old.and_then(Dynamic::of).map(Dynamic::value).unwrap_or_default();
    let before = &old["spec"]["taint"];
    // Validation reports a missing taint.
    let Some(Value::Object(taint)) = value.pointer_mut("/spec/taint") else { return Ok(rule) };
    let is_outdated = match taint.get("timeAdded") {
        None | Some(Value::Null) => true,
        Some(time) => *time == before["timeAdded"] && taint.get("effect") != before.get("effect"),
    };
    if !is_outdated {
        return Ok(rule);
    }
    taint.insert("timeAdded".to_owned(), json!(now));
    DEVICE_TAINT_RULE.object(value).map_err(|error| Failure::bad_request(error.to_string()))
}

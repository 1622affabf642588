//! The standard functions: sizes, optional values, conversions and the parts of times.

use crate::budget::{Budget, Fault, fail};
use crate::text::{self, SECOND};
use crate::value::{Outcome, Val};
use jiff::Timestamp;
use jiff::tz::{Offset, TimeZone};

pub(super) const BASICS: &[(&str, &str)] = &[
    ("!_", "bool>bool"),
    ("-_", "int>int double>double"),
    ("size", "string>int bytes>int list:A>int map:A:B>int .string>int .bytes>int .list:A>int .map:A:B>int"),
    ("dyn", "A>dyn"),
    ("type", "A>type"),
    ("optional.of optional.ofNonZeroValue", "A>opt:A"),
    ("optional.none", ">opt:dyn"),
    ("hasValue", ".opt:A>bool"),
    ("value", ".opt:A>A"),
];

pub(super) fn basics<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    Ok(match (name, arguments) {
        ("!_", [Val::Bool(value)]) => Val::Bool(!value),
        ("-_", [Val::Int(value)]) => return value.checked_neg().map_or_else(overflow, |value| Ok(Val::Int(value))),
        ("-_", [Val::Double(value)]) => Val::Double(-value),
        ("size", [Val::Str(text)]) => Val::count(text.chars().count()),
        ("size", [Val::Bytes(bytes)]) => Val::count(bytes.len()),
        ("size", [Val::List(list)]) => Val::count(list.len()),
        ("size", [Val::Map(map)]) => Val::count(map.len()),
        ("dyn", [value]) => value.clone(),
        ("type", [value]) => Val::Type(value.type_name()),
        ("optional.of", [value]) => Val::optional(Some(value.clone()))?,
        ("optional.ofNonZeroValue", [value]) => Val::optional((!is_zero(value)).then(|| value.clone()))?,
        ("optional.none", []) => Val::NONE,
        ("hasValue", [Val::Optional(inner, _)]) => Val::Bool(inner.is_some()),
        ("value", [Val::Optional(Some(inner), _)]) => (**inner).clone(),
        ("value", [Val::Optional(None, _)]) => return fail("optional.none() dereference"),
        _ => return Err(Fault::NoOverload),
    })
}

fn overflow<'a>() -> Outcome<'a> {
    fail("integer overflow")
}

fn is_zero(value: &Val<'_>) -> bool {
    match value {
        Val::Null | Val::Bool(false) | Val::Int(0) | Val::Uint(0) | Val::Duration(0) => true,
        Val::Double(number) => *number == 0.0,
        Val::Str(_) | Val::Bytes(_) => value.bytes() == 0,
        Val::List(list) => list.len() == 0,
        Val::Map(map) => map.len() == 0,
        _ => false,
    }
}

pub(super) const CONVERSIONS: &[(&str, &str)] = &[
    ("int", "int>int uint>int double>int string>int timestamp>int duration>int"),
    ("uint", "int>uint uint>uint double>uint string>uint"),
    ("double", "int>double uint>double double>double string>double"),
    ("bool", "bool>bool string>bool"),
    ("bytes", "bytes>bytes string>bytes"),
    ("string", "string>string int>string uint>string double>string bool>string bytes>string"),
    ("string", "timestamp>string duration>string"),
    ("duration", "duration>duration string>duration int>duration"),
    ("timestamp", "timestamp>timestamp string>timestamp int>timestamp"),
];

pub(super) fn convert<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    let [value] = arguments else { return Err(Fault::NoOverload) };
    let converted = match (name, value) {
        ("int", Val::Int(_))
        | ("uint", Val::Uint(_))
        | ("double", Val::Double(_))
        | ("bool", Val::Bool(_))
        | ("bytes", Val::Bytes(_))
        | ("string", Val::Str(_))
        | ("duration", Val::Duration(_))
        | ("timestamp", Val::Timestamp(_)) => Some(value.clone()),
        ("int", Val::Uint(number)) => return (*number).try_into().map(Val::Int).or_else(|_| overflow()),
        ("uint", Val::Int(number)) => return (*number).try_into().map(Val::Uint).or_else(|_| overflow()),
        ("int" | "uint", Val::Double(number)) if number.is_nan() => return overflow(),
        ("int", Val::Double(number)) => return (*number as i128).try_into().map(Val::Int).or_else(|_| overflow()),
        ("uint", Val::Double(number)) => return (*number as i128).try_into().map(Val::Uint).or_else(|_| overflow()),
        ("int", Val::Str(text)) => text.parse().ok().map(Val::Int),
        ("int", Val::Timestamp(time)) => Some(Val::Int(time.as_second())),
        ("int", Val::Duration(nanos)) => Some(Val::Int(*nanos)),
        ("uint", Val::Str(text)) => text.parse().ok().map(Val::Uint),
        ("double", Val::Int(number)) => Some(Val::Double(*number as f64)),
        ("double", Val::Uint(number)) => Some(Val::Double(*number as f64)),
        ("double", Val::Str(text)) => text.parse().ok().map(Val::Double),
        ("bool", Val::Str(text)) => match &**text {
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(Val::Bool(true)),
            "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(Val::Bool(false)),
            _ => None,
        },
        ("bytes", Val::Str(text)) => Some(Val::Bytes(text.as_bytes().into())),
        ("string", Val::Bytes(bytes)) => std::str::from_utf8(bytes).ok().map(Val::string),
        ("string", value) => Some(Val::string(scalar_text(value).ok_or(Fault::NoOverload)?)),
        ("duration", Val::Str(text)) => text::duration(text).map(Val::Duration),
        ("duration", Val::Int(nanos)) => Some(Val::Duration(*nanos)),
        ("timestamp", Val::Str(text)) => text::timestamp(text).map(Val::Timestamp),
        ("timestamp", Val::Int(seconds)) => Timestamp::from_second(*seconds).ok().map(Val::Timestamp),
        _ => return Err(Fault::NoOverload),
    };
    let target = match name {
        "duration" => "google.protobuf.Duration",
        "timestamp" => "google.protobuf.Timestamp",
        name => name,
    };
    converted.ok_or_else(|| Fault::Failed(format!("type conversion error from '{}' to '{target}'", value.type_name())))
}

/// Returns the text of a number, truth value or time.
pub(super) fn scalar_text(value: &Val<'_>) -> Option<String> {
    Some(match value {
        Val::Bool(value) => value.to_string(),
        Val::Int(number) => number.to_string(),
        Val::Uint(number) => number.to_string(),
        Val::Double(number) => text::double(*number),
        Val::Duration(nanos) => format!("{}s", *nanos as f64 / SECOND as f64),
        Val::Timestamp(time) => time.to_string(),
        _ => return None,
    })
}

pub(super) const CALENDAR: &[(&str, &str)] = &[
    ("getFullYear getMonth getDayOfYear getDayOfMonth getDate getDayOfWeek", ".timestamp>int .timestamp,string>int"),
    ("getHours getMinutes getSeconds getMilliseconds", ".timestamp>int .timestamp,string>int .duration>int"),
];

pub(super) fn calendar<'a>(name: &str, arguments: &[Val<'a>], _: &mut Budget) -> Outcome<'a> {
    let time = match (name, arguments) {
        ("getHours", [Val::Duration(nanos)]) => return Ok(Val::Int(nanos / (3600 * SECOND))),
        ("getMinutes", [Val::Duration(nanos)]) => return Ok(Val::Int(nanos / (60 * SECOND))),
        ("getSeconds", [Val::Duration(nanos)]) => return Ok(Val::Int(nanos / SECOND)),
        ("getMilliseconds", [Val::Duration(nanos)]) => return Ok(Val::Int(nanos / 1_000_000)),
        (_, [Val::Timestamp(time)]) => TimeZone::UTC.to_datetime(*time),
        (_, [Val::Timestamp(time), Val::Str(name)]) => match zone(name) {
            Some(zone) => zone.to_datetime(*time),
            None => return fail(format!("unknown time zone {}", &**name)),
        },
        _ => return Err(Fault::NoOverload),
    };
    Ok(Val::Int(match name {
        "getFullYear" => time.year().into(),
        "getMonth" => i64::from(time.month()) - 1,
        "getDayOfYear" => i64::from(time.day_of_year()) - 1,
        "getDayOfMonth" => i64::from(time.day()) - 1,
        "getDate" => time.day().into(),
        "getDayOfWeek" => time.weekday().to_sunday_zero_offset().into(),
        "getHours" => time.hour().into(),
        "getMinutes" => time.minute().into(),
        "getSeconds" => time.second().into(),
        _ => time.millisecond().into(),
    }))
}

fn zone(name: &str) -> Option<TimeZone> {
    let Some((hours, minutes)) = name.split_once(':') else { return TimeZone::get(name).ok() };
    let seconds = i32::from(hours.parse::<i8>().ok()?).abs() * 3600 + i32::from(minutes.parse::<u8>().ok()?) * 60;
    Offset::from_seconds(if name.starts_with('-') { -seconds } else { seconds }).ok().map(TimeZone::fixed)
}

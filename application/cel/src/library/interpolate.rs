//! The function `format` of strings.

use super::conversions::scalar_text;
use super::strings::quote;
use crate::budget::{Budget, Fault, STEP, fail};
use crate::value::{Outcome, Val};

pub(super) const SIGNATURES: &[(&str, &str)] = &[("format", ".string,list:dyn>string")];

/// Limit for the digits after the point. A double has no more that matter.
const MAX_PRECISION: usize = 100;

pub(super) fn call<'a>(_: &str, arguments: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
    let [Val::Str(template), Val::List(values)] = arguments else { return Err(Fault::NoOverload) };
    let mut out = String::new();
    let mut characters = template.chars().peekable();
    let mut used = 0;
    while let Some(c) = characters.next() {
        if c != '%' || characters.next_if_eq(&'%').is_some() {
            out.push(c);
            continue;
        }
        let mut precision = 6;
        if characters.next_if_eq(&'.').is_some() {
            let digits: String = std::iter::from_fn(|| characters.next_if(char::is_ascii_digit)).collect();
            match digits.parse() {
                Ok(digits @ 0..=MAX_PRECISION) => precision = digits,
                _ => return fail(format!("could not parse formatting clause: precision must be 0 to {MAX_PRECISION}")),
            }
        }
        let Some(verb) = characters.next() else { return fail("unexpected end of string") };
        let value = values.get(used).unwrap_or_else(|| fail(format!("index {used} out of range")))?;
        used += 1;
        if verb == 's' {
            write(&value, false, &mut out, budget)?;
        } else {
            budget.charge(2 * value.bytes())?;
            let text = number(verb, precision, &value)?;
            budget.charge(STEP + text.len())?;
            out.push_str(&text);
        }
    }
    Ok(Val::string(out))
}

fn number(verb: char, precision: usize, value: &Val<'_>) -> Result<String, Fault> {
    let integer = match value {
        Val::Int(number) => Some(i128::from(*number)),
        Val::Uint(number) => Some(i128::from(*number)),
        Val::Bool(value) if verb == 'b' => Some(i128::from(*value)),
        _ => None,
    };
    let sign = if integer.is_some_and(i128::is_negative) { "-" } else { "" };
    Ok(match (verb, value, integer.map(i128::unsigned_abs)) {
        ('d', _, Some(digits)) => format!("{sign}{digits}"),
        ('b', _, Some(digits)) => format!("{sign}{digits:b}"),
        ('o', _, Some(digits)) => format!("{sign}{digits:o}"),
        ('x', _, Some(digits)) => format!("{sign}{digits:x}"),
        ('x', Val::Str(text), _) => hex::encode(text.as_bytes()),
        ('x', Val::Bytes(bytes), _) => hex::encode(bytes),
        ('X', ..) => number('x', precision, value)?.to_uppercase(),
        ('f', Val::Double(number), _) => format!("{number:.precision$}"),
        ('e', Val::Double(number), _) => format!("{number:.precision$e}"),
        _ => return fail(format!("error during formatting: %{verb} cannot format a {}", value.type_name())),
    })
}

/// Appends a value. Inside lists and maps, values are written as literals.
fn write(value: &Val<'_>, is_nested: bool, out: &mut String, budget: &mut Budget) -> Result<(), Fault> {
    budget.charge(2 * STEP + value.bytes())?;
    match value {
        Val::Str(text) if is_nested => out.push_str(&quote(text)),
        Val::Str(text) => out.push_str(text),
        Val::Bytes(bytes) if is_nested => out.push_str(&format!("b{}", quote(&String::from_utf8_lossy(bytes)))),
        Val::Bytes(bytes) => out.push_str(&String::from_utf8_lossy(bytes)),
        Val::Double(number) if is_nested => out.push_str(&format!("{number:.6}")),
        Val::Null => out.push_str("null"),
        Val::Type(name) => out.push_str(name),
        Val::List(list) => {
            out.push('[');
            for (index, item) in list.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { ", " });
                write(&item?, true, out, budget)?;
            }
            out.push(']');
        }
        Val::Map(map) => {
            out.push('{');
            for (index, (key, value)) in map.iter().enumerate() {
                out.push_str(if index == 0 { "" } else { ", " });
                write(&key, true, out, budget)?;
                out.push(':');
                write(&value?, true, out, budget)?;
            }
            out.push('}');
        }
        other => match scalar_text(other) {
            Some(text) => out.push_str(&text),
            None => return fail(format!("error during formatting: %s cannot format a {}", other.type_name())),
        },
    }
    Ok(())
}

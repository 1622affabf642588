//! Equality and order of values.

use crate::budget::{Budget, Fault};
use crate::shape::Order;
use crate::value::{List, Map, Val};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt::Write;

/// Returns the order of two values, or `None` if one is not a number (NaN).
pub(crate) fn order(left: &Val<'_>, right: &Val<'_>) -> Result<Option<Ordering>, Fault> {
    Ok(match (left, right) {
        (Val::Int(a), Val::Int(b)) | (Val::Duration(a), Val::Duration(b)) => Some(a.cmp(b)),
        (Val::Uint(a), Val::Uint(b)) => Some(a.cmp(b)),
        (Val::Int(a), Val::Uint(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
        (Val::Uint(a), Val::Int(b)) => Some(i128::from(*a).cmp(&i128::from(*b))),
        (Val::Double(a), Val::Double(b)) => a.partial_cmp(b),
        (Val::Double(a), Val::Int(b)) => a.partial_cmp(&(*b as f64)),
        (Val::Double(a), Val::Uint(b)) => a.partial_cmp(&(*b as f64)),
        (Val::Int(a), Val::Double(b)) => (*a as f64).partial_cmp(b),
        (Val::Uint(a), Val::Double(b)) => (*a as f64).partial_cmp(b),
        (Val::Bool(a), Val::Bool(b)) => Some(a.cmp(b)),
        (Val::Str(a), Val::Str(b)) => Some((**a).cmp(&**b)),
        (Val::Bytes(a), Val::Bytes(b)) => Some(a.cmp(b)),
        (Val::Timestamp(a), Val::Timestamp(b)) => Some(a.cmp(b)),
        _ => return Err(Fault::NoOverload),
    })
}

/// Returns whether two values are equal. As in Kubernetes, a list of type `set` or `map` on the
/// left equals its items in any order.
pub(crate) fn equal(left: &Val<'_>, right: &Val<'_>, budget: &mut Budget) -> Result<bool, Fault> {
    budget.charge(1 + left.bytes().min(right.bytes()) / 16)?;
    Ok(match (left, right) {
        (Val::Null, Val::Null) | (Val::Optional(None, _), Val::Optional(None, _)) => true,
        (Val::Optional(Some(a), _), Val::Optional(Some(b), _)) => equal(a, b, budget)?,
        (Val::List(a), Val::List(b)) => a.len() == b.len() && equal_lists(a, b, budget)?,
        (Val::Map(a), Val::Map(b)) => a.len() == b.len() && equal_maps(a, b, budget)?,
        (Val::Type(a), Val::Type(b)) => a == b,
        (Val::Quantity(a), Val::Quantity(b)) => a == b,
        (Val::Ip(a), Val::Ip(b)) => a == b,
        (Val::Cidr(a), Val::Cidr(b)) => a == b,
        (Val::Opaque(a_type, a), Val::Opaque(b_type, b)) => a_type == b_type && a == b,
        _ => order(left, right) == Ok(Some(Ordering::Equal)),
    })
}

fn equal_lists(left: &List<'_>, right: &List<'_>, budget: &mut Budget) -> Result<bool, Fault> {
    let Some(order) = left.shape().unordered() else {
        for (a, b) in left.iter().zip(right.iter()) {
            if !equal(&a?, &b?, budget)? {
                return Ok(false);
            }
        }
        return Ok(true);
    };
    let mut unmatched: BTreeMap<String, Vec<Val<'_>>> = BTreeMap::new();
    for item in left.iter() {
        let item = item?;
        unmatched.entry(identity(&item, order, budget)?).or_default().push(item);
    }
    for item in right.iter() {
        let item = item?;
        match unmatched.get_mut(&identity(&item, order, budget)?).and_then(Vec::pop) {
            Some(other) if equal(&other, &item, budget)? => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

fn equal_maps(left: &Map<'_>, right: &Map<'_>, budget: &mut Budget) -> Result<bool, Fault> {
    for (key, value) in left.iter() {
        budget.charge(1 + key.bytes() / 16)?;
        match right.get(&key) {
            Some(other) if equal(&value?, &other.clone()?, budget)? => {}
            _ => return Ok(false),
        }
    }
    Ok(true)
}

pub(crate) fn position(list: &List<'_>, value: &Val<'_>, budget: &mut Budget) -> Result<Option<usize>, Fault> {
    for (index, item) in list.iter().enumerate() {
        if equal(&item?, value, budget)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Returns a text that identifies an item of a set, or the key of an item of a map list.
pub(crate) fn identity(item: &Val<'_>, order: &Order, budget: &mut Budget) -> Result<String, Fault> {
    let mut text = String::new();
    match (item, order) {
        (Val::Map(fields), Order::Keys(keys)) => {
            for key in keys {
                describe(&fields.field(key).unwrap_or(Ok(Val::Null))?, &mut text, budget)?;
            }
        }
        _ => describe(item, &mut text, budget)?,
    }
    Ok(text)
}

fn describe(value: &Val<'_>, out: &mut String, budget: &mut Budget) -> Result<(), Fault> {
    budget.charge(5 + value.bytes())?;
    // Writing to a string cannot fail.
    _ = match value {
        Val::Int(number) => write!(out, "{number},"),
        Val::Uint(number) => write!(out, "{number},"),
        Val::Double(number) => write!(out, "{number},"),
        Val::Str(text) => write!(out, "s{}:{}", text.len(), &**text),
        Val::Optional(Some(inner), _) => {
            out.push('?');
            return describe(inner, out, budget);
        }
        Val::Optional(None, _) => write!(out, "none,"),
        Val::List(list) => {
            list.iter().try_for_each(|item| describe(&item?, out, budget))?;
            write!(out, "l{},", list.len())
        }
        Val::Map(map) => {
            for (key, value) in map.iter() {
                describe(&key, out, budget)?;
                describe(&value?, out, budget)?;
            }
            write!(out, "m{},", map.len())
        }
        other => write!(out, "{other:?},"),
    };
    Ok(())
}

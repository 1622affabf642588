//! Functions of lists and sets.

use crate::budget::{Budget, Fault, fail};
use crate::compare::{equal, identity, order, position};
use crate::operators::Operator;
use crate::shape::{Order, Shape};
use crate::value::{List, Outcome, Val};
use std::cmp::Ordering;
use std::collections::BTreeSet;

pub(super) const QUERIES: &[(&str, &str)] = &[
    ("isSorted", ".list:A>bool"),
    ("min max", ".list:A>A"),
    ("sum", ".list:int>int .list:uint>uint .list:double>double .list:duration>duration"),
    ("indexOf lastIndexOf", ".list:A,A>int"),
    ("first last", ".list:A>opt:A"),
    ("sets.contains sets.equivalent sets.intersects", "list:A,list:A>bool"),
];

pub(super) fn query<'a>(name: &str, arguments: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
    let [Val::List(list), rest @ ..] = arguments else { return Err(Fault::NoOverload) };
    Ok(match (name, rest) {
        ("isSorted", []) => {
            let mut is_sorted = true;
            for (a, b) in list.iter().zip(list.iter().skip(1)) {
                is_sorted &= compare(&a?, &b?, budget)?.is_le();
            }
            Val::Bool(is_sorted)
        }
        ("min" | "max", []) => {
            let better = if name == "min" { Ordering::Less } else { Ordering::Greater };
            let mut best = list.get(0).unwrap_or_else(|| fail(format!("{name} called on empty list")))?;
            for item in list.iter().skip(1) {
                let item = item?;
                if compare(&item, &best, budget)? == better {
                    best = item;
                }
            }
            best
        }
        ("sum", []) => {
            budget.steps(list.len())?;
            let zero = match list.shape().item() {
                Shape::Double => Val::Double(0.0),
                Shape::Duration => Val::Duration(0),
                _ => Val::Int(0),
            };
            let first = list.get(0).unwrap_or(Ok(zero))?;
            list.iter().skip(1).try_fold(first, |sum, item| Operator::Add.apply(&sum, &item?, budget))?
        }
        ("indexOf", [value]) => position(list, value, budget)?.map_or(Val::Int(-1), Val::count),
        ("lastIndexOf", [value]) => {
            let mut last = Val::Int(-1);
            for (index, item) in list.iter().enumerate() {
                if equal(&item?, value, budget)? {
                    last = Val::count(index);
                }
            }
            last
        }
        ("first", []) => Val::optional(list.get(0).transpose()?)?,
        ("last", []) => Val::optional(list.get(list.len().saturating_sub(1)).transpose()?)?,
        (_, [Val::List(other)]) if name.starts_with("sets.") => {
            let left = members(list, budget)?;
            let right = members(other, budget)?;
            Val::Bool(match name {
                "sets.contains" => left.is_superset(&right),
                "sets.equivalent" => left == right,
                _ => !left.is_disjoint(&right),
            })
        }
        _ => return Err(Fault::NoOverload),
    })
}

fn compare(left: &Val<'_>, right: &Val<'_>, budget: &mut Budget) -> Result<Ordering, Fault> {
    budget.charge(5 + left.bytes().min(right.bytes()))?;
    order(left, right)?.ok_or_else(|| Fault::Failed("NaN values cannot be ordered".into()))
}

fn members(list: &List<'_>, budget: &mut Budget) -> Result<BTreeSet<String>, Fault> {
    list.iter().map(|item| identity(&item?, &Order::Set, budget)).collect()
}

pub(super) const TRANSFORMS: &[(&str, &str)] = &[
    ("sort distinct reverse", ".list:A>list:A"),
    ("slice", ".list:A,int,int>list:A"),
    ("flatten", ".list:dyn>list:dyn .list:dyn,int>list:dyn"),
    ("lists.range", "int>list:int"),
    ("optional.unwrap", "list:opt:A>list:A"),
    ("unwrapOpt", ".list:opt:A>list:A"),
];

pub(super) fn transform<'a>(name: &str, arguments: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
    if let ("lists.range", [Val::Int(end)]) = (name, arguments) {
        budget.steps(usize::try_from(*end).unwrap_or(0))?;
        return Val::list((0..*end).map(Val::Int).collect());
    }
    let [Val::List(list), rest @ ..] = arguments else { return Err(Fault::NoOverload) };
    budget.steps(list.len())?;
    let mut items = Vec::new();
    match (name, rest) {
        ("sort", []) => return sort_by_keys(list.to_vec()?, &list.to_vec()?, budget),
        ("reverse", []) => items.extend(list.to_vec()?.into_iter().rev()),
        ("distinct", []) => {
            let mut seen = BTreeSet::new();
            for item in list.to_vec()? {
                if seen.insert(identity(&item, &Order::Set, budget)?) {
                    items.push(item);
                }
            }
        }
        ("slice", [Val::Int(start), Val::Int(end)]) => {
            let range = usize::try_from(*start).ok().zip(usize::try_from(*end).ok());
            match range.filter(|(start, end)| start <= end && *end <= list.len()) {
                Some((start, end)) => items.extend(list.to_vec()?.drain(start..end)),
                None => return fail(format!("cannot slice({start}, {end}), list is length {}", list.len())),
            }
        }
        ("flatten", []) => flatten(list, 1, &mut items, budget)?,
        ("flatten", [Val::Int(..0)]) => return fail("level must be non-negative"),
        ("flatten", [Val::Int(levels)]) => flatten(list, *levels, &mut items, budget)?,
        ("optional.unwrap" | "unwrapOpt", []) => {
            for item in list.iter() {
                let Val::Optional(inner, _) = item? else { return Err(Fault::NoOverload) };
                items.extend(inner.as_deref().cloned());
            }
        }
        _ => return Err(Fault::NoOverload),
    }
    Val::list(items)
}

fn flatten<'a>(list: &List<'a>, levels: i64, out: &mut Vec<Val<'a>>, budget: &mut Budget) -> Result<(), Fault> {
    budget.steps(list.len())?;
    for item in list.iter() {
        match item? {
            Val::List(inner) if levels > 0 => flatten(&inner, levels - 1, out, budget)?,
            item => out.push(item),
        }
    }
    Ok(())
}

/// Sorts items by the keys at the same positions.
pub(crate) fn sort_by_keys<'a>(items: Vec<Val<'a>>, keys: &[Val<'a>], budget: &mut Budget) -> Outcome<'a> {
    let rounds = keys.len().max(1).ilog2() as usize;
    for key in keys {
        budget.charge(rounds * (2 + key.bytes() / 16))?;
        // Keys of one type that can be compared have a total order, which sorting requires.
        compare(key, &keys[0], budget)?;
        if key.type_name() != keys[0].type_name() {
            return fail("list elements must have the same type");
        }
    }
    let mut pairs: Vec<_> = keys.iter().zip(items).collect();
    pairs.sort_by(|a, b| order(a.0, b.0).ok().flatten().unwrap_or(Ordering::Equal));
    Val::list(pairs.into_iter().map(|(_, item)| item).collect())
}

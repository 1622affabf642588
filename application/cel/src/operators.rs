//! Operators whose operands are all evaluated.

use crate::budget::{Budget, Fault, fail};
use crate::compare::{equal, identity, order, position};
use crate::shape::Order;
use crate::text;
use crate::value::{List, Outcome, Val};
use jiff::{SignedDuration, Timestamp};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operator {
    Equal,
    NotEqual,
    Less,
    AtMost,
    Greater,
    AtLeast,
    In,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Index,
    OptionalIndex,
}

const ORDERED: &str = "int,int>bool uint,uint>bool double,double>bool string,string>bool bool,bool>bool \
    bytes,bytes>bool duration,duration>bool timestamp,timestamp>bool int,uint>bool uint,int>bool int,double>bool \
    double,int>bool uint,double>bool double,uint>bool";
const NUMERIC: &str = "int,int>int uint,uint>uint double,double>double";

impl Operator {
    /// Returns the operator with the parser's name, and its signatures.
    pub(crate) fn named(name: &str) -> Option<(Operator, &'static str)> {
        Some(match name {
            "_==_" => (Operator::Equal, "A,A>bool"),
            "_!=_" => (Operator::NotEqual, "A,A>bool"),
            "_<_" => (Operator::Less, ORDERED),
            "_<=_" => (Operator::AtMost, ORDERED),
            "_>_" => (Operator::Greater, ORDERED),
            "_>=_" => (Operator::AtLeast, ORDERED),
            "@in" => (Operator::In, "A,list:A>bool A,map:A:B>bool"),
            "_+_" => (
                Operator::Add,
                "int,int>int uint,uint>uint double,double>double string,string>string bytes,bytes>bytes \
                 list:A,list:A>list:A duration,duration>duration timestamp,duration>timestamp \
                 duration,timestamp>timestamp",
            ),
            "_-_" => (
                Operator::Subtract,
                "int,int>int uint,uint>uint double,double>double duration,duration>duration \
                 timestamp,duration>timestamp timestamp,timestamp>duration",
            ),
            "_*_" => (Operator::Multiply, NUMERIC),
            "_/_" => (Operator::Divide, NUMERIC),
            "_%_" => (Operator::Remainder, "int,int>int uint,uint>uint"),
            "_[_]" => (Operator::Index, "list:A,int>A map:A:B,A>B opt:list:A,int>opt:A opt:map:A:B,A>opt:B"),
            "_[?_]" => {
                (Operator::OptionalIndex, "list:A,int>opt:A map:A:B,A>opt:B opt:list:A,int>opt:A opt:map:A:B,A>opt:B")
            }
            _ => return None,
        })
    }

    pub(crate) fn apply<'a>(self, left: &Val<'a>, right: &Val<'a>, budget: &mut Budget) -> Outcome<'a> {
        let mut ordered = |test: fn(Ordering) -> bool| {
            budget.charge(left.bytes().min(right.bytes()))?;
            let order = order(left, right)?.ok_or_else(|| Fault::Failed("NaN values cannot be ordered".into()))?;
            Ok(Val::Bool(test(order)))
        };
        match self {
            Operator::Less => ordered(Ordering::is_lt),
            Operator::AtMost => ordered(Ordering::is_le),
            Operator::Greater => ordered(Ordering::is_gt),
            Operator::AtLeast => ordered(Ordering::is_ge),
            Operator::Equal => equal(left, right, budget).map(Val::Bool),
            Operator::NotEqual => equal(left, right, budget).map(|equal| Val::Bool(!equal)),
            Operator::In => match right {
                Val::List(list) => Ok(Val::Bool(position(list, left, budget)?.is_some())),
                Val::Map(map) => budget.charge(left.bytes() / 16).map(|()| Val::Bool(map.get(left).is_some())),
                _ => Err(Fault::NoOverload),
            },
            Operator::Index | Operator::OptionalIndex => {
                budget.charge(right.bytes() / 16)?;
                index(left, right, self == Operator::OptionalIndex)
            }
            Operator::Add if matches!(left, Val::Str(_) | Val::Bytes(_) | Val::List(_)) => join(left, right, budget),
            Operator::Add | Operator::Subtract | Operator::Multiply | Operator::Divide | Operator::Remainder => {
                self.calculate(left, right)
            }
        }
    }

    fn calculate<'a>(self, left: &Val<'a>, right: &Val<'a>) -> Outcome<'a> {
        let overflow = |_| Fault::Failed("integer overflow".into());
        let is_sum = matches!(self, Operator::Add | Operator::Subtract);
        match (left, right) {
            (Val::Int(a), Val::Int(b)) => self.on_integers(*a, *b)?.try_into().map(Val::Int).map_err(overflow),
            (Val::Uint(a), Val::Uint(b)) => self.on_integers(*a, *b)?.try_into().map(Val::Uint).map_err(overflow),
            (Val::Double(a), Val::Double(b)) => match self {
                Operator::Add => Ok(Val::Double(a + b)),
                Operator::Subtract => Ok(Val::Double(a - b)),
                Operator::Multiply => Ok(Val::Double(a * b)),
                Operator::Divide => Ok(Val::Double(a / b)),
                _ => Err(Fault::NoOverload),
            },
            (Val::Duration(a), Val::Duration(b)) if is_sum => {
                self.on_integers(*a, *b)?.try_into().map(Val::Duration).map_err(overflow)
            }
            (Val::Timestamp(a), Val::Timestamp(b)) if self == Operator::Subtract => {
                (a.as_nanosecond() - b.as_nanosecond()).try_into().map(Val::Duration).map_err(overflow)
            }
            (Val::Timestamp(time), Val::Duration(by)) if is_sum => self.shift(*time, *by),
            (Val::Duration(by), Val::Timestamp(time)) if self == Operator::Add => self.shift(*time, *by),
            _ => Err(Fault::NoOverload),
        }
    }

    fn on_integers<T: Into<i128>>(self, left: T, right: T) -> Result<i128, Fault> {
        let a: i128 = left.into();
        let b: i128 = right.into();
        match self {
            Operator::Add => Ok(a + b),
            Operator::Subtract => Ok(a - b),
            Operator::Multiply => Ok(a.saturating_mul(b)),
            Operator::Divide => a.checked_div(b).ok_or_else(|| Fault::Failed("division by zero".into())),
            Operator::Remainder => a.checked_rem(b).ok_or_else(|| Fault::Failed("modulus by zero".into())),
            _ => Err(Fault::NoOverload),
        }
    }

    fn shift<'a>(self, time: Timestamp, nanos: i64) -> Outcome<'a> {
        let by = SignedDuration::from_nanos(nanos);
        let shifted = if self == Operator::Add { time.checked_add(by) } else { time.checked_sub(by) };
        shifted.map(Val::Timestamp).or_else(|_| fail("timestamp overflow"))
    }
}

fn index<'a>(container: &Val<'a>, key: &Val<'a>, optional: bool) -> Outcome<'a> {
    let found = match (container, key) {
        (Val::Optional(None, _), _) => return Ok(Val::NONE),
        (Val::Optional(Some(inner), _), _) => return index(inner, key, true),
        (Val::Map(map), _) => map.get(key),
        (Val::List(list), Val::Int(at)) => usize::try_from(*at).ok().and_then(|at| list.get(at)),
        (Val::List(list), Val::Uint(at)) => usize::try_from(*at).ok().and_then(|at| list.get(at)),
        _ if optional => None,
        _ => return Err(Fault::NoOverload),
    };
    let shown = || match key {
        Val::Str(text) => text.chars().take(256).collect(),
        Val::Int(number) => number.to_string(),
        Val::Uint(number) => number.to_string(),
        Val::Double(number) => text::double(*number),
        Val::Bool(value) => value.to_string(),
        other => other.type_name().to_owned(),
    };
    match found {
        found if optional => Val::optional(found.transpose()?),
        Some(value) => value,
        None if matches!(container, Val::List(_)) => fail(format!("index out of bounds: {}", shown())),
        None => fail(format!("no such key: {}", shown())),
    }
}

fn join<'a>(left: &Val<'a>, right: &Val<'a>, budget: &mut Budget) -> Outcome<'a> {
    budget.charge(left.bytes() + right.bytes())?;
    match (left, right) {
        (Val::Str(a), Val::Str(b)) => Ok(Val::string([&**a, &**b].concat())),
        (Val::Bytes(a), Val::Bytes(b)) => Ok(Val::Bytes([&**a, &**b].concat().into())),
        (Val::List(a), Val::List(b)) => {
            budget.steps(a.len() + b.len())?;
            match a.shape().unordered() {
                Some(order) => merge(a, b, order, budget),
                None => Val::list(a.iter().chain(b.iter()).collect::<Result<_, _>>()?),
            }
        }
        _ => Err(Fault::NoOverload),
    }
}

/// Returns the union of a set or map list with another list, whose items replace those of equal key.
fn merge<'a>(left: &List<'a>, right: &List<'a>, order: &Order, budget: &mut Budget) -> Outcome<'a> {
    let mut items = Vec::new();
    let mut positions = BTreeMap::new();
    for item in left.iter().chain(right.iter()) {
        let item = item?;
        match positions.entry(identity(&item, order, budget)?) {
            Entry::Occupied(entry) => items[*entry.get()] = item,
            Entry::Vacant(entry) => {
                entry.insert(items.len());
                items.push(item);
            }
        }
    }
    Val::shaped_list(items, left.shape())
}

//! The part of a schema that changes the meaning of JSON values.

use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A sparse copy of a schema. Nodes whose JSON speaks for itself, which are most, are left out.
#[derive(Debug)]
pub(crate) enum Shape {
    Plain,
    Double,
    Timestamp,
    Date,
    Duration,
    Bytes,
    Fields(BTreeMap<Box<str>, Arc<Shape>>),
    Values(Arc<Shape>),
    List(Option<Arc<Shape>>, Order),
}

/// The value of `x-kubernetes-list-type`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Atomic,
    Set,
    Keys(Vec<String>),
}

pub(crate) static PLAIN: Shape = Shape::Plain;

impl Order {
    pub(crate) fn of(schema: &Value) -> Order {
        match schema["x-kubernetes-list-type"].as_str() {
            Some("set") => Order::Set,
            Some("map") => {
                let keys = schema["x-kubernetes-list-map-keys"].as_array().into_iter().flatten();
                Order::Keys(keys.filter_map(Value::as_str).map(str::to_owned).collect())
            }
            _ => Order::Atomic,
        }
    }
}

impl Shape {
    /// Returns the shape of a scalar schema, unless it is plain.
    pub(crate) fn scalar(schema: &Value) -> Option<Shape> {
        match (schema["type"].as_str()?, schema["format"].as_str()) {
            ("number", _) => Some(Shape::Double),
            ("string", Some("date-time")) => Some(Shape::Timestamp),
            ("string", Some("date")) => Some(Shape::Date),
            ("string", Some("duration")) => Some(Shape::Duration),
            ("string", Some("byte")) => Some(Shape::Bytes),
            _ => None,
        }
    }

    pub(crate) fn field(&self, name: &str) -> &Shape {
        match self {
            Shape::Fields(fields) => fields.get(name).map_or(&PLAIN, |shape| shape),
            Shape::Values(shape) => shape,
            _ => &PLAIN,
        }
    }

    pub(crate) fn item(&self) -> &Shape {
        match self {
            Shape::List(Some(shape), _) => shape,
            _ => &PLAIN,
        }
    }

    /// Returns the type of a list whose order has no meaning.
    pub(crate) fn unordered(&self) -> Option<&Order> {
        match self {
            Shape::List(_, order) if *order != Order::Atomic => Some(order),
            _ => None,
        }
    }
}

//! Static types, and the selection of overloads.

use crate::shape::Shape;
use crate::text;
use serde_json::Value;
use std::fmt;
use std::rc::Rc;

/// Types with more parts count as `dyn`, since each step of an expression can double their size.
const MAX_TYPE_PARTS: usize = 32;

/// The type of an expression. Objects borrow their schema, so unused fields cost nothing.
#[derive(Clone, Debug)]
pub(crate) enum Type<'s> {
    Dyn,
    /// A type without parts, such as `int`, `null` or `quantity`.
    Simple(&'static str),
    List(Rc<Type<'s>>),
    Map(Rc<Type<'s>>, Rc<Type<'s>>),
    Optional(Rc<Type<'s>>),
    Object(&'s Value),
    /// An object that also has `apiVersion`, `kind` and `metadata`.
    Resource(&'s Value),
    /// The metadata of a resource, of which rules only see the name.
    Metadata,
    /// The parameter `A` or `B` of a signature.
    Parameter(usize),
}

impl<'s> Type<'s> {
    pub(crate) const BOOL: Self = Type::Simple("bool");
    pub(crate) const INT: Self = Type::Simple("int");
    pub(crate) const STRING: Self = Type::Simple("string");

    /// Returns the type of the values of a schema, or `None` if the schema states none.
    pub(crate) fn of_schema(schema: &'s Value) -> Option<Self> {
        if schema["x-kubernetes-int-or-string"] == true {
            return Some(Type::Dyn);
        }
        Some(match (schema["type"].as_str()?, Shape::scalar(schema)) {
            (_, Some(Shape::Double)) => Type::Simple("double"),
            (_, Some(Shape::Timestamp | Shape::Date)) => Type::Simple("timestamp"),
            (_, Some(Shape::Duration)) => Type::Simple("duration"),
            (_, Some(Shape::Bytes)) => Type::Simple("bytes"),
            ("string", _) => Type::STRING,
            ("integer", _) => Type::INT,
            ("boolean", _) => Type::BOOL,
            ("array", _) => Type::of_schema(&schema["items"])?.list(),
            ("object", _) if schema["x-kubernetes-embedded-resource"] == true => Type::Resource(schema),
            ("object", _) if schema["additionalProperties"].is_object() => {
                Type::map(Type::STRING, Type::of_schema(&schema["additionalProperties"])?)
            }
            ("object", _) => Type::Object(schema),
            _ => return None,
        })
    }

    pub(crate) fn list(self) -> Self {
        Type::List(self.part())
    }

    pub(crate) fn optional(self) -> Self {
        Type::Optional(self.part())
    }

    pub(crate) fn map(key: Self, value: Self) -> Self {
        Type::Map(key.part(), value.part())
    }

    fn part(self) -> Rc<Self> {
        Rc::new(if self.parts() > MAX_TYPE_PARTS { Type::Dyn } else { self })
    }

    fn parts(&self) -> usize {
        match self {
            Type::List(inner) | Type::Optional(inner) => 1 + inner.parts(),
            Type::Map(key, value) => 1 + key.parts() + value.parts(),
            _ => 1,
        }
    }

    /// Returns whether a value of this type may be of the named simple type.
    pub(crate) fn may_be(&self, name: &str) -> bool {
        matches!(self, Type::Dyn) || matches!(self, Type::Simple(own) if *own == name)
    }

    /// Returns the type of a field, or the checker's message.
    pub(crate) fn field(&self, name: &str) -> Result<Self, String> {
        let found = match (self, name) {
            (Type::Dyn, _) => Some(Type::Dyn),
            (Type::Map(_, value), _) => Some((**value).clone()),
            (Type::Optional(inner), _) => Some(inner.field(name)?.optional()),
            (Type::Resource(_), "apiVersion" | "kind") | (Type::Metadata, "name" | "generateName") => {
                Some(Type::STRING)
            }
            (Type::Resource(schema), "metadata") => {
                let declared = &schema["properties"]["metadata"];
                let is_complete = ["name", "generateName"].iter().all(|name| declared["properties"][name].is_object());
                Some(if is_complete { Type::Object(declared) } else { Type::Metadata })
            }
            (Type::Metadata, _) => None,
            (Type::Object(schema) | Type::Resource(schema), _) => {
                Type::of_schema(&schema["properties"][text::unescape(name).as_deref().unwrap_or(name)])
            }
            _ => return Err(format!("type '{self}' does not support field selection")),
        };
        found.ok_or_else(|| format!("undefined field '{name}'"))
    }

    fn is_object(&self) -> bool {
        matches!(self, Type::Object(_) | Type::Resource(_) | Type::Metadata)
    }

    fn is_nullable(&self) -> bool {
        match self {
            Type::Simple(name) => !["bool", "int", "uint", "double", "string", "bytes", "type"].contains(name),
            Type::List(_) | Type::Map(..) => false,
            _ => true,
        }
    }

    /// Returns the type that covers both, or `None` if they are incompatible.
    pub(crate) fn join(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            (Type::Dyn, _) | (_, Type::Dyn) => Some(Type::Dyn),
            (Type::Simple(a), Type::Simple(b)) if a == b => Some(self.clone()),
            (Type::Simple("null"), other) | (other, Type::Simple("null")) => other.is_nullable().then(|| other.clone()),
            (Type::List(a), Type::List(b)) => Some(a.join(b)?.list()),
            (Type::Optional(a), Type::Optional(b)) => Some(a.join(b)?.optional()),
            (Type::Map(a, x), Type::Map(b, y)) => Some(Type::map(a.join(b)?, x.join(y)?)),
            (Type::Object(a), Type::Object(b)) if std::ptr::eq(*a, *b) => Some(self.clone()),
            (a, b) if a.is_object() && b.is_object() => Some(Type::Dyn),
            _ => None,
        }
    }

    /// Reads a type of a signature, in prefix notation: `map:string:list:A`.
    fn declared(words: &mut impl Iterator<Item = &'static str>) -> Self {
        match words.next().unwrap_or("dyn") {
            "dyn" => Type::Dyn,
            "A" => Type::Parameter(0),
            "B" => Type::Parameter(1),
            "list" => Type::declared(words).list(),
            "opt" => Type::declared(words).optional(),
            "map" => Type::map(Type::declared(words), Type::declared(words)),
            name => Type::Simple(name),
        }
    }

    fn accepts(&self, actual: &Self, bound: &mut [Option<Self>; 2]) -> bool {
        match (self, actual) {
            (Type::Parameter(index), _) => {
                bound[*index] = bound[*index].as_ref().map_or_else(|| Some(actual.clone()), |known| known.join(actual));
                bound[*index].is_some()
            }
            (Type::List(a), Type::List(b)) | (Type::Optional(a), Type::Optional(b)) => a.accepts(b, bound),
            (Type::List(inner) | Type::Optional(inner), Type::Dyn) => inner.accepts(actual, bound),
            (Type::Map(a, x), Type::Map(b, y)) => a.accepts(b, bound) && x.accepts(y, bound),
            _ => self.join(actual).is_some(),
        }
    }

    fn substitute(&self, bound: &[Option<Self>; 2]) -> Self {
        match self {
            Type::Parameter(index) => bound[*index].clone().unwrap_or(Type::Dyn),
            Type::List(inner) => inner.substitute(bound).list(),
            Type::Optional(inner) => inner.substitute(bound).optional(),
            Type::Map(key, value) => Type::map(key.substitute(bound), value.substitute(bound)),
            other => other.clone(),
        }
    }
}

/// Returns the result type of a call, or `None` if no signature matches.
///
/// Spaces separate signatures. `.string,int>bool` is a method of strings with an integer argument.
pub(crate) fn resolve<'s>(signatures: &'static str, is_method: bool, arguments: &[Type<'s>]) -> Option<Type<'s>> {
    let results = signatures.split(' ').filter(|text| text.starts_with('.') == is_method).filter_map(|signature| {
        let (parameters, result) = signature.trim_start_matches('.').split_once('>')?;
        let mut parameters = parameters.split_terminator(',');
        let mut bound = [None, None];
        for argument in arguments {
            Type::declared(&mut parameters.next()?.split(':')).accepts(argument, &mut bound).then_some(())?;
        }
        parameters.next().is_none().then(|| Type::declared(&mut result.split(':')).substitute(&bound))
    });
    results.reduce(|a, b| a.join(&b).unwrap_or(Type::Dyn))
}

impl fmt::Display for Type<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Dyn | Type::Parameter(_) => f.write_str("dyn"),
            Type::Simple(name) => f.write_str(name),
            Type::List(item) => write!(f, "list({item})"),
            Type::Map(key, value) => write!(f, "map({key}, {value})"),
            Type::Optional(inner) => write!(f, "optional_type({inner})"),
            Type::Object(_) | Type::Resource(_) | Type::Metadata => f.write_str("object"),
        }
    }
}

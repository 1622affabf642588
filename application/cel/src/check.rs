//! The type checker, which also resolves names.
//!
//! It rejects what kube-apiserver rejects with certainty. Where types are not known exactly it
//! accepts, because refusing a published definition is worse than an error at run time.

mod calls;
mod loops;

use crate::library::Function;
use crate::parse::Parsed;
use crate::text;
use crate::tree::{Access, Element, Node, Select};
use crate::types::Type;
use cel::common::ast::{EntryExpr, Expr, IdedEntryExpr, IdedExpr, ListExpr, LiteralValue};

/// Limit for the depth of a checked tree, which evaluation descends on the caller's stack.
const MAX_DEPTH: usize = 128;

const TYPE_NAMES: [&str; 15] = [
    "bool",
    "bytes",
    "double",
    "int",
    "list",
    "map",
    "null_type",
    "optional_type",
    "string",
    "type",
    "uint",
    "google.protobuf.Duration",
    "google.protobuf.Timestamp",
    "net.IP",
    "net.CIDR",
];

/// The names that an expression can use.
pub(crate) struct Scope<'s> {
    pub(crate) globals: Vec<(String, Type<'s>)>,
    /// `Object{…}` and `JSONPatch{…}` build maps, as in the mutations of a policy.
    pub(crate) constructs_objects: bool,
}

pub(crate) struct Checked<'s> {
    pub(crate) node: Node,
    pub(crate) result: Type<'s>,
    /// The positions of the globals that the expression reads.
    pub(crate) reads: Vec<usize>,
}

/// Checks an expression. Returns the first error, with its position.
pub(crate) fn check<'s>(parsed: &Parsed, scope: &Scope<'s>) -> Result<Checked<'s>, String> {
    let mut checker = Checker { scope, locals: Vec::new(), reads: Vec::new(), depth: 0, mixes_types: false };
    match checker.expression(&parsed.root) {
        Ok((node, result)) => Ok(Checked { node, result, reads: checker.reads }),
        Err(error) => Err(parsed.error(error.id, &error.message)),
    }
}

struct TypeError {
    id: u64,
    message: String,
}

type Typed<'s> = Result<(Node, Type<'s>), TypeError>;

fn reject<T>(id: u64, message: impl Into<String>) -> Result<T, TypeError> {
    Err(TypeError { id, message: message.into() })
}

fn undeclared<T>(id: u64, name: &str) -> Result<T, TypeError> {
    reject(id, format!("undeclared reference to '{name}' (in container '')"))
}

fn mismatch<T>(id: u64, expected: &Type<'_>, found: &Type<'_>) -> Result<T, TypeError> {
    reject(id, format!("expected type '{expected}' but found '{found}'"))
}

struct Checker<'c, 's> {
    scope: &'c Scope<'s>,
    locals: Vec<(String, Type<'s>)>,
    reads: Vec<usize>,
    depth: usize,
    /// Literals may have elements of several types, as in the arguments of `format`.
    mixes_types: bool,
}

impl<'s> Checker<'_, 's> {
    fn expression(&mut self, expression: &IdedExpr) -> Typed<'s> {
        let id = expression.id;
        if self.depth >= MAX_DEPTH {
            return reject(id, format!("expression recursion limit exceeded: {MAX_DEPTH}"));
        }
        self.depth += 1;
        let typed = match &expression.expr {
            Expr::Literal(value) => Ok(literal(value)),
            Expr::Ident(name) => self.name(name.trim_start_matches('.')).map_or_else(|| undeclared(id, name), Ok),
            Expr::Select(select) => {
                let access = if select.test { Access::Presence } else { Access::Value };
                self.select(id, &select.operand, &select.field, access)
            }
            Expr::List(list) => self.list(list),
            Expr::Map(map) => self.map(&map.entries),
            Expr::Struct(object) => match object.type_name.split('.').next() {
                Some("Object" | "JSONPatch") if self.scope.constructs_objects => {
                    self.map(&object.entries).map(|(node, _)| (node, Type::Dyn))
                }
                _ => undeclared(id, &object.type_name),
            },
            Expr::Call(call) => self.call(id, call),
            Expr::Comprehension(expansion) => self.expansion(id, expansion),
            Expr::Unspecified => reject(id, "Syntax error"),
        };
        self.depth -= 1;
        typed
    }

    fn boolean(&mut self, expression: &IdedExpr) -> Result<Node, TypeError> {
        let (node, found) = self.expression(expression)?;
        if found.may_be("bool") { Ok(node) } else { mismatch(expression.id, &Type::BOOL, &found) }
    }

    fn name(&mut self, name: &str) -> Option<(Node, Type<'s>)> {
        if let Some((index, local)) = self.locals.iter().rev().enumerate().find(|(_, local)| local.0 == name) {
            return Some((Node::Local(index), local.1.clone()));
        }
        if let Some(index) = self.scope.globals.iter().position(|global| global.0 == name) {
            self.reads.push(index);
            return Some((Node::Global(index), self.scope.globals[index].1.clone()));
        }
        TYPE_NAMES.iter().find(|known| **known == name).map(|name| (Node::Type(name), Type::Simple("type")))
    }

    /// Returns the dotted name that an expression spells, unless a loop variable hides it.
    fn namespace(&self, expression: &IdedExpr) -> Option<String> {
        match &expression.expr {
            Expr::Ident(name) => self.locals.iter().all(|local| local.0 != *name).then(|| name.clone()),
            Expr::Select(select) if !select.test => Some(self.namespace(&select.operand)? + "." + &select.field),
            _ => None,
        }
    }

    fn select(&mut self, id: u64, operand: &IdedExpr, field: &str, access: Access) -> Typed<'s> {
        // A declared name with a dot, such as `variables.replicas`, is always present.
        if let Some((node, found)) = self.namespace(operand).and_then(|prefix| self.name(&format!("{prefix}.{field}")))
        {
            return Ok(match (access, Function::named("optional.of")) {
                (Access::Presence, _) => (Node::Bool(true), Type::BOOL),
                (Access::Optional, Some(wrap)) => (Node::Call(wrap, vec![node]), found.optional()),
                _ => (node, found),
            });
        }
        let (operand, container) = self.expression(operand)?;
        let found = container.field(field).or_else(|message| reject(id, message))?;
        let (result, inner) = match (access, &container) {
            (Access::Presence, Type::Optional(inner)) => (Type::BOOL, &**inner),
            (Access::Presence, other) => (Type::BOOL, other),
            (_, Type::Optional(inner)) => (found, &**inner),
            (Access::Optional, other) => (found.optional(), other),
            (Access::Value, other) => (found, other),
        };
        let skips_null = matches!(inner, Type::Object(_) | Type::Resource(_) | Type::Metadata);
        let unescaped = text::unescape(field).map(Into::into);
        Ok((Node::Select(Box::new(Select { operand, field: field.into(), unescaped, access, skips_null })), result))
    }

    /// Checks an element of a literal against the type of the earlier ones, and widens that type.
    fn element(&mut self, item: &IdedExpr, optional: bool, all: &mut Option<Type<'s>>) -> Result<Element, TypeError> {
        let (value, found) = self.expression(item)?;
        let found = match found {
            Type::Optional(inner) if optional => (*inner).clone(),
            found if optional && !matches!(found, Type::Dyn) => {
                return mismatch(item.id, &found.clone().optional(), &found);
            }
            found => found,
        };
        *all = Some(match all.take() {
            None => found,
            Some(earlier) => match earlier.join(&found) {
                Some(both) => both,
                None if self.mixes_types => Type::Dyn,
                None => return mismatch(item.id, &earlier, &found),
            },
        });
        Ok(Element { value, optional })
    }

    fn list(&mut self, list: &ListExpr) -> Typed<'s> {
        let mut items = Vec::with_capacity(list.elements.len());
        let mut all = None;
        for (index, item) in list.elements.iter().enumerate() {
            items.push(self.element(item, list.optional_indices.binary_search(&index).is_ok(), &mut all)?);
        }
        Ok((Node::List(items), all.unwrap_or(Type::Dyn).list()))
    }

    fn map(&mut self, entries: &[IdedEntryExpr]) -> Typed<'s> {
        let mut checked = Vec::with_capacity(entries.len());
        let mut keys = None;
        let mut values = None;
        for entry in entries {
            checked.push(match &entry.expr {
                EntryExpr::MapEntry(entry) => (
                    self.element(&entry.key, false, &mut keys)?.value,
                    self.element(&entry.value, entry.optional, &mut values)?,
                ),
                EntryExpr::StructField(field) => {
                    let name = text::unescape(&field.field).unwrap_or_else(|| field.field.clone());
                    (Node::Str(name.into()), self.element(&field.value, field.optional, &mut None)?)
                }
            });
        }
        Ok((Node::Map(checked), Type::map(keys.unwrap_or(Type::Dyn), values.unwrap_or(Type::Dyn))))
    }
}

fn literal<'s>(value: &LiteralValue) -> (Node, Type<'s>) {
    let (node, name) = match value {
        LiteralValue::Null => (Node::Null, "null"),
        LiteralValue::Boolean(value) => (Node::Bool(*value.inner()), "bool"),
        LiteralValue::Int(value) => (Node::Int(*value.inner()), "int"),
        LiteralValue::UInt(value) => (Node::Uint(*value.inner()), "uint"),
        LiteralValue::Double(value) => (Node::Double(*value.inner()), "double"),
        LiteralValue::String(value) => (Node::Str(value.inner().into()), "string"),
        LiteralValue::Bytes(value) => (Node::Bytes(value.inner().into()), "bytes"),
    };
    (node, Type::Simple(name))
}

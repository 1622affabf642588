//! Checked expressions, with all names resolved.

use crate::library::Function;
use crate::operators::Operator;

#[derive(Debug)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    Str(Box<str>),
    Bytes(Box<[u8]>),
    Type(&'static str),
    /// An input of the evaluation, by its position in the declarations.
    Global(usize),
    /// A variable of a loop, counted from the innermost.
    Local(usize),
    Select(Box<Select>),
    List(Vec<Element>),
    Map(Vec<(Node, Element)>),
    /// `||` if the decisive value is true, else `&&`.
    Logic(bool, Box<[Node; 2]>),
    Conditional(Box<[Node; 3]>),
    Binary(Operator, Box<[Node; 2]>),
    /// `or` if the result stays optional, else `orValue`. The alternative is evaluated on demand.
    Fallback(bool, Box<[Node; 2]>),
    Call(Function, Vec<Node>),
    /// A call with a regular expression, and whether that is a literal.
    Search(Search, bool, Vec<Node>),
    /// A check of the authorizer, and its verb.
    Authorize(Vec<Node>),
    Loop(Box<Loop>),
}

#[derive(Debug)]
pub(crate) struct Select {
    pub(crate) operand: Node,
    pub(crate) field: Box<str>,
    /// The property that the field stands for, if it has escapes.
    pub(crate) unescaped: Option<Box<str>>,
    pub(crate) access: Access,
    /// A null counts as absent, as in the objects of a schema.
    pub(crate) skips_null: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Value,
    Presence,
    Optional,
}

/// An item or value of a literal. An optional one is left out if it is empty.
#[derive(Debug)]
pub(crate) struct Element {
    pub(crate) value: Node,
    pub(crate) optional: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Search {
    Matches,
    Find,
    FindAll,
}

#[derive(Debug)]
pub(crate) struct Loop {
    pub(crate) kind: LoopKind,
    pub(crate) range: Node,
    /// The loop binds an index or key, and a value.
    pub(crate) has_two_variables: bool,
    pub(crate) filter: Option<Node>,
    pub(crate) body: Node,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoopKind {
    All,
    Exists,
    ExistsOne,
    List,
    Map,
    MapEntries,
    SortBy,
    OptionalMap,
    OptionalFlatMap,
}

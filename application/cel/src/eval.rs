//! Evaluation of checked expressions.

use crate::access;
use crate::budget::{Budget, Fault, STEP, fail};
use crate::library::{check, sort_by_keys};
use crate::operators::Operator;
use crate::pattern::{Patterns, shared_pattern};
use crate::tree::{Access, Element, Loop, LoopKind, Node, Search, Select};
use crate::value::{Entries, Outcome, Text, Val};

/// The state of the evaluations for one object. They share a budget.
#[derive(Default)]
pub(crate) struct Evaluator<'a> {
    /// The values of the declared names.
    pub(crate) globals: Vec<Outcome<'a>>,
    pub(crate) budget: Budget,
    locals: Vec<Val<'a>>,
    patterns: Patterns,
    access: Option<&'a mut access::Access>,
}

/// The pairs of key and value that a loop visits.
type Pairs<'r, 'a> = Box<dyn Iterator<Item = (Val<'a>, Outcome<'a>)> + 'r>;

impl<'a> Evaluator<'a> {
    pub(crate) fn with_access(access: &'a mut access::Access) -> Self {
        Evaluator { access: Some(access), ..Evaluator::default() }
    }

    pub(crate) fn run(&mut self, expression: &'a Node) -> Outcome<'a> {
        self.budget.start_expression();
        self.value(expression)
    }

    // Each arm is one call, which keeps the stack frame of this recursion small.
    fn value(&mut self, node: &'a Node) -> Outcome<'a> {
        let is_operation = matches!(node, Node::Select(_) | Node::Binary(..) | Node::Call(..) | Node::Search(..));
        self.budget.charge(if is_operation { STEP } else { 2 })?;
        match node {
            Node::Select(select) => self.select(select),
            Node::List(items) => self.list(items),
            Node::Map(entries) => self.map(entries),
            Node::Logic(decisive, operands) => self.logic(*decisive, operands),
            Node::Conditional(parts) => self.conditional(parts),
            Node::Binary(operator, operands) => self.binary(*operator, operands),
            Node::Fallback(stays_optional, operands) => self.fallback(*stays_optional, operands),
            Node::Call(function, arguments) => {
                self.values(arguments).and_then(|arguments| function.call(&arguments, &mut self.budget))
            }
            Node::Search(search, is_literal, arguments) => {
                self.values(arguments).and_then(|arguments| self.search(*search, *is_literal, &arguments))
            }
            Node::Authorize(arguments) => {
                self.values(arguments).and_then(|values| check(&values, self.access.as_deref_mut(), &mut self.budget))
            }
            Node::Loop(parts) => self.value(&parts.range).and_then(|range| self.iterate(parts, &range)),
            leaf => self.leaf(leaf),
        }
    }

    fn leaf(&mut self, node: &'a Node) -> Outcome<'a> {
        Ok(match node {
            Node::Bool(value) => Val::Bool(*value),
            Node::Int(value) => Val::Int(*value),
            Node::Uint(value) => Val::Uint(*value),
            Node::Double(value) => Val::Double(*value),
            Node::Str(text) => Val::Str(Text::Borrowed(text)),
            Node::Bytes(bytes) => self.budget.charge(bytes.len()).map(|()| Val::Bytes(bytes[..].into()))?,
            Node::Type(name) => Val::Type(name),
            Node::Global(index) => self.globals[*index].clone()?,
            Node::Local(index) => self.locals[self.locals.len() - 1 - index].clone(),
            _ => Val::Null,
        })
    }

    fn values(&mut self, nodes: &'a [Node]) -> Result<Vec<Val<'a>>, Fault> {
        let mut values = Vec::with_capacity(nodes.len());
        for node in nodes {
            values.push(self.value(node)?);
        }
        Ok(values)
    }

    fn condition(&mut self, node: &'a Node) -> Result<bool, Fault> {
        match self.value(node)? {
            Val::Bool(value) => Ok(value),
            _ => Err(Fault::NoOverload),
        }
    }

    fn select(&mut self, select: &'a Select) -> Outcome<'a> {
        let value = field(&self.value(&select.operand)?, select, select.access)?;
        // Bytes are decoded for each access.
        self.budget.charge(if matches!(value, Val::Bytes(_)) { value.bytes() } else { 0 })?;
        Ok(value)
    }

    fn element(&mut self, element: &'a Element) -> Result<Option<Val<'a>>, Fault> {
        self.budget.charge(STEP / 2)?;
        match self.value(&element.value)? {
            value if !element.optional => Ok(Some(value)),
            Val::Optional(inner, _) => Ok(inner.as_deref().cloned()),
            _ => Err(Fault::NoOverload),
        }
    }

    fn list(&mut self, elements: &'a [Element]) -> Outcome<'a> {
        let mut items = Vec::with_capacity(elements.len());
        for element in elements {
            items.extend(self.element(element)?);
        }
        Val::list(items)
    }

    fn map(&mut self, elements: &'a [(Node, Element)]) -> Outcome<'a> {
        let mut entries = Entries::new();
        for (key, element) in elements {
            let key = self.value(key)?;
            if let Some(value) = self.element(element)? {
                self.insert(&mut entries, key, value)?;
            }
        }
        Val::map(entries)
    }

    /// Inserts an entry, and returns whether its key is new.
    fn insert(&mut self, entries: &mut Entries<'a>, key: Val<'a>, value: Val<'a>) -> Result<bool, Fault> {
        self.budget.charge(3 * STEP + key.bytes())?;
        Ok(entries.insert(key.key()?, (key, value)).is_none())
    }

    /// Evaluates `||` or `&&`. A decisive operand on either side absorbs an error of the other.
    fn logic(&mut self, decisive: bool, operands: &'a [Node; 2]) -> Outcome<'a> {
        let mut verdict = Verdict::new(decisive);
        for operand in operands {
            if verdict.is_decided_by(self.condition(operand)) {
                break;
            }
        }
        verdict.result.map(Val::Bool)
    }

    fn conditional(&mut self, parts: &'a [Node; 3]) -> Outcome<'a> {
        let branch = if self.condition(&parts[0])? { &parts[1] } else { &parts[2] };
        self.value(branch)
    }

    fn binary(&mut self, operator: Operator, operands: &'a [Node; 2]) -> Outcome<'a> {
        let left = self.value(&operands[0])?;
        let right = self.value(&operands[1])?;
        operator.apply(&left, &right, &mut self.budget)
    }

    fn fallback(&mut self, stays_optional: bool, operands: &'a [Node; 2]) -> Outcome<'a> {
        match self.value(&operands[0])? {
            Val::Optional(None, _) => self.value(&operands[1]),
            Val::Optional(Some(inner), _) if !stays_optional => Ok((*inner).clone()),
            present @ Val::Optional(..) => Ok(present),
            _ => Err(Fault::NoOverload),
        }
    }

    fn search(&mut self, search: Search, is_literal: bool, arguments: &[Val<'a>]) -> Outcome<'a> {
        let (text, pattern, limit) = match arguments {
            [Val::Str(text), Val::Str(pattern)] => (text, pattern, usize::MAX),
            [Val::Str(text), Val::Str(pattern), Val::Int(n)] => (text, pattern, (*n).try_into().unwrap_or(usize::MAX)),
            _ => return Err(Fault::NoOverload),
        };
        self.budget.charge((text.len() + 1).saturating_mul(pattern.len().div_ceil(4).max(1)))?;
        let regex = match is_literal {
            true => shared_pattern(pattern).or_else(|error| fail(error.to_string()))?,
            false => self.patterns.compile_within(pattern, &mut self.budget)?,
        };
        match search {
            Search::Matches => Ok(Val::Bool(regex.is_match(text))),
            Search::Find => Ok(Val::string(regex.find(text).map_or("", |found| found.as_str()))),
            Search::FindAll => {
                let mut all = Vec::new();
                for found in regex.find_iter(text).take(limit) {
                    // Each search may read the whole rest of the text.
                    self.budget.charge(STEP + (text.len() - found.end()) / 16)?;
                    all.push(Val::string(found.as_str()));
                }
                Val::list(all)
            }
        }
    }

    fn iterate(&mut self, parts: &'a Loop, range: &Val<'a>) -> Outcome<'a> {
        let pairs = pairs(parts, range)?;
        if matches!(parts.kind, LoopKind::All | LoopKind::Exists) {
            let mut verdict = Verdict::new(parts.kind == LoopKind::Exists);
            for (key, value) in pairs {
                let result = value.and_then(|value| match self.visit(parts, &key, &value)? {
                    Some(Val::Bool(result)) => Ok(result),
                    _ => Err(Fault::NoOverload),
                });
                if verdict.is_decided_by(result) {
                    break;
                }
            }
            return verdict.result.map(Val::Bool);
        }
        let mut subjects = Vec::new();
        let mut results = Vec::new();
        for (key, value) in pairs {
            let value = value?;
            let Some(result) = self.visit(parts, &key, &value)? else { continue };
            results.push(result);
            match parts.kind {
                LoopKind::Map => subjects.push(key),
                LoopKind::SortBy => subjects.push(value),
                _ => {}
            }
        }
        self.collect(parts.kind, subjects, results)
    }

    /// Evaluates the body of a loop for one item, unless the filter drops it.
    fn visit(&mut self, parts: &'a Loop, key: &Val<'a>, value: &Val<'a>) -> Result<Option<Val<'a>>, Fault> {
        self.budget.charge(2 * STEP + if matches!(value, Val::Bytes(_)) { value.bytes() } else { 0 })?;
        let outer = self.locals.len();
        self.locals.extend(parts.has_two_variables.then(|| key.clone()));
        self.locals.push(value.clone());
        let result = match parts.filter.as_ref().map_or(Ok(true), |filter| self.condition(filter)) {
            Ok(true) => self.value(&parts.body).map(Some),
            other => other.map(|_| None),
        };
        self.locals.truncate(outer);
        result
    }

    fn collect(&mut self, kind: LoopKind, subjects: Vec<Val<'a>>, mut results: Vec<Val<'a>>) -> Outcome<'a> {
        let mut entries = Entries::new();
        match kind {
            LoopKind::All | LoopKind::Exists | LoopKind::ExistsOne => {
                if !results.iter().all(|result| matches!(result, Val::Bool(_))) {
                    return Err(Fault::NoOverload);
                }
                Ok(Val::Bool(results.iter().filter(|result| matches!(result, Val::Bool(true))).count() == 1))
            }
            LoopKind::List => Val::list(results),
            LoopKind::SortBy => sort_by_keys(subjects, &results, &mut self.budget),
            LoopKind::OptionalMap => Val::optional(results.pop()),
            LoopKind::OptionalFlatMap => Ok(results.pop().unwrap_or(Val::NONE)),
            LoopKind::Map => {
                for (key, value) in subjects.into_iter().zip(results) {
                    self.insert(&mut entries, key, value)?;
                }
                Val::map(entries)
            }
            LoopKind::MapEntries => {
                for result in &results {
                    let Val::Map(map) = result else { return Err(Fault::NoOverload) };
                    for (key, value) in map.iter() {
                        if !self.insert(&mut entries, key, value?)? {
                            return fail("insert failed: key already exists");
                        }
                    }
                }
                Val::map(entries)
            }
        }
    }
}

/// The result of `||`, `&&`, `exists` or `all` so far.
struct Verdict {
    decisive: bool,
    result: Result<bool, Fault>,
}

impl Verdict {
    fn new(decisive: bool) -> Self {
        Verdict { decisive, result: Ok(!decisive) }
    }

    fn is_decided_by(&mut self, operand: Result<bool, Fault>) -> bool {
        let is_decided = operand.as_ref().map_or_else(Fault::is_limit, |value| *value == self.decisive);
        if is_decided || self.result.is_ok() {
            self.result = operand;
        }
        is_decided
    }
}

fn pairs<'r, 'a>(parts: &Loop, range: &'r Val<'a>) -> Result<Pairs<'r, 'a>, Fault> {
    let takes_optional = matches!(parts.kind, LoopKind::OptionalMap | LoopKind::OptionalFlatMap);
    Ok(match range {
        Val::Optional(inner, _) if takes_optional => Box::new(inner.iter().map(|v| (Val::Null, Ok((**v).clone())))),
        _ if takes_optional => return Err(Fault::NoOverload),
        Val::List(list) => Box::new((0..).map(Val::Int).zip(list.iter())),
        Val::Map(map) if parts.has_two_variables => map.iter(),
        Val::Map(map) => Box::new(map.iter().map(|(key, _)| (Val::Null, Ok(key)))),
        _ => return Err(Fault::NoOverload),
    })
}

fn field<'a>(container: &Val<'a>, select: &Select, access: Access) -> Outcome<'a> {
    let found = match container {
        Val::Optional(Some(inner), _) => {
            return field(inner, select, if access == Access::Value { Access::Optional } else { access });
        }
        Val::Optional(None, _) if access == Access::Value => return Ok(Val::NONE),
        Val::Map(map) => map.field(&select.field).or_else(|| map.field(select.unescaped.as_deref()?)),
        _ => None,
    };
    let found = found.filter(|value| !(select.skips_null && matches!(value, Ok(Val::Null))));
    match access {
        Access::Presence => Ok(Val::Bool(found.is_some())),
        Access::Optional => Val::optional(found.transpose()?),
        Access::Value => found.unwrap_or_else(|| fail(format!("no such key: {}", select.field))),
    }
}

//! Checks of operators and calls.

use super::{Checker, TypeError, Typed, reject, undeclared};
use crate::library::Function;
use crate::operators::Operator;
use crate::pattern::shared_pattern;
use crate::text;
use crate::tree::{Access, Node, Search};
use crate::types::{Type, resolve};
use cel::common::ast::{CallExpr, Expr, IdedExpr, LiteralValue};

/// A call with checked arguments. The target of a method is the first.
struct Call<'e, 's> {
    id: u64,
    name: &'e str,
    is_method: bool,
    sources: Vec<&'e IdedExpr>,
    nodes: Vec<Node>,
    types: Vec<Type<'s>>,
}

impl<'s> Call<'_, 's> {
    fn result(&self, signatures: impl IntoIterator<Item = &'static str>) -> Result<Type<'s>, TypeError> {
        let results = signatures.into_iter().filter_map(|text| resolve(text, self.is_method, &self.types));
        if let Some(result) = results.reduce(|a, b| a.join(&b).unwrap_or(Type::Dyn)) {
            return Ok(result);
        }
        let mut types: Vec<String> = self.types.iter().map(Type::to_string).collect();
        let target = if self.is_method { types.remove(0) + "." } else { String::new() };
        let name = self.name;
        let arguments = types.join(", ");
        reject(self.id, format!("found no matching overload for '{name}' applied to '{target}({arguments})'"))
    }

    fn operands<const N: usize>(self) -> Result<Box<[Node; N]>, TypeError> {
        self.nodes.into_boxed_slice().try_into().or_else(|_| reject(self.id, "wrong number of operands"))
    }
}

impl<'s> Checker<'_, 's> {
    pub(super) fn call(&mut self, id: u64, call: &CallExpr) -> Typed<'s> {
        match (call.func_name.as_str(), &call.args[..]) {
            (name @ ("_||_" | "_&&_"), [left, right]) => {
                let operands = Box::new([self.boolean(left)?, self.boolean(right)?]);
                return Ok((Node::Logic(name == "_||_", operands), Type::BOOL));
            }
            ("_?._", [operand, IdedExpr { expr: Expr::Literal(LiteralValue::String(field)), .. }]) => {
                return self.select(id, operand, field.inner(), Access::Optional);
            }
            _ => {}
        }
        if let Some(typed) = self.macro_call(id, call) {
            return typed;
        }
        let namespace = call.target.as_deref().and_then(|target| self.namespace(target));
        let qualified = namespace.map(|namespace| format!("{namespace}.{}", call.func_name));
        let qualified = qualified.filter(|name| Function::named(name).is_some());
        let target = call.target.as_deref().filter(|_| qualified.is_none());
        let name = qualified.as_deref().unwrap_or(&call.func_name);
        let sources: Vec<_> = target.into_iter().chain(&call.args).collect();
        let mixed_before = self.mixes_types;
        self.mixes_types |= name == "format";
        let arguments: Result<Vec<_>, _> = sources.iter().map(|source| self.expression(source)).collect();
        self.mixes_types = mixed_before;
        let (nodes, types) = arguments?.into_iter().unzip();
        self.apply(Call { id, name, is_method: target.is_some(), sources, nodes, types })
    }

    fn apply(&mut self, call: Call<'_, 's>) -> Typed<'s> {
        if let Some((operator, signatures)) = Operator::named(call.name) {
            let result = call.result([signatures])?;
            return Ok((Node::Binary(operator, call.operands()?), result));
        }
        match call.name {
            "_?_:_" => {
                let result = call.result(["bool,A,A>A"])?;
                Ok((Node::Conditional(call.operands()?), result))
            }
            "or" | "orValue" => {
                let stays_optional = call.name == "or";
                let result = call.result([if stays_optional { ".opt:A,opt:A>opt:A" } else { ".opt:A,A>A" }])?;
                Ok((Node::Fallback(stays_optional, call.operands()?), result))
            }
            "check" => {
                let result = call.result([".pathCheck,string>decision .resourceCheck,string>decision"])?;
                Ok((Node::Authorize(call.nodes), result))
            }
            "matches" => self.search(call, Search::Matches, ".string,string>bool string,string>bool"),
            "find" => self.search(call, Search::Find, ".string,string>string"),
            "findAll" => {
                self.search(call, Search::FindAll, ".string,string>list:string .string,string,int>list:string")
            }
            name => {
                let Some(function) = Function::named(name) else { return undeclared(call.id, name) };
                let result = call.result(function.signatures())?;
                let is_valid = match (name, &call.nodes[..]) {
                    ("duration", [Node::Str(literal)]) => text::duration(literal).is_some(),
                    ("timestamp", [Node::Str(literal)]) => text::timestamp(literal).is_some(),
                    _ => true,
                };
                if !is_valid {
                    return reject(call.sources[0].id, format!("invalid {name} argument"));
                }
                Ok((Node::Call(function, call.nodes), result))
            }
        }
    }

    fn search(&mut self, call: Call<'_, 's>, search: Search, signatures: &'static str) -> Typed<'s> {
        let result = call.result([signatures])?;
        let is_literal = match call.nodes.get(1) {
            Some(Node::Str(pattern)) if shared_pattern(pattern).is_err() => {
                return reject(call.sources[1].id, format!("invalid {} argument", call.name));
            }
            other => matches!(other, Some(Node::Str(_))),
        };
        Ok((Node::Search(search, is_literal, call.nodes), result))
    }
}

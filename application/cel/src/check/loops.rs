//! Checks of the macros that iterate.

use super::{Checker, Typed, reject};
use crate::tree::{Loop, LoopKind, Node};
use crate::types::Type;
use cel::common::ast::{CallExpr, ComprehensionExpr, Expr, IdedExpr, LiteralValue};

/// The parts of a macro, as written.
struct Macro<'e> {
    id: u64,
    kind: LoopKind,
    range: &'e IdedExpr,
    variables: Vec<&'e str>,
    filter: Option<&'e IdedExpr>,
    body: &'e IdedExpr,
}

fn arguments(expression: &IdedExpr) -> &[IdedExpr] {
    match &expression.expr {
        Expr::Call(call) => &call.args,
        Expr::List(list) => &list.elements,
        _ => &[],
    }
}

impl<'s> Checker<'_, 's> {
    /// Checks a standard macro. The parser has expanded it into a fold, which would copy the
    /// result of `map` and `filter` for each item, so this recovers its parts.
    pub(super) fn expansion(&mut self, id: u64, fold: &ComprehensionExpr) -> Typed<'s> {
        fn appended(step: &IdedExpr) -> Option<&IdedExpr> {
            arguments(arguments(step).get(1)?).first()
        }
        let (kind, filter, body) = match (&fold.accu_init.expr, arguments(&fold.loop_step)) {
            (Expr::Literal(LiteralValue::Boolean(start)), [_, body]) => {
                (if *start.inner() { LoopKind::All } else { LoopKind::Exists }, None, Some(body))
            }
            (Expr::Literal(_), step) => (LoopKind::ExistsOne, None, step.first()),
            (_, [filter, step, _]) => (LoopKind::List, Some(filter), appended(step)),
            _ => (LoopKind::List, None, appended(&fold.loop_step)),
        };
        let Some(body) = body else { return reject(id, "unsupported macro") };
        self.iteration(&Macro { id, kind, range: &fold.iter_range, variables: vec![&fold.iter_var], filter, body })
    }

    /// Checks a call if it is one of the macros that the parser does not know.
    pub(super) fn macro_call(&mut self, id: u64, call: &CallExpr) -> Option<Typed<'s>> {
        let (kind, count) = match (call.func_name.as_str(), call.args.len()) {
            ("all", 3) => (LoopKind::All, 2),
            ("exists", 3) => (LoopKind::Exists, 2),
            ("existsOne" | "exists_one", 3) => (LoopKind::ExistsOne, 2),
            ("transformList", 3 | 4) => (LoopKind::List, 2),
            ("transformMap", 3 | 4) => (LoopKind::Map, 2),
            ("transformMapEntry", 3 | 4) => (LoopKind::MapEntries, 2),
            ("sortBy", 2) => (LoopKind::SortBy, 1),
            ("optMap", 2) => (LoopKind::OptionalMap, 1),
            ("optFlatMap", 2) => (LoopKind::OptionalFlatMap, 1),
            _ => return None,
        };
        let range = call.target.as_deref()?;
        let (names, rest) = call.args.split_at(count);
        let (body, filter) = rest.split_last()?;
        let mut variables = Vec::new();
        for name in names {
            match &name.expr {
                Expr::Ident(variable) if !variables.contains(&variable.as_str()) => variables.push(variable.as_str()),
                Expr::Ident(variable) => return Some(reject(name.id, format!("duplicate variable name: {variable}"))),
                _ => return Some(reject(name.id, "argument must be a simple name")),
            }
        }
        Some(self.iteration(&Macro { id, kind, range, variables, filter: filter.first(), body }))
    }

    fn iteration(&mut self, parts: &Macro<'_>) -> Typed<'s> {
        let Macro { id, kind, .. } = *parts;
        let (range, container) = self.expression(parts.range)?;
        let has_two_variables = parts.variables.len() == 2;
        let takes_optional = matches!(kind, LoopKind::OptionalMap | LoopKind::OptionalFlatMap);
        let (key, value) = match &container {
            Type::Dyn => (Type::Dyn, Type::Dyn),
            Type::Optional(inner) if takes_optional => (Type::INT, (**inner).clone()),
            Type::List(item) if !takes_optional => (Type::INT, (**item).clone()),
            Type::Map(key, value) if has_two_variables => ((**key).clone(), (**value).clone()),
            Type::Map(key, _) if !takes_optional => (Type::INT, (**key).clone()),
            other => {
                let allowed = if takes_optional { "optional" } else { "list, map, or dynamic" };
                let message = format!("expression of type '{other}' cannot be range of a comprehension");
                return reject(parts.range.id, format!("{message} (must be {allowed})"));
            }
        };
        let outer = self.locals.len();
        let types = has_two_variables.then(|| key.clone()).into_iter().chain([value.clone()]);
        self.locals.extend(parts.variables.iter().map(|name| (*name).to_owned()).zip(types));
        let filter = parts.filter.map(|filter| self.boolean(filter)).transpose()?;
        let (body, found) = match kind {
            LoopKind::All | LoopKind::Exists | LoopKind::ExistsOne => (self.boolean(parts.body)?, Type::BOOL),
            _ => self.expression(parts.body)?,
        };
        self.locals.truncate(outer);
        let result = match (kind, found) {
            (LoopKind::All | LoopKind::Exists | LoopKind::ExistsOne, _) => Type::BOOL,
            (LoopKind::List, item) => item.list(),
            (LoopKind::Map, value) => Type::map(key, value),
            (LoopKind::SortBy, _) => value.list(),
            (LoopKind::OptionalMap, inner) => inner.optional(),
            (LoopKind::MapEntries, found @ (Type::Map(..) | Type::Dyn))
            | (LoopKind::OptionalFlatMap, found @ (Type::Optional(_) | Type::Dyn)) => found,
            (LoopKind::MapEntries | LoopKind::OptionalFlatMap, found) => {
                return reject(id, format!("found no matching overload for a macro whose body has the type '{found}'"));
            }
        };
        Ok((Node::Loop(Box::new(Loop { kind, range, has_two_variables, filter, body })), result))
    }
}

//! Parsing, within limits for length and nesting.

use cel::common::ast::{IdedExpr, SourceInfo};
use cel::parser::Parser;
use std::cell::Cell;

/// Kubernetes' limit for the length of an expression.
const MAX_CODE_POINTS: usize = 100_000;

/// Limit for nested brackets, and for operators in a row.
const MAX_NESTING: u16 = 96;

/// The stack of the generated parser at `MAX_NESTING` in a debug build, with a wide margin. Only
/// the pages in use take memory.
const STACK_BYTES: usize = 64 << 20;

/// Characters of a line that an error message repeats.
const MAX_SNIPPET_CHARS: usize = 1000;

thread_local! {
    static HAS_LARGE_STACK: Cell<bool> = const { Cell::new(false) };
}

/// Runs `work` on a thread whose stack suffices for every expression within the limits. Nested
/// calls stay on that thread, so a caller with many expressions starts only one.
pub(crate) fn on_large_stack<T: Send>(work: impl FnOnce() -> T + Send) -> Result<T, String> {
    if HAS_LARGE_STACK.get() {
        return Ok(work());
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().name("cel-compile".into()).stack_size(STACK_BYTES);
        let running = thread.spawn_scoped(scope, || {
            HAS_LARGE_STACK.set(true);
            work()
        });
        let running = running.map_err(|error| format!("cannot start the compiler: {error}"))?;
        running.join().map_err(|_| "internal error of the compiler".to_owned())
    })
}

/// A syntax tree with the positions of its nodes.
pub(crate) struct Parsed {
    pub(crate) root: IdedExpr,
    positions: SourceInfo,
}

impl Parsed {
    /// Parses an expression. The caller runs [`on_large_stack`].
    pub(crate) fn new(source: &str) -> Result<Parsed, String> {
        let size = source.chars().count();
        if size > MAX_CODE_POINTS {
            let limit = format!("size: {size}, limit {MAX_CODE_POINTS}");
            return Err(format!("ERROR: <input>:-1:0: expression code point size exceeds limit: {limit}"));
        }
        let parser = Parser::new().max_recursion_depth(MAX_NESTING).error_recovery_limit(2);
        match parser.enable_optional_syntax(true).enable_ident_escape_syntax(true).parse_with_source_info(source) {
            Ok((root, positions)) => Ok(Parsed { root, positions }),
            Err(errors) if errors.errors.iter().any(|error| error.msg.to_lowercase().contains("recursion")) => {
                Err(format!("ERROR: <input>:-1:0: expression recursion limit exceeded: {MAX_NESTING}"))
            }
            Err(errors) => Err(errors.errors.iter().find(|error| error.pos.0 > 0).map_or_else(
                || "ERROR: <input>:-1:0: Syntax error".to_owned(),
                |error| located(source, error.pos.0.unsigned_abs(), error.pos.1.unsigned_abs(), &error.msg),
            )),
        }
    }

    /// Formats a message about a node as kube-apiserver does.
    pub(crate) fn error(&self, id: u64, message: &str) -> String {
        let source = &self.positions.source;
        let offset = self.positions.offset_for(id).map_or(0, |(start, _)| start as usize);
        let before = source.get(..offset).unwrap_or_default();
        let column = before.rsplit('\n').next().unwrap_or_default().chars().count();
        located(source, before.matches('\n').count() + 1, column + 1, message)
    }
}

fn located(source: &str, line: usize, column: usize, message: &str) -> String {
    let head = format!("ERROR: <input>:{line}:{column}: {message}");
    match source.lines().nth(line - 1).filter(|text| text.len() <= MAX_SNIPPET_CHARS) {
        Some(text) => format!("{head}\n | {text}\n | {}^", ".".repeat(column.saturating_sub(1))),
        None => head,
    }
}

//! The `pattern` of a schema.

use regex::Regex;
use std::sync::OnceLock;
use steersman_cel::{InvalidPattern, compile_pattern};

/// A pattern that is compiled at its first use. Large definitions have hundreds, and objects use few.
#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) text: String,
    compiled: OnceLock<Result<Regex, InvalidPattern>>,
}

impl Pattern {
    pub(super) fn new(text: &str) -> Self {
        Pattern { text: text.to_owned(), compiled: OnceLock::new() }
    }

    pub(super) fn regex(&self) -> Result<&Regex, &InvalidPattern> {
        self.compiled.get_or_init(|| compile_pattern(&self.text)).as_ref()
    }
}

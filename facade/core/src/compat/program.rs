//! The programs that images run.

use crate::functions::Registry;
use parking_lot::RwLock;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The program that an image runs: a function or command that the host program provides. If an image has the same name
/// as a registered function, it runs that function with no extra setup.
///
/// Any other image runs nothing. Its pods just take up resources on their node, and have the
/// [`RUNTIME`](super::RUNTIME) label in their status.
#[derive(Clone, Debug, PartialEq)]
pub enum Program {
    /// A function in this process, given by its registered name and its parameters.
    Function(String, Option<Value>),
    /// An OS process, given by a program and its arguments. Requires a cluster with a data directory.
    Command(Vec<String>),
}

impl Program {
    /// Returns a function without parameters.
    pub fn function(name: &str) -> Self {
        Program::Function(name.to_owned(), None)
    }

    /// Returns a command.
    pub fn command<T: Into<String>>(command: impl IntoIterator<Item = T>) -> Self {
        Program::Command(command.into_iter().map(Into::into).collect())
    }
}

/// The programs by image. Clones share the same table.
#[derive(Clone, Debug)]
pub(super) struct Images {
    provided: Arc<RwLock<BTreeMap<String, Program>>>,
    functions: Registry,
}

impl Images {
    pub(super) fn new(functions: Registry) -> Self {
        Images { provided: Arc::default(), functions }
    }

    pub(super) fn functions(&self) -> &Registry {
        &self.functions
    }

    pub(super) fn provide(&self, image: &str, program: Program) {
        let mut provided = self.provided.write();
        provided.insert(image.to_owned(), program);
    }

    /// Returns the program of an image, or `None` if it runs nothing.
    pub(super) fn find(&self, image: &str) -> Option<Program> {
        let provided = self.provided.read().get(image).cloned();
        provided.or_else(|| self.functions.names().iter().any(|name| name == image).then(|| Program::function(image)))
    }
}

//! The limit on all that the files of a project expand to.
//!
//! A few lines can stand for gigabytes: variables that double, ranges of ports, a large service that many others extend.
//! Each step that copies or produces values charges them here first.

use super::error::{LoadError, MAX_MIB};
use super::node::{Node, Value};
use crate::model::{Place, VariableSources, Warning};
use std::collections::BTreeSet;

/// The first allocation of a mapping, which has room for several entries.
const MAPPING_BYTES: usize = 1024;

/// The memory that is left for a project, and the warnings and variables that loading has met so far.
#[derive(Debug)]
pub(crate) struct Budget {
    remaining_bytes: usize,
    pub(crate) sources: VariableSources,
    pub(crate) warnings: Vec<Warning>,
    /// The name and the value of each variable that was filled in.
    pub(crate) interpolated: BTreeSet<(String, String)>,
}

impl Default for Budget {
    fn default() -> Self {
        Budget {
            remaining_bytes: MAX_MIB << 20,
            sources: VariableSources::default(),
            warnings: Vec::new(),
            interpolated: BTreeSet::new(),
        }
    }
}

impl Budget {
    /// Takes bytes for the value at a place.
    pub(crate) fn charge(&mut self, bytes: usize, place: &Place) -> Result<(), LoadError> {
        let remaining = self.remaining_bytes.checked_sub(bytes);
        self.remaining_bytes = remaining.ok_or_else(|| LoadError::OverBudget { place: place.clone() })?;
        Ok(())
    }

    /// Takes the memory of a tree.
    pub(crate) fn charge_tree(&mut self, node: &Node, place: &Place) -> Result<(), LoadError> {
        self.charge(memory(node), place)
    }

    /// Returns a copy of a tree for the key at a place.
    pub(crate) fn copy(&mut self, node: &Node, place: &Place) -> Result<Node, LoadError> {
        self.charge_tree(node, place)?;
        Ok(node.clone())
    }
}

/// Returns about the bytes that a tree takes.
pub(crate) fn memory(node: &Node) -> usize {
    let content: usize = match &node.value {
        Value::List(items) => items.iter().map(memory).sum(),
        Value::Map(map) => MAPPING_BYTES + map.values().map(memory).sum::<usize>(),
        _ => node.as_text().map_or(0, str::len),
    };
    size_of::<Node>() + node.key.len() + content
}

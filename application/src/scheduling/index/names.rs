//! Names for the node indexes and scores in decisions. A new node copies only one chunk of the
//! table; existing decisions keep theirs.

use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports::NameTable;

/// One table for each profile, with the current nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct NameTables {
    nodes: Vec<Arc<Vec<Str>>>,
    /// By profile index; `None`: not built since a node was added.
    tables: Vec<Option<Arc<NameTable>>>,
}

impl NameTables {
    /// Sets the name for a node index.
    pub(crate) fn set_name(&mut self, node: u32, name: &Str) {
        let chunk = node as usize / NameTable::NAMES_PER_CHUNK;
        let at = node as usize % NameTable::NAMES_PER_CHUNK;
        if self.nodes.len() <= chunk {
            self.nodes.resize_with(chunk + 1, Arc::default);
        }
        let names = Arc::make_mut(&mut self.nodes[chunk]);
        if names.len() <= at {
            names.resize(at + 1, Str::default());
        }
        names[at] = name.clone();
        self.tables.clear();
    }

    /// Returns the table of a profile, given by its index and the names and weights of its scores.
    pub(crate) fn of(
        &mut self,
        profile: usize,
        scores: &Arc<[&'static str]>,
        weights: impl Fn() -> Vec<i64>,
    ) -> Arc<NameTable> {
        if self.tables.len() <= profile {
            self.tables.resize(profile + 1, None);
        }
        let nodes = &self.nodes;
        let new = || Arc::new(NameTable { scores: scores.clone(), weights: weights(), nodes: nodes.clone() });
        self.tables[profile].get_or_insert_with(new).clone()
    }

    /// Drops the tables after a change of the profiles.
    pub(crate) fn clear(&mut self) {
        self.tables.clear();
    }
}

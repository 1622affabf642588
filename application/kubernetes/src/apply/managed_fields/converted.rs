//! Owners in the other versions of a kind whose conversion moves fields. Only the converter knows
//! which paths correspond. So the caller converts whole objects, and these methods compare them.

use super::ManagedFields;
use super::entry::{Entry, Operation};
use crate::apply::error::ApplyError;
use crate::apply::field_set::FieldSet;
use crate::apply::merge::prune;
use crate::apply::writer::Writer;
use serde_json::Value;
use std::collections::BTreeSet;

impl ManagedFields {
    /// Returns the API versions in which managers own fields, except that of the writer.
    #[must_use]
    pub fn other_versions(&self, writer: &Writer<'_>) -> BTreeSet<String> {
        let own = writer.gvk.api_version();
        self.0.iter().map(|entry| &entry.api_version).filter(|version| **version != own).cloned().collect()
    }

    /// Checks an apply against the owners in the version of `writer`, which both objects must have.
    ///
    /// # Errors
    /// When it changes a field that one of them owns.
    pub fn check_converted(&self, writer: &Writer<'_>, old: &Value, new: &Value) -> Result<(), ApplyError> {
        let version = writer.gvk.api_version();
        let owners = ManagedFields(self.0.iter().filter(|entry| entry.api_version == version).cloned().collect());
        owners.check_conflicts(writer, old, writer.changes(old, new).written)
    }

    /// Takes changed fields from their owners in the version of `writer`, which both objects must have.
    pub fn release_converted(&mut self, writer: &Writer<'_>, old: &Value, new: &Value) {
        let version = writer.gvk.api_version();
        let changes = writer.changes(old, new);
        for entry in self.0.iter_mut().filter(|entry| entry.api_version == version) {
            entry.fields.subtract(&changes.written);
            entry.fields.subtract(&changes.removed);
        }
        self.tidy();
    }

    /// Returns the API version of the writer's last apply, if it was another one.
    #[must_use]
    pub fn earlier_version(&self, writer: &Writer<'_>) -> Option<&str> {
        let version = self.0[self.last_apply(writer)?].api_version.as_str();
        (version != writer.gvk.api_version()).then_some(version)
    }

    /// Removes from an object what the last apply has set, unless another manager or `config` has it at the
    /// same path. The object and `earlier` are in the version of that apply, `config` in that of `writer`.
    pub fn prune_earlier(&self, writer: &Writer<'_>, config: &Value, earlier: &Writer<'_>, object: &mut Value) {
        let mut others = self.clone();
        let Some(mut before) = self.last_apply(writer).map(|index| others.0.remove(index).fields) else { return };
        earlier.restrict(&mut before);
        let next = Entry::new(writer, Operation::Apply, writer.layout().fields_of(config).unwrap_or_default());
        prune(earlier.layout(), object, &before, Some(&others.all_fields_with(&next)));
    }

    /// Moves the last apply to the writer's version. `pruned` is the result of
    /// [`prune_earlier`](Self::prune_earlier), converted to that version: what it lacks was applied.
    pub fn move_earlier(&mut self, writer: &Writer<'_>, live: &Value, pruned: &Value) {
        let Some(entry) = self.last_apply(writer).map(|index| &mut self.0[index]) else { return };
        let changes = writer.changes(live, pruned);
        // A default may have taken the place of a pruned value.
        entry.fields.add(changes.written);
        entry.fields.add(changes.removed);
        entry.api_version = writer.gvk.api_version();
    }

    fn last_apply(&self, writer: &Writer<'_>) -> Option<usize> {
        let wanted = Entry::new(writer, Operation::Apply, FieldSet::default());
        self.0.iter().position(|entry| entry.identity() == wanted.identity())
    }
}

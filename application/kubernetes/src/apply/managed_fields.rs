//! The owners of the fields of an object, and how updates and applies change them.

mod converted;
mod entry;

use super::changes::Changes;
use super::error::{ApplyError, Conflict};
use super::field_set::FieldSet;
use super::last_applied::{self, KUBECTL};
use super::merge::{merge, prune};
use super::versions::convert;
use super::writer::Writer;
use entry::{Entry, Operation, Written};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// Maximum entries of updaters, as in Kubernetes. The oldest are merged into [`ANCIENT_CHANGES`].
const MAX_UPDATERS: usize = 10;
const ANCIENT_CHANGES: &str = "ancient-changes";
/// The owner of all that an object without managed fields has at its first apply.
const BEFORE_FIRST_APPLY: &str = "before-first-apply";

/// The content of `metadata.managedFields`. Its methods take objects as they are on the wire, and
/// ignore the managed fields inside them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ManagedFields(Vec<Entry>);

impl ManagedFields {
    /// Parses the list. Returns `None` if it is absent, empty or malformed.
    #[must_use]
    pub fn parse(value: &Value) -> Option<Self> {
        Self::from_json(&value.to_string())
    }

    /// Like [`ManagedFields::parse`], for JSON text.
    #[must_use]
    pub fn from_json(text: &str) -> Option<Self> {
        let entries = serde_json::from_str::<Vec<Written>>(text).ok().filter(|entries| !entries.is_empty())?;
        // Of several entries for one manager, the last counts.
        let mut entries: Vec<Entry> = entries.into_iter().rev().map(Written::checked).collect::<Option<_>>()?;
        entries.sort_by(by_identity);
        entries.dedup_by(|a, b| a.identity() == b.identity());
        let mut fields = ManagedFields(entries);
        fields.tidy();
        Some(fields)
    }

    /// Returns whether no field has an owner.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether both differ in their times at most.
    #[must_use]
    pub fn has_same_owners(&self, other: &Self) -> bool {
        fn owners(fields: &ManagedFields) -> Vec<impl PartialEq> {
            let mut entries: Vec<&Entry> = fields.0.iter().collect();
            entries.sort_by(|a, b| by_identity(a, b));
            entries.into_iter().map(|entry| (entry.identity(), &entry.api_version, &entry.fields)).collect()
        }
        owners(self) == owners(other)
    }

    /// Records an update, or a create if there is no `old` object. The writer takes the fields that
    /// it changes.
    pub fn update(&mut self, writer: &Writer<'_>, old: Option<&Value>, new: &Value) {
        let changes = match old {
            Some(old) => writer.changes(old, new),
            None => writer.changes(&writer.empty_object(), new),
        };
        self.release(&changes, &writer.gvk.api_version());
        if !changes.written.is_empty() {
            let mut entry = Entry::new(writer, Operation::Update, changes.written);
            if let Some(earlier) = self.take(&entry) {
                entry.fields.add(earlier.fields);
            }
            self.0.push(entry);
        }
        self.tidy();
        self.merge_oldest_updaters();
    }

    /// Applies a configuration to the `live` object, if it exists, and returns the result without
    /// defaults. With `force`, the writer takes over the fields that would be conflicts.
    ///
    /// # Errors
    /// When the configuration is malformed or has conflicts. The owners are then unchanged.
    pub fn apply(
        &mut self,
        writer: &Writer<'_>,
        live: Option<&Value>,
        config: &Value,
        force: bool,
    ) -> Result<Value, ApplyError> {
        let layout = writer.layout();
        let version = writer.gvk.api_version();
        let mut entry = Entry::new(writer, Operation::Apply, layout.fields_of(config).map_err(ApplyError::Malformed)?);
        writer.restrict(&mut entry.fields);
        let was_empty = self.is_empty();
        if let Some(live) = live.filter(|_| was_empty) {
            self.update(&Writer { manager: BEFORE_FIRST_APPLY, ..*writer }, None, live);
        }
        let empty = writer.empty_object();
        let live = live.unwrap_or(&empty);
        let mut object = live.clone();
        merge(layout, &mut object, config);
        let earlier = self.take(&entry);
        // An operator mostly applies the same fields again, which abandons none.
        if let Some(earlier) = earlier.as_ref().filter(|it| it.fields != entry.fields || it.api_version != version) {
            let mut before = convert(&earlier.fields, &earlier.api_version, &version).into_owned();
            // Clients can edit entries, and must not have the identity of the object pruned that way.
            writer.restrict(&mut before);
            prune(layout, &mut object, &before, Some(&self.all_fields_with(&entry)));
        }
        let changes = writer.changes(live, &object);
        if !force && let Err(conflicts) = self.check_conflicts(writer, live, changes.written.clone()) {
            self.0.extend(earlier);
            self.0.retain(|_| !was_empty);
            self.tidy();
            return Err(conflicts);
        }
        if object == *live {
            entry.time = None;
        }
        if writer.manager == KUBECTL && writer.subresource.is_empty() {
            last_applied::update(&mut object, config);
        }
        self.release(&changes, &version);
        self.0.push(entry);
        self.tidy();
        Ok(object)
    }

    /// Removes and returns the earlier entry of the same manager.
    fn take(&mut self, entry: &Entry) -> Option<Entry> {
        let index = self.0.iter().position(|other| other.identity() == entry.identity())?;
        Some(self.0.remove(index))
    }

    /// Returns the fields of all managers and of one more, in the version of that one.
    fn all_fields_with(&self, entry: &Entry) -> FieldSet {
        let mut all = FieldSet::default();
        // The metadata stays even if its last label goes.
        all.insert("f:metadata".into(), FieldSet::leaf(true));
        for owner in self.0.iter().chain([entry]) {
            all.add(convert(&owner.fields, &owner.api_version, &entry.api_version).into_owned());
        }
        all
    }

    fn check_conflicts(&self, writer: &Writer<'_>, live: &Value, mut written: FieldSet) -> Result<(), ApplyError> {
        if writer.manager == KUBECTL
            && let Some(own) = last_applied::unchanged_fields(writer, live)
        {
            written.subtract(&own);
        }
        let mut conflicts = Vec::new();
        let version = writer.gvk.api_version();
        for entry in &self.0 {
            let contested = convert(&entry.fields, &entry.api_version, &version).intersection(&written);
            let paths = convert(&contested, &version, &entry.api_version).paths();
            conflicts.extend(paths.into_iter().map(|path| Conflict { manager: entry.describe(), path }));
        }
        conflicts.sort_by(|a, b| a.manager.cmp(&b.manager));
        if conflicts.is_empty() { Ok(()) } else { Err(ApplyError::Conflicts(conflicts)) }
    }

    /// Takes changed fields from their owners.
    fn release(&mut self, changes: &Changes, version: &str) {
        for entry in &mut self.0 {
            for changed in [&changes.written, &changes.removed] {
                let lost = convert(&entry.fields, &entry.api_version, version).intersection(changed);
                entry.fields.subtract(&convert(&lost, version, &entry.api_version));
            }
        }
    }

    /// Drops managers without fields, and orders the others as Kubernetes does.
    fn tidy(&mut self) {
        self.0.retain(|entry| !entry.fields.is_empty());
        self.0.sort_by(|a, b| (a.operation, a.time).cmp(&(b.operation, b.time)).then_with(|| by_identity(a, b)));
    }

    /// Keeps the number of updaters within [`MAX_UPDATERS`], with one merged entry for each version.
    fn merge_oldest_updaters(&mut self) {
        let first = self.0.partition_point(|entry| entry.operation == Operation::Apply);
        let mut excess = (self.0.len() - first).saturating_sub(MAX_UPDATERS);
        if excess == 0 {
            return;
        }
        let (ancient, others): (Vec<_>, Vec<_>) =
            self.0.drain(first..).partition(|entry| entry.manager == ANCIENT_CHANGES);
        let mut oldest: BTreeMap<String, usize> = BTreeMap::new();
        for entry in ancient.into_iter().chain(others) {
            let index = *oldest.entry(entry.api_version.clone()).or_insert(self.0.len());
            match self.0.get_mut(index).filter(|_| excess > 0) {
                Some(merged) => {
                    (merged.manager, merged.subresource) = (ANCIENT_CHANGES.to_owned(), String::new());
                    merged.time = entry.time;
                    merged.fields.add(entry.fields);
                    excess -= 1;
                }
                None => self.0.push(entry),
            }
        }
        self.tidy();
    }
}

fn by_identity(a: &Entry, b: &Entry) -> std::cmp::Ordering {
    a.identity().cmp(&b.identity())
}

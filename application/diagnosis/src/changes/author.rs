//! Who made a change. The controllers write the objects of a release on behalf of its author.

use crate::edit::Edit;
use crate::view::View;
use steersman_application::controllers::FIELD_MANAGER;
use steersman_application::releases::{RELEASE, Release, WRITTEN_BY};
use steersman_domain::{Key, Time};

/// The author and time of a write.
pub(super) struct Signature {
    /// The author, or empty if it is unknown.
    pub(super) by: String,
    pub(super) time: Time,
    /// The new value of the annotation [`WRITTEN_BY`], if the write is known to have changed it.
    pub(super) mark: Option<String>,
}

impl Signature {
    pub(super) fn of(edit: &Edit) -> Self {
        let mark = edit.new_annotation(WRITTEN_BY).map(str::to_owned);
        Signature { by: edit.by.clone(), time: edit.time, mark }
    }

    /// Returns the words that follow the description of a change, such as ` by ann in release shop-3, 5m ago`.
    pub(super) fn attribution(&self, view: &View<'_>, key: &Key, cause: Option<&str>) -> String {
        let by = &self.by;
        let age = view.age(Some(self.time));
        // The cause that a release records has the form "release 3 by ann", so it names the author already.
        let is_of_release = by == FIELD_MANAGER && cause.is_some_and(|cause| cause.starts_with("release "));
        let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
        match self.release(view, key) {
            Some(Release { metadata, spec, .. }) => {
                let commit = spec.commit.map(|it| format!(" (commit {it})")).unwrap_or_default();
                let cause = if is_of_release { commit } else { cause };
                format!("{cause} by {} in release {}, {age} ago", spec.author, metadata.name)
            }
            None if is_of_release || by.is_empty() => format!("{cause}, {age} ago"),
            None => format!("{cause} by {by}, {age} ago"),
        }
    }

    /// Returns the release for which the controllers wrote an object.
    pub(super) fn release(&self, view: &View<'_>, key: &Key) -> Option<Release> {
        if self.by != FIELD_MANAGER {
            return None;
        }
        let current = view.scene.snapshot.object(key)?.meta().annotations.get(WRITTEN_BY)?;
        let mark = self.mark.as_deref().unwrap_or(current);
        let time = Some(self.time.truncated());
        let releases = view.peek_all(&RELEASE.key(&key.namespace, "")).into_iter().map(Release::of);
        let running = releases.filter(|release| {
            let end = release.status.as_ref().and_then(|status| status.finished_at);
            release.metadata.creation_timestamp <= time && (end.is_none() || time <= end)
        });
        // Times are whole seconds, which several releases can share. A later release waits for an earlier one.
        running.min_by_key(|release| (!mark.starts_with(&release.mark()), release.spec.number))
    }
}

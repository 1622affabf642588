//! Who made a change. The controllers write the objects of a release on behalf of its author.

use crate::view::View;
use steersman_application::controllers::FIELD_MANAGER;
use steersman_application::releases::{RELEASE, Release, WRITTEN_BY};
use steersman_domain::{Key, Time};

/// Returns the words that follow the description of a change, such as ` by ann in release shop-3, 5m ago`.
pub(super) fn attribution(view: &View<'_>, key: &Key, cause: Option<&str>, by: &str, time: Time) -> String {
    let age = view.age(Some(time));
    // The cause that a release records has the form "release 3 by ann", so it names the author already.
    let is_of_release = by == FIELD_MANAGER && cause.is_some_and(|cause| cause.starts_with("release "));
    let cause = cause.map(|cause| format!(" ({cause})")).unwrap_or_default();
    match release_at(view, key, by, time) {
        Some(Release { metadata, spec, .. }) => {
            let cause =
                if is_of_release { spec.commit.map(|it| format!(" (commit {it})")).unwrap_or_default() } else { cause };
            format!("{cause} by {} in release {}, {age} ago", spec.author, metadata.name)
        }
        None if is_of_release || by.is_empty() => format!("{cause}, {age} ago"),
        None => format!("{cause} by {by}, {age} ago"),
    }
}

/// Returns the release for which the controllers have written an object at a time.
pub(super) fn release_at(view: &View<'_>, key: &Key, by: &str, time: Time) -> Option<Release> {
    if by != FIELD_MANAGER || !view.scene.snapshot.object(key)?.meta().annotations.contains_key(WRITTEN_BY) {
        return None;
    }
    let time = Some(time.truncated());
    let releases = view.peek_all(&RELEASE.key(key.object_namespace(), "")).into_iter().map(Release::of);
    let running = releases.filter(|release| {
        let end = release.status.as_ref().and_then(|status| status.finished_at);
        release.metadata.creation_timestamp <= time && (end.is_none() || time <= end)
    });
    // A later release waits for an earlier one.
    running.min_by_key(|release| release.spec.number)
}

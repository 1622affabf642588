//! Stored objects that Steersman has set aside, because they are past one of its limits.

use crate::finding::Finding;
use crate::view::View;
use steersman_application::limits::TooLarge;
use steersman_domain::Object;

/// Reports an object that no controller acts on. Kubernetes has no such limits, so the size alone proves nothing.
/// Nor does the Event, which outlasts a correction.
pub(crate) fn set_aside(view: &View<'_>, object: &Object) -> Option<Finding> {
    let too_large = TooLarge::of(object)?;
    let key = object.key();
    let warnings = view.warnings(key.kind_names().kind, object.meta());
    if warnings.iter().all(|event| event.reason != TooLarge::REASON) {
        return None;
    }
    let cause = format!("the object is too large, so controllers ignore it: {too_large}");
    Some(Finding::error(&key, TooLarge::REASON, cause).remedy("Make it smaller, or delete it."))
}

//! Rejects [`Preserved`](crate::Preserved) fields of the wrong type, which decoding lets through so that stored objects
//! always load.

use super::FieldErrorKind;
use super::path::{Errors, Path};
use crate::Object;

/// Checks all preserved fields of an object.
pub(super) fn check(object: &Object, errors: &mut Errors) {
    let root = Path::root();
    if let Some((path, spec)) = object.pod_spec() {
        report(spec.invalid_fields(), &root.field(path), errors);
    }
    if let Object::Service(service) = object {
        report(service.status.invalid_fields(), &root.field("status"), errors);
    }
}

fn report(invalid_fields: Vec<(&str, String)>, path: &Path<'_>, errors: &mut Errors) {
    for (name, problem) in invalid_fields {
        errors.push(FieldErrorKind::Invalid, &path.field(name), problem);
    }
}

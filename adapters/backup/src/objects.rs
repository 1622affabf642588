//! The objects of a saved state.

use std::io;
use steersman_domain::{Kind, Object};
use steersman_store::StateFile;

/// Decodes the objects of the kinds that `is_wanted` selects, except for encrypted Secrets.
///
/// # Errors
/// When an object is malformed.
pub fn objects_of(state: &StateFile, is_wanted: impl Fn(Kind) -> bool) -> io::Result<Vec<Object>> {
    let mut objects = Vec::new();
    for saved in state.objects.iter().filter(|saved| is_wanted(saved.key.kind) && !saved.is_encrypted()) {
        let object = Object::from_value(saved.key.kind, saved.value()?);
        objects.push(object.map_err(|error| io::Error::other(format!("{}: {error}", saved.key)))?);
    }
    Ok(objects)
}

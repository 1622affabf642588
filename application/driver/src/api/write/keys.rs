//! Keys and versions of the objects that writes are about.

use steersman_application::client::Write;
use steersman_domain::ports::Precondition;
use steersman_domain::{Key, Kind, Object, Revision, Stored};

/// Returns the storage key of an object.
pub(crate) fn key_of(object: &Object) -> Key {
    object.key()
}

pub(crate) fn key_of_write(write: &Write) -> Key {
    match write {
        Write::Create(object) | Write::Update(object, _) | Write::Replace(object, _) => key_of(object),
        Write::Delete(key, _) | Write::Evict(key, _) => key.clone(),
        Write::Bind { pod, .. } => pod.clone(),
    }
}

/// Returns the key of the namespace of an object.
pub(crate) fn namespace_key(key: &Key) -> Key {
    Key::from_parts(Kind::Namespace, Default::default(), key.namespace.clone())
}

/// Returns the precondition that an object is unchanged since it was read.
pub(crate) fn unchanged(stored: &Stored) -> Precondition {
    Precondition::Revision(stored.key.clone(), stored.revision)
}

/// Sets the revision at which the replaced object was read, so that equal objects compare equal.
pub(crate) fn set_revision(object: &mut Object, revision: Revision) {
    if object.meta().resource_version != revision {
        object.meta_mut().resource_version = revision;
    }
}

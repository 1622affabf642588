//! The names by which findings refer to objects.

use serde::{Deserialize, Serialize};
use std::fmt;
use steersman_domain::{Key, Str};

/// The name of an object, which need not exist.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ObjectRef {
    /// The kind, in CamelCase.
    pub kind: Str,
    /// The API group; empty for the core group.
    pub group: Str,
    /// The namespace; empty for cluster scope.
    pub namespace: Str,
    /// The name.
    pub name: Str,
}

impl From<&Key> for ObjectRef {
    fn from(key: &Key) -> Self {
        let names = key.kind_names();
        ObjectRef {
            kind: names.kind.into(),
            group: names.group.into(),
            namespace: key.namespace.as_str().into(),
            name: key.name.as_str().into(),
        }
    }
}

impl ObjectRef {
    /// Returns the object as `deployment/web in shop`. The default namespace is left out.
    pub(crate) fn with_namespace(&self) -> String {
        match self.namespace.as_str() {
            "" | "default" => self.to_string(),
            namespace => format!("{self} in {namespace}"),
        }
    }
}

impl fmt::Display for ObjectRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.to_lowercase(), self.name)
    }
}

/// Returns an object as commands name it: `deployment/web`.
pub(crate) fn named(key: &Key) -> String {
    ObjectRef::from(key).to_string()
}

/// Returns an object as the arguments of a command, with its namespace.
pub(crate) fn argument(key: &Key) -> String {
    match key.namespace.as_str() {
        "" => named(key),
        namespace => format!("{} -n {namespace}", named(key)),
    }
}

//! Former methods, for programs that were written for earlier releases. Other aliases stay at their paths.

use crate::PodSpec;
use crate::ports::NameTable;

impl NameTable {
    /// Former name.
    #[doc(hidden)]
    #[deprecated(note = "renamed to `NAMES_PER_CHUNK`")]
    pub const PIECE: usize = Self::NAMES_PER_CHUNK;
}

impl PodSpec {
    /// Returns whether an untyped field such as `hostNetwork` is true.
    #[deprecated(note = "use the accessor of the field, such as `host_network`")]
    pub fn is_enabled(&self, field: &str) -> bool {
        self.extra.get(field) == Some("true")
    }
}

//! The steps from files to a project. Their bodies follow; these are the signatures:
//!
//! - `pub fn load(input: &Input, files: &dyn Files) -> Result<Project, LoadError>`
//! - `pub fn default_files(directory: &Path, files: &dyn Files) -> Vec<PathBuf>`: the Compose file of this directory (not
//!   of its parents) and its override file, or nothing.
//! - `pub fn is_compose(content: &[u8]) -> bool`: whether a file is a Compose file and not a manifest.
//! - `LoadError` is a `thiserror` enum whose text has file, line and remedy.

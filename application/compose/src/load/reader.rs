//! Reads files for all steps, and collects their paths.

use super::budget::Budget;
use super::dotenv::{EnvText, Format};
use super::error::{LoadError, printable};
use super::interpolate::Variables;
use super::node::Node;
use super::yaml;
use crate::input::{EntryKind, Files};
use crate::model::{Place, VariableFiles};
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

/// A file to read.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    /// The line that names the file, unless the command does.
    pub(crate) named_at: Option<Place>,
    pub(crate) required: bool,
    /// The format, if it is a file of variables.
    pub(crate) format: Format,
}

impl Source {
    pub(crate) fn required(path: PathBuf) -> Self {
        Self { path, named_at: None, required: true, format: Format::Compose }
    }

    /// Returns the `.env` of a directory, which need not exist.
    pub(crate) fn dot_env(directory: &Path) -> Self {
        Self { required: false, ..Self::required(directory.join(".env")) }
    }
}

pub(crate) struct Reader<'a> {
    pub(crate) files: &'a dyn Files,
    working_directory: &'a Path,
    /// The files that were read.
    pub(crate) paths: Vec<PathBuf>,
    known_paths: BTreeSet<PathBuf>,
    pub(crate) budget: Budget,
    /// Allows every file until the project's directory is known.
    pub(crate) variable_files: VariableFiles,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(files: &'a dyn Files, working_directory: &'a Path) -> Self {
        Self {
            files,
            working_directory,
            paths: Vec::new(),
            known_paths: BTreeSet::new(),
            budget: Budget::default(),
            variable_files: VariableFiles::default(),
        }
    }

    /// Returns a path as messages show it.
    pub(crate) fn show(&self, path: &Path) -> Arc<str> {
        let path = path.strip_prefix(self.working_directory).unwrap_or(path);
        Arc::from(printable(&path.to_string_lossy()))
    }

    /// Returns the documents of Compose files, in their order.
    pub(crate) fn documents(&mut self, sources: &[Source]) -> Result<Vec<Node>, LoadError> {
        let mut documents = Vec::new();
        for source in sources {
            let text = self.text(source)?;
            for document in yaml::documents(&text, &self.show(&source.path))? {
                self.budget.charge_tree(&document, source.named_at.as_ref().unwrap_or(&document.place))?;
                documents.push(document);
            }
        }
        Ok(documents)
    }

    /// Returns the variables of files, of which later ones win. References within the files look in `outer` first.
    pub(crate) fn variables(&mut self, sources: &[Source], outer: &[&Variables]) -> Result<Variables, LoadError> {
        let mut found = Variables::new();
        let sources: Vec<Source> = sources.iter().flat_map(|source| self.of_target(source)).collect();
        for source in &sources {
            let file = EnvText { text: self.text(source)?, file: self.show(&source.path), format: source.format };
            let before = found.clone();
            file.add_to(&mut found, outer, &mut self.budget)?;
            let added = found.iter().filter(|(name, value)| before.get(*name) != Some(*value));
            let recorded = self.budget.sources.values.entry(source.path.clone()).or_default();
            recorded.extend(added.map(|(name, value)| (name.clone(), value.clone())));
        }
        Ok(found)
    }

    /// Returns the files to read for a variables file: itself, or the target's own if it is another environment's.
    fn of_target(&mut self, source: &Source) -> Vec<Source> {
        let mut paths = vec![source.path.clone()];
        if self.variable_files.is_foreign(&source.path) {
            paths = self.variable_files.replacements(&source.path);
            paths.retain(|path| self.exists(path));
            if self.exists(&source.path) {
                self.budget.sources.foreign_files.insert(source.path.clone());
            }
            if paths.is_empty() && source.required {
                let place = source.named_at.clone().unwrap_or_default();
                self.budget.sources.refusals.push((place, self.variable_files.refusal(&source.path)));
            }
            if paths.is_empty() {
                self.budget.sources.missing_files.extend(self.variable_files.replacements(&source.path));
            }
        }
        for path in &paths {
            let exists = self.exists(path);
            let sources = &mut self.budget.sources;
            let list = if exists { &mut sources.read_files } else { &mut sources.missing_files };
            list.insert(path.clone());
        }
        paths.into_iter().map(|path| Source { path, ..source.clone() }).collect()
    }

    /// Returns whether anything but a directory is at a path. It does not read the file, which may be a pipe.
    pub(crate) fn exists(&self, path: &Path) -> bool {
        match self.files.entry(path) {
            Ok(entry) => !matches!(entry.kind, EntryKind::Directory(_)),
            Err(error) => error.kind() != ErrorKind::NotFound,
        }
    }

    /// Returns a file's text with plain line feeds. A missing optional file is empty.
    fn text(&mut self, source: &Source) -> Result<String, LoadError> {
        let error = match self.files.read_text(&source.path) {
            Ok(text) => {
                if self.known_paths.insert(source.path.clone()) {
                    self.paths.push(source.path.clone());
                }
                return Ok(text.replace("\r\n", "\n"));
            }
            Err(error) => error,
        };
        // Python's virtual environments are often directories with the name `.env`.
        if !source.required && matches!(error.kind(), ErrorKind::NotFound | ErrorKind::IsADirectory) {
            return Ok(String::new());
        }
        let file = self.show(&source.path);
        Err(match source.named_at.clone() {
            Some(place) => LoadError::UnreadableReference { place, file, error },
            None => LoadError::Unreadable { file, error },
        })
    }
}

/// Returns a path from an absolute directory, without `.` and `..`. Like Docker, this follows no symbolic links.
pub(crate) fn join(directory: &Path, path: impl AsRef<Path>) -> PathBuf {
    let whole = directory.join(path);
    let mut clean = PathBuf::new();
    for component in whole.components() {
        if component == Component::ParentDir {
            clean.pop();
        } else {
            clean.push(component);
        }
    }
    clean
}

/// Returns the directory of a file.
pub(crate) fn directory_of(path: &Path) -> PathBuf {
    path.parent().unwrap_or(path).to_path_buf()
}

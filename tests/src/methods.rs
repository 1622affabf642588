//! The rule that the methods of a type are near its definition.
//!
//! The home of a type is the folder of the file that defines it, with all folders below. For a file at the top of a
//! crate, the home is the file and the folder of the same name. rustfmt fixes the layout of the lines that matter, so
//! the files are not parsed, which is slow without optimization.

use crate::tree::File;
use std::collections::{BTreeMap, BTreeSet};

/// The files outside of its home that may add methods to a type. A few are needed where a feature extends a released
/// type, such as `Pod`.
const MAX_FILES_ELSEWHERE: usize = 3;

/// The types that do not keep the rule, with their crates. Each is the context of all steps of a request.
const EXCEPTIONS: [(&str, &str); 4] = [
    ("adapters/http", "ApiService"),
    ("adapters/http", "Call"),
    ("application/apiserver", "ApiServer"),
    ("application/driver", "WriteBatch"),
];

/// The modules that may add methods to any type, because they hold test helpers.
const EXEMPT_MODULES: [&str; 2] = ["testing", "tests"];

/// A name of a type in a crate.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TypeName<'a> {
    crate_folder: &'a str,
    name: &'a str,
}

/// Returns a sentence for each type with methods in too many files outside of its home.
#[must_use]
pub fn scattered_methods(files: &[File]) -> Vec<String> {
    let mut definitions: BTreeMap<TypeName<'_>, Vec<&str>> = BTreeMap::new();
    let mut implementations: BTreeMap<TypeName<'_>, BTreeSet<&str>> = BTreeMap::new();
    for file in files.iter().filter(|file| is_covered(&file.path)) {
        let Some((crate_folder, _)) = file.path.split_once("/src/") else { continue };
        for line in file.text.lines() {
            if let Some(name) = defined_type(line) {
                definitions.entry(TypeName { crate_folder, name }).or_default().push(&file.path);
            } else if let Some(name) = implemented_type(line) {
                implementations.entry(TypeName { crate_folder, name }).or_default().insert(&file.path);
            }
        }
    }
    let mut errors = Vec::new();
    for (type_name, mut paths) in implementations {
        let Some(definitions) = definitions.get(&type_name) else { continue };
        // A crate can have several types with one name. A file then passes if it is in the home of any of them.
        paths.retain(|path| !definitions.iter().any(|definition| is_at_home(path, definition)));
        let TypeName { crate_folder, name } = type_name;
        if paths.len() > MAX_FILES_ELSEWHERE && !EXCEPTIONS.contains(&(crate_folder, name)) {
            let paths = Vec::from_iter(paths).join(", ");
            errors.push(format!("`{name}` has methods far from its definition, in {paths}: write functions instead"));
        }
    }
    errors
}

fn is_covered(path: &str) -> bool {
    let Some(module) = path.strip_suffix(".rs") else { return false };
    !module.split('/').any(|name| EXEMPT_MODULES.contains(&name))
}

fn is_at_home(path: &str, definition: &str) -> bool {
    let folder = definition.rsplit_once('/').map_or("", |(folder, _)| folder);
    let home = if folder.ends_with("/src") { definition.trim_end_matches(".rs") } else { folder };
    path == definition || path.starts_with(&format!("{home}/"))
}

/// Returns the name of the struct or the enum that a line defines.
fn defined_type(line: &str) -> Option<&str> {
    let mut words = line.split_whitespace().skip_while(|word| word.starts_with("pub"));
    if matches!(words.next()?, "struct" | "enum") { words.next().map(leading_name) } else { None }
}

/// Returns the name of the type whose own methods a line opens. The methods of a trait do not count.
fn implemented_type(line: &str) -> Option<&str> {
    let header = line.strip_prefix("impl")?;
    if header.contains(" for ") {
        return None;
    }
    // The type follows the first space outside of the generic parameters.
    let mut depth = 0;
    for (at, character) in header.char_indices() {
        match character {
            '<' => depth += 1,
            '>' if !header[..at].ends_with('-') => depth -= 1,
            ' ' if depth == 0 => return Some(leading_name(&header[at + 1..])),
            _ => {}
        }
    }
    None
}

fn leading_name(text: &str) -> &str {
    text.split(|character: char| !character.is_alphanumeric() && character != '_').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks a crate that defines `View` in one file, and has a line in four files of a folder.
    fn errors(definition: &str, folder: &str, line: &str) -> Vec<String> {
        let mut files = vec![File { path: format!("a/src/{definition}"), text: "pub(crate) struct View<'a> {".into() }];
        for number in 0..4 {
            files.push(File { path: format!("a/src/{folder}/{number}.rs"), text: line.into() });
        }
        scattered_methods(&files)
    }

    #[test]
    fn methods_in_another_folder_are_found() {
        for line in ["impl View<'_> {", "impl<'a, F: Fn() -> u8> View<'a> {"] {
            assert_eq!(errors("view/mod.rs", "checks", line).len(), 1, "{line}");
            assert_eq!(errors("view.rs", "checks", line).len(), 1, "{line}");
        }
    }

    #[test]
    fn methods_at_home_in_tests_and_of_traits_pass() {
        assert!(errors("view/state.rs", "view/inner", "impl View<'_> {").is_empty());
        assert!(errors("view.rs", "view", "impl View<'_> {").is_empty());
        assert!(errors("view.rs", "checks/tests", "impl View<'_> {").is_empty());
        assert!(errors("view.rs", "checks", "impl Display for View<'_> {").is_empty());
    }
}

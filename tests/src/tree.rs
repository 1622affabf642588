//! Rules for the source tree: top-level names, file length, use of `unsafe`, and valid examples.
//!
//! Source is checked as text, with comments and literals blanked and without macro expansion. This
//! is sufficient for rules about words, and includes code that is not compiled for the current
//! target.

use std::path::{Path, PathBuf};

/// Allowed names at the top level, besides those that start with a dot.
const TOP: &[&str] = &[
    "CHANGELOG.md",
    "Cargo.lock",
    "Cargo.toml",
    "LICENSE-APACHE",
    "LICENSE-MIT",
    "README.md",
    "adapters",
    "application",
    "clippy.toml",
    "deny.toml",
    "docs",
    "domain",
    "facade",
    "rust-toolchain.toml",
    "rustfmt.toml",
    "tests",
    // Not part of the tree, but present after a build.
    "target",
];

/// Maximum lines of a file, except for generated ones.
const MAX_LINES: usize = 800;

/// The only directory that may contain `unsafe`, for kernel interfaces.
const UNSAFE_DIR: &str = "adapters/runtime";

/// The one exception: implementations of `Send` and `Sync` that the compiler verifies.
const MARKER_TRAITS: &str = "domain/src/auto_traits.rs";

/// The attributes that may keep a test from running. CI runs these tests all the same: as root, on optimised libraries.
const REASONS_TO_IGNORE: [&str; 2] = [r#"#[ignore = "needs root"]"#, r#"#[cfg_attr(not(optimised), ignore = "slow")]"#];

/// A text file in the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// Path from the root, with `/` as the separator.
    pub path: String,
    /// Contents of the file.
    pub text: String,
}

/// Returns all sources, manifests and documents, sorted by path.
///
/// # Errors
/// When a directory or file cannot be read; the error names it.
pub fn files(root: &Path) -> Result<Vec<File>, String> {
    let mut found = Vec::new();
    let mut pending = vec![root.to_path_buf()];
    while let Some(dir) = pending.pop() {
        for entry in std::fs::read_dir(&dir).map_err(|error| format!("{}: {error}", dir.display()))? {
            let path = entry.map_err(|error| format!("{}: {error}", dir.display()))?.path();
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if path.is_dir() && !path.is_symlink() {
                if name != "target" && name != ".git" {
                    pending.push(path);
                }
            } else if matches!(path.extension().and_then(|end| end.to_str()), Some("rs" | "toml" | "md" | "yaml")) {
                let text = std::fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
                let path = path.strip_prefix(root).unwrap_or(&path).to_string_lossy().into_owned();
                found.push(File { path, text });
            }
        }
    }
    found.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(found)
}

/// Returns the names at the top level, sorted.
///
/// # Errors
/// When the directory cannot be read.
pub fn top_names(root: &Path) -> Result<Vec<String>, String> {
    let entries = std::fs::read_dir(root).map_err(|error| format!("{}: {error}", root.display()))?;
    let mut names = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|error| format!("{}: {error}", root.display()))?;
        names.push(entry.file_name().to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Returns unexpected names at the top level.
#[must_use]
pub fn unexpected_names(names: &[String]) -> Vec<String> {
    names.iter().filter(|name| !name.starts_with('.') && !TOP.contains(&name.as_str())).cloned().collect()
}

/// Returns non-generated files over 800 lines, with their lengths.
#[must_use]
pub fn too_long(files: &[File]) -> Vec<String> {
    files
        .iter()
        .filter(|file| !file.text.lines().take(5).any(|line| line.contains("@generated")))
        .map(|file| (file, file.text.lines().count()))
        .filter(|(_, lines)| *lines > MAX_LINES)
        .map(|(file, lines)| format!("{} has {lines} lines: split it by meaning", file.path))
        .collect()
}

/// Returns positions of `unsafe`, or of attributes that allow it, outside the runtime adapter.
#[must_use]
pub fn stray_unsafe(files: &[File]) -> Vec<String> {
    rust(files)
        .filter(|file| !Path::new(&file.path).starts_with(UNSAFE_DIR) && file.path != MARKER_TRAITS)
        .flat_map(|file| matching_lines(file, |word| matches!(word, "unsafe" | "unsafe_code")))
        .collect()
}

/// Returns the lines that recover from a poisoned lock, which only the standard library's locks need.
///
/// The domain keeps those locks, because `parking_lot` depends on `libc`, which the domain must not use.
#[must_use]
pub fn poisoned_locks(files: &[File]) -> Vec<String> {
    rust(files)
        .filter(|file| !file.path.starts_with("domain/"))
        .flat_map(|file| matching_lines(file, |word| word == "PoisonError"))
        .map(|line| format!("{line}: use a lock from `parking_lot`"))
        .collect()
}

/// Returns tests that are ignored although they neither need root nor are slow, and documentation examples
/// that are not compiled.
#[must_use]
pub fn skipped_tests(files: &[File]) -> Vec<String> {
    let mut errors = Vec::new();
    for file in rust(files) {
        let code = code_only(&file.text);
        for (number, (written, code)) in file.text.lines().zip(code.lines()).enumerate() {
            let has_attribute = code.contains("#[ignore") || (code.contains("#[cfg_attr(") && code.contains(" ignore"));
            let ignored = has_attribute && !REASONS_TO_IGNORE.contains(&written.trim());
            let comment = written.trim_start();
            let uncompiled = (comment.starts_with("///") || comment.starts_with("//!"))
                && comment.trim_start_matches(['/', '!', ' ']).starts_with("```ignore");
            if ignored || uncompiled {
                errors.push(format!("{}:{}: a test that never runs: {}", file.path, number + 1, written.trim()));
            }
        }
    }
    errors
}

/// Returns crates whose manifest does not inherit the workspace lints.
#[must_use]
pub fn without_lints(files: &[File]) -> Vec<String> {
    files
        .iter()
        .filter(|file| file.path.ends_with("/Cargo.toml"))
        .filter(|file| {
            let mut lines = file.text.lines().map(str::trim).skip_while(|line| *line != "[lints]").skip(1);
            lines.next() != Some("workspace = true")
        })
        .map(|file| format!("{} does not take the lints: write `[lints]` and `workspace = true`", file.path))
        .collect()
}

/// Returns errors in the example manifests: invalid YAML, documents that are not objects, or no
/// manifests at all. Node lists for simulations are skipped.
#[must_use]
pub fn invalid_examples(files: &[File]) -> Vec<String> {
    let examples: Vec<&File> =
        files.iter().filter(|file| file.path.starts_with("docs/examples/") && file.path.ends_with(".yaml")).collect();
    if examples.is_empty() {
        return vec!["docs/examples holds no manifest".to_owned()];
    }
    let mut errors = Vec::new();
    for file in examples {
        match serde_saphyr::from_multiple::<serde_json::Value>(&file.text) {
            Err(error) => errors.push(format!("{}: {error}", file.path)),
            Ok(documents) if documents.is_empty() => errors.push(format!("{}: holds no document", file.path)),
            Ok(documents) => {
                let manifests = documents.iter().enumerate().filter(|(_, document)| !document["nodes"].is_array());
                for (number, document) in manifests {
                    for pointer in ["/apiVersion", "/kind", "/metadata/name"] {
                        if document.pointer(pointer).and_then(serde_json::Value::as_str).is_none() {
                            errors.push(format!("{}: document {} has no {pointer}", file.path, number + 1));
                        }
                    }
                }
            }
        }
    }
    errors
}

/// Returns missing paths in the first column of the code map, or an error if there is no map.
#[must_use]
pub fn stale_map_paths(map: &str, exists: impl Fn(&str) -> bool) -> Vec<String> {
    let paths: Vec<&str> =
        map.lines().filter_map(|line| line.strip_prefix("| `")?.split_once('`')).map(|(path, _)| path).collect();
    if paths.is_empty() {
        return vec!["the code map names no path".to_owned()];
    }
    paths.into_iter().filter(|path| !exists(path)).map(|path| format!("the code map names {path}")).collect()
}

/// Returns the root of the workspace.
#[must_use]
pub fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).parent().map(Path::to_path_buf).unwrap_or_default()
}

fn rust(files: &[File]) -> impl Iterator<Item = &File> {
    files.iter().filter(|file| file.path.ends_with(".rs"))
}

/// Returns lines with a word that satisfies `wanted`.
fn matching_lines(file: &File, wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let code = code_only(&file.text);
    code.lines()
        .zip(file.text.lines())
        .enumerate()
        .filter(|(_, (code, _))| code.split(|ch: char| !ch.is_alphanumeric() && ch != '_').any(&wanted))
        .map(|(number, (_, written))| format!("{}:{}: {}", file.path, number + 1, written.trim()))
        .collect()
}

/// Blanks comments and literals in Rust source, keeping the length of each line.
fn code_only(text: &str) -> String {
    let chars: Vec<char> = text.chars().collect();
    let mut code = String::with_capacity(text.len());
    let mut at = 0;
    while at < chars.len() {
        let end = blank_until(&chars, at);
        if end == at {
            code.push(chars[at]);
            at += 1;
        } else {
            code.extend(chars[at..end].iter().map(|ch| if *ch == '\n' { '\n' } else { ' ' }));
            at = end;
        }
    }
    code
}

/// Returns the end of the comment or literal that starts at `at`, or `at` if there is none.
fn blank_until(chars: &[char], at: usize) -> usize {
    let rest = &chars[at..];
    let word_before = at > 0 && (chars[at - 1].is_alphanumeric() || chars[at - 1] == '_');
    match rest {
        ['/', '/', ..] => at + rest.iter().position(|ch| *ch == '\n').unwrap_or(rest.len()),
        ['/', '*', ..] => at + comment_length(rest),
        ['"', ..] => at + quoted_length(rest),
        ['r', ..] if !word_before || chars[at - 1] == 'b' => {
            let hashes = rest[1..].iter().take_while(|ch| **ch == '#').count();
            if rest.get(1 + hashes) != Some(&'"') {
                return at;
            }
            let mut close = vec!['"'];
            close.extend(std::iter::repeat_n('#', hashes));
            let body = 2 + hashes;
            let length = rest[body..].windows(close.len()).position(|window| window == close.as_slice());
            at + length.map_or(rest.len(), |length| body + length + close.len())
        }
        // A character literal, not a lifetime: 'x', '\n', '\u{1F600}'.
        ['\'', '\\', _, rest @ ..] => {
            at + 3 + rest.iter().position(|ch| *ch == '\'').map_or(rest.len(), |length| length + 1)
        }
        ['\'', _, '\'', ..] => at + 3,
        _ => at,
    }
    .min(chars.len())
}

/// Returns the length of a block comment, which may be nested.
fn comment_length(chars: &[char]) -> usize {
    let mut depth = 0_usize;
    let mut at = 0;
    while at < chars.len() {
        match &chars[at..] {
            ['/', '*', ..] => {
                depth += 1;
                at += 2;
            }
            ['*', '/', ..] => {
                depth -= 1;
                at += 2;
                if depth == 0 {
                    return at;
                }
            }
            _ => at += 1,
        }
    }
    at
}

/// Returns the length of a string literal with its quotes.
fn quoted_length(chars: &[char]) -> usize {
    let mut at = 1;
    while at < chars.len() {
        match chars[at] {
            '\\' => at += 2,
            '"' => return at + 1,
            _ => at += 1,
        }
    }
    chars.len()
}

#[cfg(test)]
mod tests;

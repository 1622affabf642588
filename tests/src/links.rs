//! Rules for links between the documents: each relative link must lead to an existing file and, with
//! an anchor, to a heading of that page.

use crate::tree::File;
use std::collections::BTreeSet;
use std::path::{Component, Path, PathBuf};

/// Returns the broken links of all Markdown files. `exists` checks paths of other files.
#[must_use]
pub fn broken_links(files: &[File], exists: impl Fn(&str) -> bool) -> Vec<String> {
    let pages = || files.iter().filter(|file| file.path.ends_with(".md"));
    let mut errors = Vec::new();
    for page in pages() {
        for link in links(&page.text) {
            let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if path.is_empty() { page.path.clone() } else { resolve(&page.path, path) };
            let found = pages().find(|other| other.path == target);
            if found.is_none() && !exists(&target) {
                errors.push(format!("{}: {link}: {target} does not exist", page.path));
            } else if !anchor.is_empty() && found.is_some_and(|other| !anchors(&other.text).contains(anchor)) {
                errors.push(format!("{}: {link}: {target} has no such heading", page.path));
            }
        }
    }
    errors
}

/// Returns the lines outside of code blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns the targets of inline links, except those with a scheme.
fn links(text: &str) -> Vec<&str> {
    let targets = prose(text).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split(')').next());
    let definitions = prose(text).filter_map(|line| Some(line.strip_prefix('[')?.split_once("]: ")?.1));
    let targets = targets.chain(definitions.filter(|target| !target.starts_with("crate::")));
    targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:")).collect()
}

/// Returns the anchors of the headings, as GitHub generates them.
fn anchors(text: &str) -> BTreeSet<String> {
    let headings =
        prose(text).filter_map(|line| line.strip_prefix('#')).map(|line| line.trim_start_matches('#').trim());
    let anchor = |heading: &str| {
        let slug = heading.to_lowercase().replace(' ', "-");
        slug.chars().filter(|ch| ch.is_alphanumeric() || matches!(ch, '-' | '_')).collect()
    };
    headings.map(anchor).collect()
}

/// Returns the path from the root for a link on a page.
fn resolve(page: &str, link: &str) -> String {
    let mut path = PathBuf::from(page);
    path.pop();
    for part in Path::new(link).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            Component::Normal(name) => path.push(name),
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    path.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(path: &str, text: &str) -> File {
        File { path: path.into(), text: text.into() }
    }

    #[track_caller]
    fn check(text: &str, expected: &[&str]) {
        let files = [page("docs/a.md", text), page("docs/guides/b.md", "# Use it: `b`\n```sh\n# no heading\n```\n")];
        let found = broken_links(&files, |path| path == "facade/src/lib.rs");
        assert_eq!(found, expected, "{text}");
    }

    #[test]
    fn valid_links_pass() {
        check(
            "[b](guides/b.md) [c](guides/b.md#use-it-b) [crate](../facade/src/lib.rs) [w](https://a.example/b.md)",
            &[],
        );
        check("# Here\n[here](#here)\n```rust\nlist[0](missing.md)\n```", &[]);
    }

    #[test]
    fn missing_pages_and_headings_are_reported() {
        check("[x](x.md)", &["docs/a.md: x.md: docs/x.md does not exist"]);
        let expected = "docs/a.md: guides/b.md#no-heading: docs/guides/b.md has no such heading";
        check("[b](guides/b.md#no-heading)", &[expected]);
    }
}

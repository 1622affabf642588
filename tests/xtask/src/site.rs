//! `site`: builds the documents as a web site with mdBook, and checks its links.
//!
//! The book has the layout of the repository, so that links to the README, to examples and to source files work in both.

use crate::run::{root, run, target_dir};
use crate::tools;
use anyhow::{Context, Result, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

/// Without mdBook's preprocessors, `README.md` keeps its name and `{{…}}` in examples stays as it is.
const SETTINGS: &str = "[book]\ntitle = \"Steersman\"\n[build]\nuse-default-preprocessors = false\ncreate-missing = false\n\
    [output.html]\nno-section-label = true\nprint.enable = false\nfold.enable = true\nplayground.runnable = false\n";

/// Returns the texts between each `start` and the next `end`.
fn between<'a>(text: &'a str, start: &'a str, end: char) -> impl Iterator<Item = &'a str> {
    text.split(start).skip(1).filter_map(move |rest| Some(rest.split_once(end)?.0))
}

/// Returns the file and the fragment of a page's link, unless that leaves the site.
fn resolve<'a>(page: &Path, link: &'a str) -> Option<(PathBuf, &'a str)> {
    let (file, fragment) = Some(link).filter(|link| !link.contains(':'))?.split_once('#').unwrap_or((link, ""));
    let mut path = if file.is_empty() { page.to_owned() } else { page.parent()?.to_owned() };
    for part in Path::new(file).components() {
        match part {
            Component::ParentDir => _ = path.pop(),
            Component::Normal(name) => path.push(name),
            _ => {}
        }
    }
    Some((path, fragment))
}

/// Copies the pages of the summary and the files that they link to. Returns the pages.
fn stage(root: &Path, source: &Path) -> Result<Vec<PathBuf>> {
    let index = Path::new("docs/SUMMARY.md");
    let mut summary = String::new();
    let mut pages = Vec::new();
    for line in fs::read_to_string(root.join(index))?.lines() {
        let link = between(line, "](", ')').next().unwrap_or_default();
        match resolve(index, link).filter(|_| !link.is_empty()) {
            Some((page, _)) => {
                writeln!(summary, "{}", line.replace(link, &page.to_string_lossy()))?;
                pages.push(page);
            }
            None => writeln!(summary, "{line}")?,
        }
        if link == "adr/README.md" {
            for name in between(&fs::read_to_string(root.join("docs/adr/README.md"))?, "](", ')')
                .filter(|it| it.starts_with('0'))
                .collect::<BTreeSet<_>>()
            {
                let page = Path::new("docs/adr").join(name);
                let text = fs::read_to_string(root.join(&page))?;
                writeln!(summary, "  - [{}]({})", between(&text, "# ", '\n').next().unwrap_or(name), page.display())?;
                pages.push(page);
            }
        }
    }
    for page in &pages {
        let text = fs::read_to_string(root.join(page)).with_context(|| format!("cannot read {}", page.display()))?;
        let links = between(&text, "](", ')').chain(between(&text, "]: ", '\n')).filter_map(|link| resolve(page, link));
        for file in links.map(|(file, _)| file).chain([page.clone()]).filter(|file| root.join(file).is_file()) {
            fs::create_dir_all(source.join(&file).parent().unwrap_or(source))?;
            fs::copy(root.join(&file), source.join(&file))?;
        }
    }
    fs::write(source.join("SUMMARY.md"), summary)?;
    Ok(pages)
}

/// Returns the links in the content of some pages that lead to no file or no heading.
fn broken_links(pages: &BTreeMap<PathBuf, String>, exists: impl Fn(&Path) -> bool) -> Vec<String> {
    let mut broken = Vec::new();
    for (page, html) in pages {
        let content = html.split_once("<main>").and_then(|(_, rest)| rest.split_once("</main>")).unwrap_or_default().0;
        for link in between(content, " href=\"", '"').chain(between(content, " src=\"", '"')) {
            let Some((file, fragment)) = resolve(page, link) else { continue };
            let has_heading = |html: &String| fragment.is_empty() || html.contains(&format!(" id=\"{fragment}\""));
            if !pages.get(&file).map_or_else(|| exists(&file), has_heading) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    broken
}

/// Builds `target/site/book`.
///
/// # Errors
/// When mdBook is not available, or a link is broken, such as one to a page that `docs/SUMMARY.md` lacks.
pub(crate) fn site() -> Result<()> {
    let mdbook = tools::mdbook()?;
    let dir = target_dir()?.join("site");
    run(Command::new("rm").arg("-rf").arg(&dir))?;
    let pages = stage(&root()?, &dir.join("src"))?;
    fs::write(dir.join("book.toml"), SETTINGS)?;
    run(Command::new(mdbook).arg("build").arg(&dir).env("MDBOOK_LOG", "warn"))?;
    let book = dir.join("book");
    let read = |page: PathBuf| Ok((page.clone(), fs::read_to_string(book.join(page))?));
    let pages = pages.iter().map(|page| read(page.with_extension("html"))).collect::<Result<_>>()?;
    let broken = broken_links(&pages, |file| book.join(file).is_file());
    ensure!(broken.is_empty(), "broken links:\n{}", broken.join("\n"));
    println!("   {}", book.join("index.html").display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_need_their_file_and_their_heading() {
        let links = ["../b.html#top", "../b.html#absent", "c.html", "d.svg", "https://example.com/x"];
        let content = links.map(|link| format!("<a href=\"{link}\">")).concat();
        let pages =
            [("docs/a.html".into(), format!("<main>{content}</main>")), ("b.html".into(), "<h1 id=\"top\">".into())];
        let broken = broken_links(&pages.into(), |file| file == Path::new("docs/d.svg"));
        assert_eq!(broken, ["docs/a.html: ../b.html#absent", "docs/a.html: c.html"]);
    }
}

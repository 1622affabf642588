//! The licences of all crates within `steer`, which must be distributed with the binary.

use crate::arch::Arch;
use crate::run::{capture, cargo};
use anyhow::{Context, Result};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

/// Name prefixes of files with licences and notices.
const FILE_PREFIXES: [&str; 5] = ["license", "licence", "copying", "copyright", "notice"];

/// Returns each text once, below the crates that have it.
///
/// # Errors
/// When cargo does not know a crate's folder.
pub(super) fn text(arch: Arch) -> Result<String> {
    let target = arch.target();
    let tree = ["tree", "--package", "steersman", "--target", &target, "--edges", "normal", "--prefix", "none"];
    let tree = capture(cargo(&tree)?.args(["--format", "{p}|{l}"]))?;
    let metadata = capture(&mut cargo(&["metadata", "--format-version", "1"])?)?;
    let metadata: serde_json::Value = serde_json::from_str(&metadata).context("cargo wrote no JSON")?;
    let mut texts: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for line in tree.lines() {
        let (package, licence) = line.split_once('|').unwrap_or((line, ""));
        let mut words = package.split(' ');
        let name = words.next().unwrap_or_default();
        let version = words.next().unwrap_or_default();
        // Those of this workspace have the package's own licence.
        if package.contains(" (/") {
            continue;
        }
        let version = version.trim_start_matches('v');
        let mut all = metadata["packages"].as_array().into_iter().flatten();
        let known = all.find(|known| known["name"] == name && known["version"] == version);
        let manifest = known.and_then(|known| known["manifest_path"].as_str());
        let manifest = Path::new(manifest.with_context(|| format!("cargo knows no folder of {name} {version}"))?);
        let licence = licence.trim_end_matches(" (*)");
        let title = format!("{name} {version} ({licence})");
        let found = files(manifest.parent().unwrap_or(manifest))?;
        let found = if found.is_empty() { vec![format!("Licence: {licence}\n")] } else { found };
        found.into_iter().for_each(|text| _ = texts.entry(text).or_default().insert(title.clone()));
    }
    let mut page = "steer contains the following crates.\n".to_owned();
    for (text, crates) in texts {
        // Writing into a string cannot fail.
        let _ = write!(page, "\n{}\n", "=".repeat(80));
        crates.iter().for_each(|title| _ = writeln!(page, "{title}"));
        let _ = write!(page, "\n{}\n", text.trim_end());
    }
    Ok(page)
}

/// Returns the texts of the licences in a folder.
fn files(dir: &Path) -> Result<Vec<String>> {
    let mut texts = Vec::new();
    for entry in std::fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        if path.is_file() && FILE_PREFIXES.iter().any(|start| name.starts_with(start)) {
            let text = std::fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            texts.push(String::from_utf8_lossy(&text).replace('\r', ""));
        }
    }
    Ok(texts)
}

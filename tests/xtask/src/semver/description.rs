//! The public API of a tree as rustdoc's JSON, with a file for each crate.

use crate::files::write;
use crate::run::{capture, cargo, run};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The crates that programs reach through `steersman`, and the store that the guides use.
pub(super) const CRATES: [&str; 6] = [
    "steersman",
    "steersman-application",
    "steersman-domain",
    "steersman-http",
    "steersman-kubernetes",
    "steersman-store",
];

/// The crate that defines the items of `steersman`, in the releases that have it. The tool follows no re-export.
const CORE: &str = "steersman-core";

/// A directory with the files of all [`CRATES`].
#[derive(Debug)]
pub(super) struct Description {
    dir: PathBuf,
}

impl Description {
    /// Describes the crates of a workspace, which are compiled in `target`.
    pub(super) fn generate(workspace: &Path, target: &Path, dir: PathBuf) -> Result<Self> {
        println!("-- describing the API of {}", workspace.display());
        let mut doc = cargo(&["doc", "--quiet", "--locked", "--no-deps", "--lib", "--no-default-features"])?;
        doc.args(CRATES.iter().flat_map(|name| ["--package", name])).current_dir(workspace);
        let has_core = workspace.join("facade/core").is_dir();
        if has_core {
            doc.args(["--package", CORE]);
        }
        doc.arg("--features").arg(features(workspace)?.join(","));
        // rustdoc's JSON is unstable. The feature `kube` requires a Kubernetes version.
        doc.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", "-Z unstable-options --output-format json");
        run(doc.env("K8S_OPENAPI_ENABLED_VERSION", "1.35").env("CARGO_TARGET_DIR", target))?;

        let written = Self { dir: target.join("doc") };
        let description = Self { dir };
        for name in CRATES {
            std::fs::copy(written.file(name), description.file(name))
                .with_context(|| format!("rustdoc has not described {name}"))?;
        }
        if has_core {
            let core = written.read(CORE)?.to_string().replace("\"steersman_core\"", "\"steersman\"");
            write(&description.file("steersman"), core)?;
        }
        Ok(description)
    }

    pub(super) fn unpack(archive: &Path, dir: PathBuf) -> Result<Self> {
        ensure!(archive.is_file(), "{} is missing: `cargo xtask semver --record` writes it", archive.display());
        run(Command::new("tar").args(["--extract", "--xz", "--file"]).arg(archive).arg("--directory").arg(&dir))?;
        Ok(Self { dir })
    }

    /// Writes an archive for the repository.
    pub(super) fn pack(&self, archive: &Path) -> Result<()> {
        for name in CRATES {
            let mut json = self.read(name)?;
            remove_texts_and_local_paths(&mut json);
            write(&self.file(name), json.to_string())?;
        }
        let mut tar = Command::new("tar");
        tar.args(["--create", "--xz", "--owner=0", "--group=0", "--mtime=@0", "--file"]).arg(archive);
        run(tar.arg("--directory").arg(&self.dir).args(CRATES.map(file_name)))
    }

    /// Returns the version of rustdoc's format.
    pub(super) fn format(&self) -> Result<u64> {
        self.read(CRATES[0])?["format_version"].as_u64().context("the description has no format_version")
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.dir.join(file_name(name))
    }

    fn read(&self, name: &str) -> Result<Value> {
        let file = self.file(name);
        let content = std::fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
        serde_json::from_slice(&content).with_context(|| format!("{} is not JSON", file.display()))
    }
}

/// Returns the features of the crates, except for that of the binary, which adds dependencies and nothing to the API.
fn features(workspace: &Path) -> Result<Vec<String>> {
    let metadata = capture(cargo(&["metadata", "--no-deps", "--format-version=1"])?.current_dir(workspace))?;
    let metadata: Value = serde_json::from_str(&metadata)?;
    let mut features = Vec::new();
    for name in CRATES {
        let package = metadata["packages"].as_array().into_iter().flatten().find(|package| package["name"] == name);
        let all = package.and_then(|it| it["features"].as_object()).with_context(|| format!("{name} is missing"))?;
        let of_library = all.keys().filter(|feature| !["cli", "default"].contains(&feature.as_str()));
        features.extend(of_library.map(|feature| format!("{name}/{feature}")));
    }
    Ok(features)
}

fn file_name(name: &str) -> String {
    format!("{}.json", name.replace('-', "_"))
}

/// Removes the documentation, which is not compared, and the paths of the machine that has compiled the crate.
fn remove_texts_and_local_paths(description: &mut Value) {
    for item in description["index"].as_object_mut().into_iter().flat_map(|index| index.values_mut()) {
        item["docs"] = Value::Null;
        item["links"] = Value::Object(serde_json::Map::new());
        // The compiler's traces of `cfg` have the place of their condition.
        if let Some(attributes) = item["attrs"].as_array_mut() {
            attributes.retain(|attribute| !attribute["other"].as_str().is_some_and(|text| text.contains("span: /")));
        }
        if item["span"]["filename"].as_str().is_some_and(|file| Path::new(file).is_absolute()) {
            item["span"] = Value::Null;
        }
    }
    for other in description["external_crates"].as_object_mut().into_iter().flat_map(|crates| crates.values_mut()) {
        other["path"] = "".into();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_stored_description_has_no_path_of_the_machine() {
        let item = |file: &str| {
            let attributes = json!([{"other": format!("#[attr = CfgTrace(span: {file}:1:1)]")}]);
            json!({"name": "f", "docs": "Text", "links": {"A": 1}, "attrs": attributes, "span": {"filename": file}})
        };
        let mut description = json!({
            "index": {"1": item("domain/src/lib.rs"), "2": item("/home/ann/serde/lib.rs")},
            "external_crates": {"1": {"name": "serde", "path": "/home/ann/libserde.rmeta"}},
        });
        remove_texts_and_local_paths(&mut description);
        let text = description.to_string();
        assert!(!text.contains("/home") && !text.contains("Text") && text.contains("domain/src/lib.rs"), "{text}");
    }
}

//! Reads the messages of `k8s-pb`: field numbers, types and list markers.

use super::bindings::{plain, visit};
use anyhow::Result;
use std::collections::BTreeMap;
use std::path::Path;

/// A protobuf message.
pub(super) struct Message {
    /// Name, such as `core.v1.VolumeSource`, in the spelling of the crate.
    pub(super) name: String,
    pub(super) docs: String,
    /// True if server-side apply treats it as one value.
    pub(super) is_atomic: bool,
    pub(super) fields: Vec<MessageField>,
}

/// A field of a [`Message`].
#[derive(Default)]
pub(super) struct MessageField {
    /// Name in the crate, in snake case.
    pub(super) snake: String,
    /// Name without underscores, since the crates split words such as `targetWWNs` differently.
    pub(super) key: String,
    pub(super) tag: u32,
    /// `[` for a list, `{` for a map with string keys, else empty.
    pub(super) shape: &'static str,
    /// A scalar type, or the lower-case name of a message.
    pub(super) base: String,
    /// Original name of the message.
    pub(super) written: String,
    pub(super) docs: String,
    markers: Vec<(String, String)>,
}

impl MessageField {
    /// Returns the merge behaviour of lists and maps: `set`, `map`, `keys=..`, `merge=..`,
    /// `retain`, `atomicmap`.
    pub(super) fn flags(&self) -> Vec<String> {
        let marker = |name: &'static str| self.markers.iter().filter(move |(n, _)| n == name).map(|(_, v)| v.as_str());
        let mut flags: Vec<String> = Vec::new();
        flags.extend(marker("listType").filter(|v| matches!(*v, "set" | "map")).map(str::to_owned).take(1));
        let keys: Vec<&str> = marker("listMapKey").collect();
        if !keys.is_empty() {
            flags.push(format!("keys={}", keys.join(",")));
        }
        let strategy = marker("patchStrategy").next().unwrap_or_default();
        if strategy.split(',').any(|s| s == "merge") {
            flags.push(marker("patchMergeKey").next().map_or("merge".to_owned(), |key| format!("merge={key}")));
        }
        if strategy.split(',').any(|s| s == "retainKeys") {
            flags.push("retain".to_owned());
        }
        if marker("mapType").chain(marker("structType")).any(|v| v == "atomic") {
            flags.push("atomicmap".to_owned());
        }
        flags
    }

    /// Returns whether the field overrides the `structType` of its message.
    pub(super) fn has_struct_type(&self) -> bool {
        self.markers.iter().any(|(name, _)| name == "structType")
    }
}

/// Returns all messages below `dir` by lower-case name.
pub(super) fn read(dir: &Path) -> Result<BTreeMap<String, Message>> {
    let mut all = BTreeMap::new();
    for (path, module) in modules(dir) {
        if path.is_dir() {
            let file = path.join("mod.rs");
            if let Ok(text) = std::fs::read_to_string(&file) {
                for message in parse(&text, &module) {
                    all.insert(message.name.to_lowercase(), message);
                }
            }
        }
    }
    // An empty result means that the layout of the crate has changed. An error is better than an
    // empty table.
    if all.is_empty() {
        let mut files = 0;
        visit(dir, &mut |_| files += 1)?;
        anyhow::bail!("no message found in {files} files under {}", dir.display());
    }
    Ok(all)
}

/// Returns the directories with messages that Kubernetes objects refer to, with their short module
/// names.
fn modules(dir: &Path) -> Vec<(std::path::PathBuf, String)> {
    let mut all = Vec::new();
    let machinery = dir.join("apimachinery").join("pkg");
    all.push((machinery.join("apis/meta/v1"), "meta.v1".to_owned()));
    all.push((machinery.join("runtime"), "runtime".to_owned()));
    all.push((machinery.join("util/intstr"), "intstr".to_owned()));
    all.push((machinery.join("api/resource"), "resource".to_owned()));
    all.push((dir.join("apiextensions_apiserver/pkg/apis/apiextensions/v1"), "apiextensions.v1".to_owned()));
    all.push((dir.join("kube_aggregator/pkg/apis/apiregistration/v1"), "apiregistration.v1".to_owned()));
    for group in std::fs::read_dir(dir.join("api")).into_iter().flatten().flatten() {
        for version in ["v1", "v2", "v1beta1"] {
            all.push((group.path().join(version), format!("{}.{version}", group.file_name().to_string_lossy())));
        }
    }
    all
}

/// Parses the messages of a generated file.
fn parse(text: &str, module: &str) -> Vec<Message> {
    let mut all: Vec<Message> = Vec::new();
    let mut docs: Vec<String> = Vec::new();
    let mut field: Option<MessageField> = None;
    let mut rust = String::new();
    for line in text.lines() {
        let trimmed = line.trim();
        if let Some(doc) = trimmed.strip_prefix("///") {
            docs.push(doc.trim().to_owned());
        } else if let Some(rest) = trimmed.strip_prefix("pub struct ") {
            let name = format!("{module}.{}", rest.trim_end_matches([' ', '{', '}']));
            let (docs, markers) = split_markers(&std::mem::take(&mut docs));
            let is_atomic = markers.iter().any(|(name, value)| name == "structType" && value == "atomic");
            all.push(Message { name, docs, is_atomic, fields: Vec::new() });
        } else if let Some(rest) = trimmed.strip_prefix("#[prost(") {
            field = Some(parse_attribute(rest));
        } else if field.is_some() && !trimmed.is_empty() {
            rust.push_str(trimmed);
            // A type may span lines; the field ends with the comma outside all brackets.
            if !(rust.ends_with(',') && rust.matches('<').count() == rust.matches('>').count()) {
                continue;
            }
            let mut done = field.take().unwrap_or_default();
            let (text, markers) = split_markers(&std::mem::take(&mut docs));
            (done.docs, done.markers) = (text, markers);
            let (key, kind) = rust.trim_start_matches("pub ").split_once(':').unwrap_or((&rust, ""));
            done.snake = key.trim().trim_start_matches("r#").to_owned();
            done.key = plain(&done.snake);
            if done.base == "message" {
                done.written = message_name(kind, module);
                done.base = done.written.to_lowercase();
            }
            rust.clear();
            if let Some(message) = all.last_mut() {
                message.fields.push(done);
            }
        } else if !trimmed.starts_with("#[") {
            docs.clear();
        }
    }
    all
}

/// Parses `string, optional, tag = "1")]` as a field without a name.
fn parse_attribute(attribute: &str) -> MessageField {
    let inner = attribute.trim_end_matches(")]");
    let tag = inner.rsplit_once("tag = \"").and_then(|(_, t)| t.trim_end_matches('"').parse().ok()).unwrap_or(0);
    let (shape, base) = if let Some(rest) = inner.strip_prefix("btree_map = \"") {
        ("{", rest.split('"').next().and_then(|kv| kv.split(", ").nth(1)).unwrap_or_default())
    } else {
        let base = inner.split(',').next().unwrap_or_default().trim_end_matches(" = \"vec\"");
        (if inner.contains("repeated") { "[" } else { "" }, base)
    };
    MessageField { tag, shape, base: base.to_owned(), ..Default::default() }
}

/// Returns the message that a Rust type refers to: the last path inside its innermost angle
/// brackets.
fn message_name(kind: &str, module: &str) -> String {
    let inner = kind.rsplit('<').next().unwrap_or_default();
    let path = inner.trim_end_matches([',', '>', ' ']).rsplit(',').next().unwrap_or_default().trim();
    let parts: Vec<&str> = path.split("::").filter(|p| *p != "super").collect();
    match parts.as_slice() {
        [name] => format!("{module}.{name}"),
        [.., "resource", name] => format!("resource.{name}"),
        [.., "intstr", name] => format!("intstr.{name}"),
        [.., "runtime", name] => format!("runtime.{name}"),
        [version, name] => format!("{}.{version}.{name}", module.split('.').next().unwrap_or_default()),
        [.., group, version, name] => format!("{group}.{version}.{name}"),
        _ => path.to_owned(),
    }
}

/// Separates the `+marker=value` lines from the description.
fn split_markers(docs: &[String]) -> (String, Vec<(String, String)>) {
    let mut text = Vec::new();
    let mut markers = Vec::new();
    for line in docs {
        match line.strip_prefix('+') {
            Some(marker) => {
                let (name, value) = marker.split_once('=').unwrap_or((marker, ""));
                markers.push((name.trim().to_owned(), value.trim().to_owned()));
            }
            None if line.starts_with("TODO") => {}
            None => text.push(line.replace('\\', "")),
        }
    }
    (text.join(" "), markers)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_message_is_read() {
        let text = "/// A thing.\n#[derive(Clone)]\npub struct Thing {\n/// Parts.\n/// +listType=map\n/// +listMapKey=ip\n\
                    /// +patchStrategy=merge\n/// +patchMergeKey=ip\n#[prost(message, repeated, tag = \"3\")]\n\
                    pub parts: ::prost::alloc::vec::Vec<Part>,\n#[prost(btree_map = \"string, message\", tag = \"12\")]\n\
                    pub limits: ::prost::alloc::collections::BTreeMap<\n::prost::alloc::string::String,\n\
                    super::super::super::apimachinery::pkg::api::resource::Quantity,\n>,\n}\n";
        let all = parse(text, "core.v1");
        assert_eq!((all.len(), all[0].name.as_str()), (1, "core.v1.Thing"));
        let parts = &all[0].fields[0];
        assert_eq!((parts.tag, parts.shape, parts.base.as_str()), (3, "[", "core.v1.part"));
        assert_eq!(parts.flags(), ["map", "keys=ip", "merge=ip"]);
        let limits = &all[0].fields[1];
        assert_eq!((limits.tag, limits.shape, limits.base.as_str()), (12, "{", "resource.quantity"));
    }
}

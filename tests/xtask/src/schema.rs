//! `cargo xtask schema`: writes `application/kubernetes/src/schema/types.tsv`, the table of all fields
//! of all served types.
//!
//! It reads the source text of two maintained crates, which `cargo metadata` locates. `k8s-pb`
//! (generated from Kubernetes' protobuf files) provides field numbers, types, and the list markers
//! in its doc comments (`+listType`, `+patchMergeKey`, ...). `k8s-openapi` (generated from
//! Kubernetes' OpenAPI) provides JSON names, required fields and descriptions. Neither is ever
//! compiled. Defaults and the list of supported fields are maintained by hand next to the table.

mod bindings;
mod messages;

use anyhow::{Context as _, Result, bail};
use bindings::{Binding, BindingField};
use messages::{Message, MessageField};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Kubernetes release of `k8s-openapi` whose fields match the `k8s-pb` in use.
const RELEASE: &str = "v1_35";
/// Path of the table from the workspace root.
const TABLE: &str = "application/kubernetes/src/schema/types.tsv";
/// The served types, one per line; the types that they refer to are added automatically.
const ROOTS: &str = include_str!("schema/roots.txt");

/// Writes the field table; with `check` it only verifies that the committed one is current.
///
/// # Errors
/// When a source crate is missing or has an unexpected structure, when the two crates disagree on a
/// field, or (with `check`) when the committed table differs.
pub(crate) fn run(check: bool) -> Result<()> {
    let (root, crates) = locate()?;
    let messages = messages::read(&crates.pb.join("src"))?;
    let mut bindings = bindings::read(&crates.openapi.join("src").join(RELEASE))?;
    adopt_inlined(&messages, &mut bindings);
    let table = render(&messages, &bindings, &crates.versions)?;
    let path = root.join(TABLE);
    if check {
        let committed = std::fs::read_to_string(&path).with_context(|| format!("cannot read {TABLE}"))?;
        if committed != table {
            bail!("{TABLE} is not what the source crates say: run `cargo xtask schema` and commit it");
        }
        return Ok(());
    }
    std::fs::write(&path, table).with_context(|| format!("cannot write {TABLE}"))
}

/// Locations of the two source crates.
struct Crates {
    pb: PathBuf,
    openapi: PathBuf,
    versions: String,
}

/// Locates the source crates with cargo, which downloads them if needed.
fn locate() -> Result<(PathBuf, Crates)> {
    let output = Command::new(std::env::var("CARGO").unwrap_or_else(|_| "cargo".into()))
        .args(["metadata", "--format-version=1", "--locked"])
        .output()
        .context("cannot run cargo metadata")?;
    if !output.status.success() {
        bail!("cargo metadata failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout)?;
    let find = |name: &str| -> Result<(PathBuf, String)> {
        let package = metadata["packages"]
            .as_array()
            .and_then(|all| all.iter().find(|p| p["name"] == name))
            .with_context(|| format!("{name} is not among the dependencies of xtask"))?;
        let manifest = package["manifest_path"].as_str().unwrap_or_default();
        let dir = Path::new(manifest).parent().context("a manifest has no folder")?;
        let version = package["version"].as_str().unwrap_or_default();
        Ok((dir.to_path_buf(), format!("{name} {version}")))
    };
    let (pb, pb_version) = find("k8s-pb")?;
    let (openapi, openapi_version) = find("k8s-openapi")?;
    let root = metadata["workspace_root"].as_str().context("cargo metadata names no workspace root")?;
    let versions = format!("{pb_version} and {openapi_version} ({RELEASE})");
    Ok((PathBuf::from(root), Crates { pb, openapi, versions }))
}

/// Some messages only exist inlined in another one (`VolumeSource` in `Volume`). They get the JSON
/// names and descriptions of their fields there.
fn adopt_inlined(messages: &BTreeMap<String, Message>, bindings: &mut BTreeMap<String, Binding>) {
    let mut adopted = BTreeMap::new();
    for (key, binding) in bindings.iter() {
        for field in messages.get(key).into_iter().flat_map(|m| &m.fields) {
            if binding.fields.contains_key(&field.key) || bindings.contains_key(&field.base) {
                continue;
            }
            let Some(inlined) = messages.get(&field.base) else { continue };
            let fields = inlined.fields.iter();
            let fields = fields.filter_map(|f| Some((f.key.clone(), binding.fields.get(&f.key)?.clone()))).collect();
            let derived = Binding { name: inlined.name.clone(), docs: inlined.docs.clone(), fields };
            adopted.insert(field.base.clone(), derived);
        }
    }
    bindings.extend(adopted);
}

/// Formats the table: all root types and all types that they refer to, by name.
fn render(
    messages: &BTreeMap<String, Message>,
    bindings: &BTreeMap<String, Binding>,
    versions: &str,
) -> Result<String> {
    let mut pending: Vec<String> = ROOTS.lines().map(str::to_lowercase).collect();
    let mut blocks: BTreeMap<String, String> = BTreeMap::new();
    let mut seen: BTreeSet<String> = BTreeSet::new();
    while let Some(key) = pending.pop() {
        if !seen.insert(key.clone()) {
            continue;
        }
        let message = messages.get(&key).with_context(|| format!("k8s-pb has no message {key}"))?;
        let (name, text) = block(message, bindings.get(&key), messages, bindings, &mut pending)?;
        blocks.insert(name, text);
    }
    let mut out = String::new();
    writeln!(out, "# Written by `cargo xtask schema` from {versions}. Do not edit.")?;
    writeln!(out, "# T name description; F JSON name (- is inlined), field number, type, flags, description.")?;
    out.extend(blocks.into_values());
    Ok(out)
}

/// Formats a type, and adds the types that it refers to to `pending`.
fn block(
    message: &Message,
    binding: Option<&Binding>,
    messages: &BTreeMap<String, Message>,
    bindings: &BTreeMap<String, Binding>,
    pending: &mut Vec<String>,
) -> Result<(String, String)> {
    let name = binding.map_or(&message.name, |b| &b.name);
    let docs = binding.map_or(message.docs.as_str(), |b| &b.docs);
    let mut text = format!("T\t{name}\t{}\n", summary(docs));
    let mut named = BTreeSet::new();
    for field in &message.fields {
        let spelled = binding.and_then(|b| b.fields.get(&field.key));
        let inline = binding.is_some() && spelled.is_none() && is_message(&field.base);
        if binding.is_some() && spelled.is_none() && !inline {
            bail!("{name} has no JSON name for {}: the source crates disagree", field.key);
        }
        named.insert(field.key.clone());
        let base = type_name(field, bindings, pending);
        let is_atomic = !inline && !field.has_struct_type() && messages.get(&field.base).is_some_and(|m| m.is_atomic);
        writeln!(text, "{}", line(field, spelled, &base, inline, is_atomic))?;
        if inline {
            named.extend(inlined_keys(&field.base, messages));
        }
    }
    for key in binding.iter().flat_map(|b| b.fields.keys()) {
        if !named.contains(key) && key != "apiversion" && key != "kind" {
            bail!("{name}.{key} has no field number: the source crates disagree");
        }
    }
    Ok((name.clone(), text))
}

/// Returns the fields of an inlined message and of its own messages, which may be inlined too.
fn inlined_keys(base: &str, messages: &BTreeMap<String, Message>) -> Vec<String> {
    let fields = |name: &str| messages.get(name).into_iter().flat_map(|message| &message.fields);
    fields(base).chain(fields(base).flat_map(|field| fields(&field.base))).map(|field| field.key.clone()).collect()
}

/// Formats a field.
fn line(field: &MessageField, spelled: Option<&BindingField>, base: &str, inline: bool, is_atomic: bool) -> String {
    let json = match (inline, spelled) {
        (true, _) => "-".to_owned(),
        (false, Some(spelled)) => spelled.json.clone(),
        (false, None) => camel(&field.snake),
    };
    let mut flags = field.flags();
    flags.extend(is_atomic.then(|| "atomicmap".to_owned()));
    if spelled.is_some_and(|s| s.required) && json != "metadata" {
        flags.insert(0, "required".to_owned());
    }
    let docs = spelled.map_or(field.docs.as_str(), |s| &s.docs);
    let docs = if inline { String::new() } else { summary(docs) };
    let flags = if flags.is_empty() { "-".to_owned() } else { flags.join(" ") };
    format!("F\t{json}\t{}\t{}{base}\t{flags}\t{docs}", field.tag, field.shape)
}

/// Returns the type in table notation: a scalar, or the name of another type.
fn type_name(field: &MessageField, bindings: &BTreeMap<String, Binding>, pending: &mut Vec<String>) -> String {
    match field.base.as_str() {
        "meta.v1.time" => "time".to_owned(),
        "meta.v1.microtime" => "microtime".to_owned(),
        "resource.quantity" => "quantity".to_owned(),
        "intstr.intorstring" => "intstr".to_owned(),
        "runtime.rawextension" | "meta.v1.fieldsv1" => "raw".to_owned(),
        // Their JSON has another structure than their messages; the protobuf decoder converts them.
        base if base.ends_with(".extravalue") || base.ends_with(".jsonschemaprops") => "raw".to_owned(),
        base if is_message(base) => {
            pending.push(base.to_owned());
            bindings.get(base).map_or_else(|| field.written.clone(), |b| b.name.clone())
        }
        scalar => scalar.to_owned(),
    }
}

fn is_message(base: &str) -> bool {
    base.contains('.')
}

/// Converts `host_ip` to `hostIp`; only for messages that never appear in JSON under their own
/// name.
fn camel(key: &str) -> String {
    let mut out = String::new();
    let mut upper = false;
    for c in key.chars() {
        match (c, upper) {
            ('_', _) => upper = true,
            (c, true) => {
                out.extend(c.to_uppercase());
                upper = false;
            }
            (c, false) => out.push(c),
        }
    }
    out
}

/// Returns the first sentences of a description on one line, which is enough for `kubectl explain`.
fn summary(docs: &str) -> String {
    const MIN_LEN: usize = 80;
    const MAX_LEN: usize = 240;
    // The sources escape text that rustdoc would interpret as links.
    let docs = docs.replace('\\', "").split_whitespace().collect::<Vec<_>>().join(" ");
    let mut end = 0;
    for (at, _) in docs.match_indices(". ") {
        if at + 1 > MAX_LEN {
            break;
        }
        end = at + 1;
        if end >= MIN_LEN {
            break;
        }
    }
    if docs.len() <= MAX_LEN && end < MIN_LEN {
        return docs;
    }
    if end > 0 {
        return docs[..end].to_owned();
    }
    match docs.char_indices().take(MAX_LEN).filter(|(_, c)| *c == ' ').last() {
        Some((at, _)) => format!("{} ...", &docs[..at]),
        None => docs,
    }
}

#[cfg(test)]
mod tests {
    use super::{camel, summary};

    #[test]
    fn a_summary_ends_at_a_sentence() {
        assert_eq!(summary("Short."), "Short.");
        let long = format!("One.  Two {}. Three {}.", "x".repeat(90), "y".repeat(200));
        assert_eq!(summary(&long), format!("One. Two {}.", "x".repeat(90)));
    }

    #[test]
    fn a_summary_without_sentences_ends_at_a_word() {
        let text = summary(&"word ".repeat(100));
        assert!(text.ends_with("word ...") && text.len() < 250, "{text}");
    }

    #[test]
    fn snake_case_becomes_camel_case() {
        assert_eq!(camel("volume_source"), "volumeSource");
    }
}

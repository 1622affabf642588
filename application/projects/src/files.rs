//! Manifests: the documents in files, directories and standard input, in order.

mod other_tools;

use crate::errors::{Error, Result, WithContext as _};
use crate::host::Host;
use crate::ports::FileKind;
pub(crate) use other_tools::refuse_project_file;
use serde_json::Value;
use std::path::{Path, PathBuf};
use steersman_compose::Purpose;
pub use steersman_compose::decode_text;
use steersman_kubernetes::DoubledKey;
use steersman_kubernetes::k4s::kind_of;

/// The extensions of the manifests in a directory.
pub const ENDINGS: &[&str] = &["yaml", "yml", "json"];

/// A document and its source.
#[derive(Debug, Clone, PartialEq)]
pub struct Document {
    /// Source, such as `shop.yaml, document 2`.
    pub origin: String,
    pub object: Value,
}

impl Document {
    /// Returns the file that a manifest was read from.
    pub(crate) fn file(&self) -> &Path {
        let end = [", document ", ", item "].iter().filter_map(|part| self.origin.find(part)).min();
        Path::new(&self.origin[..end.unwrap_or(self.origin.len())])
    }
}

/// Returns the `apiVersion` and `kind` of the object that a document describes.
pub fn object_kind(object: &Value) -> (&str, &str) {
    let text = |field: &str| object[field].as_str().unwrap_or_default();
    kind_of(object).map_or_else(|| (text("apiVersion"), text("kind")), |kind| kind.object_kind())
}

/// Returns whether a document is a CustomResourceDefinition.
pub fn is_definition(document: &Document) -> bool {
    object_kind(&document.object) == ("apiextensions.k8s.io/v1", "CustomResourceDefinition")
}

/// Reads the documents of all sources. A directory contributes its `.yaml`, `.yml` and `.json`
/// files in order of name, including subdirectories when `recursive` is set. `-` is standard input.
///
/// # Errors
/// When a source cannot be read, a document is malformed (with line and column), or a document is
/// not an object.
pub fn read(host: &Host, sources: &[PathBuf], recursive: bool) -> Result<Vec<Document>> {
    let mut documents = Vec::new();
    for (origin, text) in texts(host, sources, recursive, ENDINGS)? {
        documents.extend(parse(host, &origin, &text, Purpose::Development)?);
    }
    if documents.is_empty() {
        return Err(no_objects(sources));
    }
    Ok(documents)
}

pub fn no_objects(sources: &[PathBuf]) -> Error {
    let names: Vec<String> = sources.iter().map(|source| source.display().to_string()).collect();
    Error::Invalid(format!("no objects in {}", names.join(", ")))
}

/// Returns whether a file has Kubernetes objects.
pub(crate) fn is_manifest(content: &[u8]) -> bool {
    let text = decode_text(content).unwrap_or_default();
    let documents = steersman_kubernetes::yaml_documents(&text).unwrap_or_default();
    documents.iter().map(object_kind).any(|(api_version, kind)| !api_version.is_empty() && !kind.is_empty())
}

/// Returns the name and the text of each file. In directories, only those with one of some extensions or names count.
pub fn texts(host: &Host, sources: &[PathBuf], recursive: bool, endings: &[&str]) -> Result<Vec<(String, String)>> {
    let mut texts = Vec::new();
    for source in sources {
        if source == Path::new("-") {
            let text = read_text(host.workspace.read_stdin()).with_context(|| "cannot read standard input")?;
            texts.push(("standard input".to_owned(), text));
            continue;
        }
        other_tools::refuse_url(host, source)?;
        for path in expand(host, source, recursive, endings)? {
            let text = read_file(host, &path)?;
            // Before any file is parsed: patches and templates beside this one have errors that would mislead.
            refuse_project_file(&path, &text)?;
            texts.push((path.display().to_string(), text));
        }
    }
    Ok(texts)
}

pub fn read_file(host: &Host, path: &Path) -> Result<String> {
    read_text(host.workspace.read(path)).with_context(|| format!("cannot read {}", path.display()))
}

fn read_text(content: std::io::Result<Vec<u8>>) -> Result<String> {
    Ok(decode_text(&content?)?)
}

pub fn expand(host: &Host, source: &Path, recursive: bool, endings: &[&str]) -> Result<Vec<PathBuf>> {
    let kind = host.workspace.file_kind(source).with_context(|| format!("cannot read {}", source.display()))?;
    if kind != FileKind::Directory {
        return Ok(vec![source.to_path_buf()]);
    }
    let mut paths = host.workspace.read_dir(source).with_context(|| format!("cannot read {}", source.display()))?;
    paths.sort_unstable();
    let mut files = Vec::new();
    for path in paths {
        // Links to directories are not followed, since they could form a cycle.
        let is_link = host.workspace.is_symlink(&path).with_context(|| format!("cannot read {}", path.display()))?;
        if !is_link && host.is_dir(&path) {
            if recursive {
                files.extend(expand(host, &path, true, endings)?);
            }
        } else if endings.iter().any(|known| path.extension().is_some_and(|end| end == *known) || path.ends_with(known))
        {
            files.push(path);
        }
    }
    Ok(files)
}

/// Parses the objects in a YAML or JSON file.
pub fn parse(host: &Host, origin: &str, text: &str, purpose: Purpose) -> Result<Vec<Document>> {
    documents(origin, values(host, origin, text, purpose)?)
}

/// Parses YAML or JSON. As in kubectl, the last value of a duplicate key wins, but not in a release, and not if that
/// would hide a whole object.
pub fn values(host: &Host, origin: &str, text: &str, purpose: Purpose) -> Result<Vec<Value>> {
    let (values, duplicates) = steersman_kubernetes::yaml_documents_and_doubled_keys(text).map_err(|error| {
        let hint = detect_pasted_characters(text, error.line).map(|hint| format!(" ({hint})")).unwrap_or_default();
        Error::Yaml(error).context(format!("{origin} is malformed{hint}"))
    })?;
    let starts_object = |duplicate: &&DoubledKey| ["apiVersion", "kind"].contains(&duplicate.key.as_str());
    if let Some(DoubledKey { key, first, again }) = duplicates.iter().find(starts_object) {
        return Err(Error::Invalid(format!(
            "{origin}: {key} appears on lines {first} and {again}, so an object would be lost: separate objects with \
             `---`"
        )));
    }
    if let (Some(DoubledKey { key, first, again }), false) = (duplicates.first(), purpose == Purpose::Development) {
        return Err(Error::Invalid(format!(
            "{origin}: {key} appears on lines {first} and {again}, so its first value would be lost: keep only one"
        )));
    }
    duplicates.iter().for_each(|key| host.note(format!("Warning: {origin}: {key}")));
    Ok(values)
}

/// Returns the objects in the values of a file.
pub fn documents(origin: &str, values: impl IntoIterator<Item = Value>) -> Result<Vec<Document>> {
    let mut documents = Vec::new();
    for (number, value) in values.into_iter().enumerate() {
        let origin = if number == 0 { origin.to_owned() } else { format!("{origin}, document {}", number + 1) };
        flatten(origin, value, &mut documents)?;
    }
    Ok(documents)
}

/// Detects characters that were copied from a web page and break a line.
fn detect_pasted_characters(text: &str, line: u64) -> Option<&'static str> {
    let line = text.lines().nth(usize::try_from(line).ok()?.checked_sub(1)?)?;
    if line.trim_start().starts_with("```") {
        return Some("remove the ``` that was copied from a web page");
    }
    let is_odd = |c: char| c.is_whitespace() && !c.is_ascii();
    line.contains(is_odd).then_some(
        "the line has a non-breaking space, copied from a web page: replace it with a \
        normal one",
    )
}

/// Adds an object, or each object of a list; skips empty documents.
pub fn flatten(origin: String, value: Value, into: &mut Vec<Document>) -> Result<()> {
    match &value {
        Value::Null => return Ok(()),
        Value::Object(fields) if fields.is_empty() => return Ok(()),
        Value::Object(_) => {}
        _ => return Err(Error::Invalid(format!("{origin} is not an object: it needs apiVersion, kind and metadata"))),
    }
    let text = |field: &str| value[field].as_str().filter(|text| !text.is_empty());
    if text("kind").is_none() && value["services"].is_object() {
        return Err(Error::Invalid(format!(
            "{origin} is a Compose file: run it with `steer apply -f FILE`, or print its manifests with `steer convert`"
        )));
    }
    let Some(kind) = text("kind") else { return Err(Error::Invalid(format!("{origin} has no kind"))) };
    if text("apiVersion").is_none() && kind_of(&value).is_none() {
        return Err(Error::Invalid(format!("{origin} ({kind}) has no apiVersion")));
    }
    if kind.ends_with("List") && value["items"].is_array() {
        for (at, item) in crate::lists::items(&value).into_iter().enumerate() {
            flatten(format!("{origin}, item {}", at + 1), item, into)?;
        }
        return Ok(());
    }
    let name = &value["metadata"]["name"];
    if !name.is_null() && !name.is_string() {
        let found = if name.is_number() { format!("the number {name}") } else { name.to_string() };
        return Err(Error::Invalid(format!(
            "{origin} ({kind}): metadata.name: expected a string, found {found}: put it in quotes"
        )));
    }
    into.push(Document { origin, object: value });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{host, host_with};

    fn kinds(text: &str) -> Result<Vec<String>> {
        let kind =
            |document: &Document| format!("{}: {}", document.origin, document.object["kind"].as_str().unwrap_or(""));
        Ok(parse(&host(), "f", text, Purpose::Development)?.iter().map(kind).collect())
    }

    #[test]
    fn documents_and_lists_are_read_in_order() {
        let text = "---\napiVersion: v1\nkind: A\n---\n# nothing\n---\napiVersion: v1\nkind: List\nitems:\n\
                    - {apiVersion: v1, kind: B}\n- {apiVersion: v1, kind: C}\n";
        let read = kinds(text).expect("good");
        let read: Vec<_> = read.iter().map(|line| line.rsplit(' ').next().expect("a kind")).collect();
        assert_eq!(read, ["A", "B", "C"]);
        assert_eq!(kinds(r#"{"apiVersion": "v1", "kind": "J"}"#).expect("JSON is YAML"), ["f: J"]);
    }

    #[test]
    fn invalid_documents_are_reported_with_their_location() {
        let failed = |text: &str| format!("{:#}", kinds(text).expect_err("bad"));
        assert!(failed("kind: A\nspec: [1").contains("line 2"), "{}", failed("kind: A\nspec: [1"));
        assert!(failed("- 1").contains("f is not an object"));
        assert!(failed("kind: A").contains("f (A) has no apiVersion"));
        assert!(failed("kind: Service\nspec: {selector: {app: a}}").contains("f (Service) has no apiVersion"));
        assert!(failed("apiVersion: v1").contains("f has no kind"));
        assert!(failed("services: {db: {image: postgres}}").contains("f is a Compose file"));
        assert!(failed("```yaml\nkind: A\n```\n").contains("remove the ```"));
        assert!(failed("kind: A\nmetadata:\u{a0}\n  name: a\n").contains("non-breaking space"));
        assert!(failed("kind: A\nspec:\n  replicas: {{ .Values.n }}\n").contains("looks like a Helm template"));
        assert!(failed("kind: A\ndata: {null: x}\n").contains("null is not a valid key"));
        let number = failed("apiVersion: v1\nkind: A\nmetadata: {name: 123}\n");
        assert!(number.contains("f (A): metadata.name: expected a string, found the number 123"), "{number}");
    }

    #[test]
    fn the_last_of_equal_keys_counts_except_in_a_release_or_between_objects() {
        let repeated = "apiVersion: v1\nkind: A\nmetadata:\n  name: a\n  name: b\n";
        let read = parse(&host(), "f", repeated, Purpose::Development).expect("read");
        assert_eq!(read[0].object["metadata"]["name"], "b");
        let refused = parse(&host(), "f", repeated, Purpose::Release).expect_err("a release").to_string();
        assert!(refused.starts_with("f: name appears on lines 4 and 5"), "{refused}");
        let merged = kinds(&"apiVersion: v1\nkind: A\nmetadata: {name: a}\n".repeat(2)).expect_err("two objects");
        assert!(merged.to_string().ends_with("separate objects with `---`"), "{merged}");
        let text = "a: 1\nb:\n  a: 2\n  \"c\": 3\n  \"c\": {a: 4, a: 5}\na: 6\na: 7\n";
        let (documents, duplicates) = steersman_kubernetes::yaml_documents_and_doubled_keys(text).expect("reads");
        assert_eq!(documents[0]["a"], 7);
        let warnings: Vec<String> = duplicates.iter().map(ToString::to_string).collect();
        assert!(warnings.iter().any(|warnings| warnings.contains("on lines 1 and 6")), "{warnings:?}");
    }

    #[test]
    fn a_manifest_with_a_byte_order_mark_is_read() {
        let host = host_with(&[("a.yaml", "\u{feff}apiVersion: v1\nkind: Ä\n")]);
        let documents = read(&host, &["a.yaml".into()], false).expect("readable");
        assert_eq!(object_kind(&documents[0].object), ("v1", "Ä"));
    }

    #[test]
    fn directories_are_read_in_name_order() {
        let object = |kind: &str| format!("{{\"apiVersion\": \"v1\", \"kind\": \"{kind}\"}}");
        let host = host_with(&[
            ("b.yaml", &object("B")),
            ("a.yml", &object("A")),
            ("c.txt", &object("C")),
            ("sub/d.json", &object("D")),
        ]);
        let kinds = |recursive: bool| {
            let documents = read(&host, &[".".into()], recursive).expect("readable");
            documents.iter().map(|d| d.object["kind"].as_str().expect("a kind").to_owned()).collect::<String>()
        };
        assert_eq!((kinds(false).as_str(), kinds(true).as_str()), ("AB", "ABD"));
        assert!(read(&host, &["none".into()], false).is_err());
    }
}

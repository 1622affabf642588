//! Reads Kubernetes' Go structs for what the protobuf files lack: JSON names, and which fields are optional.

use std::collections::BTreeMap;

/// A field of a Go struct.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StructField {
    /// Empty if the fields of its type are inlined in JSON.
    pub(super) json: String,
    pub(super) omits_empty: bool,
    pub(super) is_pointer: bool,
}

/// Returns the fields in a Go file, by the name of their struct and their protobuf number.
pub(super) fn parse(text: &str) -> BTreeMap<(String, u32), StructField> {
    let mut all = BTreeMap::new();
    let mut owner = "";
    for line in text.lines() {
        if let Some(name) = line.strip_prefix("type ") {
            owner = name.split(' ').next().unwrap_or_default();
        } else if let Some((number, field)) = parse_field(line.trim()) {
            all.insert((owner.to_owned(), number), field);
        }
    }
    all
}

fn parse_field(line: &str) -> Option<(u32, StructField)> {
    if line.starts_with("//") {
        return None;
    }
    let (declaration, tags) = line.split_once('`')?;
    let number = tag(tags, "protobuf")?.split(',').nth(1)?.parse().ok()?;
    let json: Vec<&str> = tag(tags, "json")?.split(',').collect();
    let is_pointer = declaration.split_whitespace().last()?.starts_with('*');
    Some((number, StructField { json: json[0].to_owned(), omits_empty: json.contains(&"omitempty"), is_pointer }))
}

/// Returns the value of a struct tag.
fn tag<'a>(tags: &'a str, name: &str) -> Option<&'a str> {
    tags.split_once(&format!("{name}:\""))?.1.split('"').next()
}

#[cfg(test)]
mod tests {
    use super::{StructField, parse};

    #[test]
    fn fields_are_found_by_their_numbers() {
        let text = "type Thing struct {\n\
                    \tPart `json:\",inline\" protobuf:\"bytes,1,opt,name=part\"`\n\
                    \t// Gone bool `json:\"gone\" protobuf:\"varint,2,opt,name=gone\"`\n\
                    \tSize *int32 `json:\"size,omitempty\" protobuf:\"varint,3,opt,name=size\"`\n}\n";
        let fields: Vec<_> = parse(text).into_iter().collect();
        let part = StructField { json: String::new(), omits_empty: false, is_pointer: false };
        let size = StructField { json: "size".into(), omits_empty: true, is_pointer: true };
        assert_eq!(fields, [(("Thing".to_owned(), 1), part), (("Thing".to_owned(), 3), size)]);
    }
}

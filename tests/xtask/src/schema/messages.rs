//! Reads Kubernetes' protobuf files: field numbers, types, descriptions and markers.

/// A protobuf message.
pub(super) struct Message {
    /// Name without the package, such as `VolumeSource`.
    pub(super) name: String,
    pub(super) comment: Comment,
    pub(super) fields: Vec<MessageField>,
}

/// A field of a [`Message`].
pub(super) struct MessageField {
    pub(super) number: u32,
    /// `[` for a list, `{` for a map with string keys, else empty.
    pub(super) shape: &'static str,
    /// A scalar type, or a message with its package, such as `core.v1.Volume`.
    pub(super) base: String,
    pub(super) comment: Comment,
}

/// The comment above a message or a field.
#[derive(Default)]
pub(super) struct Comment {
    pub(super) text: String,
    /// The lines `+name=value`.
    markers: Vec<(String, String)>,
    /// True after the line `---`, below which Kubernetes keeps notes that it does not publish.
    has_ended: bool,
}

impl Comment {
    fn push(&mut self, line: &str) {
        self.has_ended |= line.starts_with("---");
        if let Some(marker) = line.strip_prefix('+') {
            let (name, value) = marker.split_once('=').unwrap_or((marker, ""));
            self.markers.push((name.trim().to_owned(), value.trim().to_owned()));
        } else if !self.has_ended && !line.starts_with("TODO") {
            self.text.push_str(line);
            self.text.push(' ');
        }
    }

    /// Returns the values of the markers with a name.
    pub(super) fn marker(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.markers.iter().filter(move |(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    pub(super) fn has_marker(&self, name: &'static str) -> bool {
        self.marker(name).next().is_some()
    }
}

impl MessageField {
    /// Returns the merge behaviour of lists and maps: `set`, `map`, `keys=..`, `merge=..`,
    /// `retain`, `atomicmap`.
    pub(super) fn flags(&self) -> Vec<String> {
        let marker = |name: &'static str| self.comment.marker(name);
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
}

/// Parses the `generated.proto` of a package, such as `core.v1`.
pub(super) fn parse(text: &str, package: &str) -> Vec<Message> {
    let mut all: Vec<Message> = Vec::new();
    let mut pending = Comment::default();
    for line in text.lines().map(str::trim) {
        if let Some(text) = line.strip_prefix("//") {
            pending.push(text.trim());
            continue;
        }
        let comment = std::mem::take(&mut pending);
        if let Some(name) = line.strip_prefix("message ") {
            all.push(Message { name: name.trim_end_matches([' ', '{']).to_owned(), comment, fields: Vec::new() });
        } else if let Some(message) = all.last_mut() {
            message.fields.extend(parse_field(line, package, comment));
        }
    }
    all
}

/// Parses a line such as `repeated Volume volumes = 1;`.
fn parse_field(line: &str, package: &str, comment: Comment) -> Option<MessageField> {
    let (declaration, number) = line.strip_suffix(';')?.split_once(" = ")?;
    let (shape, base) = match declaration.split(' ').collect::<Vec<_>>()[..] {
        ["optional", base, _] => ("", base),
        ["repeated", base, _] => ("[", base),
        ["map<string,", base, _] => ("{", base.trim_end_matches('>')),
        _ => return None,
    };
    let base = match base.rsplit('.').collect::<Vec<_>>()[..] {
        [name, version, group, ..] => format!("{group}.{version}.{name}"),
        _ if base.starts_with(char::is_uppercase) => format!("{package}.{base}"),
        _ => base.to_owned(),
    };
    Some(MessageField { number: number.parse().ok()?, shape, base, comment })
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_message_is_read() {
        let text = "// A thing.\n// ---\n// A note.\nmessage Thing {\n// Parts.\n// +listType=map\n// +listMapKey=ip\n\
                    // +patchStrategy=merge\n// +patchMergeKey=ip\nrepeated Part parts = 3;\n\n\
                    map<string, .k8s.io.apimachinery.pkg.api.resource.Quantity> limits = 12;\n}\n";
        let all = parse(text, "core.v1");
        assert_eq!((all.len(), all[0].name.as_str(), all[0].comment.text.trim()), (1, "Thing", "A thing."));
        let parts = &all[0].fields[0];
        assert_eq!((parts.number, parts.shape, parts.base.as_str()), (3, "[", "core.v1.Part"));
        assert_eq!(parts.flags(), ["map", "keys=ip", "merge=ip"]);
        let limits = &all[0].fields[1];
        assert_eq!((limits.number, limits.shape, limits.base.as_str()), (12, "{", "api.resource.Quantity"));
    }
}

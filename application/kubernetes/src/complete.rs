//! Fields that are on the wire even if they are empty: required ones, without which strict clients
//! reject an object, and objects such as `status: {}`, to which JSON patches add. They are not
//! stored. [`complete`] adds them to responses, and [`trim`] removes them from requests, so that
//! writing back an object changes nothing.

use crate::check::strip_line_breaks;
use crate::schema::{Base, Field, Gvk, Shape, TypeId, schema};
use serde_json::Value;
use std::borrow::Cow;
use std::sync::LazyLock;

/// Fields to add to the objects of a type.
struct Additions {
    /// Index of each field in its type, with its text: `"status":{}`.
    fields: Vec<(usize, String)>,
    /// True if objects of the type, or objects inside them, can lack such fields.
    needs_scan: bool,
}

/// Indexed by type.
static ADDITIONS: LazyLock<Vec<Additions>> = LazyLock::new(|| {
    let types = &schema().types;
    let added = |fields: &[Field]| -> Vec<(usize, String)> {
        let always = fields.iter().enumerate().filter(|(_, field)| field.always);
        always.map(|(at, field)| (at, format!("\"{}\":{}", field.name, empty(field)))).collect()
    };
    let mut all: Vec<Additions> = types
        .iter()
        .map(|ty| added(&ty.fields))
        .map(|fields| Additions { needs_scan: !fields.is_empty(), fields })
        .collect();
    // Repeated until nothing changes, since types refer to each other in any order.
    loop {
        let nested_needs_scan = |at: usize| {
            let mut inner = types[at].fields.iter().filter_map(|field| match field.base {
                Base::Object(id) => Some(usize::from(id.0)),
                _ => None,
            });
            inner.any(|id| all[id].needs_scan)
        };
        let found: Vec<usize> = (0..types.len()).filter(|at| !all[*at].needs_scan && nested_needs_scan(*at)).collect();
        if found.is_empty() {
            return all;
        }
        found.into_iter().for_each(|at| all[at].needs_scan = true);
    }
});

/// Returns the JSON text of an empty field.
fn empty(field: &Field) -> String {
    match (field.shape, field.base) {
        (Shape::List(_), _) => "[]".to_owned(),
        (Shape::Map, _) => "{}".to_owned(),
        (Shape::One, Base::Object(id)) => {
            let always = schema().get(id).fields.iter().filter(|field| field.always);
            let fields: Vec<String> = always.map(|field| format!("\"{}\":{}", field.name, empty(field))).collect();
            format!("{{{}}}", fields.join(","))
        }
        (Shape::One, Base::String | Base::Bytes) => "\"\"".to_owned(),
        (Shape::One, Base::Int32 | Base::Int64 | Base::IntOrString) => "0".to_owned(),
        (Shape::One, Base::Bool) => "false".to_owned(),
        (Shape::One, Base::Quantity) => "\"0\"".to_owned(),
        (Shape::One, Base::Time | Base::MicroTime | Base::Raw) => "null".to_owned(),
    }
}

/// Adds the fields that are always on the wire to the compact JSON of an object. Kinds outside the
/// table and other text stay unchanged.
#[must_use]
pub fn complete(gvk: Gvk<'_>, json: &[u8]) -> Vec<u8> {
    let Some(id) = schema().of_kind(gvk) else { return json.to_vec() };
    let mut scan = Scanner { json, pos: 0, copied: 0, out: Vec::with_capacity(json.len() + json.len() / 4 + 64) };
    match scan.object(id) {
        Some(()) if scan.pos == json.len() => {
            scan.copy();
            scan.out
        }
        _ => json.to_vec(),
    }
}

/// Scanner of compact JSON that copies long unchanged parts at once.
struct Scanner<'a> {
    json: &'a [u8],
    pos: usize,
    /// Everything before this offset has been copied.
    copied: usize,
    out: Vec<u8>,
}

impl<'a> Scanner<'a> {
    fn copy(&mut self) {
        self.out.extend_from_slice(&self.json[self.copied..self.pos]);
        self.copied = self.pos;
    }

    fn peek(&self) -> Option<u8> {
        self.json.get(self.pos).copied()
    }

    fn next(&mut self) -> Option<u8> {
        let byte = self.peek()?;
        self.pos += 1;
        Some(byte)
    }

    fn expect(&mut self, byte: u8) -> Option<()> {
        (self.next()? == byte).then_some(())
    }

    /// Returns the content of a string, with its escapes.
    fn string(&mut self) -> Option<&'a [u8]> {
        self.expect(b'"')?;
        let start = self.pos;
        loop {
            self.pos += memchr::memchr2(b'"', b'\\', self.json.get(self.pos..)?)?;
            if self.next()? == b'"' {
                return Some(&self.json[start..self.pos - 1]);
            }
            self.pos += 1;
        }
    }

    /// Skips a value.
    fn skip(&mut self) -> Option<()> {
        let mut depth = 0_usize;
        loop {
            match self.peek()? {
                b'"' => {
                    self.string()?;
                }
                b'{' | b'[' => {
                    depth += 1;
                    self.pos += 1;
                    continue;
                }
                b'}' | b']' => {
                    depth = depth.checked_sub(1)?;
                    self.pos += 1;
                }
                _ if depth > 0 => {
                    self.pos += 1;
                    continue;
                }
                _ => {
                    while !matches!(self.peek()?, b',' | b'}' | b']') {
                        self.pos += 1;
                    }
                }
            }
            if depth == 0 {
                return Some(());
            }
        }
    }

    fn object(&mut self, id: TypeId) -> Option<()> {
        let ty = schema().get(id);
        let additions = &ADDITIONS[usize::from(id.0)];
        if !additions.needs_scan || self.peek()? != b'{' {
            return self.skip();
        }
        let mut seen = 0_u128;
        self.members(|scan, name| {
            let field = std::str::from_utf8(name).ok().and_then(|name| ty.position(name));
            let Some(pos) = field else { return scan.skip() };
            seen |= 1 << pos;
            scan.value(&ty.fields[pos])
        })?;
        // Back to the closing brace.
        self.pos -= 1;
        let mut is_first = self.json[self.pos - 1] == b'{';
        for (_, text) in additions.fields.iter().filter(|(pos, _)| seen & (1 << pos) == 0) {
            self.copy();
            if !std::mem::take(&mut is_first) {
                self.out.push(b',');
            }
            self.out.extend_from_slice(text.as_bytes());
        }
        self.pos += 1;
        Some(())
    }

    /// Scans an object and calls `each` for the value of every member.
    fn members(&mut self, mut each: impl FnMut(&mut Self, &[u8]) -> Option<()>) -> Option<()> {
        self.expect(b'{')?;
        if self.peek()? == b'}' {
            return self.expect(b'}');
        }
        loop {
            let name = self.string()?;
            self.expect(b':')?;
            each(self, name)?;
            match self.next()? {
                b',' => {}
                b'}' => return Some(()),
                _ => return None,
            }
        }
    }

    fn value(&mut self, field: &Field) -> Option<()> {
        let Base::Object(id) = field.base else { return self.skip() };
        match (field.shape, self.peek()?) {
            (Shape::One, _) => self.object(id),
            (Shape::Map, b'{') => self.members(|scan, _| scan.object(id)),
            (Shape::List(_), b'[') => {
                self.pos += 1;
                if self.peek()? == b']' {
                    return self.expect(b']');
                }
                loop {
                    self.object(id)?;
                    match self.next()? {
                        b',' => {}
                        b']' => return Some(()),
                        _ => return None,
                    }
                }
            }
            _ => self.skip(),
        }
    }
}

/// Removes content without meaning, so that the stored object does not depend on whether a client
/// sends it: empty fields that are always on the wire, and line breaks in base64.
pub fn trim(gvk: Gvk<'_>, object: &mut Value) {
    if let Some(id) = schema().of_kind(gvk) {
        trim_object(id, object);
    }
}

fn trim_object(id: TypeId, value: &mut Value) {
    let Value::Object(map) = value else { return };
    let ty = schema().get(id);
    map.retain(|name, value| {
        let Some(field) = ty.field(name) else { return true };
        if field.base == Base::Bytes {
            match &mut *value {
                Value::Object(map) => map.values_mut().for_each(trim_base64),
                value => trim_base64(value),
            }
        }
        if let Base::Object(inner) = field.base {
            match (field.shape, &mut *value) {
                (Shape::One, value) => trim_object(inner, value),
                (Shape::List(_), Value::Array(list)) => list.iter_mut().for_each(|value| trim_object(inner, value)),
                (Shape::Map, Value::Object(map)) => map.values_mut().for_each(|value| trim_object(inner, value)),
                _ => {}
            }
        }
        !field.always || !is_empty(value) || field.base == Base::Raw && !value.is_null()
    });
}

fn trim_base64(value: &mut Value) {
    if let Value::String(text) = value
        && let Cow::Owned(stripped) = strip_line_breaks(text)
    {
        *text = stripped;
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) => false,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(map) => map.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::schema::KINDS;
    use serde_json::json;

    fn completed(gvk: Gvk<'_>, object: &Value) -> Value {
        serde_json::from_slice(&complete(gvk, object.to_string().as_bytes())).expect("valid JSON")
    }

    /// Finds missing required fields of an object, including its status.
    fn collect_missing(id: TypeId, value: &Value, path: &str, found: &mut Vec<String>) {
        let Value::Object(map) = value else { return };
        for field in &schema().get(id).fields {
            let path = format!("{path}.{}", field.name);
            match (map.get(field.name), field.base) {
                (None, _) if field.always => found.push(path),
                (Some(value), Base::Object(inner)) => match value {
                    Value::Array(list) => list.iter().for_each(|value| collect_missing(inner, value, &path, found)),
                    Value::Object(map) if field.shape == Shape::Map => {
                        map.values().for_each(|value| collect_missing(inner, value, &path, found));
                    }
                    value => collect_missing(inner, value, &path, found),
                },
                _ => {}
            }
        }
    }

    /// Returns an object of a type in which every list has one empty element.
    fn sparse(id: TypeId, depth: usize) -> Value {
        let mut map = serde_json::Map::new();
        for field in schema().get(id).fields.iter().filter(|_| depth > 0) {
            let Base::Object(inner) = field.base else { continue };
            let value = sparse(inner, depth - 1);
            let value = match field.shape {
                Shape::One => value,
                Shape::List(_) => json!([value]),
                Shape::Map => json!({"key": value}),
            };
            map.insert(field.name.to_owned(), value);
        }
        Value::Object(map)
    }

    #[test]
    fn every_kind_has_every_field_that_clients_require() {
        for kind in KINDS {
            let gvk = Gvk::new(kind.group, kind.version, kind.kind);
            let id = schema().of_kind(gvk).expect("a type");
            for depth in 0..6 {
                let mut found = Vec::new();
                let mut object = sparse(id, depth);
                object["apiVersion"] = json!(kind.api_version());
                object["kind"] = json!(kind.kind);
                collect_missing(id, &completed(gvk, &object), kind.kind, &mut found);
                assert_eq!(found, Vec::<String>::new(), "at a depth of {depth}");
            }
        }
    }

    #[test]
    fn writing_back_a_response_changes_nothing() {
        let gvk = Gvk::new("apps", "v1", "Deployment");
        let stored = json!({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "a \"b\\"},
            "spec": {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}},
                "spec": {"containers": [{"name": "c", "env": [{"name": "E", "value": "}{]["}]}], "volumes": [{"name": "v", "emptyDir": {}}],
                    "unheardOf": {"deep": [1, 2.5, null, []]}}}}});
        let mut wire = completed(gvk, &stored);
        assert_eq!(wire["status"], json!({}));
        assert_eq!(wire["spec"]["template"]["spec"]["containers"][0]["resources"], json!({}));
        trim(gvk, &mut wire);
        assert_eq!(wire, stored);
    }

    #[test]
    fn non_object_text_is_unchanged() {
        let pod = Gvk::new("", "v1", "Pod");
        for text in ["", "[]", "{", r#"{"spec":{"a"#, "null", r#"{ "spec": 1}"#] {
            assert_eq!(complete(pod, text.as_bytes()), text.as_bytes(), "{text}");
        }
        let free = Gvk::new("example.org", "v1", "Widget");
        assert_eq!(complete(free, b"{}"), b"{}");
    }

    #[test]
    fn field_counts_fit_the_seen_bitmask() {
        assert!(schema().types.iter().all(|ty| ty.fields.len() <= 128));
    }
}

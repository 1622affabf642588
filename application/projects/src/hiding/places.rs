//! The places of values in objects of any kind, and what their names say about them.

use serde_json::Value;
use steersman_application::hiding::is_confidential;

/// The maps whose keys a user chooses, and whose values can be whole files.
const DATA: [&str; 3] = ["data", "stringData", "binaryData"];
/// The fields that name or describe an object, also inside a map such as `credentials`.
const IDENTIFIERS: [&str; 10] =
    ["name", "secretName", "namespace", "kind", "apiVersion", "apiGroup", "type", "uid", "image", "topologyKey"];
/// The HTTP headers that carry credentials, as in the `httpHeaders` of a probe.
const HEADERS: [&str; 3] = ["authorization", "proxy-authorization", "cookie"];

/// A field, with as much of its path as tells whether its value is confidential.
#[derive(Clone, Copy, Default)]
pub struct Place<'a> {
    field: Name<'a>,
    owner: Name<'a>,
    is_in_secret: bool,
}

#[derive(Clone, Copy, Default)]
struct Name<'a> {
    text: &'a str,
    /// True for the name of a list's item, such as a container or a variable.
    is_item: bool,
}

impl<'a> Place<'a> {
    /// Returns the place of a difference, such as `spec.containers[web].env[TOKEN].value`.
    pub fn of_path(path: &'a str, is_in_secret: bool) -> Self {
        let mut place = Place { is_in_secret, ..Place::default() };
        let mut rest = path;
        while !rest.is_empty() {
            if let Some(inside) = rest.strip_prefix('[') {
                let (name, after) = inside.split_once(']').unwrap_or((inside, ""));
                // The last brackets of a path have a key, such as `app.yaml`.
                place = if after.is_empty() { place.child(name) } else { place.item(name) };
                rest = after;
            } else {
                let fields = rest.strip_prefix('.').unwrap_or(rest);
                let (name, after) = fields.split_at(fields.find(['.', '[']).unwrap_or(fields.len()));
                place = place.child(name);
                rest = after;
            }
        }
        place
    }

    fn child(self, text: &'a str) -> Self {
        Place { field: Name { text, is_item: false }, owner: self.field, ..self }
    }

    fn item(self, text: &'a str) -> Self {
        // All items of a list such as `passwords` are confidential, whatever their own names are.
        let text = if is_confidential(self.field.text) { self.field.text } else { text };
        Place { field: Name { text, is_item: true }, owner: self.field, ..self }
    }

    /// Returns whether the whole of a string or a number at this place is confidential.
    pub(super) fn is_confidential(self, value: &Value) -> bool {
        let field = self.field.text;
        let owner = self.owner.text;
        // `kubectl apply` and other tools keep copies of a Secret in its annotations.
        if self.is_in_secret && (DATA.contains(&owner) || owner == "annotations") {
            return true;
        }
        if value.as_str().is_some_and(|text| text.is_empty() || is_reference(text)) {
            return false;
        }
        match field {
            _ if DATA.contains(&owner) => is_confidential(field),
            // A quota counts `secrets`.
            _ if self.is_identifier() || matches!(owner, "hard" | "used") => false,
            "value" => is_confidential(owner) || HEADERS.iter().any(|header| owner.eq_ignore_ascii_case(header)),
            // Selectors, tolerations and references have the name of a key in this field.
            "key" => !self.owner.is_item && !owner.ends_with("Ref"),
            "path" | "audience" => false,
            _ => is_confidential(field) || (value.is_string() && !self.owner.is_item && is_confidential(owner)),
        }
    }

    /// Returns whether the value names something, so that a reader cannot do without it.
    pub(super) fn is_identifier(self) -> bool {
        IDENTIFIERS.contains(&self.field.text) && !DATA.contains(&self.owner.text)
    }

    /// Returns the name of the list item, such as a variable, whose `value` this is.
    pub(super) fn variable(self) -> Option<&'a str> {
        (self.field.text == "value" && self.owner.is_item).then_some(self.owner.text)
    }

    pub(super) fn is_termination_message(self) -> bool {
        self.owner.text == "terminated" && self.field.text == "message"
    }

    /// Returns whether the value of a setting in a text reaches to the end of its line, unlike in a script or a message.
    pub(super) fn has_settings(self, text: &str) -> bool {
        match self.field.text {
            "command" | "args" => text.starts_with("--"),
            _ if DATA.contains(&self.owner.text) => true,
            "message" => false,
            _ => text.contains('\n'),
        }
    }
}

/// Returns whether a value is only a reference to another variable, as in `$(NAME)`.
fn is_reference(text: &str) -> bool {
    text.starts_with("$(") && text.ends_with(')')
}

/// Calls back with each string and number. It enters the JSON in strings, such as the last applied manifest.
pub(super) fn visit(value: &mut Value, place: Place<'_>, on_scalar: &mut dyn FnMut(&mut Value, Place<'_>)) {
    if let Some(original) = embedded_object(value)
        && !place.is_confidential(value)
        && !place.is_termination_message()
    {
        let mut visited = original.clone();
        visit(&mut visited, Place::default(), on_scalar);
        if visited != original {
            *value = visited.to_string().into();
        }
        return;
    }
    match value {
        Value::Object(fields) => {
            let is_in_secret = place.is_in_secret || fields.get("kind").is_some_and(|kind| kind == "Secret");
            for (name, value) in fields.iter_mut() {
                visit(value, Place { is_in_secret, ..place }.child(name), on_scalar);
            }
        }
        Value::Array(items) => visit_items(items, place, on_scalar),
        Value::String(_) | Value::Number(_) => on_scalar(value, place),
        Value::Null | Value::Bool(_) => {}
    }
}

fn embedded_object(value: &Value) -> Option<Value> {
    let text = value.as_str()?.trim_end();
    // JSON of several lines is treated as a file of settings, which keeps its layout.
    if text.starts_with('{') && !text.contains('\n') { serde_json::from_str(text).ok() } else { None }
}

fn visit_items(items: &mut [Value], list: Place<'_>, on_scalar: &mut dyn FnMut(&mut Value, Place<'_>)) {
    let mut flag: Option<String> = None;
    for item in items {
        let name = item["name"].as_str().or(item["key"].as_str()).map(str::to_owned);
        let word = item.as_str().unwrap_or_default();
        let previous_flag = flag.take();
        if word.starts_with('-') && !word.contains(['=', ' ']) && is_confidential(word) {
            flag = Some(word.to_owned());
        }
        let place = match (&name, &previous_flag) {
            (Some(name), _) => list.item(name),
            (None, Some(flag)) if !word.starts_with("--") => list.child(flag),
            (None, _) => list,
        };
        visit(item, place, on_scalar);
    }
}

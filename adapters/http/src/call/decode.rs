//! Decodes request bodies to objects: JSON, YAML and protobuf, field validation, defaults, and
//! warnings about fields that have no effect here.

use crate::call::Call;
use crate::wire::body::Body;
use bytes::Bytes;
use http::{HeaderMap, Method, header};
use serde_json::{Value, json};
use std::sync::Arc;
use steersman_apiserver::address::Address;
use steersman_apiserver::resource::is_builtin;
use steersman_apiserver::status::Failure;
use steersman_apiserver::versions::NO_PHASE;
use steersman_apiserver::write::decode::{decode_object, ensure_type_meta};
use steersman_application::client::{ApiError, Client as _};
use steersman_domain::dynamic::builtin::API_SERVICE;
use steersman_domain::{Kind, Object, PodPhase, Stored};
use steersman_kubernetes::check::{ProblemKind, unite_problems};
use steersman_kubernetes::{
    DoubledKey, FieldProblem, Gvk, carried_fields, check_fields, duplicate_fields, empty_field_errors, protobuf,
    yaml_documents_and_doubled_keys,
};

/// Maximum warnings in a response, since the size of headers is limited.
pub(crate) const MAX_WARNINGS: usize = 20;

/// Handling of unknown and duplicate fields (`fieldValidation`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Validation {
    Strict,
    Warn,
    Ignore,
}

/// Returns the media type of a body without parameters. The default is JSON.
pub(crate) fn media_type(headers: &HeaderMap) -> &str {
    let value = headers.get(header::CONTENT_TYPE).and_then(|v| v.to_str().ok()).unwrap_or_default();
    match value.split(';').next().unwrap_or_default().trim() {
        "" => "application/json",
        other => other,
    }
}

fn count_keys(value: &Value) -> usize {
    match value {
        Value::Object(fields) => fields.len() + fields.values().map(count_keys).sum::<usize>(),
        Value::Array(items) => items.iter().map(count_keys).sum(),
        _ => 0,
    }
}

/// Returns the number of keys in valid JSON, which is that of its colons outside of strings.
fn count_written_keys(json: &[u8]) -> usize {
    let mut is_in_string = false;
    let mut escaped = None;
    let mut count = 0;
    for at in memchr::memchr3_iter(b'"', b'\\', b':', json) {
        match json[at] {
            _ if escaped == Some(at) => {}
            b'"' => is_in_string = !is_in_string,
            b'\\' => escaped = Some(at + 1),
            _ => count += usize::from(!is_in_string),
        }
    }
    count
}

/// Parses a body to JSON and returns the paths of duplicate keys.
pub(crate) fn parse(media_type: &str, bytes: &Bytes) -> Result<(Value, Vec<String>), Failure> {
    match media_type {
        _ if protobuf::is_protobuf(bytes) => {
            protobuf::decode(bytes).map(|v| (v, Vec::new())).map_err(|e| Failure::bad_request(e.to_string()))
        }
        "application/json" => {
            let value = serde_json::from_slice(bytes)
                .map_err(|e| Failure::bad_request(format!("the request body is not valid JSON: {e}")))?;
            let has_all_keys = count_keys(&value) == count_written_keys(bytes);
            Ok((value, if has_all_keys { Vec::new() } else { duplicate_fields(bytes).unwrap_or_default() }))
        }
        "application/yaml" | "application/x-yaml" | "text/yaml" => {
            let (value, duplicates) = parse_yaml(bytes)?;
            Ok((value, duplicates.into_iter().map(|duplicate| duplicate.key).collect()))
        }
        protobuf::MEDIA_TYPE => Err(Failure::bad_request("the request body is not Kubernetes protobuf")),
        other => Err(Failure::unsupported_media_type(format!(
            "the body of the request was in an unknown format - accepted media types include: application/json, \
             application/yaml, {}; got {other}",
            protobuf::MEDIA_TYPE
        ))),
    }
}

/// Parses a body with one YAML document, and returns its duplicate keys.
pub(crate) fn parse_yaml(bytes: &Bytes) -> Result<(Value, Vec<DoubledKey>), Failure> {
    let text =
        std::str::from_utf8(bytes).map_err(|e| Failure::bad_request(format!("the request body is not UTF-8: {e}")))?;
    let (mut documents, duplicates) = yaml_documents_and_doubled_keys(text)
        .map_err(|e| Failure::bad_request(format!("the request body is not valid YAML: {e}")))?;
    match (documents.pop(), documents.is_empty()) {
        (Some(value), true) => Ok((value, duplicates)),
        (None, _) => Err(Failure::bad_request("the request body is empty")),
        (Some(_), false) => {
            Err(Failure::bad_request("the request body holds several YAML documents: send one object per request"))
        }
    }
}

impl Call<'_> {
    fn validation(&self) -> Result<Validation, Failure> {
        match self.query.get("fieldValidation") {
            "Strict" => Ok(Validation::Strict),
            "" | "Warn" => Ok(Validation::Warn),
            "Ignore" => Ok(Validation::Ignore),
            other => {
                let message =
                    format!("Unsupported value: {other:?}: supported values: \"Ignore\", \"Strict\", \"Warn\"");
                Err(Failure::invalid_parameter("fieldValidation", message))
            }
        }
    }

    /// Returns the object in a request body, which must have a built-in kind.
    pub(crate) async fn body_value(&mut self, gvk: Gvk<'_>, body: Body) -> Result<Value, Failure> {
        self.checked_body(gvk, body, &|value| check_fields(gvk, value)).await
    }

    /// Returns the object in a request body, which must have the kind of the path.
    pub(crate) async fn object_body(&mut self, address: &Address, body: Body) -> Result<Value, Failure> {
        self.checked_body(address.gvk(), body, &|value| address.wire.check_fields(value)).await
    }

    async fn checked_body(
        &mut self,
        gvk: Gvk<'_>,
        body: Body,
        check: &(dyn Fn(&Value) -> Vec<FieldProblem> + Sync),
    ) -> Result<Value, Failure> {
        let bytes = body.read().await?;
        if bytes.is_empty() {
            return Err(Failure::bad_request("the request has no body: send the object"));
        }
        let (mut value, duplicates) = parse(media_type(self.headers), &bytes)?;
        ensure_type_meta(&mut value, gvk)?;
        let mut problems = self.server().remove_absent_fields(gvk, &mut value);
        if protobuf::is_protobuf(&bytes) {
            // Kubernetes skips unknown field numbers without a warning.
            problems.clear();
        }
        problems.extend(check(&value));
        let problems = unite_problems(&bytes, problems, duplicates);
        self.enforce_field_validation(gvk, problems, Vec::new())?;
        Ok(value)
    }

    /// Warns about fields without effect that the client adds. Fields that are already stored cause
    /// no warning, since the server may have set them. `stored` is read only if there is something
    /// to warn about.
    pub(crate) async fn warn_of_carried(&mut self, address: &Address, sent: &Value) {
        let carried = carried_fields(address.gvk(), sent);
        if carried.is_empty() {
            return;
        }
        let existing = match address.key() {
            // The write itself reports a missing object.
            Some(key) => match self.api().get(&key).await {
                Ok(stored) => carried_fields(address.gvk(), &self.renderer(address).value(&stored)),
                Err(_) => Vec::new(),
            },
            None => Vec::new(),
        };
        self.warn_no_effect(carried.into_iter().filter(|path| !existing.contains(path)));
    }

    /// Returns the object of an address from this server's state. The write itself checks whether
    /// it exists.
    pub(crate) async fn get_cached(&self, address: &Address) -> Option<Arc<Stored>> {
        self.api().get_local(&address.key()?).await.ok()
    }

    /// Warns about probable mistakes in a write that replaces `old`.
    pub(crate) fn warn_of_mistakes(&mut self, address: &Address, new: &Object, old: Option<&Stored>) {
        if matches!(address.subresource.as_str(), "" | "ephemeralcontainers") {
            let found = self.api().warnings(new, old.map(|old| &old.object));
            self.warnings.extend(found.into_iter().take(MAX_WARNINGS));
        }
        let (version, group) = new.meta().name.split_once('.').unwrap_or_default();
        if old.is_none() && address.wire.is(&API_SERVICE) && is_builtin(group, version) {
            self.warnings
                .push(format!("Steersman serves {group}/{version} itself, so this APIService gets no requests"));
        }
    }

    /// Adds warnings about fields without effect.
    pub(crate) fn warn_no_effect(&mut self, paths: impl Iterator<Item = String>) {
        let messages = paths.take(MAX_WARNINGS).map(|path| format!("{path} is stored but has no effect in Steersman"));
        self.warnings.extend(messages);
    }

    /// Rejects the request or adds warnings for problems, as `fieldValidation` requires.
    pub(crate) fn enforce_field_validation(
        &mut self,
        gvk: Gvk<'_>,
        problems: Vec<FieldProblem>,
        duplicates: Vec<String>,
    ) -> Result<(), Failure> {
        let mut messages: Vec<String> =
            duplicates.into_iter().map(|path| format!("duplicate field \"{path}\"")).collect();
        for problem in problems {
            match problem.kind {
                ProblemKind::WrongType => {
                    return Err(Failure::bad_request(format!(
                        "{} in version \"{}\" cannot be handled as a {}: {}",
                        gvk.kind, gvk.version, gvk.kind, problem.message
                    )));
                }
                ProblemKind::Unknown => messages.push(problem.message),
            }
        }
        self.report_fields(gvk, messages)
    }

    /// Rejects the request or adds warnings for unknown and duplicate fields.
    pub(crate) fn report_fields(&mut self, gvk: Gvk<'_>, messages: Vec<String>) -> Result<(), Failure> {
        match self.validation()? {
            _ if messages.is_empty() => Ok(()),
            Validation::Strict => {
                let mut failure = Failure::bad_request(format!(
                    "{} in version \"{}\" cannot be handled as a {}: strict decoding error: {}",
                    gvk.kind,
                    gvk.version,
                    gvk.kind,
                    messages.join(", ")
                ));
                let cause = |message: &String| json!({"reason": "FieldValueInvalid", "message": message});
                failure.details = json!({"causes": messages.iter().map(cause).collect::<Vec<_>>()});
                Err(failure)
            }
            Validation::Warn => {
                self.warnings.extend(messages.into_iter().take(MAX_WARNINGS));
                Ok(())
            }
            Validation::Ignore => Ok(()),
        }
    }

    /// Returns the object of a request; see [`decode_object`].
    pub(crate) fn decode_object(
        &self,
        address: &Address,
        mut value: Value,
        stored: Option<&Stored>,
    ) -> Result<Object, Failure> {
        let is_strict = self.api().is_strict();
        let mut errors = if is_strict { empty_field_errors(address.gvk(), &value) } else { Vec::new() };
        // An agent must be able to report, and repeats what gets lost.
        if self.user.node().is_none() {
            let current = || stored.map(|stored| self.renderer(address).value(stored)).unwrap_or_default();
            errors.extend(self.service.common_version().check(address.gvk(), &value, current));
        }
        let lacks_phase = is_strict
            && (address.kind, address.subresource.as_str()) == (Kind::Pod, "status")
            && value["status"]["phase"].as_str().is_none_or(str::is_empty);
        if let Some(Value::Object(status)) = value.get_mut("status").filter(|_| lacks_phase) {
            status.remove("phase");
        }
        let mut object = decode_object(address, value, stored, *self.method == Method::PUT)?;
        if let (true, Object::Pod(pod)) = (lacks_phase, &mut object) {
            let status = &mut Arc::make_mut(pod).status;
            status.phase = PodPhase::Unknown;
            status.extra.insert(NO_PHASE, serde_json::value::to_raw_value(&true).expect("valid JSON"));
        }
        if errors.is_empty() { Ok(object) } else { Err(ApiError::Invalid { key: object.key(), errors }.into()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colons_and_quotes_in_strings_hide_no_duplicate() {
        let duplicates = |json: &'static str| parse("application/json", &json.into()).ok().map(|(_, paths)| paths);
        assert_eq!(duplicates(r#"{"a:": "\":", "b": [{"c": "\\"}, {"c": ":"}]}"#), Some(Vec::new()));
        assert_eq!(duplicates(r#"{"a": "\"", "b": [{"c": "\\", "c": 1}]}"#), Some(vec!["b[0].c".into()]));
    }
}

//! The apply of one object: its creation, or a patch from its last applied manifest.

use super::{ApplyOptions, placement, three_way};
use crate::api::{ApiClient, ApiRequest, Discovery, LAST_APPLIED, MERGE_PATCH, STRATEGIC_PATCH};
use crate::errors::{Error, Result};
use crate::manifest::last_applied;
use crate::typed;
use serde_json::{Value, json};
use steersman_domain::compose::LINES;
use steersman_kubernetes::Gvk;
use steersman_kubernetes::k4s::{DocumentKind, kind_of};
use steersman_kubernetes::schema::schema;

/// Maximum attempts when another client creates or deletes the object meanwhile.
const MAX_ATTEMPTS: u32 = 5;
/// Maximum size of the annotation. Servers allow 256 KiB for all annotations of an object.
const MAX_LAST_APPLIED_BYTES: usize = 240 * 1024;

/// The effect of an apply on one object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Created,
    Configured,
    Unchanged,
}

impl Effect {
    fn as_str(self) -> &'static str {
        match self {
            Effect::Created => "created",
            Effect::Configured => "configured",
            Effect::Unchanged => "unchanged",
        }
    }
}

/// An object after its apply.
pub(crate) struct AppliedObject {
    pub(crate) effect: Effect,
    pub(crate) object: Value,
    /// The object before a patch, and else null.
    pub(crate) earlier: Value,
    pub(super) line: String,
}

pub(super) struct Applier<'a> {
    pub(super) api: &'a ApiClient,
    pub(super) discovery: &'a Discovery,
    pub(super) namespace: Option<&'a str>,
    pub(super) options: ApplyOptions,
}

impl Applier<'_> {
    /// Applies one object and returns the line to print.
    pub(super) async fn apply_object(&self, object: &Value) -> Result<String> {
        if let Some(kind) = kind_of(object) {
            return self.apply_worker(kind, object).await;
        }
        Ok(self.write(object).await?.line)
    }

    /// Creates or patches an object of a kind that the cluster serves.
    pub(super) async fn write(&self, object: &Value) -> Result<AppliedObject> {
        let kind = typed::text(&object["kind"]);
        let resource = self.discovery.of_kind(typed::text(&object["apiVersion"]), kind)?;
        let name = typed::text(&object["metadata"]["name"]);
        if name.is_empty() {
            return Err(Error::Invalid(format!(
                "the {kind} has no metadata.name: `apply` needs one to find the object again"
            )));
        }
        let mut object = object.clone();
        let namespace = if resource.namespaced {
            Some(choose_namespace(&mut object, self.namespace, &self.api.namespace)?)
        } else {
            None
        };
        let modified = with_last_applied(&object)?;
        let path = resource.path(namespace.as_deref(), Some(name));
        let object_ref = resource.object_ref(name);
        for last in (1..=MAX_ATTEMPTS).map(|attempt| attempt == MAX_ATTEMPTS) {
            let Some(current) = self.api.find(ApiRequest::get(path.clone())).await? else {
                let call = self.with_options(ApiRequest::post(resource.path(namespace.as_deref(), None), &modified));
                let shows_placement = self.options.dry_run && !self.options.is_quiet;
                let call = call.query("placement", if shows_placement { "true" } else { "" });
                match self.api.json(call).await {
                    Ok(created) => return Ok(self.outcome(&object_ref, Effect::Created, created)),
                    Err(error) if error.has_status(409) && !last => continue,
                    Err(error) => return Err(error),
                }
            };
            let type_id = schema().of_kind(Gvk::of(&object));
            let patch = three_way::patch(&last_applied(&current), &modified, &current, type_id);
            if patch.is_empty() {
                return Ok(self.outcome(&object_ref, Effect::Unchanged, current));
            }
            let only_records = kind == "Namespace" && only_records_manifest(&patch);
            let only_moves_lines = only_moves_lines(&patch);
            let patch_type = if type_id.is_some() { STRATEGIC_PATCH } else { MERGE_PATCH };
            match self
                .api
                .json(self.with_options(ApiRequest::patch(path.clone(), patch_type, &Value::Object(patch))))
                .await
            {
                Ok(after) => {
                    let same = !self.options.dry_run
                        && after["metadata"]["resourceVersion"] == current["metadata"]["resourceVersion"];
                    let effect = if same || only_moves_lines { Effect::Unchanged } else { Effect::Configured };
                    return Ok(AppliedObject { earlier: current, ..self.outcome(&object_ref, effect, after) });
                }
                // A role in a namespace may not change that Namespace, which is already as the manifest has it.
                Err(error) if only_records && error.has_status(403) => {
                    return Ok(self.outcome(&object_ref, Effect::Unchanged, current));
                }
                Err(error) if (error.has_status(404) || error.has_status(409)) && !last => {}
                Err(error) => return Err(error),
            }
        }
        Err(Error::Conflict(format!("another client changed {object_ref} during every attempt to apply it: try again")))
    }

    /// Describes the effect on an object. `name` includes the type, as in `pod/web`.
    fn outcome(&self, name: &str, effect: Effect, object: Value) -> AppliedObject {
        let dry = if self.options.dry_run { " (server dry run)" } else { "" };
        let placement = if effect == Effect::Created { placement::placement_lines(&object) } else { String::new() };
        let line = format!("{name} {}{dry}{placement}", effect.as_str());
        AppliedObject { effect, object, earlier: Value::Null, line }
    }

    /// Applies a document without an `apiVersion`, which the server expands into objects. Returns
    /// the line to print.
    async fn apply_worker(&self, kind: DocumentKind, object: &Value) -> Result<String> {
        let mut object = object.clone();
        let namespace = choose_namespace(&mut object, self.namespace, &self.api.namespace)?;
        let call = self.with_options(ApiRequest::post("/k4s/apply", &object)).query("namespace", namespace);
        let response = self.api.json(call).await?;
        let applied = &response["items"][0];
        let [name, change, runs] = ["name", "change", "runs"].map(|field| typed::text(&applied[field]));
        let dry = if self.options.dry_run { " (server dry run)" } else { "" };
        Ok(format!("{}/{name} {change}: {runs}{dry}", kind.to_string().to_lowercase()))
    }

    fn with_options(&self, call: ApiRequest) -> ApiRequest {
        call.idempotent()
            .query("dryRun", if self.options.dry_run { "All" } else { "" })
            .query("fieldManager", "steer")
            .query("fieldValidation", self.options.validate.as_str())
    }
}

/// Returns whether applying a manifest would leave an object from a list as it is.
pub(super) fn is_unchanged(manifest: &Value, listed: &Value) -> bool {
    // The items of a list may lack these fields.
    let mut current = listed.clone();
    for field in ["apiVersion", "kind"] {
        current[field] = manifest[field].clone();
    }
    let type_id = schema().of_kind(Gvk::of(manifest));
    with_last_applied(manifest)
        .is_ok_and(|modified| three_way::patch(&last_applied(&current), &modified, &current, type_id).is_empty())
}

/// Sets the namespace of the object and returns it.
fn choose_namespace(object: &mut Value, requested: Option<&str>, default: &str) -> Result<String> {
    let declared = object["metadata"]["namespace"].as_str().filter(|declared| !declared.is_empty());
    if let (Some(declared), Some(requested)) = (declared, requested)
        && declared != requested
    {
        return Err(Error::Invalid(format!(
            "the object has the namespace {declared:?}, not {requested:?}: omit --namespace, or pass \
             --namespace={declared}"
        )));
    }
    let namespace = declared.or(requested).unwrap_or(default).to_owned();
    object["metadata"]["namespace"] = json!(namespace);
    Ok(namespace)
}

/// Returns the object with its own manifest in the annotation, unless that is too large. A later
/// apply then removes no fields.
pub(super) fn with_last_applied(object: &Value) -> Result<Value> {
    let mut object = object.clone();
    let metadata = object
        .get_mut("metadata")
        .and_then(Value::as_object_mut)
        .ok_or_else(|| Error::Invalid("metadata is not an object".to_owned()))?;
    let annotations = metadata.entry("annotations").or_insert_with(|| json!({}));
    if annotations.is_null() {
        *annotations = json!({});
    }
    annotations
        .as_object_mut()
        .ok_or_else(|| Error::Invalid("metadata.annotations is not an object".to_owned()))?
        .remove(LAST_APPLIED);
    let text = format!("{object}\n");
    if text.len() <= MAX_LAST_APPLIED_BYTES {
        object["metadata"]["annotations"][LAST_APPLIED] = text.into();
    }
    Ok(object)
}

/// Returns whether a patch changes nothing but the last applied manifest.
fn only_records_manifest(patch: &serde_json::Map<String, Value>) -> bool {
    let patch = Value::Object(patch.clone());
    patch == json!({"metadata": {"annotations": {LAST_APPLIED: patch["metadata"]["annotations"][LAST_APPLIED]}}})
}

/// Returns whether a patch changes nothing but the lines that an object has in its Compose file.
fn only_moves_lines(patch: &serde_json::Map<String, Value>) -> bool {
    let patch = Value::Object(patch.clone());
    let annotations = &patch["metadata"]["annotations"];
    patch == json!({"metadata": {"annotations": {LAST_APPLIED: annotations[LAST_APPLIED], LINES: annotations[LINES]}}})
}

#[cfg(test)]
mod tests {
    use super::super::{FieldValidation, apply_documents};
    use super::*;
    use crate::files;
    use crate::testing::{stub_client, test_response};
    use std::sync::{Arc, Mutex};

    /// Applies a ConfigMap to a server that holds `current`. Returns the write requests.
    async fn sent_writes(current: Option<Value>, options: ApplyOptions) -> Vec<String> {
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = Arc::clone(&requests);
        let api = stub_client(move |method, uri| {
            match (method, uri) {
                ("GET", "/api") => return test_response(200, r#"{"versions": ["v1"]}"#),
                ("GET", "/apis") => return test_response(200, r#"{"groups": []}"#),
                ("GET", "/api/v1") => {
                    return test_response(
                        200,
                        r#"{"resources": [{"name": "configmaps", "kind": "ConfigMap", "namespaced": true, "verbs": ["get"]}]}"#,
                    );
                }
                ("GET", _) => {
                    return match &current {
                        Some(current) => test_response(200, &current.to_string()),
                        None => test_response(404, "{}"),
                    };
                }
                _ => log.lock().expect("no panic").push(format!("{method} {uri}")),
            }
            test_response(200, r#"{"metadata": {"resourceVersion": "9"}}"#)
        });
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}, "data": {"x": "1"}});
        let document = files::Document { origin: "a.yaml".to_owned(), object };
        apply_documents(&api, &[document], Some("n"), options).await.expect("applied");
        std::mem::take(&mut *requests.lock().expect("no panic"))
    }

    #[tokio::test]
    async fn missing_objects_are_created_and_changed_ones_patched() {
        let options = ApplyOptions::PLAIN;
        let query = "fieldManager=steer&fieldValidation=Strict";
        let maps = "/api/v1/namespaces/n/configmaps";
        assert_eq!(sent_writes(None, options).await, [format!("POST {maps}?{query}")]);
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "n"}, "data": {"x": "1"}});
        let mut current = with_last_applied(&object).expect("good");
        assert!(sent_writes(Some(current.clone()), options).await.is_empty(), "unchanged");
        current["data"]["x"] = json!("2");
        let dry = ApplyOptions { dry_run: true, validate: FieldValidation::Warn, ..ApplyOptions::PLAIN };
        let dry_query = "dryRun=All&fieldManager=steer&fieldValidation=Warn";
        assert_eq!(sent_writes(Some(current.clone()), options).await, [format!("PATCH {maps}/a?{query}")]);
        assert_eq!(sent_writes(Some(current), dry).await, [format!("PATCH {maps}/a?{dry_query}")]);
    }

    #[test]
    fn last_applied_annotation_matches_kubectl() {
        let object = json!({"kind": "A", "apiVersion": "v1", "metadata": {"name": "a"}});
        let kept = with_last_applied(&object).expect("good");
        let text = kept["metadata"]["annotations"][LAST_APPLIED].as_str().expect("an annotation");
        assert_eq!(text, "{\"apiVersion\":\"v1\",\"kind\":\"A\",\"metadata\":{\"annotations\":{},\"name\":\"a\"}}\n");
        assert_eq!(with_last_applied(&kept).expect("good"), kept, "it never holds itself");
        assert_eq!(last_applied(&kept)["metadata"]["name"], "a");
        assert_eq!(last_applied(&json!({"metadata": {"annotations": {LAST_APPLIED: "{oops"}}})), Value::Null);
        assert!(with_last_applied(&json!({"metadata": {"annotations": []}})).is_err());
        assert!(with_last_applied(&json!({})).is_err());
    }

    #[test]
    fn the_namespace_is_the_objects_then_the_flags_then_the_default() {
        let choose = |declared: Value, requested: Option<&str>| {
            let mut object = json!({"metadata": {"namespace": declared}});
            let chosen = choose_namespace(&mut object, requested, "default");
            chosen.inspect(|chosen| assert_eq!(object["metadata"]["namespace"], json!(chosen)))
        };
        assert_eq!(choose(json!("a"), None).expect("good"), "a");
        assert_eq!(choose(Value::Null, Some("b")).expect("good"), "b");
        assert_eq!(choose(json!(""), None).expect("good"), "default");
        let error = choose(json!("a"), Some("b")).expect_err("they differ").to_string();
        assert!(error.contains("--namespace=a"), "{error}");
    }
}

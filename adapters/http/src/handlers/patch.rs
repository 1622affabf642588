//! Patches: applied to the stored object, then written as an update. After a conflict, a patch
//! without a revision is applied to the new version and retried.

use crate::call::Call;
use crate::call::decode::media_type;
use crate::wire::body::Body;
use http::{Response, StatusCode};
use serde_json::Value;
use steersman_apiserver::address::Address;
use steersman_apiserver::managed_fields::UpdateTracker;
use steersman_apiserver::status::Failure;
use steersman_apiserver::write::MAX_ATTEMPTS;
use steersman_application::client::ApiError;
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_kubernetes::{
    FieldProblem, Gvk, PatchType, carried_fields, duplicate_fields, json_patch, merge_patch, strategic_merge,
    yaml_documents,
};

/// Applies a patch to an object.
pub(crate) fn apply(patch_type: PatchType, gvk: Gvk<'_>, original: &Value, patch: &Value) -> Result<Value, Failure> {
    Ok(match patch_type {
        PatchType::Json => json_patch(original, patch)?,
        PatchType::Merge => merge_patch(original, patch)?,
        PatchType::Strategic => strategic_merge(gvk, original, patch)?,
    })
}

impl Call<'_> {
    /// Validates only what a patch changes. Problems in the stored object are ignored. `absent` are the
    /// fields that have been removed from the result, since the served version of Kubernetes lacks them.
    fn validate_change(
        &mut self,
        address: &Address,
        original: &Value,
        patched: &Value,
        absent: Vec<FieldProblem>,
        duplicates: Vec<String>,
    ) -> Result<(), Failure> {
        let gvk = address.gvk();
        let mut added = address.wire.check_fields(patched);
        added.extend(absent);
        if !added.is_empty() {
            let mut existing = address.wire.check_fields(original);
            existing.extend(self.server().remove_absent_fields(gvk, &mut original.clone()));
            added.retain(|problem| !existing.contains(problem));
        }
        self.enforce_field_validation(gvk, added, duplicates)?;
        let existing = carried_fields(gvk, original);
        self.warn_no_effect(carried_fields(gvk, patched).into_iter().filter(|path| !existing.contains(path)));
        Ok(())
    }

    /// Returns the type and the content of a request's patch.
    pub(crate) async fn patch_body(&self, body: Body) -> Result<(PatchType, Value, Vec<String>), Failure> {
        let patch_type = PatchType::from_media_type(media_type(self.headers))?;
        let bytes = body.read().await?;
        // kubectl may send YAML as JSON. Every JSON text is YAML too, but the JSON parser is
        // faster.
        let patch = match serde_json::from_slice(&bytes) {
            Ok(patch) => patch,
            Err(error) => {
                let text = std::str::from_utf8(&bytes).unwrap_or_default();
                match yaml_documents(text).map(|mut documents| (documents.pop(), documents.len())) {
                    Ok((Some(patch @ (Value::Object(_) | Value::Array(_))), 0)) => patch,
                    _ => return Err(Failure::bad_request(format!("the patch is not valid JSON: {error}"))),
                }
            }
        };
        Ok((patch_type, patch, duplicate_fields(&bytes).unwrap_or_default()))
    }

    /// Patches an object or its status.
    pub(crate) async fn patch(mut self, address: &Address, body: Body) -> Result<Response<Body>, Failure> {
        if self.is_apply() {
            return Box::pin(self.apply(address, body)).await;
        }
        let options = self.write_options()?;
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let (patch_type, patch, duplicates) = self.patch_body(body).await?;
        if patch_type == PatchType::Strategic && address.wire.custom().is_some() {
            return Err(Failure::unsupported_media_type(
                "the body of the request was in an unknown format - accepted media types include: \
                 application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml",
            ));
        }
        let renderer = self.renderer(address);
        for attempt in 1.. {
            let stored = self.current(address, &key).await?;
            let original = renderer.value(&stored);
            let mut patched = apply(patch_type, address.gvk(), &original, &patch)?;
            let absent = self.server().remove_absent_fields(address.gvk(), &mut patched);
            let uid = &patched["metadata"]["uid"];
            if uid.as_str().is_some_and(|uid| !uid.is_empty()) && *uid != original["metadata"]["uid"] {
                let error = FieldError::new(FieldErrorKind::Invalid, "metadata.uid", "field is immutable")
                    .value(format_args!("{uid}"));
                return Err(ApiError::Invalid { key, errors: vec![error] }.into());
            }
            // A patch that sets a revision applies only to that revision.
            let pinned = patched["metadata"]["resourceVersion"] != original["metadata"]["resourceVersion"]
                || patch["metadata"].get("resourceVersion").is_some();
            if attempt == 1 {
                self.validate_change(address, &original, &patched, absent, duplicates.clone())?;
            }
            let mut object = self.decode_object(address, patched, Some(&stored))?;
            if attempt == 1 {
                self.warn_of_mistakes(address, &object, Some(&stored));
            }
            match self.guard_write(address, &mut object).await {
                Err(failure) if failure.reason == "Conflict" && !pinned && attempt < MAX_ATTEMPTS => continue,
                guarded => guarded?,
            }
            match self.commit_update(address, object, &options, &UpdateTracker(Some(address))).await? {
                Err(ApiError::Conflict { .. }) if !pinned && attempt < MAX_ATTEMPTS => {}
                result => return Ok(renderer.response(StatusCode::OK, &*result?)),
            }
        }
        Err(Failure::no_such_path())
    }
}

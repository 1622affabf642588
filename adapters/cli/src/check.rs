//! Checks of manifests before the cluster starts: kinds, field types and names.

use anyhow::{Context as _, anyhow, bail};
use steersman_kubernetes::schema::{KINDS, kind_of};
use steersman_kubernetes::{Gvk, check_fields};
use steersman_projects::files::Document;

/// Checks every document.
///
/// # Errors
/// The error itself when there is one, else the number of errors, each already printed.
pub fn documents(documents: &[Document]) -> anyhow::Result<()> {
    let checked = documents.iter().map(|document| {
        let checked = check_document(document);
        checked.with_context(|| format!("in {}; nothing was started", document.origin))
    });
    crate::errors::combine_errors(checked.filter_map(Result::err).collect())
}

fn check_document(document: &Document) -> anyhow::Result<()> {
    let object = &document.object;
    if steersman_kubernetes::k4s::kind_of(object).is_some() {
        return steersman_kubernetes::k4s::Document::read(object).map(drop).map_err(anyhow::Error::msg);
    }
    let text = |field: &str| object[field].as_str().unwrap_or_default();
    let api_version = text("apiVersion");
    let kind = text("kind");
    let gvk = Gvk::from_api_version(api_version, kind);
    // Only the cluster knows its custom resources.
    let is_custom = gvk.group.contains('.') && KINDS.iter().all(|k| k.group != gvk.group);
    if !is_custom && !kind_of(gvk).is_some_and(|k| k.is_kept()) {
        let others: Vec<String> =
            KINDS.iter().filter(|k| k.kind == kind && k.is_kept()).map(|k| k.api_version()).collect();
        let hint = if others.is_empty() {
            "Steersman does not support it".into()
        } else {
            format!("it is available in {}", others.join(", "))
        };
        bail!("no matches for kind {kind:?} in version {api_version:?}: {hint}");
    }
    let problems: Vec<String> = check_fields(gvk, object).into_iter().map(|p| p.message).collect();
    if !problems.is_empty() {
        let name = object["metadata"]["name"].as_str().unwrap_or_default();
        return Err(anyhow!("{kind} {name:?} does not match {api_version}: {}", problems.join(", ")));
    }
    if object["metadata"]["name"].as_str().is_none_or(str::is_empty) {
        bail!("the {kind} has no metadata.name: `apply` needs one to find the object again");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn check(object: Value) -> Result<(), String> {
        documents(&[Document { origin: "shop.yaml".into(), object }]).map_err(|e| format!("{e:#}"))
    }

    #[test]
    fn invalid_manifests_are_rejected_with_their_location() {
        let map = |extra: Value| {
            let mut map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}});
            map.as_object_mut().expect("an object").extend(extra.as_object().expect("an object").clone());
            map
        };
        assert_eq!(check(map(json!({"data": {"k": "v"}}))), Ok(()));
        assert_eq!(check(map(json!({"apiVersion": "example.com/v1", "kind": "Widget", "spec": 1}))), Ok(()));
        for (object, words) in [
            (map(json!({"kind": "ConfigMop"})), "no matches for kind \"ConfigMop\""),
            (map(json!({"kind": "Deployment"})), "it is available in apps/v1"),
            (map(json!({"kind": "Binding"})), "does not support it"),
            (map(json!({"date": {}})), "unknown field \"date\""),
            (map(json!({"data": ["v"]})), "data"),
            (map(json!({"metadata": {}})), "no metadata.name"),
        ] {
            let error = check(object).expect_err(words);
            assert!(error.contains(words) && error.contains("in shop.yaml; nothing was started"), "{error}");
        }
        let two = |object: Value| Document { origin: "f".into(), object };
        let both = documents(&[two(map(json!({"kind": "A"}))), two(map(json!({"kind": "B"})))]).expect_err("two");
        assert!(both.downcast_ref::<crate::errors::AlreadyPrinted>().is_some(), "{both}");
    }
}

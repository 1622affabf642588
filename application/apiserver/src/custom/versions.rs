//! Objects of a custom resource in its versions. Each is stored in the storage version at the time
//! of its last write, and converted whenever a request names another one.

use crate::definitions::CustomKind;
use crate::resource::Resource;
use crate::server::ApiServer;
use crate::status::Failure;
use crate::versions::admission_policies;
use crate::webhook::{ClientConfig, WebhookClient};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::dynamic::Dynamic;
use steersman_domain::{Object, Stored, Uid};
use steersman_kubernetes::Gvk;
use steersman_kubernetes::custom::Version;

/// Timeout of a conversion webhook, as in Kubernetes.
const CONVERSION_TIMEOUT: Duration = Duration::from_secs(30);
/// Objects in one request to a webhook: a page of kubectl.
const BATCH_SIZE: usize = 500;

impl Resource {
    /// Returns the definition, if a webhook converts its objects. Their fields may then move.
    pub fn converted_kind(&self) -> Option<&CustomKind> {
        let (kind, _) = self.custom()?;
        (kind.spec.conversion.strategy == "Webhook").then_some(kind)
    }
}

impl ApiServer {
    /// Returns stored objects as the clients of a resource see them: in its version, and coerced to
    /// its current schema. Of the built-in kinds, only mutating admission policies change.
    pub async fn present_all(&self, resource: &Resource, items: &mut [Arc<Stored>]) -> Result<(), Failure> {
        if resource.is_mutating_policy() {
            admission_policies::present(resource, items);
        }
        let Some((kind, version)) = resource.custom() else { return Ok(()) };
        let api_version = resource.gvk().api_version();
        // A write after the last change of the definition has coerced the object already.
        let is_current = |stored: &Stored| {
            stored.revision > kind.revision
                && Dynamic::of(&stored.object).is_some_and(|d| d.api_version() == api_version)
        };
        let mut outdated: Vec<&mut Arc<Stored>> = items.iter_mut().filter(|stored| !is_current(stored)).collect();
        for batch in outdated.chunks_mut(BATCH_SIZE) {
            let mut values: Vec<Value> = batch.iter().map(|stored| coerced(kind, &stored.object)).collect();
            Box::pin(self.convert(kind, version, &mut values)).await?;
            for (stored, value) in batch.iter_mut().zip(values) {
                let object = resource.object(value).map_err(|error| Failure::internal(error.to_string()))?;
                if object != stored.object {
                    **stored = Arc::new(Stored::new(stored.key.clone(), stored.revision, object));
                }
            }
        }
        Ok(())
    }

    /// Like [`ApiServer::present_all`], for one object.
    pub async fn present(&self, resource: &Resource, stored: Arc<Stored>) -> Result<Arc<Stored>, Failure> {
        let mut items = [stored];
        self.present_all(resource, &mut items).await?;
        let [stored] = items;
        Ok(stored)
    }

    /// Converts an object of a resource to the storage version.
    pub(crate) async fn for_storage(&self, resource: &Resource, object: Object) -> Result<Object, Failure> {
        if resource.is_mutating_policy() {
            return Ok(admission_policies::for_storage(object));
        }
        let Some((kind, _)) = resource.custom().filter(|(_, version)| !version.storage) else { return Ok(object) };
        let (Some(storage), Some(dynamic)) = (kind.spec.storage_version(), Dynamic::of(&object)) else {
            return Ok(object);
        };
        let mut values = [dynamic.value()];
        Box::pin(self.convert(kind, storage, &mut values)).await?;
        let [value] = values;
        resource.object(value).map_err(|error| Failure::internal(error.to_string()))
    }

    /// Converts the objects that are in another version, and coerces them to the schema of this one.
    pub(super) async fn convert(&self, kind: &CustomKind, to: &Version, values: &mut [Value]) -> Result<(), Failure> {
        let api_version = format!("{}/{}", kind.spec.group, to.name);
        let mut others: Vec<&mut Value> =
            values.iter_mut().filter(|value| value["apiVersion"] != api_version).collect();
        if let Some(first) = others.first().filter(|_| kind.spec.conversion.strategy == "Webhook")
            && let Some(client) = self.webhook_client(|| format!("conversion webhook of {}", kind.object.meta().name))
        {
            let source = format!("{}, Kind={}", Gvk::of(first).api_version(), kind.spec.names.kind);
            let converted = self.call_converter(client, &kind.spec.conversion.webhook, &api_version, &mut others).await;
            converted
                .map_err(|reason| Failure::internal(format!("conversion webhook for {source} failed: {reason}")))?;
        }
        for value in others {
            value["apiVersion"] = api_version.as_str().into();
            to.coerce(value);
        }
        Ok(())
    }

    async fn call_converter(
        &self,
        client: &dyn WebhookClient,
        webhook: &Value,
        api_version: &str,
        objects: &mut [&mut Value],
    ) -> Result<(), String> {
        let mut versions =
            webhook["conversionReviewVersions"].as_array().into_iter().flatten().filter_map(Value::as_str);
        let version = versions.find(|version| matches!(*version, "v1" | "v1beta1")).unwrap_or("v1");
        let uid = Uid::from_random(
            u128::from(self.api().entropy().random()) << 64 | u128::from(self.api().entropy().random()),
        );
        let review = json!({"apiVersion": format!("apiextensions.k8s.io/{version}"), "kind": "ConversionReview",
            "request": {"uid": uid, "desiredAPIVersion": api_version, "objects": objects}});
        let config = ClientConfig::parse(&webhook["clientConfig"])?;
        let posted = client.post(self.api(), &config, CONVERSION_TIMEOUT, &review).await;
        let mut review = posted.map_err(|error| config.describe_failure(CONVERSION_TIMEOUT, &error))?;
        let Some(Value::Object(response)) = review.get_mut("response") else {
            return Err("no response provided".into());
        };
        let converted = response.remove("convertedObjects");
        let response = &review["response"];
        let result = &review["response"]["result"];
        if version == "v1" && response["uid"] != uid.as_str() {
            return Err(format!("expected response.uid={:?}, got {}", uid.as_str(), response["uid"]));
        }
        if result["status"] != "Success" {
            let message = result["message"].as_str().filter(|message| !message.is_empty());
            return Err(message.map_or_else(
                || format!("response.result.status was {}, not 'Success'", result["status"]),
                Into::into,
            ));
        }
        let converted = if let Some(Value::Array(converted)) = converted { converted } else { Vec::new() };
        if converted.len() != objects.len() {
            return Err(format!("returned {} objects, expected {}", converted.len(), objects.len()));
        }
        objects.iter_mut().zip(converted).try_for_each(|(object, converted)| replace(object, converted, api_version))
    }
}

/// Returns a stored object, coerced to the schema of the version that it is in.
fn coerced(kind: &CustomKind, object: &Object) -> Value {
    let mut value = Dynamic::of(object).map(Dynamic::value).unwrap_or_default();
    if let Some(version) = kind.spec.version(Gvk::of(&value).version) {
        version.coerce(&mut value);
    }
    value
}

/// Replaces an object by its conversion, which may change no metadata but labels and annotations.
fn replace(object: &mut Value, mut converted: Value, api_version: &str) -> Result<(), String> {
    if converted["apiVersion"] != api_version {
        return Err(format!("invalid groupVersion (expected {api_version}, received {})", converted["apiVersion"]));
    }
    if converted["kind"] != object["kind"] {
        return Err(format!("invalid kind (expected {}, received {})", object["kind"], converted["kind"]));
    }
    let mut metadata = object["metadata"].take();
    let returned = &converted["metadata"];
    if let Some(field) = ["name", "namespace", "uid"].into_iter().find(|field| returned[field] != metadata[field]) {
        return Err(format!("must have the same {field}: {} != {}", metadata[field], returned[field]));
    }
    for field in ["labels", "annotations"] {
        metadata[field] = returned[field].clone();
    }
    converted["metadata"] = metadata;
    *object = converted;
    Ok(())
}

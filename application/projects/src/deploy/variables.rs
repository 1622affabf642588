//! Makes a change of the Secrets and ConfigMaps that manifests read as variables a change of their pods.
//!
//! A container gets its variables and its `subPath` mounts only at its start. Without new pods, a bad value would pass the observation of its
//! release, and a rollback would leave it in the running containers.

use crate::api::{ApiClient, ApiRequest, path_of};
use crate::errors::Result;
use crate::files::{Document, object_kind};
use crate::{typed, variables};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use steersman_application::controllers::fnv64;
use steersman_compose::{CHECKSUM, checksum};
use steersman_domain::compose::variables::SALT;
use steersman_domain::object::from_value;
use steersman_domain::{Kind, ObjectMeta, PodSpec, Str, names};

/// The kind and the name of a Secret or a ConfigMap.
type Source = (&'static str, Str);

fn sources(spec: &PodSpec) -> BTreeSet<Source> {
    let mut sources = BTreeSet::new();
    for container in spec.init_containers.iter().chain(&spec.containers) {
        for whole in &container.env_from {
            sources.extend(whole.secret_ref.iter().map(|it| ("Secret", it.name.clone())));
            sources.extend(whole.config_map_ref.iter().map(|it| ("ConfigMap", it.name.clone())));
        }
        for single in container.env.iter().filter_map(|variable| variable.value_from.as_ref()) {
            sources.extend(single.secret_key_ref.iter().map(|it| ("Secret", it.name.clone())));
            sources.extend(single.config_map_key_ref.iter().map(|it| ("ConfigMap", it.name.clone())));
        }
        let fixed = container
            .volume_mounts
            .iter()
            .filter(|it| !it.sub_path.is_empty() || it.sub_path_expr.get().is_some_and(|path| !path.is_empty()));
        for volume in fixed.filter_map(|mount| spec.volumes.iter().find(|volume| volume.name == mount.name)) {
            sources.extend(volume.secret.iter().map(|it| ("Secret", it.secret_name.clone())));
            sources.extend(volume.config_map.iter().map(|it| ("ConfigMap", it.name.clone())));
        }
    }
    sources
}

/// Gives each Secret among the manifests the salt that it has in the cluster, or else a new one.
pub(super) async fn add_salts(api: &ApiClient, namespace: &str, manifests: &mut [Document]) -> Result<()> {
    for secret in manifests.iter_mut().map(|it| &mut it.object).filter(|it| object_kind(it) == ("v1", "Secret")) {
        let name = typed::metadata(secret).name;
        // The server reports malformed metadata.
        if names::subdomain(&name).is_err() || from_value::<ObjectMeta>(&secret["metadata"]).is_err() {
            continue;
        }
        let live = api.find(ApiRequest::get(format!("{}/{name}", path_of(Kind::Secret, Some(namespace))))).await?;
        let salt = variables::salt(&api.host, &live.as_ref().map(typed::metadata))?;
        if !salt.is_empty() {
            secret["metadata"]["annotations"][SALT] = salt.into();
        }
    }
    Ok(())
}

/// Writes a checksum of those among the manifests on the pod template of each workload that reads some.
pub(super) fn add_checksums(manifests: &mut [Document]) {
    let mut contents: BTreeMap<Source, String> = BTreeMap::new();
    for object in manifests.iter().map(|document| &document.object) {
        if let Some(kind) = ["Secret", "ConfigMap"].into_iter().find(|kind| object_kind(object) == ("v1", kind)) {
            let data: String = ["data", "stringData", "binaryData"]
                .iter()
                .filter_map(|it| object.get(it))
                .map(Value::to_string)
                .collect();
            let metadata = typed::metadata(object);
            let data = metadata.annotations.get(SALT).map(|salt| checksum(&format!("{salt}{data}"))).unwrap_or(data);
            contents.insert((kind, metadata.name), data);
        }
    }
    for workload in manifests.iter_mut().map(|document| &mut document.object) {
        let spec = workload.pointer("/spec/template/spec").and_then(|spec| from_value::<PodSpec>(spec).ok());
        let Some(spec) = spec else { continue };
        let read: Vec<&str> = sources(&spec).iter().filter_map(|it| contents.get(it)).map(String::as_str).collect();
        // A Job must not run again only because a password has changed.
        if read.is_empty() || object_kind(workload).0 != "apps/v1" {
            continue;
        }
        if let Some(Value::Object(metadata)) = workload.pointer_mut("/spec/template/metadata") {
            let annotations = metadata.entry("annotations").or_insert(Value::Null);
            if annotations.is_null() || annotations.is_object() {
                annotations[CHECKSUM] = format!("{:016x}", fnv64(&read)).into();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// Returns the checksum of a Deployment that reads the Secret `keys`, beside a Secret with a name and a value.
    fn checksum(name: &str, value: &str) -> Option<Str> {
        let secret =
            json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"KEY": value}});
        let template =
            json!({"metadata": {}, "spec": {"containers": [{"envFrom": [{"secretRef": {"name": "keys"}}]}]}});
        let deployment = json!({"apiVersion": "apps/v1", "kind": "Deployment", "spec": {"template": template}});
        let mut manifests = [deployment, secret].map(|object| Document { origin: String::new(), object });
        add_checksums(&mut manifests);
        typed::metadata(&manifests[0].object["spec"]["template"]).annotations.get(CHECKSUM).cloned()
    }

    #[test]
    fn a_mount_counts_only_if_it_is_never_updated() {
        for (mount, count) in [(json!({}), 0), (json!({"subPath": "a"}), 1), (json!({"subPathExpr": "$(A)"}), 1)] {
            for source in [json!({"configMap": {"name": "site"}}), json!({"secret": {"secretName": "site"}})] {
                let [mut mount, mut volume] = [mount.clone(), source];
                mount["name"] = json!("files");
                volume["name"] = json!("files");
                let spec = json!({"containers": [{"volumeMounts": [mount]}], "volumes": [volume]});
                assert_eq!(sources(&from_value(&spec).unwrap()).len(), count, "{spec}");
            }
        }
    }

    #[test]
    fn only_the_values_that_a_pod_reads_change_its_template() {
        assert!(checksum("keys", "one").is_some() && checksum("keys", "one") == checksum("keys", "one"));
        assert_ne!(checksum("keys", "one"), checksum("keys", "two"));
        assert_eq!(checksum("other", "one"), None);
    }
}

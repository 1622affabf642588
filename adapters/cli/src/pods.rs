//! Finds the pods and containers that an argument such as `deploy/web` refers to.

use crate::client::{self, Api, ApiRequest, Discovery};
use anyhow::Context as _;
use serde_json::Value;
use steersman_projects::workloads::selector_of;

/// Returns the pods of `POD` or `TYPE/NAME`, running ones first, and the named object.
pub(crate) async fn pods_of(api: &Api, namespace: &str, target: &str) -> anyhow::Result<(Vec<Value>, Value)> {
    let pods_path = format!("/api/v1/namespaces/{namespace}/pods");
    if !target.contains('/') {
        let pod = api.json(ApiRequest::get(format!("{pods_path}/{target}"))).await?;
        return Ok((vec![pod.clone()], pod));
    }
    let (resource, name) = client::resolve_one(&[target.to_owned()], &Discovery::load(api).await?)?;
    let object = api.json(ApiRequest::get(resource.path(Some(namespace), Some(&name)))).await?;
    if resource.is("", "Pod") {
        return Ok((vec![object.clone()], object));
    }
    let selector = selector_of(&resource, &object)?;
    let mut found = api.list(&ApiRequest::get(pods_path).query("labelSelector", selector)).await?;
    found.sort_by_key(|pod| (pod["status"]["phase"] != "Running", !pod["metadata"]["deletionTimestamp"].is_null()));
    Ok((found, object))
}

/// Returns one pod of `POD` or `TYPE/NAME`, a running one if possible, and the named object.
///
/// # Errors
/// When there is none.
pub(crate) async fn pod_of(api: &Api, namespace: &str, target: &str) -> anyhow::Result<(Value, Value)> {
    let (pods, named) = pods_of(api, namespace, target).await?;
    Ok((pods.into_iter().next().with_context(|| format!("{target} has no pods"))?, named))
}

/// Returns the container in the pod's annotation, else the first.
///
/// # Errors
/// When the pod has none.
pub(crate) fn default_container(pod: &Value) -> anyhow::Result<String> {
    let regular = container_names(pod, "containers");
    let annotated = pod["metadata"]["annotations"]["kubectl.kubernetes.io/default-container"].as_str();
    let default = annotated.filter(|name| regular.iter().any(|have| have == name)).map(str::to_owned);
    let chosen = default.or_else(|| regular.first().cloned()).context("the pod has no containers")?;
    if regular.len() > 1 && annotated.is_none() {
        crate::out::eprintln(format!("Defaulted container {chosen:?} out of: {}", regular.join(", ")));
    }
    Ok(chosen)
}

pub(crate) fn container_names(pod: &Value, field: &str) -> Vec<String> {
    let list = pod["spec"][field].as_array().into_iter().flatten();
    list.filter_map(|container| container["name"].as_str().map(str::to_owned)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Resource;
    use serde_json::json;

    #[test]
    fn selectors_are_written_as_text() {
        let deployment = Resource { group: "apps".to_owned(), kind: "Deployment".to_owned(), ..Resource::default() };
        let object = json!({"spec": {"selector": {"matchLabels": {"a": "b"}, "matchExpressions": [
            {"key": "t", "operator": "In", "values": ["x", "y"]}, {"key": "old", "operator": "DoesNotExist"}]}}});
        assert_eq!(selector_of(&deployment, &object).expect("good"), "a=b,t in (x,y),!old");
        let service = Resource { kind: "Service".to_owned(), ..Resource::default() };
        assert_eq!(selector_of(&service, &json!({"spec": {"selector": {"a": "b"}}})).expect("good"), "a=b");
        assert!(selector_of(&service, &json!({})).is_err());
    }
}

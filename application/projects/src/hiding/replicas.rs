//! Recognises pods that are replicas of each other, so that a namespace with thousands of them is quick to read.

use serde::Deserialize;
use serde_json::value::RawValue;

/// The parts of a pod that can differ between replicas in a way that matters for masking.
#[derive(Deserialize)]
pub(super) struct PodOutline<'a> {
    #[serde(borrow)]
    metadata: Metadata<'a>,
    #[serde(borrow, default)]
    spec: Spec<'a>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata<'a> {
    name: String,
    #[serde(borrow)]
    owner_references: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec<'a> {
    #[serde(borrow)]
    containers: Vec<Container<'a>>,
    #[serde(borrow)]
    init_containers: Vec<Container<'a>>,
    #[serde(borrow)]
    ephemeral_containers: Vec<Container<'a>>,
}

#[derive(Deserialize)]
struct Container<'a> {
    #[serde(borrow)]
    env: Option<&'a RawValue>,
    #[serde(borrow)]
    command: Option<&'a RawValue>,
    #[serde(borrow)]
    args: Option<&'a RawValue>,
}

impl PodOutline<'_> {
    pub(super) fn name(&self) -> &str {
        &self.metadata.name
    }

    /// Returns a text that the pod shares with its replicas, or `None` if it has no owner. It includes the variables and
    /// commands, because a webhook can give each replica its own.
    pub(super) fn replica_key(&self) -> Option<String> {
        let Spec { containers, init_containers, ephemeral_containers } = &self.spec;
        let containers = containers.iter().chain(init_containers).chain(ephemeral_containers);
        let settings = containers.flat_map(|container| [container.env, container.command, container.args]).flatten();
        Some([self.metadata.owner_references?].into_iter().chain(settings).map(RawValue::get).collect())
    }
}

#[cfg(test)]
mod tests {
    use crate::hiding::KnownSecrets;
    use crate::testing::{stub_client, test_response};
    use serde_json::json;

    #[tokio::test]
    async fn a_password_that_only_one_replica_has_is_known() {
        let pod = |name: &str, password: &str| {
            let container = json!({"name": "app", "env": [{"name": "PASSWORD", "value": password}]});
            json!({"metadata": {"name": name, "ownerReferences": [{"uid": "set"}]}, "spec": {"containers": [container]}})
        };
        let pods = json!({"items": [pod("a", "shared-value"), pod("b", "shared-value"), pod("c", "injected-value")]});
        let api = stub_client(move |_, path| {
            test_response(200, &if path.contains("/pods") { pods.to_string() } else { "{}".to_owned() })
        });
        let filter = KnownSecrets::default().into_filter(&api, "shop", "").await;
        assert_eq!(filter.text("shared-value, injected-value"), "***, ***");
    }
}

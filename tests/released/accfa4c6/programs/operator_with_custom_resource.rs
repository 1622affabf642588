use futures_util::StreamExt as _;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{Api, ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams};
use kube::runtime::{Controller, controller::Action, wait::await_condition};
use kube::{Client, Resource as _, ResourceExt as _};
use serde_json::json;
use std::{sync::Arc, time::Duration};
use steersman::{Cluster, domain};

const DEFINITION: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: greetings.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Greeting, plural: greetings}
  versions:
    - name: v1
      served: true
      storage: true
      subresources: {status: {}}
      schema:
        openAPIV3Schema:
          type: object
          properties:
            spec: {type: object, properties: {name: {type: string, default: world}}}
            status: {type: object, properties: {message: {type: string}}}
";

fn greeting_type() -> ApiResource {
    ApiResource::from_gvk(&GroupVersionKind::gvk("example.com", "v1", "Greeting"))
}

async fn reconcile(greeting: Arc<DynamicObject>, client: Arc<Client>) -> Result<Action, kube::Error> {
    let (name, namespace) = (greeting.name_any(), greeting.namespace().unwrap_or_default());
    let message = format!("Hello, {}!", greeting.data["spec"]["name"].as_str().unwrap_or_default());
    let metadata = json!({"ownerReferences": [greeting.controller_owner_ref(&greeting_type())], "name": name});
    let map = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"message": message}});
    let maps: Api<ConfigMap> = Api::namespaced(Client::clone(&client), &namespace);
    maps.patch(&name, &PatchParams::apply("greeter"), &Patch::Apply(map)).await?;
    let greetings: Api<DynamicObject> = Api::namespaced_with(Client::clone(&client), &namespace, &greeting_type());
    greetings.patch_status(&name, &PatchParams::default(), &Patch::Merge(json!({"status": {"message": message}}))).await?;
    Ok(Action::await_change())
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let timeout = Duration::from_secs(60);
    let cluster = Cluster::builder().start().await?;
    cluster.apply(DEFINITION).await?;
    let greetings: Api<DynamicObject> = Api::default_namespaced_with(cluster.kube_client(), &greeting_type());
    let operator = Controller::new_with(greetings.clone(), Default::default(), greeting_type())
        .run(reconcile, |_, _, _| Action::requeue(Duration::from_secs(1)), Arc::new(cluster.kube_client()));
    tokio::spawn(operator.for_each(async |_| {}));

    greetings.create(&Default::default(), &DynamicObject::new("first", &greeting_type()).data(json!({"spec": {}}))).await?;
    let greeted = |greeting: Option<&DynamicObject>| greeting.is_some_and(|it| it.data["status"]["message"] == "Hello, world!");
    tokio::time::timeout(timeout, await_condition(greetings.clone(), "first", greeted)).await??;
    cluster.wait_for(("default", "first"), timeout, |map: Option<&domain::ConfigMap>| map.is_some()).await?;

    // The garbage collector deletes the ConfigMap with its owner.
    greetings.delete("first", &Default::default()).await?;
    cluster.wait_for(("default", "first"), timeout, |map: Option<&domain::ConfigMap>| map.is_none()).await?;
    cluster.stop().await;
    Ok(())
}

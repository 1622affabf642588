//! The access of a joined node to the objects of CSI drivers.

use crate::fixture::{key, pod};
use crate::remote::TestServer;
use serde_json::json;
use steersman_application::client::{ApiError, Client as _, Part, WriteOptions};
use steersman_application::service_account::{DEFAULT_LIFETIME, TokenRequest};
use steersman_domain::dynamic::builtin::{CSI_DRIVER, CSI_NODE, VOLUME_ATTACHMENT};
use steersman_domain::{Kind, Object, PersistentVolumeClaim, Pod, Quantity};

fn is_forbidden<T>(result: &Result<T, ApiError>) -> bool {
    matches!(result, Err(ApiError::Forbidden { .. }))
}

#[tokio::test]
async fn a_node_gets_what_the_drivers_of_its_own_pods_need() {
    let served = TestServer::new().await;
    let env = &served.env;
    let options = WriteOptions::default();
    env.node("n1", 1000).await;
    env.create(Kind::Secret, json!({"metadata": {"name": "s"}})).await;
    env.create(Kind::ServiceAccount, json!({"metadata": {"name": "robot"}})).await;
    let size = json!({"storage": "1Gi"});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": size}, "volumeName": "pv"});
    let claim = env.create(Kind::PersistentVolumeClaim, json!({"metadata": {"name": "c"}, "spec": spec})).await;
    let csi = json!({"driver": "d", "volumeHandle": "h", "nodeStageSecretRef": {"namespace": "default", "name": "s"}});
    let spec = json!({"accessModes": ["ReadWriteOnce"], "capacity": size, "csi": csi,
        "claimRef": {"namespace": "default", "name": "c", "uid": claim.object.meta().uid}});
    env.create(Kind::PersistentVolume, json!({"metadata": {"name": "pv"}, "spec": spec})).await;
    let mut user = pod("p", 1);
    user["spec"]["nodeName"] = json!("n1");
    user["spec"]["serviceAccountName"] = json!("robot");
    user["spec"]["volumes"] = json!([{"name": "v", "persistentVolumeClaim": {"claimName": "c"}}]);
    let user = env.create(Kind::Pod, user).await;
    let version = "storage.k8s.io/v1";
    let driver =
        json!({"apiVersion": version, "metadata": {"name": "d"}, "spec": {"tokenRequests": [{"audience": "vault"}]}});
    env.api.create(CSI_DRIVER.object(driver).unwrap(), &options).await.unwrap();
    let spec = json!({"attacher": "d", "nodeName": "n1", "source": {"persistentVolumeName": "pv"}});
    let attachment = json!({"apiVersion": version, "metadata": {"name": "a"}, "spec": spec});
    env.api.create(VOLUME_ATTACHMENT.object(attachment).unwrap(), &options).await.unwrap();

    let own = served.client("system:node:n1", "system:nodes");
    let other = served.client("system:node:n2", "system:nodes");
    for wanted in [key(Kind::Secret, "s"), VOLUME_ATTACHMENT.key("", "a")] {
        own.get(&wanted).await.unwrap();
        assert!(is_forbidden(&other.get(&wanted).await), "{wanted}");
    }
    let csi_node = CSI_NODE.object(json!({"apiVersion": version, "metadata": {"name": "n1"}, "spec": {}})).unwrap();
    assert!(is_forbidden(&other.create(csi_node.clone(), &options).await));
    own.create(csi_node, &options).await.unwrap();

    let mut grown = PersistentVolumeClaim::clone(claim.typed::<PersistentVolumeClaim>().unwrap());
    grown.status.capacity.insert("storage", Quantity::from_bytes(2 << 30));
    let grown = Object::PersistentVolumeClaim(grown.into());
    assert!(is_forbidden(&other.update(grown.clone(), Part::Status, &options).await));
    assert!(is_forbidden(&own.update(grown.clone(), Part::Main, &options).await));
    own.update(grown, Part::Status, &options).await.unwrap();

    for (audience, is_refused) in [("vault", false), ("bank", true)] {
        let mut request = TokenRequest::for_pod(user.typed::<Pod>().unwrap(), DEFAULT_LIFETIME);
        request.audiences = vec![audience.into()];
        let result = own.request_token(&request).await;
        assert_eq!(is_forbidden(&result), is_refused, "{audience}: {result:?}");
    }
    served.stop().await;
}

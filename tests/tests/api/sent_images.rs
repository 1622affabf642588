//! The leader's visits to the images of namespaces, on a manual clock. Fake nodes stand in for their stores.

use crate::fixture::{TestEnv, deployment, key};
use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use steersman_application::client::{ApiError, Client as _, DeleteOptions};
use steersman_application::image_sharing::sent::GRACE;
use steersman_application::image_sharing::{TRUST_LABEL, TRUSTED};
use steersman_domain::ports::{
    Clock as _, HeldImage, Image, ImageOrigin, PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver,
    StreamSender,
};
use steersman_domain::{Kind, MicroTime};
use steersman_driver::api::node_request::NodeRequest;
use steersman_driver::api::sent_images::keep_up;
use steersman_driver::api::streams::OtherServers;
use tokio::sync::Notify;

const PREFIX: &str = "default.sent.invalid/docker.io/library/";
const TRUSTED_NODE: &str = "keeper";
const NODES: [&str; 2] = [TRUSTED_NODE, "other"];
const MINUTE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Nodes {
    /// Each image with the name of its node.
    images: Mutex<Vec<(String, HeldImage)>>,
    has_been_asked: Notify,
}

impl Nodes {
    fn names(&self, node: &str) -> Vec<String> {
        let images = self.images.lock().expect("no holder has panicked");
        images.iter().filter(|(on, _)| on == node).map(|(_, held)| held.image.name.replace(PREFIX, "")).collect()
    }

    fn run(&self, node: &str, command: &Value) -> Value {
        let mut images = self.images.lock().expect("no holder has panicked");
        if command == "Namespaces" {
            if node == TRUSTED_NODE {
                self.has_been_asked.notify_one();
            }
            return json!(["default"]);
        }
        if command.get("List").is_some() {
            return images.iter().filter(|(on, _)| on == node).map(|(_, held)| json!(held)).collect();
        }
        let removed = command.get("Remove").unwrap_or_else(|| panic!("unexpected: {command}"));
        images.retain(|(on, held)| on != node || json!(held) != removed["image"]);
        Value::Null
    }
}

#[async_trait::async_trait]
impl OtherServers for Nodes {
    async fn relay(&self, node: &str, request: &NodeRequest) -> Option<Result<PodStream, ApiError>> {
        let NodeRequest::SentImage(command) = request else { return None };
        let reply = json!({"Ok": self.run(node, &json!(command))});
        Some(Ok(PodStream { input: Box::new(NoInput), output: Box::new(Reply(Some(reply.to_string().into()))) }))
    }
}

struct NoInput;

#[async_trait::async_trait]
impl StreamSender for NoInput {
    async fn send(&mut self, _: StreamInput) {}
}

struct Reply(Option<Bytes>);

#[async_trait::async_trait]
impl StreamReceiver for Reply {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        Ok(self.0.take().map_or(StreamOutput::End(0), StreamOutput::Data))
    }
}

/// Lets time pass, and then lets a whole visit happen. A visit has ended when the next one begins.
async fn visit_after(env: &TestEnv, nodes: &Nodes, time: Duration) {
    env.clock.advance(time);
    for _ in 0..2 {
        let asked = nodes.has_been_asked.notified();
        let ticking = async {
            loop {
                env.clock.advance(Duration::from_secs(1));
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            biased;
            () = asked => {}
            () = ticking => {}
        }
    }
}

#[tokio::test]
async fn an_image_leaves_all_nodes_when_it_is_an_hour_old_and_unused() {
    let env = TestEnv::new().await;
    let nodes = Arc::new(Nodes::default());
    env.api.set_other_servers(nodes.clone());
    for node in NODES {
        let labels = if node == TRUSTED_NODE { json!({TRUST_LABEL: TRUSTED}) } else { json!({}) };
        let status =
            json!({"conditions": [{"type": "Ready", "status": "True"}], "runtimeHandlers": [{"name": "container"}]});
        env.create(Kind::Node, json!({"metadata": {"name": node, "labels": labels}, "status": status})).await;
        for name in ["i:1", "i:2"] {
            let name = format!("{PREFIX}{name}").into();
            let image = Image { name, id: "i".into(), digest: "d".into(), size_bytes: 0, is_loaded: true };
            let held = HeldImage::new(image, Vec::new(), ImageOrigin::loaded(MicroTime(env.clock.now())));
            nodes.images.lock().unwrap().push((node.to_owned(), held));
        }
    }
    let mut user_of_first = deployment("web");
    user_of_first["metadata"]["namespace"] = json!("default");
    env.create(Kind::Deployment, user_of_first).await;

    let steps = async {
        visit_after(&env, &nodes, GRACE - 10 * MINUTE).await;
        assert_eq!(NODES.map(|node| nodes.names(node)), [["i:1", "i:2"]; 2]);
        visit_after(&env, &nodes, 10 * MINUTE).await;
        assert_eq!(NODES.map(|node| nodes.names(node)), [["i:1"]; 2]);
        env.api.delete(&key(Kind::Deployment, "web"), &DeleteOptions::default()).await.unwrap();
        visit_after(&env, &nodes, MINUTE).await;
        assert_eq!(NODES.map(|node| nodes.names(node).len()), [0, 0]);
    };
    tokio::select! {
        biased;
        () = keep_up(env.api.clone()) => panic!("the visits have ended"),
        ended = tokio::time::timeout(Duration::from_secs(30), steps) => ended.expect("the nodes are visited"),
    }
}

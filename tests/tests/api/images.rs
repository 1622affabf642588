//! The images that an agent may ask other nodes for.

use crate::fixture::{key, pod};
use crate::remote::TestServer;
use serde_json::json;
use steersman_application::client::{ApiError, Client as _};
use steersman_application::image_sharing::{ImageCommand, ImageRequest, Search};
use steersman_domain::Kind;
use steersman_domain::ports::StreamOutput;

/// Sends a command with the certificate of `n1` in the name of a node, and returns the first output.
async fn ask(served: &TestServer, node: &str, pod: &str, command: &ImageCommand) -> Result<StreamOutput, ApiError> {
    let client = served.client("system:node:n1", "system:nodes");
    let request = ImageRequest { pod: key(Kind::Pod, pod), uid: "any".into(), command: command.clone() };
    let mut stream = client.open_image(node, &request).await?;
    Ok(stream.output.next().await.expect("an output"))
}

#[tokio::test]
async fn a_node_asks_only_for_the_images_of_its_own_pods() {
    let served = TestServer::new().await;
    for (name, node) in [("own", "n1"), ("foreign", "n2")] {
        served.env.node(node, 1000).await;
        let mut value = pod(name, 1);
        value["spec"]["nodeName"] = json!(node);
        served.env.create(Kind::Pod, value).await;
    }
    let offers = |image: &str| ImageCommand::Offers { image: image.into(), search: Search::All };
    let fetch = |image: &str, node: &str| ImageCommand::Fetch {
        image: image.into(),
        node: node.into(),
        digest: "d".into(),
        is_optional: false,
    };
    assert_eq!(ask(&served, "n1", "own", &offers("i")).await, Ok(StreamOutput::Data("[]".into())));

    let with_secret = ImageCommand::Describe { image: "i".into(), secrets: vec!["other/registry".into()] };
    for (node, pod, command, expected) in [
        ("n1", "own", offers("other"), "only the images that its own pods use"),
        ("n1", "own", fetch("other", "n2"), "only the images that its own pods use"),
        ("n1", "foreign", offers("i"), "only the images that its own pods use"),
        ("n1", "missing", offers("i"), "only the images that its own pods use"),
        ("n2", "foreign", offers("i"), "403"),
        ("n1", "own", with_secret, "only an image's offers and blobs"),
        ("n1", "own", fetch("i", "n2/../n3"), "not found"),
        ("n1", "own", fetch("i", "n2"), "the agent of node n2 is not connected"),
    ] {
        let error = ask(&served, node, pod, &command).await.expect_err("refused").to_string();
        assert!(error.contains(expected), "{node} {pod} {command:?}: {error}");
    }
    served.stop().await;
}

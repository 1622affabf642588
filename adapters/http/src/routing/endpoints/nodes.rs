//! Steersman's endpoints below the path of a node. Most of them serve the agent of that node.

use crate::routing::access::{Access, Users};
use crate::routing::endpoint::{Endpoint, POST, READ_AND_POST};

pub(super) static ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/revoke"],
        methods: POST,
        access: Access::only(Users::Masters, "User {user} may not revoke nodes"),
        label: ["steersman.io", "v1", "nodes", "revoke"],
        handler: |call, path, _| Box::pin(async move { call.revoke(path.get("node")).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/metrics"],
        methods: POST,
        access: Access::NODE,
        label: ["steersman.io", "v1", "nodes", "metrics"],
        handler: |call, path, body| Box::pin(async move { call.push_metrics(path.get("node"), body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/access"],
        methods: POST,
        access: Access::NODE,
        label: ["steersman.io", "v1", "nodes", "access"],
        handler: |call, path, body| Box::pin(async move { call.review_node_access(path.get("node"), body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/messages"],
        methods: POST,
        access: Access::NODE,
        label: ["steersman.io", "v1", "nodes", "messages"],
        handler: |call, _, body| Box::pin(async move { call.message_link(body) }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/logs", "/apis/steersman.io/v1/nodes/{node}/logs/{id}"],
        methods: READ_AND_POST,
        access: Access::NODE,
        label: ["steersman.io", "v1", "nodes", "logs"],
        handler: |call, path, body| {
            Box::pin(async move { call.relay_logs(path.get("node"), path.find("id"), body).await })
        },
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/streams/{id}"],
        methods: POST,
        access: Access::NODE,
        label: ["steersman.io", "v1", "nodes", "streams"],
        handler: |call, path, body| {
            Box::pin(async move { call.accept_agent_stream(path.get("node"), path.get("id"), body) })
        },
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/images"],
        methods: POST,
        access: Access::NODE,
        label: ["steersman.io", "v1", "nodes", "images"],
        handler: |call, path, body| Box::pin(async move { call.serve_image_stream(path.get("node"), body) }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/nodes/{node}/podstreams"],
        methods: POST,
        access: Access::only(Users::Masters, "User {user} is not a server: use the subresources of pods"),
        label: ["steersman.io", "v1", "nodes", "streams"],
        handler: |call, path, body| Box::pin(async move { call.serve_peer_stream(path.get("node"), body) }),
    },
];

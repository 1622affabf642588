//! Steersman's own endpoints, except for those of a single node.

use crate::routing::access::{Access, Users};
use crate::routing::endpoint::{ANY, Endpoint, POST, READ, READ_AND_POST};

pub(super) static ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        paths: &["/apis/steersman.io/v1/diagnosis"],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "diagnosis", ""],
        handler: |call, _, _| Box::pin(call.diagnosis()),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/trace"],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "trace", ""],
        handler: |call, _, _| Box::pin(call.trace()),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/traffic"],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "traffic", ""],
        handler: |call, _, _| Box::pin(call.traffic()),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/trends"],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "trends", ""],
        handler: |call, _, _| Box::pin(call.trends()),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/releasekinds"],
        methods: POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "releasekinds", ""],
        handler: |call, _, _| Box::pin(call.define_releases()),
    },
    Endpoint {
        paths: &[
            "/apis/steersman.io/v1/namespaces/{namespace}/logs",
            "/apis/steersman.io/v1/namespaces/{namespace}/logs/{pod}",
        ],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "logs", ""],
        handler: |call, path, _| Box::pin(async move { call.kept_logs(path.get("namespace"), path.find("pod")).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/namespaces/{namespace}/inspections/{pod}"],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "inspections", ""],
        handler: |call, path, _| Box::pin(async move { call.inspection(path.get("namespace"), path.get("pod")).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/namespaces/{namespace}/queuedjobs/{queue}"],
        methods: READ_AND_POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "queuedjobs", ""],
        handler: |call, path, body| {
            Box::pin(async move { call.queued_jobs(path.get("namespace"), path.get("queue"), body).await })
        },
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/trials"],
        methods: POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "trials", ""],
        handler: |call, _, body| Box::pin(call.trials(body)),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/join"],
        methods: POST,
        access: Access::ANYONE,
        label: ["steersman.io", "v1", "join", ""],
        handler: |call, _, body| Box::pin(async move { call.join(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/renew"],
        methods: POST,
        access: Access::only(Users::Nodes, "User {user} is not a node: only nodes renew their certificates"),
        label: ["steersman.io", "v1", "renew", ""],
        handler: |call, _, body| Box::pin(async move { call.renew(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/jointokens"],
        methods: POST,
        access: Access::only(Users::Masters, "User {user} may not create join tokens"),
        label: ["steersman.io", "v1", "jointokens", ""],
        handler: |call, _, body| Box::pin(async move { call.new_token(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/dashboardlinks"],
        methods: POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "dashboardlinks", ""],
        handler: |call, _, body| Box::pin(async move { call.dashboard_link(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/state"],
        methods: READ_AND_POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "state", ""],
        handler: |call, _, body| Box::pin(async move { call.state(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/backups"],
        methods: POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "backups", ""],
        handler: |call, _, body| Box::pin(async move { call.backups(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/encryptionkeys"],
        methods: POST,
        access: Access::only(Users::Masters, "User {user} may not change the encryption keys"),
        label: ["steersman.io", "v1", "encryptionkeys", ""],
        handler: |call, _, body| Box::pin(async move { call.encryption_keys(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/authority"],
        methods: READ_AND_POST,
        access: Access::only(Users::Masters, "User {user} may not manage the cluster CA"),
        label: ["steersman.io", "v1", "authority", ""],
        handler: |call, _, body| Box::pin(async move { call.authority(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/authority/certificates"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["steersman.io", "v1", "authority", "certificates"],
        handler: |call, _, _| Box::pin(async move { call.authority_certificates() }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/authority/server"],
        methods: READ_AND_POST,
        access: Access::only(Users::Masters, "User {user} is not a server: use `steer authority`"),
        label: ["steersman.io", "v1", "authority", "server"],
        handler: |call, _, body| Box::pin(async move { call.authority_of_server(body).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/inheritance"],
        methods: READ,
        access: Access::only(
            Users::JoiningServers,
            "User {user} is not a joining server: only joining servers may read the cluster keys",
        ),
        label: ["steersman.io", "v1", "inheritance", ""],
        handler: |call, _, _| Box::pin(async move { call.join_bundle().await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/servers/{path..}"],
        methods: ANY,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "servers", ""],
        handler: |call, path, _| Box::pin(async move { call.servers(&path.all()).await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/revisions"],
        methods: READ,
        // Lists already return their revision, and any reader of objects needs this for `--at`.
        access: Access::AUTHENTICATED,
        label: ["steersman.io", "v1", "revisions", ""],
        handler: |call, _, _| Box::pin(async move { call.revisions().await }),
    },
    Endpoint {
        paths: &["/apis/steersman.io/v1/changes"],
        methods: READ,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "changes", ""],
        handler: |call, _, _| Box::pin(async move { call.changes().await }),
    },
    Endpoint {
        paths: &[
            "/apis/steersman.io/v1/namespaces/{namespace}/images",
            "/apis/steersman.io/v1/namespaces/{namespace}/images/{step}",
        ],
        methods: READ_AND_POST,
        access: Access::HANDLER,
        label: ["steersman.io", "v1", "images", ""],
        handler: |call, path, body| Box::pin(async move { call.images(&path, body).await }),
    },
    Endpoint {
        paths: &["/k4s/{kind}/{name..}"],
        methods: ANY,
        access: Access::only(Users::Masters, "User {user} cannot use the path \"/k4s\""),
        label: ["", "", "", "/k4s"],
        handler: |call, path, body| Box::pin(async move { call.k4s(&path.all(), body).await }),
    },
];

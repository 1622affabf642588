//! Endpoints other than the objects of Kubernetes: one row with path, methods, access rule, metric
//! label and handler for each. The dispatcher applies the rules, self-reviews read them, and the
//! request metrics take their labels from here.
//!
//! To add an endpoint, write a handler and a row. As an example, an endpoint that restarts a node:
//!
//! ```text
//! // handlers/restart.rs
//! impl Call<'_> {
//!     pub(crate) async fn restart(&self, node: &str) -> Result<Response<Body>, Failure> { … }
//! }
//!
//! // ENDPOINTS
//! Endpoint {
//!     paths: &["/apis/steersman.io/v1/nodes/{node}/restart"],
//!     methods: POST,
//!     access: Access::only(Users::Masters, "User {user} may not restart nodes"),
//!     label: ["steersman.io", "v1", "nodes", "restart"],
//!     handler: |call, path, _| Box::pin(async move { call.restart(path.get("node")).await }),
//! },
//! ```
//!
//! [`path`](crate::routing::path) explains the patterns, [`Access`] the rules. A kind of Kubernetes
//! needs no row: its paths follow from its schema. Its subresources have [their own
//! table](crate::routing::subresources).

use crate::auth::access::{Access, Users};
use crate::handlers::metrics::MetricsPath;
use crate::handlers::reported::ReportedPath;
use crate::handlers::review::Review;
use crate::routing::endpoint::{ANY, Endpoint, POST, READ, READ_AND_POST, READ_AND_REPORT};
use crate::routing::path::PathParams;
use crate::routing::requests::{EndpointLabel, MAX_ENDPOINTS, OTHER};
use crate::routing::route::{address, segments};
use steersman_apiserver::access::user::User;
use steersman_apiserver::address::Address;

static ENDPOINTS: &[Endpoint] = &[
    Endpoint {
        paths: &["/healthz/{check..}", "/livez/{check..}", "/readyz/{check..}"],
        methods: READ,
        access: Access::ANYONE,
        label: ["", "", "", "/healthz"],
        handler: |call, _, _| Box::pin(async move { Ok(call.health()) }),
    },
    Endpoint {
        paths: &["/version"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/version"],
        handler: |call, _, _| Box::pin(async move { call.version() }),
    },
    Endpoint {
        paths: &["/metrics"],
        methods: READ,
        access: Access::only(Users::Monitoring, "forbidden: User {user} cannot get path \"/metrics\""),
        label: ["", "", "", "/metrics"],
        handler: |call, _, _| Box::pin(async move { call.exposition().await }),
    },
    Endpoint {
        paths: &["/"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/apis"],
        handler: |call, _, _| Box::pin(async move { call.api_paths().await }),
    },
    Endpoint {
        paths: &["/api"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/apis"],
        handler: |call, _, _| Box::pin(async move { call.core_versions().await }),
    },
    Endpoint {
        paths: &["/api/v1"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/apis"],
        handler: |call, _, _| Box::pin(async move { call.api_resources("", "v1").await }),
    },
    Endpoint {
        paths: &["/apis"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/apis"],
        handler: |call, _, _| Box::pin(async move { call.api_groups().await }),
    },
    Endpoint {
        paths: &["/apis/{group}"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/apis"],
        handler: |call, path, _| Box::pin(async move { call.api_group(path.get("group")).await }),
    },
    Endpoint {
        paths: &["/apis/{group}/{version}"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/apis"],
        handler: |call, path, _| {
            Box::pin(async move { call.api_resources(path.get("group"), path.get("version")).await })
        },
    },
    Endpoint {
        paths: &["/openapi/v2"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/openapi"],
        handler: |call, _, _| Box::pin(async move { call.openapi_v2().await }),
    },
    Endpoint {
        paths: &["/openapi/v3/{document..}"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/openapi"],
        handler: |call, path, _| Box::pin(async move { call.openapi_v3(&path.all().join("/")).await }),
    },
    Endpoint {
        paths: &["/api/v1/componentstatuses", "/api/v1/componentstatuses/{name}"],
        methods: READ,
        access: Access::HANDLER,
        label: OTHER,
        handler: |call, path, _| Box::pin(async move { call.components(path.find("name")).await }),
    },
    Endpoint {
        paths: &["/api/v1/namespaces/{namespace}/bindings"],
        methods: POST,
        access: Access::RESOURCE.on_every_method(),
        label: ["", "v1", "bindings", ""],
        handler: |call, path, body| Box::pin(async move { call.bindings(path.get("namespace"), body).await }),
    },
    Endpoint {
        paths: &["/apis/authentication.k8s.io/v1/selfsubjectreviews"],
        methods: POST,
        access: Access::AUTHENTICATED,
        label: ["authentication.k8s.io", "v1", "selfsubjectreviews", ""],
        handler: |call, _, body| Box::pin(async move { call.review(Review::User, may_use, body).await }),
    },
    Endpoint {
        paths: &["/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"],
        methods: POST,
        access: Access::AUTHENTICATED,
        label: ["authorization.k8s.io", "v1", "selfsubjectaccessreviews", ""],
        handler: |call, _, body| Box::pin(async move { call.review(Review::Access, may_use, body).await }),
    },
    Endpoint {
        paths: &["/apis/authorization.k8s.io/v1/selfsubjectrulesreviews"],
        methods: POST,
        access: Access::AUTHENTICATED,
        label: ["authorization.k8s.io", "v1", "selfsubjectrulesreviews", ""],
        handler: |call, _, body| Box::pin(async move { call.review(Review::Rules, may_use, body).await }),
    },
    Endpoint {
        paths: &["/apis/authorization.k8s.io/v1/subjectaccessreviews"],
        methods: POST,
        access: Access::RESOURCE,
        label: ["authorization.k8s.io", "v1", "subjectaccessreviews", ""],
        handler: |call, _, body| Box::pin(call.review_subject(None, may_use, body)),
    },
    Endpoint {
        paths: &["/apis/authorization.k8s.io/v1/namespaces/{namespace}/localsubjectaccessreviews"],
        methods: POST,
        access: Access::RESOURCE,
        label: ["authorization.k8s.io", "v1", "localsubjectaccessreviews", ""],
        handler: |call, path, body| {
            Box::pin(async move { call.review_subject(path.find("namespace"), may_use, body).await })
        },
    },
    Endpoint {
        paths: &["/apis/authentication.k8s.io/v1/tokenreviews"],
        methods: POST,
        access: Access::RESOURCE,
        label: ["authentication.k8s.io", "v1", "tokenreviews", ""],
        handler: |call, _, body| Box::pin(call.review_token(body)),
    },
    Endpoint {
        paths: &["/.well-known/openid-configuration"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/openid"],
        handler: |call, _, _| Box::pin(async move { Ok(call.issuer_configuration()) }),
    },
    Endpoint {
        paths: &["/openid/v1/jwks"],
        methods: READ,
        access: Access::AUTHENTICATED,
        label: ["", "", "", "/openid"],
        handler: |call, _, _| Box::pin(async move { Ok(call.issuer_keys()) }),
    },
    Endpoint {
        paths: &["/apis/metrics.k8s.io/v1beta1/nodes", "/apis/metrics.k8s.io/v1beta1/nodes/{name}"],
        methods: ANY,
        access: Access::HANDLER,
        label: ["metrics.k8s.io", "v1beta1", "nodes", ""],
        handler: |call, path, _| Box::pin(async move { call.metrics(&MetricsPath::nodes(&path)).await }),
    },
    Endpoint {
        paths: &[
            "/apis/metrics.k8s.io/v1beta1/pods",
            "/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods",
            "/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods/{name}",
        ],
        methods: ANY,
        access: Access::HANDLER,
        label: ["metrics.k8s.io", "v1beta1", "pods", ""],
        handler: |call, path, _| Box::pin(async move { call.metrics(&MetricsPath::pods(&path)).await }),
    },
    Endpoint {
        paths: &["/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{metric}"],
        methods: READ_AND_REPORT,
        access: Access::HANDLER,
        label: ["external.metrics.k8s.io", "v1beta1", "", ""],
        handler: |call, path, body| {
            Box::pin(async move { call.reported_metric(&ReportedPath::external(&path), body).await })
        },
    },
    Endpoint {
        paths: &[
            "/apis/custom.metrics.k8s.io/v1beta2/namespaces/{namespace}/metrics/{metric}",
            "/apis/custom.metrics.k8s.io/v1beta2/namespaces/{namespace}/{resource}/{name}/{metric}",
        ],
        methods: READ_AND_REPORT,
        access: Access::HANDLER,
        label: ["external.metrics.k8s.io", "v1beta1", "", ""],
        handler: |call, path, body| {
            Box::pin(async move { call.reported_metric(&ReportedPath::custom("v1beta2", &path), body).await })
        },
    },
    Endpoint {
        paths: &[
            "/apis/custom.metrics.k8s.io/v1beta1/namespaces/{namespace}/metrics/{metric}",
            "/apis/custom.metrics.k8s.io/v1beta1/namespaces/{namespace}/{resource}/{name}/{metric}",
        ],
        methods: READ_AND_REPORT,
        access: Access::HANDLER,
        label: ["external.metrics.k8s.io", "v1beta1", "", ""],
        handler: |call, path, body| {
            Box::pin(async move { call.reported_metric(&ReportedPath::custom("v1beta1", &path), body).await })
        },
    },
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
        paths: &["/apis/steersman.io/v1/nodes/{node}/revoke"],
        methods: POST,
        access: Access::only(Users::Masters, "User {user} may not revoke nodes"),
        label: ["steersman.io", "v1", "nodes", "revoke"],
        handler: |call, path, _| Box::pin(async move { call.revoke(path.get("node")).await }),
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
        access: Access::only(Users::Masters, "User {user} may not manage the authority of the cluster"),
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
            "User {user} is not a joining server: only those may read the keys of the cluster",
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
        access: Access::only(
            Users::Readers,
            "changes.steersman.io is forbidden: User {user} cannot read them: use a member of system:masters or \
                steersman:viewers",
        )
        .on_every_method(),
        label: ["steersman.io", "v1", "changes", ""],
        handler: |call, _, _| Box::pin(async move { call.changes().await }),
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
        paths: &["/apis/steersman.io/v1/nodes/{node}/podstreams"],
        methods: POST,
        access: Access::only(Users::Masters, "User {user} is not a server: use the subresources of pods"),
        label: ["steersman.io", "v1", "nodes", "streams"],
        handler: |call, path, body| Box::pin(async move { call.serve_peer_stream(path.get("node"), body) }),
    },
    Endpoint {
        paths: &["/k4s/{kind}/{name..}"],
        methods: ANY,
        access: Access::only(Users::Masters, "User {user} cannot use the path \"/k4s\""),
        label: ["", "", "", "/k4s"],
        handler: |call, path, body| Box::pin(async move { call.k4s(&path.all(), body).await }),
    },
];

/// Target of a path.
pub(crate) enum Route {
    /// An object, a collection, or a subresource.
    Object(Address),
    Endpoint(&'static Endpoint, PathParams),
}

/// Returns the target of a path, or `None` for unknown paths.
pub(crate) fn route(path: &str) -> Option<Route> {
    let segments = segments(path)?;
    let segments: Vec<&str> = segments.iter().map(|segment| &**segment).collect();
    if let Some(address) = address(&segments) {
        return Some(Route::Object(address));
    }
    ENDPOINTS.iter().find_map(|endpoint| {
        let params = endpoint.paths.iter().find_map(|pattern| PathParams::parse(pattern, &segments))?;
        Some(Route::Endpoint(endpoint, params))
    })
}

/// Returns whether the groups of a user allow a path with a verb such as `get`. Access to objects is decided by
/// their attributes, and not here.
fn may_use(user: &User, verb: &str, path: &str) -> bool {
    match route(path) {
        _ if user.is_master() => true,
        Some(Route::Endpoint(endpoint, path)) => {
            let has_verb = endpoint.methods.iter().any(|method| method.as_str().to_lowercase() == verb);
            has_verb && endpoint.access.allows(user, &path)
        }
        Some(Route::Object(_)) | None => false,
    }
}

/// Returns the index of the counters for a label: that of the first endpoint with it.
pub(crate) fn counter_index(label: EndpointLabel) -> usize {
    const { assert!(ENDPOINTS.len() < MAX_ENDPOINTS, "raise MAX_ENDPOINTS") };
    ENDPOINTS.iter().position(|endpoint| endpoint.label == label).unwrap_or_default()
}

#[cfg(test)]
mod tests;

//! The endpoints that a kube-apiserver has too: health, discovery, reviews and metrics.

use super::may_use;
use crate::handlers::metrics::MetricsPath;
use crate::handlers::reported::ReportedPath;
use crate::handlers::review::Review;
use crate::request_metrics::OTHER;
use crate::routing::access::{Access, Users};
use crate::routing::endpoint::{ANY, Endpoint, POST, READ, READ_AND_REPORT};

pub(super) static ENDPOINTS: &[Endpoint] = &[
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
];

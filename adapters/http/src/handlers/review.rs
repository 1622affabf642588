//! Reviews of a user's identity, access and rules: the user's own, or with a SubjectAccessReview
//! those of another. They are not stored. The results come from the same rules that authorize requests.

use crate::call::Call;
use crate::wire::body::Body;
use crate::wire::negotiate::{self, Format};
use http::{Response, StatusCode};
use serde_json::{Value, json};
use steersman_apiserver::access::BY_RBAC;
use steersman_apiserver::access::attributes::{Attributes, Decision};
use steersman_apiserver::access::rbac::Permission;
use steersman_apiserver::access::user::User;
use steersman_apiserver::status::Failure;
use steersman_domain::selector::{FieldRequirement, FieldSelector, Requirement, Selector};
use steersman_domain::validate::{FieldError, FieldErrorKind};
use steersman_kubernetes::Gvk;

const GROUP: &str = "authorization.k8s.io";

/// Discovery paths, which every authenticated user may read.
const DISCOVERY: &[&str] =
    &["/", "/api", "/api/*", "/apis", "/apis/*", "/healthz", "/livez", "/openapi", "/openapi/*", "/readyz", "/version"];

/// Kind of self-review.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Review {
    /// SelfSubjectReview.
    User,
    /// SelfSubjectAccessReview.
    Access,
    /// SelfSubjectRulesReview.
    Rules,
}

/// Returns whether a user may use a path with a verb, as [`crate::routing::endpoints`] says.
type MayUse = fn(user: &User, verb: &str, path: &str) -> bool;

impl Review {
    fn gvk(self) -> Gvk<'static> {
        match self {
            Review::User => Gvk::new("authentication.k8s.io", "v1", "SelfSubjectReview"),
            Review::Access => Gvk::new("authorization.k8s.io", "v1", "SelfSubjectAccessReview"),
            Review::Rules => Gvk::new("authorization.k8s.io", "v1", "SelfSubjectRulesReview"),
        }
    }
}

impl Call<'_> {
    /// Responds to a self-review request.
    pub(crate) async fn review(
        mut self,
        review: Review,
        may_use: MayUse,
        body: Body,
    ) -> Result<Response<Body>, Failure> {
        negotiate::format_among(self.headers, |form| form == Format::Json).ok_or_else(Failure::not_acceptable)?;
        self.query.dry_run()?;
        let mut value = self.body_value(review.gvk(), body).await?;
        value["status"] = match review {
            Review::User => json!({"userInfo": self.identity.info()}),
            Review::Access => self.access_review(self.user, &value["spec"], may_use).await?,
            Review::Rules if value["spec"]["namespace"].as_str().unwrap_or_default().is_empty() => {
                return Err(Failure::invalid_parameter("spec.namespace", "Required value: namespace"));
            }
            Review::Rules => {
                self.rules_review(value["spec"]["namespace"].as_str().unwrap_or_default(), may_use).await?
            }
        };
        Ok(self.json(StatusCode::CREATED, &value))
    }

    /// Responds to a SubjectAccessReview, or with a namespace to a LocalSubjectAccessReview.
    pub(crate) async fn review_subject(
        mut self,
        namespace: Option<&str>,
        may_use: MayUse,
        body: Body,
    ) -> Result<Response<Body>, Failure> {
        let kind = if namespace.is_some() { "LocalSubjectAccessReview" } else { "SubjectAccessReview" };
        let mut value = self.body_value(Gvk::new(GROUP, "v1", kind), body).await?;
        let spec = &value["spec"];
        let groups: Vec<&str> = spec["groups"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let user = User::new(spec["user"].as_str().unwrap_or_default(), &groups);
        let errors = subject_errors(spec, &user, namespace);
        if !errors.is_empty() {
            return Err(Failure::invalid_request(GROUP, kind, &errors));
        }
        value["status"] = self.access_review(&user, spec, may_use).await?;
        Ok(self.json(StatusCode::CREATED, &value))
    }

    /// Returns the rules of the user's groups, and those of its roles in a namespace.
    async fn rules_review(&self, namespace: &str, may_use: MayUse) -> Result<Value, Failure> {
        let mut status = rules(self.user, may_use);
        let policy = self.server().rbac().policy(self.api()).await?;
        for rule in policy.grants(self.user, namespace).filter(|_| !self.user.is_master()).flat_map(|grant| grant.rules)
        {
            let field = if rule.paths.is_empty() { "resourceRules" } else { "nonResourceRules" };
            if let (Value::Array(rules), rule) = (&mut status[field], json!(rule))
                && !rules.contains(&rule)
            {
                rules.push(rule);
            }
        }
        Ok(status)
    }

    /// Returns the binding that gives a user a permission, as the reason of a review.
    async fn binding(&self, user: &User, namespace: &str, wanted: Permission<'_>) -> Result<Option<String>, Failure> {
        let policy = self.server().rbac().policy(self.api()).await?;
        Ok(policy.find(user, namespace, wanted).map(|grant| grant.to_string()))
    }

    async fn access_review(&self, user: &User, spec: &Value, may_use: MayUse) -> Result<Value, Failure> {
        let (allowed, reason) = match (&spec["resourceAttributes"], &spec["nonResourceAttributes"]) {
            (Value::Object(_), Value::Object(_)) | (Value::Null, Value::Null) => {
                let reason = "must specify exactly one of: nonResourceAttributes or resourceAttributes";
                return Err(Failure::invalid_parameter("spec", reason));
            }
            (Value::Null, attrs) => {
                let [verb, path] = ["verb", "path"].map(|field| attrs[field].as_str().unwrap_or_default());
                // Below these paths are resources, which the rule for discovery does not open.
                let is_resource = path.starts_with("/api/") || path.starts_with("/apis/");
                let wanted = if is_resource { Permission::on_everything("*") } else { Permission::Path { verb, path } };
                match may_use(user, verb, path) {
                    true => (true, String::new()),
                    false => self.binding(user, "", wanted).await?.map(|reason| (true, reason)).unwrap_or_default(),
                }
            }
            (attrs, _) => {
                let get = |field: &str| attrs[field].as_str().unwrap_or_default();
                // Kubernetes matches rules against `resource/subresource` as one string, so clients may send it that way.
                let (resource, subresource) = match get("resource").split_once('/') {
                    Some(parts) if get("subresource").is_empty() => parts,
                    _ => (get("resource"), get("subresource")),
                };
                let attrs = Attributes {
                    verb: get("verb"),
                    group: get("group"),
                    resource,
                    subresource,
                    namespace: get("namespace"),
                    name: get("name"),
                    fields: fields(&attrs["fieldSelector"]),
                    labels: labels(&attrs["labelSelector"]),
                };
                match self.server().decide(user, &attrs).await? {
                    Decision::Allowed(BY_RBAC) => {
                        (true, self.binding(user, attrs.namespace, attrs.permission()).await?.unwrap_or_default())
                    }
                    Decision::Allowed(reason) => (true, reason.to_owned()),
                    Decision::Denied(reason) => (false, reason),
                }
            }
        };
        let mut status = json!({"allowed": allowed});
        if !reason.is_empty() {
            status["reason"] = json!(reason);
        }
        Ok(status)
    }
}

/// Returns the equality requirements of a field selector. Others are ignored.
fn fields(selector: &Value) -> FieldSelector {
    let raw = selector["rawSelector"].as_str().unwrap_or_default();
    let mut fields = FieldSelector::parse(raw).unwrap_or_default();
    for requirement in selector["requirements"].as_array().into_iter().flatten() {
        let values = requirement["values"].as_array().map_or(&[][..], Vec::as_slice);
        if let ("In", [Value::String(value)]) = (requirement["operator"].as_str().unwrap_or_default(), values) {
            let path = requirement["key"].as_str().unwrap_or_default().into();
            fields.0.push(FieldRequirement { path, value: value.as_str().into(), equal: true });
        }
    }
    fields
}

/// Returns the equality requirements of a label selector. Others are ignored.
fn labels(selector: &Value) -> Selector {
    let mut labels = Selector::parse(selector["rawSelector"].as_str().unwrap_or_default()).unwrap_or_default();
    let equal = fields(&json!({"requirements": selector["requirements"]}));
    labels.0.extend(equal.0.into_iter().map(|field| Requirement::In(field.path, vec![field.value])));
    labels
}

/// Validates the spec of a review of another user, which may be limited to a namespace.
fn subject_errors(spec: &Value, user: &User, namespace: Option<&str>) -> Vec<FieldError> {
    let resource = &spec["resourceAttributes"];
    let path = &spec["nonResourceAttributes"];
    let mut errors = Vec::new();
    let mut invalid = |field: &str, detail: &str| errors.push(FieldError::new(FieldErrorKind::Invalid, field, detail));
    if resource.is_null() == path.is_null() {
        let detail = "exactly one of nonResourceAttributes or resourceAttributes must be specified";
        invalid("spec.resourceAttributes", detail);
    }
    if user.name.is_empty() && user.groups.is_empty() {
        invalid("spec.user", "at least one of user or group must be specified");
    }
    if namespace.is_some_and(|namespace| !resource.is_null() && resource["namespace"] != namespace) {
        invalid("spec.resourceAttributes.namespace", "must match metadata.namespace");
    }
    if namespace.is_some() && !path.is_null() {
        invalid("spec.nonResourceAttributes", "disallowed on this kind of request");
    }
    errors
}

fn rule(verbs: &[&str], groups: &[&str], resources: &[&str], names: &[&str]) -> Value {
    let mut rule = json!({"verbs": verbs, "apiGroups": groups, "resources": resources});
    if !names.is_empty() {
        rule["resourceNames"] = json!(names);
    }
    rule
}

/// Returns the permissions of a user's groups, as far as unconditional rules can express them.
fn rules(user: &User, may_use: MayUse) -> Value {
    if user.is_master() {
        return json!({"incomplete": false, "resourceRules": [rule(&["*"], &["*"], &["*"], &[])],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}]});
    }
    let mut resources = vec![
        rule(&["create"], &["authorization.k8s.io"], &["selfsubjectaccessreviews", "selfsubjectrulesreviews"], &[]),
        rule(&["create"], &["authentication.k8s.io"], &["selfsubjectreviews"], &[]),
    ];
    let mut status = json!({"incomplete": false});
    if let Some(node) = user.node() {
        resources.extend(node_rules(node));
        status["incomplete"] = json!(true);
        status["evaluationError"] = json!(
            "a node agent may also use the pods on its node, and the secrets, configmaps and serviceaccounts that \
                they refer to: check access to one by name"
        );
    }
    if user.can_read() {
        resources.push(rule(&["get", "list", "watch"], &["*"], &["*"], &[]));
        status["incomplete"] = json!(true);
        status["evaluationError"] = json!("members of steersman:viewers may not read secrets");
    }
    status["resourceRules"] = json!(resources);
    let mut paths = DISCOVERY.to_vec();
    if may_use(user, "get", "/metrics") {
        paths.push("/metrics");
    }
    status["nonResourceRules"] = json!([{"verbs": ["get"], "nonResourceURLs": paths}]);
    status
}

fn node_rules(node: &str) -> Vec<Value> {
    let read = ["get", "list", "watch"];
    vec![
        rule(&read, &[""], &["nodes", "services"], &[]),
        rule(&read, &["discovery.k8s.io"], &["endpointslices"], &[]),
        rule(&read, &["networking.k8s.io"], &["networkpolicies"], &[]),
        rule(&read, &["node.k8s.io"], &["runtimeclasses"], &[]),
        rule(&["create", "update", "patch"], &[""], &["nodes"], &[node]),
        rule(&["update", "patch"], &[""], &["nodes/status"], &[node]),
        rule(&["create", "get", "update", "patch", "delete"], &["coordination.k8s.io"], &["leases"], &[node]),
        rule(&["create", "update", "patch"], &["", "events.k8s.io"], &["events"], &[]),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authorizer::node_always_allowed;

    #[test]
    fn reported_node_rules_match_the_authorizer() {
        let texts = |value: &Value| -> Vec<String> {
            value.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
        };
        let mut checked = 0;
        for rule in node_rules("n1") {
            let name = texts(&rule["resourceNames"]).pop().unwrap_or_default();
            for group in texts(&rule["apiGroups"]) {
                for resource in texts(&rule["resources"]) {
                    let (resource, sub) = resource.split_once('/').unwrap_or((&resource, ""));
                    for verb in texts(&rule["verbs"]) {
                        let namespace = if resource == "leases" { "kube-node-lease" } else { "" };
                        let attrs = Attributes {
                            verb: &verb,
                            group: &group,
                            resource,
                            subresource: sub,
                            namespace,
                            name: &name,
                            ..Attributes::default()
                        };
                        assert!(node_always_allowed("n1", &attrs), "{attrs:?}");
                        checked += 1;
                    }
                }
            }
        }
        assert!(checked > 20, "{checked}");
    }

    #[test]
    fn selectors_are_read_in_both_forms() {
        let wanted = FieldSelector::parse("spec.nodeName=n1").expect("parses");
        assert_eq!(fields(&json!({"rawSelector": "spec.nodeName=n1"})), wanted);
        let requirement = |operator: &str, values: Value| json!({"requirements": [{"key": "spec.nodeName", "operator": operator, "values": values}]});
        assert_eq!(fields(&requirement("In", json!(["n1"]))), wanted);
        assert_eq!(fields(&requirement("NotIn", json!(["n1"]))), FieldSelector::default());
        assert_eq!(fields(&requirement("In", json!(["n1", "n2"]))), FieldSelector::default());
    }
}

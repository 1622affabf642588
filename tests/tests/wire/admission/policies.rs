//! Validating and mutating admission policies.

use super::{collection, config_map, define_widgets, rule, with};
use crate::fixture::{CONFIG_MAPS, DEPLOYMENTS, PODS, TestEnv, deployment, pod};
use serde_json::{Value, json};

const VALIDATING: &str = "ValidatingAdmissionPolicy";
const MUTATING: &str = "MutatingAdmissionPolicy";

/// Creates the policy `p` for a resource, and its binding `b`.
async fn bind(env: &TestEnv, kind: &str, resource: &str, policy: Value, binding: Value) {
    let spec = with(json!({"matchConstraints": {"resourceRules": [rule(&[resource])]}}), policy);
    env.post(&collection(kind), &json!({"metadata": {"name": "p"}, "spec": spec})).await.expect(201);
    let binding = json!({"metadata": {"name": "b"}, "spec": with(json!({"policyName": "p"}), binding)});
    env.post(&collection(&format!("{kind}Binding")), &binding).await.expect(201);
}

fn deny() -> Value {
    json!({"validationActions": ["Deny"]})
}

fn validation(expression: &str) -> Value {
    json!({"validations": [{"expression": expression}]})
}

#[tokio::test]
async fn a_violation_is_denied_with_its_message() {
    let env = TestEnv::new().await;
    let policy = json!({
        "variables": [{"name": "replicas", "expression": "object.spec.replicas"},
            {"name": "unused", "expression": "object.missing"},
            {"name": "excess", "expression": "variables.replicas - 2"}],
        "matchConditions": [{"name": "writes", "expression": "request.operation != 'DELETE'"}],
        "validations": [{"expression": "has(variables.excess) && variables.excess <= 0 && (true || variables.unused)",
            "messageExpression": "'%d too many in %s'.format([variables.excess, namespaceObject.metadata.name])"}]});
    bind(&env, VALIDATING, "deployments", policy, deny()).await;
    let expected = "deployments.apps \"web\" is forbidden: ValidatingAdmissionPolicy 'p' with binding 'b' denied request: \
        1 too many in default";
    assert_eq!(env.post(DEPLOYMENTS, &deployment("web")).await.failure(422, "Invalid"), expected);
    let mut small = deployment("web");
    small["spec"]["replicas"] = json!(2);
    env.post(DEPLOYMENTS, &small).await.expect(201);
    env.delete(&format!("{DEPLOYMENTS}/web")).await.expect(200);
}

#[tokio::test]
async fn a_binding_may_only_warn_and_limit_the_objects() {
    let env = TestEnv::new().await;
    let excluded = with(rule(&["configmaps"]), json!({"resourceNames": ["exempt"]}));
    let binding =
        json!({"validationActions": ["Warn", "Audit"], "matchResources": {"excludeResourceRules": [excluded]}});
    bind(&env, VALIDATING, "*", validation("false"), binding).await;
    let response = env.post(CONFIG_MAPS, &config_map("a", json!({}))).await;
    response.expect(201);
    let expected = "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': failed expression: false";
    assert_eq!(response.warnings(), [format!("299 - \"{expected}\"")]);
    assert!(env.post(CONFIG_MAPS, &config_map("exempt", json!({}))).await.warnings().is_empty());
}

#[tokio::test]
async fn errors_follow_the_failure_policy_and_a_policy_cannot_protect_itself() {
    let env = TestEnv::new().await;
    bind(&env, VALIDATING, "*", validation("object.data.k == 'v'"), deny()).await;
    let message = env.post(CONFIG_MAPS, &config_map("a", json!({"x": ""}))).await.failure(422, "Invalid");
    assert!(message.ends_with("expression 'object.data.k == 'v'' resulted in error: no such key: k"), "{message}");
    let ignore = json!({"spec": {"failurePolicy": "Ignore"}});
    env.patch(&format!("{}/p", collection(VALIDATING)), "merge", &ignore).await.expect(200);
    env.post(CONFIG_MAPS, &config_map("a", json!({"x": ""}))).await.expect(201);
}

#[tokio::test]
async fn every_selected_parameter_must_agree() {
    let env = TestEnv::new().await;
    define_widgets(&env).await;
    let policy = json!({"paramKind": {"apiVersion": "example.com/v2", "kind": "Widget"},
        "validations": [{"expression": "object.spec.replicas <= params.spec.size", "reason": "Forbidden"}]});
    let binding = with(deny(), json!({"paramRef": {"selector": {}, "parameterNotFoundAction": "Deny"}}));
    bind(&env, VALIDATING, "deployments", policy, binding).await;
    let message = env.post(DEPLOYMENTS, &deployment("a")).await.failure(422, "Invalid");
    assert!(message.ends_with("no params found for policy binding with `Deny` parameterNotFoundAction"), "{message}");
    for (name, namespace, size, code) in
        [("a", "default", 3, 201), ("b", "kube-system", 1, 201), ("c", "default", 2, 403)]
    {
        let widget = json!({"metadata": {"name": name}, "spec": {"size": size}});
        env.post(&format!("/apis/example.com/v1/namespaces/{namespace}/widgets"), &widget).await.expect(201);
        env.post(DEPLOYMENTS, &deployment(name)).await.expect(code);
    }
}

#[tokio::test]
async fn the_authorizer_answers_for_the_user_and_for_service_accounts() {
    let env = TestEnv::new().await;
    let expression = "authorizer.requestResource.check('delete').allowed() && authorizer.serviceAccount('default', \
        object.data.account).group('').resource('secrets').namespace('default').check('get').allowed()";
    bind(&env, VALIDATING, "configmaps", validation(expression), deny()).await;
    let role = json!({"kind": "ClusterRole", "name": "cluster-admin", "apiGroup": "rbac.authorization.k8s.io"});
    let binding = json!({"metadata": {"name": "r"}, "roleRef": role,
        "subjects": [{"kind": "ServiceAccount", "name": "reader", "namespace": "default"}]});
    env.post("/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings", &binding).await.expect(201);
    env.post(CONFIG_MAPS, &config_map("a", json!({"account": "other"}))).await.failure(422, "Invalid");
    env.post(CONFIG_MAPS, &config_map("a", json!({"account": "reader"}))).await.expect(201);
}

#[tokio::test]
async fn mutations_merge_by_key_and_patch() {
    let env = TestEnv::new().await;
    let json_patch = |expression: &str| json!({"patchType": "JSONPatch", "jsonPatch": {"expression": expression}});
    let merged = "Object{metadata: Object.metadata{labels: {'count': string(size(object.spec.containers))}}, \
        spec: Object.spec{containers: [Object.spec.containers{name: 'proxy', image: variables.image}]}}";
    let policy = json!({"reinvocationPolicy": "Never", "variables": [{"name": "image", "expression": "'p'"}], "mutations": [
        {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": merged}},
        json_patch("[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('a.b/c'), value: 'd'}]"),
        json_patch("[JSONPatch{op: 'test', path: '/metadata/name', value: 'other'}, JSONPatch{op: 'remove', path: '/spec'}]"),
    ]});
    bind(&env, MUTATING, "pods", policy, json!({})).await;
    let created = env.post(PODS, &pod("web")).await.expect(201);
    assert_eq!(created["metadata"]["labels"], json!({"count": "1", "a.b/c": "d"}));
    let containers = created["spec"]["containers"].as_array().expect("a list");
    let mut images: Vec<_> = containers.iter().filter_map(|container| container["image"].as_str()).collect();
    images.sort_unstable();
    assert_eq!(images, ["one", "p"]);
    env.post(PODS, &pod("other")).await.failure(422, "Invalid");
}

//! Validation of the configurations, with the messages of kube-apiserver.

use super::{collection, rule, with};
use crate::fixture::TestEnv;
use serde_json::{Value, json};

async fn check(env: &TestEnv, kind: &str, fields: Value, expected: &str) {
    let object = with(json!({"metadata": {"name": "a"}}), fields);
    let message = env.post(&collection(kind), &object).await.failure(422, "Invalid");
    assert!(message.contains(expected), "{message}");
}

#[tokio::test]
async fn faults_of_webhooks_are_named() {
    let env = TestEnv::new().await;
    let valid = json!({"name": "a.example.com", "clientConfig": {"url": "https://127.0.0.1/"}, "sideEffects": "None",
        "admissionReviewVersions": ["v1"]});
    let service = json!({"name": "s", "namespace": "n", "path": "x"});
    for (fields, expected) in [
        (json!({"name": "a.b"}), "name: Invalid value: \"a.b\": should be a domain with at least three segments"),
        (json!({"clientConfig": {}}), "clientConfig: Required value: exactly one of url or service is required"),
        (json!({"clientConfig": {"url": "http://127.0.0.1"}}), "clientConfig.url: Invalid value: \"http\": 'https' is"),
        (
            json!({"clientConfig": {"service": service}}),
            "clientConfig.service.path: Invalid value: \"x\": must start with",
        ),
        (json!({"sideEffects": "Some"}), "sideEffects: Unsupported value: \"Some\""),
        (
            json!({"timeoutSeconds": 31}),
            "timeoutSeconds: Invalid value: 31: the timeout value must be between 1 and 30",
        ),
        (json!({"admissionReviewVersions": ["v2"]}), "admissionReviewVersions: Invalid value: [\"v2\"]: must include"),
        (
            json!({"rules": [rule(&["*/*", "pods"])]}),
            "rules[0].resources: Invalid value: [\"*/*\",\"pods\"]: if '*/*' is",
        ),
        (
            json!({"matchConditions": [{"name": "c", "expression": "params.x"}]}),
            "matchConditions[0].expression: Invalid",
        ),
    ] {
        let fields = json!({"webhooks": [with(valid.clone(), fields)]});
        check(&env, "ValidatingWebhookConfiguration", fields, &format!("webhooks[0].{expected}")).await;
    }
}

#[tokio::test]
async fn faults_of_policies_and_bindings_are_named() {
    let env = TestEnv::new().await;
    let valid =
        json!({"matchConstraints": {"resourceRules": [rule(&["pods"])]}, "validations": [{"expression": "true"}]});
    for (fields, expected) in [
        (json!({"validations": []}), "spec.validations: Required value: validations or auditAnnotations must contain"),
        (json!({"validations": [{"expression": "1"}]}), "expression: Invalid value: \"1\": must evaluate to bool"),
        (
            json!({"validations": [{"expression": "variables.x"}]}),
            "compilation failed: ERROR: <input>:1:10: undefined field 'x'",
        ),
        (json!({"validations": [{"expression": "request.nme == ''"}]}), "undefined field 'nme'"),
        (json!({"matchConstraints": {}}), "spec.matchConstraints.resourceRules: Required value"),
    ] {
        check(&env, "ValidatingAdmissionPolicy", json!({"spec": with(valid.clone(), fields)}), expected).await;
    }
    for (fields, expected) in [
        (json!({}), "spec.validationActions: Required value: at least one validation action is required"),
        (json!({"validationActions": ["Deny", "Warn"]}), "must not contain both Deny and Warn"),
        (json!({"paramRef": {"name": "n"}}), "spec.paramRef.parameterNotFoundAction: Required value"),
    ] {
        check(
            &env,
            "ValidatingAdmissionPolicyBinding",
            json!({"spec": with(json!({"policyName": "p"}), fields)}),
            expected,
        )
        .await;
    }
}

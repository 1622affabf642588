//! Custom resources with the real client, and with the controllers that delete their objects.

use crate::{TIMEOUT, apply, each, has};
use steersman_tests::kubectl::Kubectl;
use steersman_tests::wait::until;

/// Defines the widgets of the example in a group of their own, and returns the definition's name.
fn define(kubectl: &Kubectl) -> String {
    let group = format!("{}.example.com", kubectl.namespace());
    apply(kubectl, &include_str!("../../../../docs/examples/widgets.yaml").replace("example.com", &group));
    format!("widgets.{group}")
}

fn widget(kubectl: &Kubectl, name: &str, spec: &str) -> String {
    format!(
        "apiVersion: {}.example.com/v1\nkind: Widget\nmetadata: {{name: {name}}}\nspec: {spec}\n",
        kubectl.namespace()
    )
}

#[test]
fn custom_objects_are_managed_like_others_and_go_with_their_definition() {
    each("custom", |k| {
        let widgets = define(k);
        apply(k, &widget(k, "a", "{}"));
        has(&apply(k, &widget(k, "a", "{limit: 5}")), "configured");
        k.fails_with(&["apply", "-f", "-"], &widget(k, "b", "{size: 11}"), &["size must not exceed limit"]);
        k.fails_with(&["apply", "-f", "-"], &widget(k, "b", "{colour: red}"), &["unknown field", "colour"]);
        k.ok(&["scale", &widgets, "a", "--replicas=4"]);
        assert_eq!(k.ok(&["get", &widgets]).split_whitespace().collect::<Vec<_>>(), ["NAME", "SIZE", "a", "4"]);
        has(
            &k.ok(&["explain", "widgets.spec.size", &format!("--api-version={}/v1", &widgets[8..])]),
            "Number of parts.",
        );

        let owner = k.json(&["get", &widgets, "a"]);
        let reference = format!(
            "{{apiVersion: {}, kind: Widget, name: a, uid: {}}}",
            owner["apiVersion"], owner["metadata"]["uid"]
        );
        apply(k, &format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: part, ownerReferences: [{reference}]}}"));
        k.ok(&["delete", "customresourcedefinition", &widgets, "--timeout=30s"]);
        let left = || k.ok(&["get", "configmap", "part", "--ignore-not-found"]);
        until(TIMEOUT, "the dependent of the widget is collected", || left().is_empty(), left);
    });
}

//! Unsupported features are rejected immediately with a message.

use crate::{apply, each, has};
use steersman_tests::manifests::example_pod;

#[test]
fn unsupported_features_are_rejected_with_a_message() {
    each("refused", |k| {
        apply(k, &example_pod("web", &["http", "--port", "8080", "--version", "v1"], "Always"));
        k.ok(&["wait", "--for=condition=Ready", "pod/web", "--timeout=30s"]);
        for words in [
            &["exec", "web", "--", "true"][..],
            &["attach", "web"],
            &["debug", "web", "--image=none", "--attach=false"],
            &["port-forward", "pod/web", "18080:8080"],
            &["get", "--raw", &format!("/api/v1/namespaces/{}/pods/web/proxy/", k.namespace())],
        ] {
            has(&k.fails(words, &[]).stderr, "not supported");
        }
    });
}

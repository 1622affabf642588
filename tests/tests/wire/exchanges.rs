//! Replays the scripts of `tests/compare/exchanges`, and compares with the responses of Kubernetes.

use crate::fixture::{RECORDED, TestEnv};
use serde_json::Value;
use std::path::Path;
use steersman_kubernetes::differences;
use steersman_tests::exchanges::{self, Normalizer};
use steersman_tests::tree::root;

/// Returns the responses to a script that differ from its recording.
async fn replay(script: &Path) -> Vec<String> {
    let env = TestEnv::with_api("process", |api| api.kubernetes_version(RECORDED)).await;
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let requests = exchanges::parse(&read(script));
    let recorded = read(&script.with_extension("jsonl"));
    let name = script.file_name().unwrap_or_default().display();
    let remedy = format!("record {name} with `cargo xtask suite compare --kubernetes-version {RECORDED}`");
    assert_eq!(requests.len(), recorded.lines().count(), "{remedy}");
    let mut normalizer = Normalizer::default();
    let mut errors = Vec::new();
    for (request, expected) in requests.into_iter().zip(recorded.lines()) {
        let expected: Value = serde_json::from_str(expected).expect("JSON");
        let method = request.method.parse().expect("a method");
        let response = env.request(method, &request.uri).body(request.media_type, request.body).send().await;
        let mut found = normalizer.normalize(response.code.as_u16(), response.json());
        // A message may go on with a remedy.
        if found["message"].as_str().zip(expected["message"].as_str()).is_some_and(|(a, b)| a.starts_with(b)) {
            found["message"] = expected["message"].clone();
        }
        if found != expected {
            let fields: Vec<String> = differences(&expected, &found).iter().map(ToString::to_string).collect();
            errors.push(format!("{name}:{}: {}", request.line, fields.join("; ")));
        }
    }
    errors
}

#[tokio::test]
async fn responses_are_those_of_kubernetes() {
    let files = std::fs::read_dir(root().join("tests/compare/exchanges")).expect("the folder exists");
    let files = files.map(|entry| entry.expect("an entry").path());
    let scripts: Vec<_> = files.filter(|path| path.extension().is_some_and(|extension| extension == "txt")).collect();
    assert!(!scripts.is_empty());
    let mut errors = Vec::new();
    for script in scripts {
        errors.extend(replay(&script).await);
    }
    assert!(errors.is_empty(), "Kubernetes -> Steersman\n{}", errors.join("\n"));
}

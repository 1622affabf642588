//! A test cluster and Kubernetes reject the same variations of pods and workloads.

use crate::fixture::{RECORDED, TestEnv};
use std::collections::BTreeSet;
use steersman_tests::tree::root;
use steersman_tests::variations::requests;

#[tokio::test]
#[cfg_attr(not(optimised), ignore = "slow")]
async fn verdicts_differ_only_where_that_is_known() {
    let env = TestEnv::with_api("", |api| {
        api.kubernetes_version(RECORDED).strict(true).node_admission(false).service_account_admission(false)
    })
    .await;
    let read = |name: &str| std::fs::read_to_string(root().join("tests/compare/fields").join(name)).expect(name);
    let mut found = BTreeSet::new();
    for name in ["pod", "workloads"] {
        let accepted = read(&format!("{name}.accepted"));
        let accepted: BTreeSet<&str> = accepted.lines().collect();
        for (description, request) in requests(&read(&format!("{name}.yaml"))) {
            let response = env.request(http::Method::POST, &request.uri).body(request.media_type, request.body).send();
            match (response.await.code == 201, accepted.contains(&*description)) {
                (true, false) => found.insert(format!("accepts {description}")),
                (false, true) => found.insert(format!("rejects {description}")),
                _ => false,
            };
        }
    }
    let known: BTreeSet<String> =
        read("differences.txt").lines().filter(|it| !it.starts_with('#')).map(Into::into).collect();
    let changed: Vec<&str> = found.symmetric_difference(&known).map(String::as_str).collect();
    assert!(changed.is_empty(), "new or mended:\n{}", changed.join("\n"));
}

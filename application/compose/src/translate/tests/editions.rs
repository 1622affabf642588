//! Projects that an earlier release has applied.

use super::*;

/// The templates are those that `steer convert` of 0.1.3 prints for the file. Any difference would replace running pods.
#[test]
fn the_first_edition_has_the_templates_of_earlier_releases() {
    let options = Options { edition: Edition::First, ..Options::default() };
    let shop = translated(include_str!("first_edition.yaml"), &[], &options).expect("translated");
    let expected: BTreeMap<String, Value> = serde_json::from_str(include_str!("first_edition.json")).unwrap();
    assert_eq!(shop.objects.iter().filter(|object| object.is_workload()).count(), expected.len());
    for (name, spec) in &expected {
        assert_eq!(&shop.workload(name)["spec"], spec, "{name}");
    }
}

#[test]
fn only_the_second_edition_gives_up_on_an_unhealthy_container() {
    let compose = web("healthcheck: {test: check, interval: 2s, retries: 4, start_period: 1m}");
    assert_eq!(objects(&compose).workload("web")["metadata"]["annotations"][HEALTHY_WITHIN], "68");
    let options = Options { edition: Edition::First, ..Options::default() };
    assert_eq!(translated(&compose, &[], &options).unwrap().workload("web")["metadata"]["annotations"], Value::Null);
}

#[test]
fn an_awaited_service_runs_once_unless_it_asks_for_retries_or_has_had_them() {
    for (edition, restart, policy, limit) in [
        (Edition::Second, "always", "Never", json!(0)),
        (Edition::Second, "unless-stopped", "Never", json!(0)),
        (Edition::Second, "on-failure:3", "OnFailure", json!(3)),
        (Edition::First, "always", "OnFailure", Value::Null),
    ] {
        let waiting = web("depends_on: {migrate: {condition: service_completed_successfully}}");
        let compose = format!("{waiting}  migrate: {{image: web, restart: '{restart}'}}\n");
        let shop = translated(&compose, &[], &Options { edition, ..Options::default() }).expect("translated");
        assert_eq!(shop.template("migrate")["spec"]["restartPolicy"], policy, "{restart}");
        assert_eq!(shop.workload("migrate")["spec"]["backoffLimit"], limit, "{restart}");
        assert_eq!(shop.warnings.len(), usize::from(policy == "Never"), "{restart}");
    }
}

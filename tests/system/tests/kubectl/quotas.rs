//! Quotas and limit ranges with kubectl.

use crate::{TIMEOUT, apply, each, has};
use steersman_tests::manifests::Web;

/// A workload whose pods request a tenth of a core.
fn web(replicas: u32) -> String {
    let web = Web { replicas, ..Web::named("web") }.deployment();
    let ports = web.find("          ports:").expect("it has ports");
    format!("{}          resources: {{requests: {{cpu: 100m}}}}\n{}", &web[..ports], &web[ports..])
}

#[test]
fn a_quota_limits_a_workload_and_reports_usage() {
    each("quota", |k| {
        has(
            &k.ok(&["create", "quota", "small", "--hard=requests.cpu=200m,pods=5,count/deployments.apps=1"]),
            "created",
        );
        apply(k, &web(3));
        k.wait_for(TIMEOUT, "quota/small", "{.status.used.pods}", "2");
        k.ok(&["wait", "--for=condition=ReplicaFailure", "deployment/web", "--timeout=30s"]);
        let failure = "{.status.conditions[?(@.type=='ReplicaFailure')].message}";
        let message = k.ok(&["get", "deployment", "web", &format!("--output=jsonpath={failure}")]);
        has(
            &message,
            "exceeded quota: small, requested: requests.cpu=100m, used: requests.cpu=200m, limited: requests.cpu=200m",
        );
        k.wait_for_output(TIMEOUT, &["describe", "replicaset"], &["FailedCreate"]);
        has(&k.ok(&["get", "quota"]), "count/deployments.apps: 1/1, pods: 2/5, requests.cpu: 200m/200m");
        for described in [k.ok(&["describe", "quota", "small"]), k.ok(&["describe", "namespace", k.namespace()])] {
            let line =
                described.lines().find(|line| line.contains("requests.cpu")).unwrap_or_else(|| panic!("{described}"));
            assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["requests.cpu", "200m", "200m"]);
        }
        k.fails_with(
            &["create", "--filename", "-"],
            &web(1).replace("name: web", "name: other"),
            &["deployments.apps \"other\" is forbidden: exceeded quota: small"],
        );
        k.ok(&["patch", "quota", "small", "--patch", r#"{"spec":{"hard":{"requests.cpu":"1"}}}"#]);
        k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "3");
        k.ok(&["delete", "deployment", "web"]);
        k.wait_for(TIMEOUT, "quota/small", "{.status.used.pods}", "0");
    });
}

#[test]
fn a_limit_range_sets_defaults_and_enforces_limits() {
    each("limits", |k| {
        let range = "apiVersion: v1\nkind: LimitRange\nmetadata: {name: sizes}\nspec:\n  limits:\n  - {type: Container, max: {cpu: 500m}, defaultRequest: {cpu: 50m}}\n";
        apply(k, range);
        apply(k, &Web { replicas: 1, ..Web::named("web") }.deployment());
        k.wait_for(TIMEOUT, "deployment/web", "{.status.readyReplicas}", "1");
        let requests = "{.items[0].spec.containers[0].resources.requests.cpu}";
        assert_eq!(k.ok(&["get", "pods", &format!("--output=jsonpath={requests}")]), "50m");
        let described = k.ok(&["describe", "limits", "sizes"]);
        let line =
            described.lines().find(|line| line.starts_with("Container")).unwrap_or_else(|| panic!("{described}"));
        assert_eq!(line.split_whitespace().collect::<Vec<_>>(), ["Container", "cpu", "-", "500m", "50m", "500m", "-"]);
        let greedy = "apiVersion: v1\nkind: Pod\nmetadata: {name: greedy}\nspec: {containers: [{name: c, image: i, resources: {limits: {cpu: 1}}}]}\n";
        let words = "pods \"greedy\" is forbidden: maximum cpu usage per Container is 500m, but limit is 1";
        k.fails_with(&["create", "--filename", "-"], greedy, &[words]);
        k.fails_with(
            &["create", "--filename", "-"],
            &range.replace("name: sizes", "name: other").replace("500m", "10m"),
            &["default request value 50m is greater than max value 10m"],
        );
        k.fails_with(
            &["create", "quota", "bad", "--hard=cpu=1,disk=3"],
            "",
            &["must be a standard resource for quota"],
        );
    });
}

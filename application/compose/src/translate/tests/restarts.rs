//! Restart policies and health checks.

use super::*;

#[test]
fn a_health_check_limits_the_wait_for_its_container() {
    let compose = web("healthcheck: {test: check, interval: 2s, retries: 4, start_period: 1m}");
    assert_eq!(objects(&compose).workload("web")["metadata"]["annotations"][HEALTHY_WITHIN], "68");
}

#[test]
fn an_awaited_service_runs_once_unless_it_asks_for_retries() {
    for (restart, policy, limit) in
        [("always", "Never", 0), ("unless-stopped", "Never", 0), ("on-failure:3", "OnFailure", 3)]
    {
        let waiting = web("depends_on: {migrate: {condition: service_completed_successfully}}");
        let shop = objects(&format!("{waiting}  migrate: {{image: web, restart: '{restart}'}}\n"));
        assert_eq!(shop.template("migrate")["spec"]["restartPolicy"], policy, "{restart}");
        assert_eq!(shop.workload("migrate")["spec"]["backoffLimit"], limit, "{restart}");
        assert_eq!(shop.warnings.len(), usize::from(policy == "Never"), "{restart}");
    }
}

//! The dashboard of a mirror.

use super::browser::Browser;
use std::process::Command;
use std::time::Duration;
use steersman_tests::kubectl::Running;
use steersman_tests::steer::binary;

#[tokio::test]
async fn the_failures_in_a_dump_are_named_and_nothing_can_be_changed() {
    let mut command = Command::new(binary());
    command.args(["mirror", "--dashboard=127.0.0.1:0", "-f", "tests/dashboard/dump.yaml"]);
    let mirror = Running::start(command);
    mirror.wait_for_output(Duration::from_secs(60), "/#/sign-in/");
    let output = mirror.stdout();
    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(output.lines().find_map(|line| line.strip_prefix("dashboard: ")).expect(&output)).await;
    page.wait_text("Not live").await;
    page.wait_text("cannot pull the image shop/tool:2.O").await;
    page.wait_text("rollout has stalled").await;
    page.wait_text("it selects app=absent, but no pod matches").await;
    assert!(!page.contains("crash").await);
    page.screenshot("mirror").await;
    page.navigate("#/workload/Deployment/default/web").await;
    page.wait_text("shop/web:2").await;
    assert!(!page.contains("Restart").await && !page.contains("Delete").await);
    assert_eq!(page.errors, Vec::<String>::new());
}

//! A supervised node that has failed permanently.

use super::browser::Browser;
use super::cluster;
use std::path::Path;
use std::time::Duration;
use steersman_tests::process::{self, Signal};
use steersman_tests::steer::Options;

const TIMEOUT: Duration = Duration::from_secs(60);
const LIFE: &str = "{.status.conditions[?(@.type==\"Healthy\")].reason}";

#[tokio::test]
async fn a_permanently_failed_node_is_recreated() {
    let (up, link) = cluster(Options::with(&["--nodes", "2", "--node-restarts", "1"]));
    let k = up.kubectl();
    let agents = up.data().path().join("agents");
    let selector = "--output=jsonpath={.items[?(@.metadata.annotations.steersman\\.io/recovery)].metadata.name}";
    let name = k.wait_for_output(TIMEOUT, &["get", "nodes", selector], &["-2"]).trim().to_owned();
    let node = format!("node/{name}");
    k.wait_for(TIMEOUT, &node, LIFE, "Healthy");
    // Without its certificate, the restarted agent exits at once.
    std::fs::write(agents.join(&name).join("membership.json"), "no certificate").expect("written");
    let is_agent = |args: &[String]| {
        args.get(1).is_some_and(|word| word == "agent") && args.iter().any(|word| Path::new(word).starts_with(&agents))
    };
    for pid in process::find_by_args(is_agent) {
        let _was_running = process::signal(pid, Signal::KILL);
    }
    k.wait_for(TIMEOUT, &node, LIFE, "PermanentlyFailed");

    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(&link).await;
    page.wait_text("Live").await;
    page.navigate(&format!("#/node/{name}")).await;
    page.wait_text("out of service. It has failed permanently").await;
    assert!(!page.contains("Return to service").await);

    page.click("Recreate").await;
    page.wait_text("The dry run succeeded.").await;
    page.click("Recreate").await;
    page.until("!document.querySelector('dialog[open]')").await;
    let recreated = k.json(&["get", &node]);
    assert!(!recreated["spec"].to_string().contains("out-of-service"), "{recreated}");
    k.wait_for(TIMEOUT, &node, LIFE, "Healthy");
    page.navigate("#/node/absent").await;
    page.wait_text("It did not exist at").await;
    assert_eq!(page.errors, Vec::<String>::new());
}

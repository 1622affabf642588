//! A rollback shows the plan of `steer rollback`, and is followed to its real result.

use super::browser::Browser;
use super::cluster;
use serde_json::json;
use std::path::Path;
use steersman_tests::kubectl::Kubectl;
use steersman_tests::steer::{Options, binary};

const OUTPUT: &str = "document.querySelector('dialog .output').textContent";

/// Releases a service that starts only while the file `version-N` exists.
fn deploy(steer: &Kubectl, dir: &Path, version: u32) {
    let file = dir.join(format!("version-{version}"));
    std::fs::write(&file, "").expect("written");
    let web = json!({
        "image": format!("web:{version}"),
        "command": ["sh", "-c", format!("echo using $$DB_PASSWORD; cat {} && exec sleep 600", file.display())],
        "environment": {"DB_PASSWORD": format!("hush-{version}")},
        "healthcheck": {"test": ["CMD", "test", "-e", file], "interval": "1s", "start_period": "5m"},
        "stop_grace_period": "0s",
    });
    let compose = dir.join("compose.yaml");
    std::fs::write(&compose, json!({"name": "shop", "services": {"web": web}}).to_string()).expect("written");
    steer.ok(&["deploy", "--observe=0s", "-f", compose.to_str().expect("UTF-8")]);
}

#[tokio::test]
async fn a_rollback_that_cannot_start_is_reported_as_failed() {
    let (up, link) = cluster(Options::with(&["--default-runtime", "process"]));
    let steer = up.kubectl().with_program(binary());
    let dir = tempfile::tempdir().expect("a folder");
    deploy(&steer, dir.path(), 1);
    deploy(&steer, dir.path(), 2);
    std::fs::remove_file(dir.path().join("version-1")).expect("removed");

    let browser = Browser::start();
    let mut page = browser.page(1280, 860).await;
    page.open(&link).await;
    page.wait_text("Live").await;
    page.navigate("#/project/shop/shop/2").await;
    let diff = page.until("document.querySelector('.changes .yaml')?.innerText").await;
    assert_eq!(diff, steer.ok(&["releases", "-n", "shop", "--diff", "1", "2"]).trim_end());

    page.navigate("#/project/shop/shop/1").await;
    page.click("Roll back").await;
    page.wait_text("The dry run succeeded.").await;
    let plan = steer.run(&["rollback", "1", "-n", "shop", "--dry-run"]);
    assert_eq!(page.eval(OUTPUT).await, format!("{}{}", plan.stdout, plan.stderr));
    assert!(plan.stderr.contains("these secrets keep their current values"), "{}", plan.stderr);
    page.eval("document.querySelector('[name=restoresSecrets]').click()").await;
    page.wait_text("these secrets get their old values back").await;
    page.click("Roll back").await;
    page.wait_text("The rollback failed. See the output above").await;
    page.screenshot("rollback-failed").await;

    let release = steer.json(&["releases", "-n", "shop"])["items"][2].take();
    assert_eq!((&release["status"]["phase"], &release["spec"]["observeSeconds"]), (&json!("Undone"), &json!(30)));
    page.wait_text("release shop-3 was undone").await;
    page.navigate("#/project/shop/shop/3").await;
    let finding = release["status"]["findings"][0]["message"].as_str().expect("a finding");
    page.until("!document.querySelector('dialog[open]')").await;
    for line in finding.lines() {
        page.wait_text(line.trim().trim_start_matches("Error ")).await;
    }
    page.navigate("#/").await;
    page.wait_text("Rollback 3 of shop failed and was undone").await;
    assert!(!page.contains("hush").await);

    // The logs outlive the project, and its passwords stay masked. On a phone, the current release can be started again.
    page.resize(390, 844).await;
    up.kubectl().ok(&["delete", "deployment/web", "-n", "shop", "--cascade=foreground"]);
    page.navigate("#/project/shop/shop").await;
    page.wait_text("Its services have since been removed.").await;
    page.wait_text("using ***").await;
    assert!(!page.contains("hush").await);
    assert_eq!(
        page.eval("[...document.querySelectorAll('.releases button')].filter(it => it.checkVisibility()).length").await,
        2
    );
    assert_eq!(page.errors, Vec::<String>::new());
}

//! A project's page and its releases, for an editor and a viewer of one namespace, and for an administrator.
//!
//! `project/setup.sh` creates the projects, and `project/checks.js` has the steps that run in the browser.

use super::browser::{Browser, Page};
use super::interaction::check_appearance;
use super::{cluster, origin};
use serde_json::json;
use std::path::Path;
use std::process::Command;
use steersman_tests::steer::{NO_INTERNET, Options, SteerUp, binary};

const SETUP: &str = include_str!("project/setup.sh");
const CHECKS: &str = include_str!("project/checks.js");

fn create_projects(up: &SteerUp, dir: &Path) {
    let mut command = Command::new("sh");
    command.args(["-c", SETUP]).current_dir(dir).env_clear();
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default()).env("HOME", dir).env("HTTPS_PROXY", NO_INTERNET);
    command.env("BACKUPS", up.data().path().join("backups"));
    let output = command.env("STEER", binary()).env("KUBECONFIG", up.kubeconfig()).output().expect("sh starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}{errors}", String::from_utf8_lossy(&output.stdout));
}

async fn sign_in(page: &mut Page, link: &str, token_file: &Path) {
    let token = std::fs::read_to_string(token_file).expect("the setup wrote the token");
    page.open(origin(link)).await;
    page.until("document.activeElement.name === 'token'").await;
    page.type_text(token.trim()).await;
    page.press("Enter").await;
}

/// Runs each step at the width of a small phone, and then checks the view on which it ends.
async fn run_steps(page: &mut Page, steps: &[&str]) {
    page.wait_text("Projects").await;
    page.eval(&format!("void (() => {{ {CHECKS} }})()")).await;
    for step in steps {
        page.resize(360, 740).await;
        assert_eq!(page.eval(&format!("runStep('{step}')")).await, json!(true), "{step}");
        check_appearance(page, step).await;
    }
}

#[tokio::test]
async fn each_project_has_a_page_that_hides_secrets() {
    // A scheduled backup would add another copy of the volume.
    let (up, link) = cluster(Options::with(&["--default-runtime", "process", "--backup-schedule-cron", "off"]));
    let dir = tempfile::tempdir().expect("a folder");
    create_projects(&up, dir.path());
    let browser = Browser::start();

    let mut editor = browser.page(360, 740).await;
    sign_in(&mut editor, &link, &dir.path().join("editor.token")).await;
    run_steps(&mut editor, &["editor-project", "editor-release", "editor-neighbours"]).await;

    let mut viewer = browser.page(360, 740).await;
    sign_in(&mut viewer, &link, &dir.path().join("viewer.token")).await;
    run_steps(&mut viewer, &["viewer-release"]).await;

    let mut admin = browser.page(360, 740).await;
    admin.open(&link).await;
    run_steps(&mut admin, &["admin-project", "admin-backups"]).await;

    // The page lists what the CLI lists, and no longer reports a backup that has been deleted.
    let folder = up.data().path().join("backups");
    let listed =
        up.kubectl().with_program(binary()).ok(&["backup", "list", &format!("--backup-dir={}", folder.display())]);
    for file in listed.lines().skip(1).filter_map(|row| row.split(' ').next()).filter(|name| name.starts_with("full-"))
    {
        assert!(admin.contains(file.trim_end_matches(".state.gz")).await, "{listed}");
        std::fs::remove_file(folder.join(file)).expect("removed");
    }
    assert_eq!(admin.eval("runStep('admin-lost-backup')").await, json!(true));
}

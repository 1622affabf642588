//! A released project with named environments: what is deployed, and what development commands can do to it.

use super::project::Project;
use crate::{TIMEOUT, cluster, has};
use std::process::Command;
use steersman_tests::wait::until;

const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox:1
    command: sleep 600
    stop_grace_period: 0s
    environment: {STAGE: "${STAGE:-development}", DB_PASSWORD: "${DB_PASSWORD:?}", VERSION: "${VERSION:-1}"}
    x-steersman: {schedules: {tidy: {cron: "0 3 1 1 *", command: echo tidy}}}
    depends_on: {migrate: {condition: service_completed_successfully}}
  migrate: {image: "busybox:1", command: "true", environment: {PGPASSWORD: "${DB_PASSWORD:?}"}}
  db: {image: "busybox:1", command: sleep 600, stop_grace_period: 0s, volumes: ["data:/data"]}
volumes: {data: }
"#;
const DEPLOY: &str = "deploy -e production --observe 0";

/// Returns the output of a shell command in a one-off container of production.
fn run_once(project: &Project, script: &str) -> String {
    let output = project.run("compose -e production run --rm -T web sh -c", &[script], "");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

#[test]
#[ignore = "needs root"]
fn an_environment_has_its_own_files_and_development_commands_leave_it_alone() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.write("compose.override.yaml", "services: {web: {environment: {DEBUG: '1'}}}");
    project.write(".env", "DB_PASSWORD=laptop-pw");
    project.write(".env.production", "DB_PASSWORD=first-pw");
    has(&project.ok(&format!("environment add production {}", up.kubeconfig().display())), "namespace shop on");
    let file = project.read("steersman-environments.toml");
    project.write("steersman-environments.toml", &format!("{file}variables = {{ STAGE = 'live' }}\n"));

    let deployed = project.run(DEPLOY, &[], "");
    let notes = String::from_utf8_lossy(&deployed.stderr);
    assert!(
        deployed.status.success() && notes.starts_with("using environment production, cluster https://"),
        "{deployed:?}"
    );
    has(&notes, "namespace shop, files .env.production compose.yaml\n");
    assert_eq!(project.ok("get cronjobs -e production -o name"), "cronjob.batch/web-tidy");
    let pods = project.ok("get pods -e production -o name");

    // A one-off command needs neither production's variables nor a valid file.
    project.write(".env.production", "");
    assert_eq!(run_once(&project, "echo $STAGE $DB_PASSWORD debug=$DEBUG"), "live first-pw debug=");
    for line in ["compose down -v", "compose up -d", "compose stop", "apply -f .", "delete -f ."] {
        has(&project.error(line), "add --allow-released");
    }
    assert_eq!(project.ok("get pods -e production -o name"), pods);

    project.write(".env.production", "DB_PASSWORD=second-pw\nVERSION=2");
    project.ok(DEPLOY);
    let shown = project.ok("releases -e production --diff 1") + &project.ok("rollback -e production --dry-run");
    has(&shown, "env[DB_PASSWORD].value: changed");
    assert!(!shown.contains("-pw"), "{shown}");
    project.ok("rollback -e production");
    assert_eq!(run_once(&project, "echo $VERSION $DB_PASSWORD"), "1 second-pw");
    assert_eq!(project.ok("compose -e production run --rm -T migrate env").matches("PGPASSWORD=second-pw").count(), 1);
    has(&project.error("compose exec -e production web true"), "write `steer compose -e production exec");

    project.ok("compose down -v --allow-released");
    assert_eq!(project.ok("get deployments,cronjobs -n shop -o name"), "");
    until(TIMEOUT, "the claim is gone", || project.ok("get pvc -n shop -o name").is_empty(), String::new);
    has(&project.error("rollback -e production"), "needs the volume data, which has been deleted");
}

#[test]
#[ignore = "needs root"]
fn a_checkout_without_the_current_commit_is_not_deployed() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    project.write(".env", "DB_PASSWORD=first-pw");
    let path = std::env::var_os("PATH").unwrap();
    let git = |line: &str| {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]).args(line.split(' '));
        assert!(git.current_dir(project.path()).output().unwrap().status.success(), "{line}");
    };
    let deploy = |flags: &str| {
        project.command(format!("deploy --observe 0 {flags}").trim_end()).env("PATH", &path).output().unwrap()
    };
    ["init", "commit --allow-empty -m one", "commit --allow-empty -m two"].into_iter().for_each(git);
    assert!(deploy("").status.success());

    git("checkout HEAD~1");
    let refused = deploy("");
    assert_eq!(refused.status.code(), Some(1));
    has(&String::from_utf8_lossy(&refused.stderr), "this checkout does not contain commit");
    assert!(deploy("--allow-stale-checkout").status.success());
    git("checkout -");
    assert!(deploy("").status.success());
}

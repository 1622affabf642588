//! The findings of a project, in its folder and in the words of its file.

use super::project::Project;
use crate::{TIMEOUT, cluster, has};
use steersman_tests::wait::until;

const SHOP: &str = r#"name: shop
services:
  my_db:
    image: busybox:1
    command: httpd -f -p 5432
    stop_grace_period: 0s
  web:
    image: busybox:1
    command: sh -c 'wget -O- $$DATABASE_URL'
    environment:
      DATABASE_URL: http://localhost:5432/
"#;

#[test]
#[ignore = "needs root"]
fn a_finding_names_the_line_also_after_that_has_moved() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    let await_output = |line: &str, text: &str| {
        let printed = || String::from_utf8(project.run(line, &[], "").stdout).unwrap();
        until(TIMEOUT, text, || printed().contains(text), printed);
    };
    project.ok("apply -f .");
    await_output("why web", "Error compose.yaml:11: service web: the connection to localhost:5432");
    await_output("why web", "Use my_db:5432 instead of localhost:5432 in `environment.DATABASE_URL`.");
    await_output("why -A -l app.kubernetes.io/name=web", "Error compose.yaml:11: service web in shop: ");
    await_output("logs web", "Connection refused");
    has(&project.error("why wbe"), "no service or workload \"wbe\" was found in the namespace shop or default");
    has(&project.error("top workloads wbe"), "no workload wbe has run in the namespace shop or default");

    let kubectl = up.kubectl().in_namespace("shop");
    let versions = || kubectl.ok(&["get", "deployments", "--output", "jsonpath={.items[*].metadata.generation}"]);
    let before = versions();
    project.write("compose.yaml", &format!("# The shop.\n{SHOP}"));
    let applied = project.ok("apply -f .");
    assert!(applied.lines().all(|line| line.ends_with(" unchanged")), "{applied}");
    assert_eq!(versions(), before);
    await_output("why -l app.kubernetes.io/name=web", "Error compose.yaml:12: service web in shop: ");
    await_output("why my_db", "No problems found");
    await_output("top workloads", "deployment/my-db");
    await_output("top workloads my_db", "FROM");
}

//! A project in a namespace with the `restricted` Pod Security level.

use super::project::Project;
use crate::{TIMEOUT, cluster};
use steersman_tests::wait::until;

const HARDENED: &str = r#"name: shop
x-hardened: &hardened
  image: busybox:1
  user: "1000:1000"
  cap_drop: [ALL]
  security_opt: [no-new-privileges, seccomp=builtin]
  stop_grace_period: 0s
services:
  db:
    <<: *hardened
    command: httpd -f -p 5432 -h /etc
    volumes: [data:/data]
  web:
    <<: *hardened
    command: sleep 600
    depends_on: [db]
volumes:
  data:
"#;

#[test]
#[ignore = "needs root"]
fn the_keys_in_the_remedy_let_a_service_run_in_a_restricted_namespace() {
    let (up, k) = cluster();
    k.ok(&["create", "namespace", "shop"]);
    k.ok(&["label", "namespace", "shop", "pod-security.kubernetes.io/enforce=restricted"]);
    let project = Project::new(&up, &HARDENED.replace(", seccomp=builtin", ""));
    project.ok("apply -f .");
    let why = || String::from_utf8(project.run("why web", &[], "").stdout).unwrap();
    until(TIMEOUT, "the remedy", || why().contains("`security_opt: [no-new-privileges, seccomp=builtin]`"), why);

    project.write("compose.yaml", HARDENED);
    project.ok("compose up -d");
    project.wait_in("web", "wget -qO- db:5432/passwd | grep -c ^root:", "1");
    project.ok("compose run --rm web true");
}

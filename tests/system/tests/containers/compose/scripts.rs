//! The commands that projects put in their instructions and helper scripts.

use super::project::Project;
use crate::{TIMEOUT, cluster, has};
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;
use steersman_tests::process::{Signal, signal};
use steersman_tests::wait::until;

const SHOP: &str = r#"
name: shop
services:
  db:
    image: busybox:1
    command: sh -c 'trap "echo closing; exit 0" TERM; echo open; sleep 600 & wait'
    volumes: [data:/data, uploads:/uploads]
  web: {image: 'busybox:1', command: sleep 600, stop_grace_period: 0s, volumes: [uploads:/uploads], depends_on: [db]}
  test: {image: 'busybox:1', command: sh -c 'exit 3', depends_on: [db], profiles: [tools]}
volumes: {data: {}, uploads: {}}
"#;

#[test]
#[ignore = "needs root"]
fn a_reset_deletes_the_volumes_that_no_remaining_service_uses() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    let volumes = || project.ok("get pvc -n shop -o name");
    project.ok("compose up -d");
    let tested = project.run("compose up --exit-code-from test test", &[], "");
    assert_eq!(tested.status.code(), Some(3), "{tested:?}");
    assert_eq!(project.ok("compose --ansi never --progress plain ps --filter status=running --services"), "db\nweb");

    has(&project.error("compose down --volumes db"), "in use by web: uploads");
    assert_eq!(volumes(), "persistentvolumeclaim/uploads");
    // The exited container of `test` stays, because its profile is not active.
    project.ok("compose down --volumes");
    assert_eq!(volumes(), "");
}

#[test]
#[ignore = "needs root"]
fn up_prints_what_containers_write_while_they_stop() {
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    let mut child = project.command("compose up db").stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut output = BufReader::new(child.stdout.take().unwrap());
    let mut text = String::new();
    until(TIMEOUT, "the first line", || output.read_line(&mut text).is_ok() && text.contains("open"), String::new);
    assert!(signal(child.id(), Signal::INT));
    output.read_to_string(&mut text).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(130));
    has(&text, "closing\ndb-1 exited with code 0");
}

#[test]
#[ignore = "needs root"]
fn scripts_can_detect_compose_and_select_its_files() {
    let (up, _) = cluster();
    let project = Project::new(&up, "services: {web: {image: 'busybox:${TAG:-none}'}}");
    has(&project.ok("compose"), "Usage: steer compose");
    has(&project.ok("compose --version"), "Steersman");
    assert!(project.ok("compose version --short").split('.').next().unwrap().parse::<u32>().unwrap() >= 2);

    project.write(".env", "TAG=root");
    project.write("backend/.env", "TAG=backend");
    project.write("other.env", "TAG=other");
    let images = |directory: &str, files: &str| {
        let mut command = project.command("compose config --images");
        let output = command.current_dir(project.path().join(directory)).env("COMPOSE_ENV_FILES", files).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    has(&images("backend", ""), "busybox:root");
    has(&images("", "backend/.env,other.env"), "busybox:other");
}

#[test]
#[ignore = "needs root"]
fn a_slow_reader_gets_all_the_output_of_run() {
    /// More than all the buffers between the container and the reader hold.
    const BYTES: usize = 24 << 20;
    let (up, _) = cluster();
    let project = Project::new(&up, SHOP);
    let mut command = project.command(&format!("compose run --rm --no-deps web head -c {BYTES} /dev/zero"));
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
    let mut output = child.stdout.take().unwrap();
    let mut buffer = vec![0; 16 << 10];
    let mut total = 0;
    while let length @ 1.. = output.read(&mut buffer).unwrap() {
        total += length;
        // The buffers are therefore full when the container exits.
        std::thread::sleep(std::time::Duration::from_millis(1));
    }
    assert_eq!((total, child.wait().unwrap().code()), (BYTES, Some(0)));
}

//! Pauses of pods.

use crate::fixture::{Fixture, Pod, SpecExt as _, until};
use std::path::Path;
use std::time::Duration;
use steersman_domain::ports::Runtime as _;

const LONG: Duration = Duration::from_secs(600);

/// Starts a container that keeps appending to a file, from a child of its first process.
async fn start_writer(pod: &Pod<'_>, file: &Path) {
    pod.start(&pod.spec(&format!("(while :; do echo >>{}; sleep 0.01; done) & wait", file.display()))).await;
    grows(file).await;
}

fn length(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

async fn grows(file: &Path) {
    let before = length(file);
    until("another write", || async { if length(file) > before { Ok(()) } else { Err(format!("{before} bytes")) } })
        .await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_paused_pod_neither_writes_nor_starts_anything() {
    let fixture = Fixture::new().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    let pod = fixture.pod("paused").await;
    start_writer(&pod, &file).await;
    let runtime = fixture.runtime();
    runtime.pause_pod(&pod.uid, LONG).await.unwrap();
    let before = length(&file);
    let script = format!("echo >>{}", file.display());
    let command = ["/bin/sh".to_owned(), "-c".to_owned(), script.clone()];
    let second = pod.spec(&script).with_name("second");
    let resume = async {
        // The writer would have written twenty times by then.
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert_eq!(length(&file), before);
        assert_eq!(runtime.resume_pod(&pod.uid).await, Ok(true));
    };
    let (executed, exit, ()) = tokio::join!(runtime.exec(&pod.uid, "app", &command, LONG), pod.run(&second), resume);
    assert_eq!((executed.unwrap().exit_code, exit.exit_code), (0, 0));
    grows(&file).await;
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_pause_ends_at_its_limit_and_with_its_agent() {
    let mut fixture = Fixture::new().await;
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("file");
    let pod = fixture.pod("forgotten").await;
    let uid = pod.uid.clone();
    start_writer(&pod, &file).await;
    // On a busy machine the limit may pass before the container stands still.
    let _may_fail = fixture.runtime().pause_pod(&uid, Duration::from_millis(200)).await;
    grows(&file).await;
    assert_eq!(fixture.runtime().resume_pod(&uid).await, Ok(false));

    fixture.runtime().pause_pod(&uid, LONG).await.unwrap();
    fixture.close();
    grows(&file).await;
    fixture.reopen().await;
    assert_eq!(fixture.runtime().resume_pod(&uid).await, Ok(false));
}

#[tokio::test]
#[ignore = "needs root"]
async fn a_paused_container_can_be_killed() {
    let fixture = Fixture::new().await;
    let pod = fixture.pod("killed").await;
    pod.start(&pod.spec("exec sleep 600")).await;
    fixture.runtime().pause_pod(&pod.uid, LONG).await.unwrap();
    let exit = fixture.runtime().stop_container(&pod.uid, "app", Duration::ZERO).await.unwrap();
    assert_eq!(exit.exit_code, 137);
}

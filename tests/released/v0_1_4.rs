//! The data of 0.1.4: a deployed project with its releases, preview, trends and retained logs.

use crate::sample::{PAGE, Sample, TIMEOUT, open, restore_repository, wait_for_page, with_images_of};
use jiff::{SignedDuration, Timestamp};
use serde_json::Value;
use std::path::Path;
use steersman_tests::steer::SteerUp;
use steersman_tests::wait::eventually;

static SAMPLE: Sample = Sample::of("4351f4f0");

/// The pod `web-0` of the first release, which the second one deleted.
const DELETED_POD: &str = "0e94f4c8-551e-4e37-8099-fb83a75308f9";

/// Opens the data directory. By default, its trends and retained logs would expire after a week.
fn open_without_expiry() -> SteerUp {
    let data = SAMPLE.unpack("raft-store");
    move_trends_to_the_last_hour(&data.path().join("trends-1.json"));
    open(data, &["--pod-log-retention", "36500d"])
}

/// The file has two minutes, both as text and as minutes since 1970.
fn move_trends_to_the_last_hour(file: &Path) {
    let mut trends = std::fs::read_to_string(file).expect("it is there");
    let start = Timestamp::now() - SignedDuration::from_mins(30);
    for (offset, minute) in [(0, "2027-01-03T11:50"), (1, "2027-01-03T11:51")] {
        let old: Timestamp = format!("{minute}:00Z").parse().expect("a time");
        let new = start + SignedDuration::from_mins(offset);
        trends = trends.replace(minute, &new.strftime("%Y-%m-%dT%H:%M").to_string());
        trends = trends.replace(&format!("[{},", old.as_second() / 60), &format!("[{},", new.as_second() / 60));
    }
    std::fs::write(file, trends).expect("written");
}

#[test]
#[ignore = "needs root"]
fn the_default_store_opens_with_its_releases_trends_and_logs() {
    SAMPLE.alone(|| {
        let up = open_without_expiry();
        let kubectl = up.kubectl();
        SAMPLE.assert_whole(&kubectl, "raft-store");

        let difference = SAMPLE.steer(&up, "releases --diff 1 -n depot");
        assert!(difference.contains("first -> second"), "{difference}");

        let trends = SAMPLE.steer(&up, "top workloads statefulset/web -n depot -o json");
        let trends: Value = serde_json::from_str(&trends).expect("JSON");
        let web = &trends["workloads"][0];
        assert_eq!(web["points"][0]["memoryBytes"], 176_128, "{trends}");
        assert_eq!(web["marks"][0]["release"], "depot-2", "{trends}");

        let logs = "/apis/steersman.io/v1/namespaces/depot/logs?owner=StatefulSet/web";
        eventually(TIMEOUT, "the node lists the log of the deleted pod", || {
            let runs = kubectl.run(&["get", "--raw", logs]);
            if runs.stdout.contains(DELETED_POD) { Ok(()) } else { Err(runs.to_string()) }
        });
    });
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_project_runs_and_returns_to_its_first_release() {
    SAMPLE.alone(|| SAMPLE.assert_rolls_back_and_deploys(&open_without_expiry()));
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_repository_restores_the_cluster() {
    SAMPLE.alone(|| {
        let released = SAMPLE.unpack("raft-store");
        let backups = SAMPLE.extract("repository", &[]);
        let up = restore_repository(backups.path(), Some(with_images_of(released.path())));
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        SAMPLE.assert_whole(&up.kubectl(), "raft-store");
    });
}

//! The data of 0.1.3: an applied Compose project and a backup repository.

use crate::sample::{PAGE, Sample, TIMEOUT, open, restore_repository, wait_for_page, with_images_of};

static SAMPLE: Sample = Sample::of("8f744b65");

/// The named and the anonymous volume of the project, by their claims.
const VOLUMES: [(&str, &str); 2] = [
    ("page-data", "pvc-20631d60-54b6-4317-8462-56da8ebf33e3"),
    ("keeper-web-scratch", "pvc-030bbcc0-79a6-450b-9c95-98257c608e97"),
];

#[test]
fn the_default_store_opens() {
    let up = open(SAMPLE.unpack("raft-store"), &[]);
    SAMPLE.assert_whole(&up.kubectl(), "raft-store");
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_project_runs_and_keeps_its_volumes_in_another_apply() {
    SAMPLE.alone(|| {
        let released = SAMPLE.unpack("raft-store");
        let up = open(SAMPLE.unpack("raft-store"), &[]);
        let kubectl = up.kubectl();
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        // The stored status is ready as well, so wait for a pod that this release has started.
        kubectl.ok(&["rollout", "restart", "deployment/certified", "--namespace=depot"]);
        kubectl.ok(&["rollout", "status", "deployment/certified", "--namespace=depot", "--timeout=60s"]);
        let metrics = ["kubelet_volume_stats_used_bytes", r#"persistentvolumeclaim="page-data""#];
        kubectl.wait_for_output(TIMEOUT, &["get", "--raw", "/api/v1/nodes/node-1/proxy/metrics"], &metrics);

        SAMPLE.steer(&up, "apply --wait --timeout=60s -f project");
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        let pods = kubectl.ok(&["get", "pods", "--namespace=depot", "--output=jsonpath={..claimName}"]);
        for (claim, volume) in VOLUMES {
            assert!(pods.split(' ').any(|used| used == claim), "no pod uses {claim}: {pods}");
            assert_eq!(kubectl.json(&["get", "pvc", claim, "--namespace=depot"])["spec"]["volumeName"], volume);
        }
    });
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn a_new_machine_starts_from_the_repository() {
    SAMPLE.alone(|| {
        let released = SAMPLE.unpack("raft-store");
        let backups = SAMPLE.extract("repository", &[]);
        let up = restore_repository(backups.path(), Some(with_images_of(released.path())));
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        SAMPLE.assert_whole(&up.kubectl(), "raft-store");
    });
}

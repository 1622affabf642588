//! The data of 0.1.5: a deployed project with a schedule, and a backup repository that includes its image. See `jobs` for
//! its typed jobs.

use crate::sample::{PAGE, Sample, open, restore_repository, wait_for_page};

pub(crate) static SAMPLE: Sample = Sample::of("83577051");

#[test]
#[ignore = "needs root"]
fn the_default_store_opens() {
    SAMPLE.alone(|| SAMPLE.assert_whole(&open(SAMPLE.unpack("raft-store"), &[]).kubectl(), "raft-store"));
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_project_runs_and_returns_to_its_first_release() {
    SAMPLE.alone(|| SAMPLE.assert_rolls_back_and_deploys(&open(SAMPLE.unpack("raft-store"), &[])));
}

#[test]
#[cfg(target_arch = "x86_64")]
#[ignore = "needs root"]
fn the_repository_restores_the_cluster_with_its_image() {
    SAMPLE.alone(|| {
        let released = SAMPLE.unpack("raft-store");
        let backups = SAMPLE.extract("repository", &[]);
        let up = restore_repository(backups.path(), None);
        wait_for_page(released.path(), "https://keeper.localhost", PAGE);
        SAMPLE.assert_whole(&up.kubectl(), "raft-store");
    });
}

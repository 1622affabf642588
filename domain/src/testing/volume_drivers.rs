//! Conformance suite for the CSI driver port.

use crate::csi::{Capability, KUBELET_DIRECTORY, MountRequest, Publication, VolumeDrivers};
use std::path::Path;

/// Runs all cases on a node with no records. The node has one driver, which stages, expands and measures any volume
/// except the one whose handle is `missing`.
///
/// # Panics
/// Panics if a case fails.
pub async fn conformance(drivers: &dyn VolumeDrivers) {
    let sockets = drivers.sockets().await.expect("the sockets are listed");
    assert_eq!(sockets.len(), 1, "{sockets:?}");
    assert_eq!(drivers.sockets().await.as_ref(), Ok(&sockets), "an unchanged socket keeps its instance");
    let driver = drivers.describe(&sockets[0]).await.expect("the driver describes itself");
    assert!(driver.has(Capability::Stage) && !driver.node_id.is_empty(), "{driver:?}");
    drivers.answer(&sockets[0], None).await.expect("the plugin takes the answer");

    let root = Path::new(KUBELET_DIRECTORY);
    let mut volume = Publication {
        pod: "pod".into(),
        name: "a".into(),
        driver: driver.name.clone(),
        handle: "a".into(),
        target: root.join("pods/pod/volumes/kubernetes.io~csi/a/mount"),
        staging: Some(root.join("plugins/kubernetes.io/csi/driver/a/globalmount")),
        ..Publication::default()
    };
    assert_eq!(drivers.records().await, Ok(Vec::new()));
    drivers.save(&volume).await.expect("a record is stored");
    volume.may_be_published = true;
    drivers.save(&volume).await.expect("a record is replaced");
    assert_eq!(drivers.records().await, Ok(vec![volume.clone()]));

    let request = MountRequest::default();
    for _ in 0..2 {
        drivers.stage(&driver, &volume, &request).await.expect("staging is idempotent");
        drivers.publish(&driver, &volume, &request).await.expect("publishing is idempotent");
    }
    drivers.expand(&driver, &volume, &request, 1 << 30).await.expect("the volume grows");
    let usage = drivers.usage(&driver, &volume).await.expect("the volume is measured");
    assert_eq!(usage.disk.map(|disk| disk.capacity), Some(1 << 30));
    for _ in 0..2 {
        drivers.unpublish(&driver, &volume).await.expect("unpublishing is idempotent");
        drivers.unstage(&driver, &volume).await.expect("unstaging is idempotent");
        drivers.forget(&volume).await.expect("forgetting is idempotent");
    }
    assert_eq!(drivers.records().await, Ok(Vec::new()));

    volume.handle = "missing".into();
    let error = drivers.stage(&driver, &volume, &request).await.expect_err("the driver has no such volume");
    assert!(error.is_not_found() && error.is_final(), "{error}");
    drivers.unpublish(&driver, &volume).await.expect("an unknown volume counts as unpublished");
    drivers.unstage(&driver, &volume).await.expect("an unknown volume counts as unstaged");
}

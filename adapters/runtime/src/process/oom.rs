//! The scores by which the kernel selects a process when the host is out of memory. Children inherit
//! them. Anyone may raise a score, but lowering it needs `CAP_SYS_RESOURCE`.

use std::fs;

const SCORE_FILE: &str = "/proc/self/oom_score_adj";
/// The score of `steer` and of shims, as that of a kubelet.
const SUPERVISOR: i32 = -999;
/// The distance of Guaranteed containers from that score.
const MARGIN: i32 = 2;

/// Makes the calling process the last that the kernel kills for memory, if it has the privilege.
pub fn protect_from_oom_killer() {
    let _unprivileged = fs::write(SCORE_FILE, SUPERVISOR.to_string());
}

/// Sets the score of a shim's child. It stays above that of the shim, which needs no privilege.
pub(super) fn set_container_score(wanted: i32) {
    let inherited = fs::read_to_string(SCORE_FILE).ok().and_then(|text| text.trim().parse::<i32>().ok()).unwrap_or(0);
    // Some sandboxes, such as gVisor, lack the file.
    let _unsupported = fs::write(SCORE_FILE, wanted.max(inherited + MARGIN).min(1000).to_string());
}

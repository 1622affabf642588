//! The user, groups and capabilities that this process runs with.

use rustix::thread::CapabilitySet;

/// The privileges of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Privileges {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) groups: Vec<u32>,
    /// Permitted capabilities, as a bit mask.
    pub(crate) permitted: u64,
    /// Capability bounding set, as a bit mask.
    pub(crate) bounding: u64,
}

impl Privileges {
    /// Returns the privileges of the calling process.
    pub(crate) fn current() -> Self {
        let permitted = rustix::thread::capabilities(None).map_or(0, |sets| sets.permitted.bits());
        let bounding = (0..64_u32)
            .filter(|bit| {
                let one = CapabilitySet::from_bits_retain(1 << bit);
                rustix::thread::capability_is_in_bounding_set(one).unwrap_or(false)
            })
            .fold(0, |bits, bit| bits | 1 << bit);
        Privileges {
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
            groups: rustix::process::getgroups().unwrap_or_default().into_iter().map(|g| g.as_raw()).collect(),
            permitted,
            bounding,
        }
    }

    /// Returns whether a capability is permitted.
    pub(crate) fn has(&self, capability: CapabilitySet) -> bool {
        self.permitted & capability.bits() == capability.bits()
    }

    /// Returns whether processes of other users can be traced, which the rewriting of their binds
    /// needs.
    pub(crate) fn can_trace_others(&self) -> bool {
        self.has(CapabilitySet::SYS_PTRACE)
    }

    /// Returns whether containers can run as other users.
    pub(crate) fn can_set_user(&self) -> bool {
        self.has(CapabilitySet::SETUID)
    }

    /// Returns whether mount namespaces and mounts can be created.
    pub(crate) fn can_mount(&self) -> bool {
        self.has(CapabilitySet::SYS_ADMIN)
    }
}

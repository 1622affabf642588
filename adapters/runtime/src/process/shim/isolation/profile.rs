//! The default seccomp profile of containers.
//!
//! It refuses the calls that containerd's default profile refuses, but lists them instead of the
//! allowed ones. Calls newer than [`LAST_REVIEWED_CALL`] and those of other architectures fail with
//! ENOSYS, on which C libraries fall back to older ones.

use crate::process::sys::seccomp::AUDIT_ARCH;
use libc::{BPF_JEQ, BPF_JGT, BPF_JSET, c_long, sock_filter};
use rustix::thread::CapabilitySet;

/// `futex_requeue` of Linux 6.7. Numbers from 424 on are the same on all architectures.
const LAST_REVIEWED_CALL: u32 = 456;

/// Offsets in `struct seccomp_data`. Arguments are little-endian on both supported architectures.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const FIRST_ARGUMENT: u32 = 16;

const NAMESPACE_FLAGS: i32 = libc::CLONE_NEWNS
    | libc::CLONE_NEWUTS
    | libc::CLONE_NEWIPC
    | libc::CLONE_NEWUSER
    | libc::CLONE_NEWPID
    | libc::CLONE_NEWNET
    | libc::CLONE_NEWCGROUP;
/// Linux, 32-bit Linux, both with an old version number, and the query.
const PERSONALITIES: [u32; 5] = [0, 8, 0x2_0000, 0x2_0008, u32::MAX];

/// Calls that are refused unless the container has one of the capabilities.
const RESTRICTED: &[(CapabilitySet, &[c_long])] = &[
    (
        CapabilitySet::empty(),
        &[
            libc::SYS_add_key,
            libc::SYS_keyctl,
            libc::SYS_request_key,
            libc::SYS_io_uring_enter,
            libc::SYS_io_uring_register,
            libc::SYS_io_uring_setup,
            libc::SYS_kexec_load,
            libc::SYS_kexec_file_load,
            libc::SYS_migrate_pages,
            libc::SYS_move_pages,
            libc::SYS_pivot_root,
            libc::SYS_swapoff,
            libc::SYS_swapon,
            libc::SYS_userfaultfd,
        ],
    ),
    (
        CapabilitySet::SYS_ADMIN,
        &[
            libc::SYS_fanotify_init,
            libc::SYS_fsconfig,
            libc::SYS_fsmount,
            libc::SYS_fsopen,
            libc::SYS_fspick,
            libc::SYS_lookup_dcookie,
            libc::SYS_mount,
            libc::SYS_mount_setattr,
            libc::SYS_move_mount,
            libc::SYS_open_tree,
            libc::SYS_quotactl,
            libc::SYS_quotactl_fd,
            libc::SYS_setdomainname,
            libc::SYS_sethostname,
            libc::SYS_setns,
            libc::SYS_umount2,
            libc::SYS_unshare,
        ],
    ),
    (CapabilitySet::SYS_ADMIN.union(CapabilitySet::BPF), &[libc::SYS_bpf]),
    (CapabilitySet::SYS_ADMIN.union(CapabilitySet::PERFMON), &[libc::SYS_perf_event_open]),
    (CapabilitySet::SYS_ADMIN.union(CapabilitySet::SYSLOG), &[libc::SYS_syslog]),
    (CapabilitySet::DAC_READ_SEARCH, &[libc::SYS_open_by_handle_at]),
    (CapabilitySet::SYS_BOOT, &[libc::SYS_reboot]),
    (CapabilitySet::SYS_CHROOT, &[libc::SYS_chroot]),
    (CapabilitySet::SYS_MODULE, &[libc::SYS_delete_module, libc::SYS_finit_module, libc::SYS_init_module]),
    (
        CapabilitySet::SYS_NICE,
        &[libc::SYS_get_mempolicy, libc::SYS_mbind, libc::SYS_set_mempolicy, libc::SYS_set_mempolicy_home_node],
    ),
    (CapabilitySet::SYS_PACCT, &[libc::SYS_acct]),
    (CapabilitySet::SYS_PTRACE, &[libc::SYS_kcmp, libc::SYS_pidfd_getfd, libc::SYS_process_madvise]),
    (CapabilitySet::SYS_TIME, &[libc::SYS_clock_settime, libc::SYS_settimeofday]),
    (CapabilitySet::SYS_TTY_CONFIG, &[libc::SYS_vhangup]),
    #[cfg(target_arch = "x86_64")]
    (CapabilitySet::SYS_RAWIO, &[libc::SYS_ioperm, libc::SYS_iopl]),
    #[cfg(target_arch = "x86_64")]
    (CapabilitySet::empty(), &[libc::SYS__sysctl, libc::SYS_sysfs, libc::SYS_uselib, libc::SYS_ustat]),
];

fn load(offset: u32) -> sock_filter {
    sock_filter { code: (libc::BPF_LD | libc::BPF_W | libc::BPF_ABS) as u16, jt: 0, jf: 0, k: offset }
}

/// Skips `jt` instructions if the comparison holds, else `jf`.
fn jump(comparison: u32, k: u32, jt: u8, jf: u8) -> sock_filter {
    sock_filter { code: (libc::BPF_JMP | comparison | libc::BPF_K) as u16, jt, jf, k }
}

fn finish(action: u32) -> sock_filter {
    sock_filter { code: (libc::BPF_RET | libc::BPF_K) as u16, jt: 0, jf: 0, k: action }
}

fn fail(errno: i32) -> sock_filter {
    finish(libc::SECCOMP_RET_ERRNO | errno.cast_unsigned())
}

/// Returns the instructions that decide one call by its first argument. `matched` applies if one of
/// the comparisons holds.
fn by_argument(call: c_long, tests: &[(u32, u32)], matched: sock_filter, otherwise: sock_filter) -> Vec<sock_filter> {
    let count = tests.len() as u8;
    let mut code = vec![jump(BPF_JEQ, call as u32, 0, count + 3), load(FIRST_ARGUMENT)];
    code.extend((0..count).zip(tests).map(|(index, (comparison, k))| jump(*comparison, *k, count - index, 0)));
    code.extend([otherwise, matched]);
    code
}

/// Returns the filter of a container with these capabilities.
pub(super) fn filter(capabilities: CapabilitySet) -> Vec<sock_filter> {
    let allow = finish(libc::SECCOMP_RET_ALLOW);
    let deny = fail(libc::EPERM);
    let mut code = vec![load(ARCHITECTURE), jump(BPF_JEQ, AUDIT_ARCH, 1, 0), fail(libc::ENOSYS)];
    code.extend([load(NUMBER), jump(BPF_JGT, LAST_REVIEWED_CALL, 0, 1), fail(libc::ENOSYS)]);
    let refused = RESTRICTED.iter().filter(|(needed, _)| !capabilities.intersects(*needed));
    code.extend(refused.flat_map(|(_, calls)| *calls).flat_map(|call| [jump(BPF_JEQ, *call as u32, 0, 1), deny]));
    if !capabilities.contains(CapabilitySet::SYS_ADMIN) {
        // The flags of `clone3` are in memory, which a filter cannot read. So `clone3` fails with ENOSYS, and the
        // C library falls back to `clone`, whose flags the filter can check.
        code.extend([jump(BPF_JEQ, libc::SYS_clone3 as u32, 0, 1), fail(libc::ENOSYS)]);
        code.extend(by_argument(libc::SYS_clone, &[(BPF_JSET, NAMESPACE_FLAGS.cast_unsigned())], deny, allow));
    }
    let families = [libc::AF_VSOCK, libc::AF_ALG].map(|family| (BPF_JEQ, family.cast_unsigned()));
    code.extend(by_argument(libc::SYS_socket, &families, deny, allow));
    code.extend(by_argument(libc::SYS_personality, &PERSONALITIES.map(|value| (BPF_JEQ, value)), allow, deny));
    code.push(allow);
    code
}

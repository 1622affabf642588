//! Namespaces, mounts and network devices of containers.
#![allow(unsafe_code)]

use super::exec::Fork;
use rustix::mount::{MountAttrFlags, MountPropagationFlags};
use rustix::thread::UnshareFlags;
use std::io;
use std::os::fd::{AsRawFd as _, BorrowedFd};

fn check(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Moves the calling thread to new namespaces.
pub(in crate::process) fn unshare(flags: UnshareFlags) -> io::Result<()> {
    // SAFETY: only unsharing the table of descriptors could invalidate those of other threads.
    Ok(unsafe { rustix::thread::unshare_unsafe(flags - UnshareFlags::FILES) }?)
}

/// Forks a process that has the same parent as the caller.
///
/// # Safety
///
/// The calling process must have a single thread, as the child of a [`fork`](super::exec::fork) has.
/// The new process would otherwise inherit locks and half-changed data of threads that it lacks. It
/// must not start a thread either, since the C library keeps the thread ID of the caller.
pub(in crate::process) unsafe fn fork_sibling() -> io::Result<Fork> {
    let flags = libc::c_long::from(libc::CLONE_PARENT | libc::SIGCHLD);
    // SAFETY: without a stack and shared memory this is a fork. The caller guarantees that neither
    // process has another thread.
    Ok(match check(unsafe { libc::syscall(libc::SYS_clone, flags, 0_usize, 0_usize, 0_usize, 0_usize) })? {
        0 => Fork::Child,
        child => Fork::Parent { child: child as u32 },
    })
}

/// Closes all descriptors from 3 on but one.
///
/// # Safety
///
/// No value that owns or borrows one of the closed descriptors may be used or dropped afterwards, on
/// any thread. So the process has to end by exec or by [`exit_now`](super::exec::exit_now).
pub(in crate::process) unsafe fn close_all_but(kept: BorrowedFd<'_>) -> io::Result<()> {
    let kept = kept.as_raw_fd().cast_unsigned();
    for (first, last) in [(3, kept.saturating_sub(1)), (kept + 1, u32::MAX)].into_iter().filter(|(a, b)| a <= b) {
        // SAFETY: the caller guarantees that none of the descriptors is still in use.
        check(unsafe { libc::syscall(libc::SYS_close_range, first, last, 0_u32) })?;
    }
    Ok(())
}

/// Adds attributes to a mount, and with `is_recursive` to those below it. Needs Linux 5.12.
pub(in crate::process) fn add_mount_attributes(
    mount: BorrowedFd<'_>,
    attributes: MountAttrFlags,
    is_recursive: bool,
) -> io::Result<()> {
    change_mount(mount, attributes, MountPropagationFlags::empty(), is_recursive)
}

/// Like [`add_mount_attributes`], and sets the propagation unless that is empty.
pub(in crate::process) fn change_mount(
    mount: BorrowedFd<'_>,
    attributes: MountAttrFlags,
    propagation: MountPropagationFlags,
    is_recursive: bool,
) -> io::Result<()> {
    set_mount_attributes(mount, &[attributes.bits().into(), 0, propagation.bits().into(), 0], is_recursive)
}

/// Removes attributes from one mount.
pub(in crate::process) fn clear_mount_attributes(mount: BorrowedFd<'_>, attributes: MountAttrFlags) -> io::Result<()> {
    set_mount_attributes(mount, &[0, attributes.bits().into(), 0, 0], false)
}

/// `request` is a `struct mount_attr`: attributes to set and to clear, propagation, and a user namespace.
fn set_mount_attributes(mount: BorrowedFd<'_>, request: &[u64; 4], is_recursive: bool) -> io::Result<()> {
    let flags = libc::AT_EMPTY_PATH | if is_recursive { libc::AT_RECURSIVE } else { 0 };
    let fd = mount.as_raw_fd();
    let size = size_of_val(request);
    // SAFETY: the kernel only reads the path and the structure, whose size it is given.
    check(unsafe { libc::syscall(libc::SYS_mount_setattr, fd, c"".as_ptr(), flags, request.as_ptr(), size) }).map(drop)
}

/// Turns a descriptor of `/dev/net/tun` into a new Ethernet device, which lasts until it is closed.
pub(in crate::process) fn create_tap(tun: BorrowedFd<'_>, name: &str) -> io::Result<()> {
    create_device(tun, name, libc::IFF_TAP)
}

/// Turns a descriptor of `/dev/net/tun` into a device for IP packets. With offloads, each has a header, may
/// lack its checksum, and may hold many TCP segments.
pub(in crate::process) fn create_tun(tun: BorrowedFd<'_>, name: &str, has_offloads: bool) -> io::Result<()> {
    if !has_offloads {
        return create_device(tun, name, libc::IFF_TUN);
    }
    create_device(tun, name, libc::IFF_TUN | libc::IFF_VNET_HDR)?;
    let offloads = libc::c_ulong::from(libc::TUN_F_CSUM | libc::TUN_F_TSO4);
    // SAFETY: the argument is a number.
    check(unsafe { libc::ioctl(tun.as_raw_fd(), libc::TUNSETOFFLOAD, offloads) }.into()).map(drop)
}

/// Lets a socket get its port at `connect` and not at `bind`, so that one port serves many destinations.
pub(in crate::process) fn defer_port(socket: BorrowedFd<'_>) -> io::Result<()> {
    let on: libc::c_int = 1;
    let option = libc::IP_BIND_ADDRESS_NO_PORT;
    // SAFETY: the kernel only reads the number, whose size it is given.
    check(unsafe { libc::setsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, option, (&raw const on).cast(), 4) }.into())
        .map(drop)
}

fn create_device(tun: BorrowedFd<'_>, name: &str, flags: libc::c_int) -> io::Result<()> {
    // SAFETY: zeros are a valid `ifreq`, and the name leaves the last of them. The kernel reads and
    // writes only that structure.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        for (to, from) in request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(name.bytes()) {
            *to = from as libc::c_char;
        }
        request.ifr_ifru.ifru_flags = (flags | libc::IFF_NO_PI) as libc::c_short;
        check(libc::ioctl(tun.as_raw_fd(), libc::TUNSETIFF, &raw mut request).into()).map(drop)
    }
}

/// Installs a seccomp filter in the calling process and all its descendants. Needs no_new_privs or
/// CAP_SYS_ADMIN.
pub(in crate::process) fn install_filter(program: &mut [libc::sock_filter]) -> io::Result<()> {
    let length = u16::try_from(program.len()).map_err(io::Error::other)?;
    let filter = libc::sock_fprog { len: length, filter: program.as_mut_ptr() };
    // Without the flag, older kernels slow the process down against speculative store bypass.
    let flags = libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // SAFETY: the program outlives the call, which copies it.
    check(unsafe { libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const filter) })
        .map(drop)
}

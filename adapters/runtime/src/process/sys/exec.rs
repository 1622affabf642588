//! Fork and exec for single-threaded processes, and access to the memory of other processes.
#![allow(unsafe_code)]

use std::ffi::{CStr, CString};
use std::io;
use std::time::{Duration, Instant};

/// Time in which a thread that was joined leaves the list of its process.
const THREAD_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The two sides of a fork.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::process) enum Fork {
    Parent { child: u32 },
    Child,
}

/// Forks the calling process. Returns an error if it has more than one thread.
pub(in crate::process) fn fork() -> io::Result<Fork> {
    let deadline = Instant::now() + THREAD_EXIT_TIMEOUT;
    while std::fs::read_dir("/proc/self/task").map(Iterator::count).unwrap_or(1) != 1 {
        if Instant::now() > deadline {
            return Err(io::Error::other("the shim must have a single thread: call init() first in main"));
        }
        std::thread::yield_now();
    }
    // SAFETY: there is one thread, checked above, so no other thread can hold a lock of the
    // allocator or the standard library at the fork. The child may do what any process may.
    match unsafe { libc::fork() } {
        0 => Ok(Fork::Child),
        child if child > 0 => Ok(Fork::Parent { child: child.unsigned_abs() }),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Exits at once, without running the destructors and exit handlers of the parent.
pub(in crate::process) fn exit_now(code: i32) -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(code) }
}

/// Replaces the current program. Returns only on failure.
pub(in crate::process) fn execve(path: &CStr, args: &[CString], env: &[CString]) -> io::Error {
    let pointers = |texts: &[CString]| -> Vec<*const libc::c_char> {
        texts.iter().map(|text| text.as_ptr()).chain([std::ptr::null()]).collect()
    };
    let args = pointers(args);
    let env = pointers(env);
    // SAFETY: the path is a C string, both lists end with a null pointer, and all strings outlive
    // the call.
    unsafe { libc::execve(path.as_ptr(), args.as_ptr(), env.as_ptr()) };
    io::Error::last_os_error()
}

/// Sets close-on-exec for all descriptors from 3 on.
pub(in crate::process) fn close_from_3_on_exec() {
    // SAFETY: only flags of descriptors change. None is closed here.
    let done = unsafe { libc::syscall(libc::SYS_close_range, 3_u32, u32::MAX, libc::CLOSE_RANGE_CLOEXEC) };
    if done == 0 {
        return;
    }
    // Kernels before 5.11 lack this flag.
    for entry in std::fs::read_dir("/proc/self/fd").into_iter().flatten().flatten() {
        if let Some(fd) = entry.file_name().to_str().and_then(|name| name.parse::<i32>().ok()).filter(|fd| *fd > 2) {
            // SAFETY: only a flag of the descriptor changes.
            unsafe { libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC) };
        }
    }
}

/// Closes all descriptors from 3 on, which the host program may have leaked to its children.
///
/// # Safety
///
/// No value that owns or borrows one of these descriptors may be used or dropped afterwards, on any
/// thread. Its number may by then belong to another file.
pub(in crate::process) unsafe fn close_from_3() {
    // SAFETY: the caller guarantees that none of the descriptors is still in use.
    let done = unsafe { libc::syscall(libc::SYS_close_range, 3_u32, u32::MAX, 0_u32) };
    if done != 0 {
        // Kernels before 5.9 lack the call. The descriptors stay open here, and exec closes them
        // for containers.
        close_from_3_on_exec();
    }
}

/// Enters a new mount namespace, a copy of the current one.
pub(in crate::process) fn new_mount_namespace() -> io::Result<()> {
    // SAFETY: the call affects neither memory nor descriptors. Only the view of mounts changes.
    if unsafe { libc::unshare(libc::CLONE_NEWNS) } == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Enters a new UTS namespace with this host name.
pub(in crate::process) fn new_host_name(name: &str) -> io::Result<()> {
    // SAFETY: the call affects neither memory nor descriptors.
    if unsafe { libc::unshare(libc::CLONE_NEWUTS) } != 0 {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: pointer and length describe `name`, which the kernel only reads.
    if unsafe { libc::sethostname(name.as_ptr().cast(), name.len()) } == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Reads memory of another process. Returns the number of bytes read.
pub(in crate::process) fn read_memory(pid: u32, address: u64, into: &mut [u8]) -> io::Result<usize> {
    let local = libc::iovec { iov_base: into.as_mut_ptr().cast(), iov_len: into.len() };
    let remote = libc::iovec { iov_base: std::ptr::without_provenance_mut(address as usize), iov_len: into.len() };
    // SAFETY: `local` describes a buffer that is exclusively borrowed for the call. `remote` is an
    // address in the other process, which the kernel checks.
    let read = unsafe { libc::process_vm_readv(pid.cast_signed(), &raw const local, 1, &raw const remote, 1, 0) };
    usize::try_from(read).map_err(|_| io::Error::last_os_error())
}

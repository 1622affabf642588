//! Signals of a single-threaded process: readable events in the shim, and defaults in its children.
#![allow(unsafe_code)]

use rustix::process::Signal;
use std::io;
use std::mem::MaybeUninit;
use std::os::fd::{FromRawFd, OwnedFd};

/// Blocks SIGCHLD, and returns a descriptor that is readable when a child has changed. Drain it
/// with [`drain`].
///
/// Other signals that would terminate the process are ignored, so that stopping the agent's service
/// does not stop its pods.
pub(in crate::process) fn child_events() -> io::Result<OwnedFd> {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigemptyset` initialises the set before any use. The installed handlers are
    // constants, so none of our code runs in signal context.
    unsafe {
        for signal in [libc::SIGHUP, libc::SIGINT, libc::SIGTERM, libc::SIGQUIT, libc::SIGPIPE] {
            libc::signal(signal, libc::SIG_IGN);
        }
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigaddset(set.as_mut_ptr(), libc::SIGCHLD);
        if libc::sigprocmask(libc::SIG_BLOCK, set.as_ptr(), std::ptr::null_mut()) != 0 {
            return Err(io::Error::last_os_error());
        }
        let fd = libc::signalfd(-1, set.as_ptr(), libc::SFD_CLOEXEC | libc::SFD_NONBLOCK);
        if fd < 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(OwnedFd::from_raw_fd(fd))
    }
}

/// Drains a descriptor of [`child_events`].
pub(in crate::process) fn drain(fd: &OwnedFd) {
    let mut buffer = [0_u8; 16 * size_of::<libc::signalfd_siginfo>()];
    while rustix::io::read(fd, &mut buffer).is_ok_and(|n| n > 0) {}
}

/// Sets whether the kernel reaps the children of the calling process. Forked children inherit it.
pub(in crate::process) fn set_automatic_reaping(is_on: bool) {
    // SAFETY: the handlers are constants, so none of our code runs in signal context.
    unsafe { libc::signal(libc::SIGCHLD, if is_on { libc::SIG_IGN } else { libc::SIG_DFL }) };
}

/// A saved signal mask.
pub(in crate::process) struct Mask(libc::sigset_t);

/// Blocks all signals, so that [`next`] can receive them.
pub(in crate::process) fn block_all() -> io::Result<Mask> {
    let mut all = MaybeUninit::<libc::sigset_t>::uninit();
    let mut before = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigfillset` initialises the set that is read, and a successful `sigprocmask` the one
    // that it fills.
    unsafe {
        libc::sigfillset(all.as_mut_ptr());
        if libc::sigprocmask(libc::SIG_BLOCK, all.as_ptr(), before.as_mut_ptr()) != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(Mask(before.assume_init()))
    }
}

impl Mask {
    /// Restores the saved mask.
    pub(in crate::process) fn restore(&self) -> io::Result<()> {
        // SAFETY: the set is initialised and only read.
        match unsafe { libc::sigprocmask(libc::SIG_SETMASK, &raw const self.0, std::ptr::null_mut()) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }
}

/// Waits for a blocked signal. Returns `None` for a signal without a name.
pub(in crate::process) fn next() -> Option<Signal> {
    let mut all = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: `sigfillset` initialises the set before it is read. Only the number of the signal is
    // used.
    let signal = unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::sigwaitinfo(all.as_ptr(), std::ptr::null_mut())
    };
    Signal::from_named_raw(signal)
}

/// Sends a signal by its number, which may be that of a real-time signal.
pub(in crate::process) fn send(pid: u32, signal: i32) {
    if pid.cast_signed() > 0 {
        // SAFETY: the call accesses no memory. It fails harmlessly if the process has ended.
        unsafe { libc::kill(pid.cast_signed(), signal) };
    }
}

/// Moves the calling process to its own process group, in the foreground of its terminal if there
/// is one. All signals must be blocked: a background process that takes the foreground would be
/// stopped by one.
pub(in crate::process) fn lead_foreground() {
    // SAFETY: neither call accesses memory. Both fail harmlessly without a terminal.
    unsafe {
        libc::setpgid(0, 0);
        libc::tcsetpgrp(0, libc::getpid());
    }
}

/// Resets all signals to their default actions and unblocks them, as programs expect at their
/// start.
pub(in crate::process) fn reset() {
    let mut set = MaybeUninit::<libc::sigset_t>::uninit();
    // The kernel's `struct sigaction` with all zeros: default action, no flags, no mask. It is at
    // most this long.
    let default = [0_u64; 16];
    // SAFETY: `sigemptyset` initialises the set before it is read. The kernel is called directly,
    // because the C library reserves two signals that a host program may have left ignored. It only
    // reads the structure. Errors for signals that cannot be changed are ignored.
    unsafe {
        for signal in 1..=64_i32 {
            let none = std::ptr::null_mut::<u64>();
            libc::syscall(libc::SYS_rt_sigaction, signal, default.as_ptr(), none, 8_usize);
        }
        libc::sigemptyset(set.as_mut_ptr());
        libc::sigprocmask(libc::SIG_SETMASK, set.as_ptr(), std::ptr::null_mut());
    }
}

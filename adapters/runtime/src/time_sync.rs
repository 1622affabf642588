//! The state of the kernel's clock.

/// Returns whether a time service keeps the clock synchronized. Only Linux reports this.
#[cfg_attr(target_os = "linux", expect(unsafe_code, reason = "no safe wrapper has adjtimex"))]
pub fn is_clock_synchronized() -> bool {
    #[cfg(target_os = "linux")]
    {
        // SAFETY: `timex` has only integers, and without a bit in `modes` the call only writes to it.
        let state = unsafe { libc::adjtimex(&mut std::mem::zeroed()) };
        (0..libc::TIME_ERROR).contains(&state)
    }
    #[cfg(not(target_os = "linux"))]
    false
}

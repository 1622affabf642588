//! Applies the restrictions that belong to a single process: its resource limits and its custom seccomp filter.

use crate::process::sys::namespaces::install_filter;
use crate::process::wire::{Instruction, SeccompFilter};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use steersman_domain::restrictions::{Ulimit, UlimitResource};

/// Sets resource limits of the calling process. They never exceed its hard limits, because a pod must not be able to
/// grant itself locked memory or a real-time priority.
pub(super) fn set_ulimits(ulimits: &[Ulimit]) -> io::Result<()> {
    for ulimit in ulimits {
        let resource = resource(ulimit.resource);
        let ceiling = getrlimit(resource).maximum;
        let capped = |limit: Option<u64>| limit.into_iter().chain(ceiling).min();
        setrlimit(resource, Rlimit { current: capped(ulimit.soft), maximum: capped(ulimit.hard) })?;
    }
    Ok(())
}

fn resource(resource: UlimitResource) -> Resource {
    match resource {
        UlimitResource::As => Resource::As,
        UlimitResource::Core => Resource::Core,
        UlimitResource::Cpu => Resource::Cpu,
        UlimitResource::Data => Resource::Data,
        UlimitResource::Fsize => Resource::Fsize,
        UlimitResource::Locks => Resource::Locks,
        UlimitResource::Memlock => Resource::Memlock,
        UlimitResource::Msgqueue => Resource::Msgqueue,
        UlimitResource::Nice => Resource::Nice,
        UlimitResource::Nofile => Resource::Nofile,
        UlimitResource::Nproc => Resource::Nproc,
        UlimitResource::Rss => Resource::Rss,
        UlimitResource::Rtprio => Resource::Rtprio,
        UlimitResource::Rttime => Resource::Rttime,
        UlimitResource::Sigpending => Resource::Sigpending,
        UlimitResource::Stack => Resource::Stack,
    }
}

/// Installs a custom filter in the calling process. Needs no_new_privs or CAP_SYS_ADMIN.
pub(super) fn install(filter: &SeccompFilter) -> io::Result<()> {
    let convert = |&Instruction { code, jt, jf, k }: &Instruction| libc::sock_filter { code, jt, jf, k };
    // Freeing the memory could take a system call that the filter forbids.
    install_filter(Vec::from_iter(filter.program.iter().map(convert)).leak())
}

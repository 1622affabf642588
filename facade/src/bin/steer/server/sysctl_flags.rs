//! The setting by which a node allows unsafe sysctls, under the kubelet's name.

use clap::Args;
use std::ffi::OsString;
use steersman::AllowedSysctl;

/// The flag.
#[derive(Args, Clone, Debug, PartialEq, Eq)]
pub(crate) struct SysctlFlags {
    /// Comma-separated unsafe sysctls that pods are allowed to set, such as `net.ipv4.ip_forward,kernel.msg*`
    #[arg(long, value_name = "PATTERNS", value_delimiter = ',')]
    pub(crate) allowed_unsafe_sysctls: Vec<AllowedSysctl>,
}

impl SysctlFlags {
    /// Returns the flags that give another process this setting.
    pub(crate) fn to_flags(&self) -> impl Iterator<Item = OsString> {
        self.allowed_unsafe_sysctls.iter().map(|pattern| format!("--allowed-unsafe-sysctls={pattern}").into())
    }
}

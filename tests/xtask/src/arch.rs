//! The architectures of packages and of emulated machines.

use crate::packages::{apt_options, options_for_architecture};
use anyhow::Result;
use std::ffi::OsString;

/// A CPU architecture.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Arch {
    X86_64,
    Aarch64,
}

impl Arch {
    pub(crate) const ALL: [Arch; 2] = [Arch::X86_64, Arch::Aarch64];

    /// Returns the name that Rust and the kernel use.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Arch::X86_64 => "x86_64",
            Arch::Aarch64 => "aarch64",
        }
    }

    /// Returns the name that Debian uses.
    pub(crate) fn debian(self) -> &'static str {
        match self {
            Arch::X86_64 => "amd64",
            Arch::Aarch64 => "arm64",
        }
    }

    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.name())
    }

    pub(crate) fn is_native(self) -> bool {
        self.name() == std::env::consts::ARCH
    }

    /// Returns the options with which apt finds a package for this architecture.
    ///
    /// # Errors
    /// When apt cannot fetch its lists.
    pub(crate) fn apt_options(self, package: &str) -> Result<Vec<OsString>> {
        if self.is_native() { apt_options(package) } else { options_for_architecture(self.debian()) }
    }
}

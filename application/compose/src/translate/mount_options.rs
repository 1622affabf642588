//! The options of a `tmpfs`, and those in a volume's `driver_opts`. Both have the syntax of `mount -o`.

use super::report::Report;
use crate::model::Place;
use steersman_domain::restrictions::MountOptions;

/// The names of the options that only tune a file system.
const TUNING: &str = "async atime diratime dirsync huge inode32 inode64 lazytime mpol noatime nodiratime nomand \
    norelatime nostrictatime noswap private relatime rprivate strictatime sync";

/// The prefixes of the NFS options that authenticate or encrypt the connection.
const NFS_PROTECTION: [&str; 3] = ["sec=krb5", "xprtsec=tls", "xprtsec=mtls"];

/// The kind of storage behind a mount.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Storage {
    Memory,
    /// A host directory or an NFS export, whose files already have their owners.
    Existing,
}

/// The settings in a list of mount options.
#[derive(Clone, Copy, Default)]
pub(super) struct MountSettings {
    pub(super) options: MountOptions,
    /// In bytes.
    pub(super) size: Option<u64>,
    pub(super) read_only: bool,
}

impl MountSettings {
    /// Returns the defaults for a service's `tmpfs`. Docker's are `noexec`, `nosuid` and `nodev`, and every in-memory
    /// volume already has the last two.
    pub(super) fn of_tmpfs() -> Self {
        let options = MountOptions { no_exec: true, ..MountOptions::default() };
        MountSettings { options, ..MountSettings::default() }
    }

    /// Applies comma-separated options, and reports those that cannot be applied.
    pub(super) fn with(mut self, list: &str, storage: Storage, place: &Place, report: &mut Report) -> Self {
        for option in list.split(',').map(str::trim) {
            if self.apply(option, storage) {
                continue;
            }
            let name = option.split_once('=').map_or(option, |(name, _)| name);
            let is_harmless = match storage {
                Storage::Memory => matches!(name, "suid" | "dev") || TUNING.split(' ').any(|known| known == name),
                Storage::Existing => {
                    name != "nosymfollow" && !NFS_PROTECTION.iter().any(|start| option.starts_with(start))
                }
            };
            if is_harmless {
                report.warn(place, format!("the mount option {option} has no effect: remove it"));
            } else {
                let remedy = match storage {
                    Storage::Memory => {
                        "use only ro, exec, noexec, nosuid, nodev, size=64m, mode=700, uid=70 and gid=70"
                    }
                    Storage::Existing => "remove it, or mount the storage on the host and use a bind mount",
                };
                report.refuse(
                    place,
                    format!("the mount would lack its option {option}, which is not supported: {remedy}"),
                );
            }
        }
        self
    }

    /// Returns false if the option is not applied.
    fn apply(&mut self, option: &str, storage: Storage) -> bool {
        let is_memory = storage == Storage::Memory;
        match option {
            "" | "defaults" | "rw" => {}
            "ro" => self.read_only = true,
            "nosuid" | "nodev" | "mode=1777" if is_memory => {}
            "exec" | "noexec" | "nosuid" | "nodev" => return self.options.set(option),
            "suid" | "dev" => return false,
            _ if !is_memory => return matches!(option, "bind" | "rbind") || option.starts_with("addr="),
            _ => match option.strip_prefix("size=").and_then(parse_size) {
                Some(bytes) => self.size = Some(bytes),
                None => return self.options.set(option),
            },
        }
        true
    }
}

/// Parses a size as `mount` takes it: bytes, or a number with `k`, `m` or `g`.
fn parse_size(text: &str) -> Option<u64> {
    let text = text.to_ascii_lowercase();
    let digits = text.trim_end_matches(['k', 'm', 'g']);
    let unit: u64 = match &text[digits.len()..] {
        "" => 1,
        "k" => 1 << 10,
        "m" => 1 << 20,
        "g" => 1 << 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(unit)
}

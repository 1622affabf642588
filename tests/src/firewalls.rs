//! The firewalls of real hosts, for the network namespace of the calling thread.

use crate::netns::nft;
use crate::process::write_script;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Debian's ufw rules, loaded with the real iptables.
///
/// The `ufw` command is not used, since it finds iptables and its own files only at their installed paths.
#[derive(Debug)]
pub struct Ufw {
    /// Has `iptables` and `iptables-restore`.
    programs: tempfile::TempDir,
    rules: PathBuf,
}

impl Ufw {
    /// Does what `ufw enable` does, and then allows some TCP ports.
    ///
    /// # Panics
    /// When the packages are missing, or the kernel refuses a rule.
    #[must_use]
    pub fn enable(tcp_ports: &[u16]) -> Self {
        let roots = std::env::var_os("STEERSMAN_UFW").expect("STEERSMAN_UFW is not set: run `cargo xtask test --all`");
        let [iptables, ufw] = &Vec::from_iter(std::env::split_paths(&roots))[..] else { panic!("{roots:?}") };
        let programs = tempfile::tempdir().expect("a directory");
        let root = iptables.display();
        let libraries = format!("{root}/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
        for name in ["iptables", "iptables-restore"] {
            let variables = format!("LD_LIBRARY_PATH='{libraries}' XTABLES_LIBDIR='{libraries}/xtables'");
            let script = format!("#!/bin/sh\n{variables} exec '{root}/usr/sbin/xtables-nft-multi' {name} \"$@\"\n");
            write_script(&programs.path().join(name), &script);
        }
        let ufw = Ufw { programs, rules: ufw.join("usr/share/ufw/iptables/before.rules") };
        for change in ["-N ufw-logging-deny", "-N ufw-user-input", "-P INPUT DROP", "-P FORWARD DROP"] {
            ufw.iptables(change);
        }
        ufw.reload();
        ufw.iptables("-A INPUT -j ufw-before-input");
        ufw.iptables("-A FORWARD -j ufw-before-forward");
        tcp_ports.iter().for_each(|port| ufw.allow("tcp", *port));
        ufw
    }

    /// Does what `ufw allow PORT/PROTOCOL` does.
    pub fn allow(&self, protocol: &str, port: u16) {
        self.iptables(&format!("-A ufw-user-input -p {protocol} --dport {port} -j ACCEPT"));
    }

    /// Replaces ufw's own chains, as `ufw reload` does.
    pub fn reload(&self) {
        self.run("iptables-restore", &["--noflush", &self.rules.to_string_lossy()]);
        self.iptables("-A ufw-before-input -j ufw-user-input");
    }

    /// Runs `iptables`, and returns its output.
    pub fn iptables(&self, arguments: &str) -> String {
        self.run("iptables", &Vec::from_iter(arguments.split(' ')))
    }

    /// Returns the variable with which `steer` finds iptables.
    #[must_use]
    pub fn path_variable(&self) -> (&'static str, OsString) {
        let mut path = OsString::from(self.programs.path());
        path.extend([":".into(), std::env::var_os("PATH").unwrap_or_default()]);
        ("PATH", path)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> String {
        let output = Command::new(self.programs.path().join(program)).args(arguments).stdin(Stdio::null()).output();
        let output = output.expect("the script starts");
        assert!(output.status.success(), "{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).into_owned()
    }
}

/// Adds rules that decide like firewalld's `public` zone, with some ports open over TCP and UDP.
pub fn enable_firewalld(ports: &[u16]) {
    let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(", ");
    let known = "ct state established,related accept; ct status dnat accept; ct state invalid drop; iifname lo accept;";
    let reject = "reject with icmpx admin-prohibited;";
    nft(&[&format!(
        "table inet firewalld {{ \
            chain filter_INPUT {{ type filter hook input priority 10; {known} \
                tcp dport {{ {ports} }} accept; udp dport {{ {ports} }} accept; meta l4proto icmp accept; {reject} }}; \
            chain filter_FORWARD {{ type filter hook forward priority 10; {known} {reject} }}; }}"
    )]);
}

/// Turns forwarding on and then drops forwarded packets, as Docker does.
///
/// # Panics
/// When the kernel refuses.
pub fn drop_forwarding_like_docker() {
    std::fs::write("/proc/sys/net/ipv4/ip_forward", "1").expect("forwarding can be enabled");
    nft(&["table ip docker { chain forward { type filter hook forward priority 0; policy drop; }; }"]);
}

/// Turns on strict reverse-path filtering, which is the default on RHEL.
///
/// # Panics
/// When the kernel refuses.
pub fn filter_reverse_paths() {
    for devices in ["all", "default"] {
        std::fs::write(format!("/proc/sys/net/ipv4/conf/{devices}/rp_filter"), "1").expect("the filter can be set");
    }
}

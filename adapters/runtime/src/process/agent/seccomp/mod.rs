//! Compiles a custom seccomp profile to the BPF program that a container's processes install.
//!
//! The result is that of Docker with runc, except that it is stricter in three ways:
//!
//! - If several rules match a call, the most restrictive action wins.
//! - Calls of other architectures, such as those of 32-bit programs, fail with ENOSYS.
//! - So do calls that are newer than `syscalls.txt`.

mod bpf;
#[cfg(test)]
mod tests;

use crate::process::identity::capability;
use crate::process::sys::seccomp::AUDIT_ARCH;
use crate::process::wire::Instruction;
use bpf::{ARCHITECTURE, NUMBER, finish, jump, load, skip};
use libc::{BPF_JEQ, BPF_JGT};
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::restrictions::seccomp::{Action, Condition, KernelVersion, Profile, Rule};

/// The kernel's limit for one filter.
const MAX_INSTRUCTIONS: usize = 4096;

const NO_SUCH_CALL: u32 = libc::SECCOMP_RET_ERRNO | libc::ENOSYS.cast_unsigned();

/// A processor architecture that can run containers.
#[derive(Clone, Copy, Debug)]
struct Architecture {
    /// Its name in a profile's `arches`.
    name: &'static str,
    /// Its value in `struct seccomp_data`.
    audit: u32,
    /// The column of its numbers in `syscalls.txt`.
    column: usize,
}

const ARCHITECTURES: [Architecture; 2] = [
    Architecture { name: "amd64", audit: 0xc000_003e, column: 1 },
    Architecture { name: "arm64", audit: 0xc000_00b7, column: 2 },
];

impl Architecture {
    /// Returns the numbers of the architecture's system calls, by name.
    fn calls(self) -> BTreeMap<&'static str, u32> {
        let rows = include_str!("syscalls.txt").lines().filter(|line| !line.starts_with('#'));
        let call = |row: &'static str| Some((row.split(' ').next()?, row.split(' ').nth(self.column)?.parse().ok()?));
        rows.filter_map(call).collect()
    }
}

/// The container and the host, which decide the rules that apply.
#[derive(Clone, Copy, Debug)]
struct Target {
    architecture: Architecture,
    capabilities: u64,
    kernel: KernelVersion,
}

impl Target {
    fn selects(&self, rule: &Rule) -> bool {
        let has = |name: &String| capability(&name.into()).is_ok_and(|bit| self.capabilities & bit != 0);
        let is_own = |name: &String| name == self.architecture.name;
        let Rule { includes, excludes, .. } = rule;
        let is_included = includes.caps.iter().all(has)
            && (includes.arches.is_empty() || includes.arches.iter().any(is_own))
            && includes.min_kernel.is_none_or(|lowest| self.kernel >= lowest);
        let is_excluded = excludes.caps.iter().any(has)
            || excludes.arches.iter().any(is_own)
            || excludes.min_kernel.is_some_and(|lowest| self.kernel >= lowest);
        is_included && !is_excluded
    }
}

/// The reason why a valid profile cannot be enforced.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CompileError {
    #[error("custom profiles need Linux on x86-64 or aarch64")]
    UnsupportedHost,
    #[error("it has too many rules for the kernel's limit of {MAX_INSTRUCTIONS} instructions")]
    TooLarge,
}

/// The filter's return value for a call whose arguments meet all conditions.
struct Case<'a> {
    conditions: &'a [Condition],
    result: u32,
}

/// Returns the filter for a container with these capabilities on this host.
pub(super) fn compile(profile: &Profile, capabilities: u64) -> Result<Vec<Instruction>, CompileError> {
    let architecture = ARCHITECTURES.into_iter().find(|architecture| architecture.audit == AUDIT_ARCH);
    let kernel = KernelVersion::parse(&rustix::system::uname().release().to_string_lossy());
    let (architecture, kernel) = architecture.zip(kernel).ok_or(CompileError::UnsupportedHost)?;
    compile_for(profile, &Target { architecture, capabilities, kernel })
}

fn compile_for(profile: &Profile, target: &Target) -> Result<Vec<Instruction>, CompileError> {
    let calls = target.architecture.calls();
    let default = result(profile.default_action, profile.default_errno_ret);
    // An allowlist cannot mention calls that are newer than itself. If they fail with ENOSYS, C libraries fall back to
    // older ones.
    let is_allowlist = !matches!(profile.default_action, Action::Allow | Action::Log | Action::Trace);
    let last_listed = profile.syscalls.iter().flat_map(Rule::names).filter_map(|name| calls.get(name)).max();
    let last = if is_allowlist { last_listed } else { None }.or_else(|| calls.values().max());

    let mut code = vec![load(ARCHITECTURE), jump(BPF_JEQ, target.architecture.audit, 1, 0), finish(NO_SUCH_CALL)];
    code.extend([load(NUMBER), jump(BPF_JGT, last.copied().unwrap_or(0), 0, 1), finish(NO_SUCH_CALL)]);
    for (number, cases) in cases_by_call(profile, target, &calls)? {
        let block = decide(cases, default);
        code.extend([jump(BPF_JEQ, number, 1, 0), skip(block.len())]);
        code.extend(block);
    }
    code.push(finish(default));
    if code.len() > MAX_INSTRUCTIONS { Err(CompileError::TooLarge) } else { Ok(code) }
}

/// Returns the cases of each call that the profile mentions. Profiles list the calls of all architectures, so unknown
/// names are skipped.
fn cases_by_call<'a>(
    profile: &'a Profile,
    target: &Target,
    calls: &BTreeMap<&str, u32>,
) -> Result<BTreeMap<u32, Vec<Case<'a>>>, CompileError> {
    let mut cases: BTreeMap<u32, Vec<Case<'a>>> = BTreeMap::new();
    let mut count = 0;
    for rule in profile.syscalls.iter().filter(|rule| target.selects(rule)) {
        let result = result(rule.action, rule.errno_ret);
        let arguments: BTreeSet<u8> = rule.args.iter().map(|condition| condition.index).collect();
        let alternatives: Vec<&[Condition]> =
            if arguments.len() < rule.args.len() { rule.args.chunks(1).collect() } else { vec![&rule.args] };
        for number in rule.names().filter_map(|name| calls.get(name)) {
            let added = alternatives.iter().map(|&conditions| Case { conditions, result });
            cases.entry(*number).or_default().extend(added);
            count += alternatives.len();
            if count > MAX_INSTRUCTIONS {
                return Err(CompileError::TooLarge);
            }
        }
    }
    Ok(cases)
}

/// Returns the instructions that decide one call. Every path through them returns.
fn decide(mut cases: Vec<Case<'_>>, default: u32) -> Vec<Instruction> {
    // The kernel ranks actions by their value as a signed number, with the most restrictive one first.
    cases.sort_by_key(|case| (case.result & libc::SECCOMP_RET_ACTION_FULL).cast_signed());
    let mut block = Vec::new();
    for case in cases {
        block.extend(bpf::finish_if(case.conditions, case.result));
        if case.conditions.is_empty() {
            return block;
        }
    }
    block.push(finish(default));
    block
}

fn result(action: Action, errno: Option<u16>) -> u32 {
    let errno = errno.map_or(libc::EPERM.cast_unsigned(), u32::from);
    match action {
        Action::KillProcess => libc::SECCOMP_RET_KILL_PROCESS,
        Action::KillThread => libc::SECCOMP_RET_KILL_THREAD,
        Action::Trap => libc::SECCOMP_RET_TRAP,
        Action::Errno => libc::SECCOMP_RET_ERRNO | errno,
        Action::Trace => libc::SECCOMP_RET_TRACE | errno,
        Action::Log => libc::SECCOMP_RET_LOG,
        Action::Allow => libc::SECCOMP_RET_ALLOW,
    }
}

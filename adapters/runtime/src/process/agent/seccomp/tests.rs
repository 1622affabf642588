//! Runs compiled filters in an interpreter, so that both architectures are tested on any host.

use super::*;
use libc::{BPF_ALU, BPF_JA, BPF_JGE, BPF_JMP, BPF_LD, BPF_RET};
use rustix::thread::CapabilitySet;
use serde_json::{Value, json};

const ALLOWED: u32 = libc::SECCOMP_RET_ALLOW;
const DENIED: u32 = libc::SECCOMP_RET_ERRNO | 1;

struct Filter {
    code: Vec<Instruction>,
    architecture: Architecture,
}

impl Filter {
    fn new(architecture: Architecture, default: &str, rules: &Value) -> Result<Self, CompileError> {
        let profile = json!({"defaultAction": default, "syscalls": rules}).to_string();
        let kernel = KernelVersion::parse("6.1.0-18-amd64").unwrap();
        let target = Target { architecture, capabilities: CapabilitySet::CHOWN.bits(), kernel };
        Ok(Filter { code: compile_for(&Profile::parse(profile.as_bytes()).unwrap(), &target)?, architecture })
    }

    fn call(&self, name: &str, arguments: &[u64]) -> u32 {
        self.run(self.architecture.audit, self.architecture.calls()[name], arguments)
    }

    fn run(&self, audit: u32, number: u32, arguments: &[u64]) -> u32 {
        let mut data = vec![number, audit, 0, 0];
        data.extend(arguments.iter().flat_map(|argument| [*argument as u32, (argument >> 32) as u32]));
        data.resize(16, 0);
        let mut register = 0;
        let mut next = 0;
        loop {
            let Instruction { code, jt, jf, k } = self.code[next];
            let branch = |holds: bool| usize::from(if holds { jt } else { jf });
            next += 1;
            match (u32::from(code) & 0x07, u32::from(code) & 0xf0) {
                (BPF_RET, _) => return k,
                (BPF_LD, _) => register = data[k as usize / 4],
                (BPF_ALU, _) => register &= k,
                (BPF_JMP, BPF_JA) => next += k as usize,
                (BPF_JMP, BPF_JEQ) => next += branch(register == k),
                (BPF_JMP, BPF_JGT) => next += branch(register > k),
                (BPF_JMP, BPF_JGE) => next += branch(register >= k),
                _ => panic!("unexpected instruction {code:#x}"),
            }
        }
    }
}

#[test]
fn the_table_has_the_numbers_of_this_host() {
    let calls = ARCHITECTURES.into_iter().find(|it| it.audit == AUDIT_ARCH).unwrap().calls();
    let found = ["mkdirat", "newfstatat", "clone3"].map(|name| libc::c_long::from(calls[name]));
    assert_eq!(found, [libc::SYS_mkdirat, libc::SYS_newfstatat, libc::SYS_clone3]);
}

#[test]
fn a_denylist_cannot_be_avoided_through_another_architecture_or_an_unknown_call() {
    for architecture in ARCHITECTURES {
        let rules = json!([{"names": ["mkdir", "mkdirat", "arm_fadvise64_64"], "action": "SCMP_ACT_ERRNO"}]);
        let filter = Filter::new(architecture, "SCMP_ACT_ALLOW", &rules).unwrap();
        assert_eq!([filter.call("mkdirat", &[]), filter.call("clone3", &[])], [DENIED, ALLOWED]);
        let i386 = 0x4000_0003;
        let x32_bit = 0x4000_0000;
        assert_eq!(filter.run(i386, 39, &[]), NO_SUCH_CALL);
        assert_eq!(filter.run(architecture.audit, x32_bit | 83, &[]), NO_SUCH_CALL);
        assert_eq!(filter.run(architecture.audit, 1000, &[]), NO_SUCH_CALL);
    }
}

#[test]
fn an_allowlist_follows_the_criteria_of_its_rules_and_hides_newer_calls() {
    let rules = json!([
        {"name": "read", "action": "SCMP_ACT_ALLOW", "args": null, "includes": {}, "comment": ""},
        {"names": ["getrandom"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_CHOWN"], "minKernel": "4.8"}},
        {"names": ["mount"], "action": "SCMP_ACT_ALLOW", "includes": {"caps": ["CAP_CHOWN", "CAP_SYS_ADMIN"]}},
        {"names": ["ptrace"], "action": "SCMP_ACT_ALLOW", "includes": {"minKernel": "6.10"}},
        {"names": ["kill"], "action": "SCMP_ACT_ALLOW", "excludes": {"caps": ["CAP_CHOWN"]}},
        {"names": ["write"], "action": "SCMP_ACT_ALLOW", "includes": {"arches": ["arm64"]}},
    ]);
    for (architecture, write) in ARCHITECTURES.into_iter().zip([DENIED, ALLOWED]) {
        let filter = Filter::new(architecture, "SCMP_ACT_ERRNO", &rules).unwrap();
        let found = ["read", "getrandom", "mount", "ptrace", "kill", "write", "clone3"].map(|it| filter.call(it, &[]));
        assert_eq!(found, [ALLOWED, ALLOWED, DENIED, DENIED, DENIED, write, NO_SUCH_CALL]);
    }
}

#[test]
fn every_operator_compares_all_64_bits() {
    type Holds = fn(u64, u64) -> bool;
    let values = [0, 5, 6, 1 << 32, (1 << 32) + 5, (2 << 32) + 4, u64::MAX];
    let operators: [(&str, Holds); 7] = [
        ("EQ", |argument, value| argument == value),
        ("NE", |argument, value| argument != value),
        ("LT", |argument, value| argument < value),
        ("LE", |argument, value| argument <= value),
        ("GT", |argument, value| argument > value),
        ("GE", |argument, value| argument >= value),
        ("MASKED_EQ", |argument, mask| argument & mask == 5 & mask),
    ];
    for (name, holds) in operators {
        for value in values {
            let tested = json!({"index": 1, "value": value, "valueTwo": 5, "op": format!("SCMP_CMP_{name}")});
            let args = json!([tested, {"index": 2, "value": 7, "op": "SCMP_CMP_EQ"}]);
            let rules = json!([{"names": ["read"], "action": "SCMP_ACT_ERRNO", "args": args}]);
            let filter = Filter::new(ARCHITECTURES[0], "SCMP_ACT_ALLOW", &rules).unwrap();
            let read = |arguments: [u64; 3]| filter.run(filter.architecture.audit, 0, &arguments);
            for argument in values {
                assert_eq!(read([0, argument, 7]) == DENIED, holds(argument, value), "{argument} {name} {value}");
                assert_eq!(read([0, argument, 8]), ALLOWED);
            }
        }
    }
}

#[test]
fn the_most_restrictive_matching_rule_wins() {
    let is = |value: u64| json!({"index": 0, "value": value, "op": "SCMP_CMP_EQ"});
    let rules = json!([
        {"names": ["socket"], "action": "SCMP_ACT_ALLOW"},
        {"names": ["socket"], "action": "SCMP_ACT_ERRNO", "errnoRet": 22, "args": [is(1), is(2)]},
        {"names": ["socket"], "action": "SCMP_ACT_KILL_PROCESS", "args": [is(2)]},
    ]);
    let filter = Filter::new(ARCHITECTURES[1], "SCMP_ACT_ERRNO", &rules).unwrap();
    let expected = [ALLOWED, libc::SECCOMP_RET_ERRNO | 22, libc::SECCOMP_RET_KILL_PROCESS];
    assert_eq!([0, 1, 2].map(|family| filter.call("socket", &[family])), expected);
}

#[test]
fn a_profile_may_list_every_call_but_must_fit_into_the_kernel() {
    let names = Vec::from_iter(ARCHITECTURES[0].calls().into_keys());
    let all = json!([{"names": names, "action": "SCMP_ACT_ALLOW"}]);
    assert_eq!(Filter::new(ARCHITECTURES[0], "SCMP_ACT_ERRNO", &all).unwrap().call("clone3", &[]), ALLOWED);
    let args = json!([{"index": 0, "op": "SCMP_CMP_GT"}, {"index": 1, "op": "SCMP_CMP_GT"}]);
    let detailed = json!([{"names": names, "action": "SCMP_ACT_ALLOW", "args": args}]);
    assert_eq!(Filter::new(ARCHITECTURES[0], "SCMP_ACT_ERRNO", &detailed).err(), Some(CompileError::TooLarge));
}

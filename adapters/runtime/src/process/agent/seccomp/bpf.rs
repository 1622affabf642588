//! The BPF instructions of a seccomp filter. BPF has 32-bit registers, so an argument is compared in two halves.

use crate::process::wire::Instruction;
use libc::{BPF_ABS, BPF_ALU, BPF_AND, BPF_JA, BPF_JEQ, BPF_JGE, BPF_JGT, BPF_JMP, BPF_K, BPF_LD, BPF_RET, BPF_W};
use steersman_domain::restrictions::seccomp::{Condition, Operator};

/// Offsets in `struct seccomp_data`. Arguments are little-endian on both supported architectures.
pub(super) const NUMBER: u32 = 0;
pub(super) const ARCHITECTURE: u32 = 4;
const FIRST_ARGUMENT: u32 = 16;

fn statement(code: u32, k: u32) -> Instruction {
    Instruction { code: code as u16, jt: 0, jf: 0, k }
}

pub(super) fn load(offset: u32) -> Instruction {
    statement(BPF_LD | BPF_W | BPF_ABS, offset)
}

pub(super) fn finish(result: u32) -> Instruction {
    statement(BPF_RET | BPF_K, result)
}

pub(super) fn skip(instructions: usize) -> Instruction {
    statement(BPF_JMP | BPF_JA, instructions as u32)
}

/// Skips `jt` instructions if the comparison holds, and `jf` if it does not.
pub(super) fn jump(comparison: u32, k: u32, jt: u8, jf: u8) -> Instruction {
    Instruction { jt, jf, ..statement(BPF_JMP | comparison | BPF_K, k) }
}

/// Returns instructions that return `result` if all conditions hold, and fall through otherwise.
pub(super) fn finish_if(conditions: &[Condition], result: u32) -> Vec<Instruction> {
    let mut code = vec![finish(result)];
    for condition in conditions.iter().rev() {
        // A rule has at most six conditions of six instructions, so the distance fits into a jump.
        let mut longer = test(condition, code.len() as u8);
        longer.append(&mut code);
        code = longer;
    }
    code
}

/// Returns instructions that fall through if the condition holds, and skip the next `rest` instructions otherwise.
fn test(condition: &Condition, rest: u8) -> Vec<Instruction> {
    let offset = FIRST_ARGUMENT + 8 * u32::from(condition.index);
    let load_high = load(offset + 4);
    let load_low = load(offset);
    let (high, low) = halves(condition.value);
    // These three operators are the negations of the others, so they swap the two exits.
    let is_negated = matches!(condition.op, Operator::NotEqual | Operator::Less | Operator::LessOrEqual);
    let (yes, no) = if is_negated { (rest, 0) } else { (0, rest) };
    let ordered = |comparison| {
        let by_high = [load_high, jump(BPF_JGT, high, yes + 3, 0), jump(BPF_JEQ, high, 0, no + 2)];
        [by_high.as_slice(), &[load_low, jump(comparison, low, yes, no)]].concat()
    };
    match condition.op {
        Operator::Equal | Operator::NotEqual => {
            vec![load_high, jump(BPF_JEQ, high, 0, no + 2), load_low, jump(BPF_JEQ, low, yes, no)]
        }
        Operator::Greater | Operator::LessOrEqual => ordered(BPF_JGT),
        Operator::GreaterOrEqual | Operator::Less => ordered(BPF_JGE),
        Operator::MaskedEqual => {
            let mask = |bits| statement(BPF_ALU | BPF_AND | BPF_K, bits);
            let (wanted_high, wanted_low) = halves(condition.value_two & condition.value);
            let by_high = [load_high, mask(high), jump(BPF_JEQ, wanted_high, 0, no + 3)];
            [by_high, [load_low, mask(low), jump(BPF_JEQ, wanted_low, yes, no)]].concat()
        }
    }
}

fn halves(value: u64) -> (u32, u32) {
    ((value >> 32) as u32, value as u32)
}

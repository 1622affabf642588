//! The names of signals.

/// Names of the signals from 1 on, without `SIG`.
const SIGNALS: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM", "TERM",
    "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO",
    "PWR", "SYS",
];

/// Returns the number of a signal such as `SIGQUIT`, `3` or `SIGRTMIN+3`.
pub(super) fn signal(text: &str) -> Option<i32> {
    let name = text.to_ascii_uppercase();
    let name = name.strip_prefix("SIG").unwrap_or(&name);
    name.parse().ok().or_else(|| named(name)).or_else(|| real_time(name)).filter(|number| (1..=64).contains(number))
}

/// Returns the number of a signal such as `TERM`.
fn named(name: &str) -> Option<i32> {
    (1..).zip(SIGNALS).find(|(_, known)| *known == name).map(|(number, _)| number)
}

/// Returns the number of a signal such as `RTMIN+3`.
fn real_time(name: &str) -> Option<i32> {
    Some(34 + i32::from(name.strip_prefix("RTMIN+")?.parse::<u8>().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_signals_are_read_in_all_spellings() {
        let found = ["SIGQUIT", "int", "15", "SIGWINCH", "SIGRTMIN+3", "", "SIGFLY", "0"].map(signal);
        assert_eq!(found, [Some(3), Some(2), Some(15), Some(28), Some(37), None, None, None]);
    }
}

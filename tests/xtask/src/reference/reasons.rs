//! The page of the reasons of findings. The code has only their names, so `reasons.txt` has their meanings, and is
//! compared with the code in both directions.
//!
//! In that file, a line with `## ` begins a section, and each other line is `REASON: meaning`.

use super::source::{Constant, Source, arguments, literal};
use super::{add_head, add_row};
use anyhow::{Context as _, Result, ensure};
use std::collections::BTreeSet;
use std::fmt::Write as _;

const MEANINGS: &str = include_str!("reasons.txt");
const MEANINGS_PATH: &str = "tests/xtask/src/reference/reasons.txt";

/// The folders with the code that creates findings.
const FOLDERS: [&str; 2] = ["application/diagnosis/src/", "application/src/network/connection/"];
/// The reasons that the code puts together, so that no literal has them.
const COMPOSED: [&str; 3] = ["LivenessProbe", "ReadinessProbe", "StartupProbe"];

const HEAD: &str = "\
# Finding reasons

Every [`steer why`](../guides/diagnosis.md) finding has a `reason`, which you can match on in scripts, alerts and the
`steersman.io/accepted-findings` annotation. A finding based on a condition, an Event or a container state may pass
through the reason from that source, so you may also see reasons from other controllers that are not listed here.
";

/// Returns the page.
///
/// # Errors
/// When a reason of the code has no meaning, or a reason with a meaning is no longer in the code.
pub(super) fn page(sources: &[Source]) -> Result<String> {
    let mut page = HEAD.to_owned();
    let mut documented = BTreeSet::new();
    for line in MEANINGS.lines().filter(|line| !line.is_empty()) {
        if line.starts_with("## ") {
            write!(page, "\n{line}\n\n")?;
            add_head(&mut page, &["Reason", "Meaning"]);
        } else {
            let (reason, meaning) = line.split_once(": ").with_context(|| format!("{MEANINGS_PATH}: {line:?}"))?;
            add_row(&mut page, &[&format!("`{reason}`"), meaning]);
            documented.insert(reason);
        }
    }
    let missing = undocumented(sources, &documented);
    ensure!(missing.is_empty(), "add the meanings of these reasons to {MEANINGS_PATH}: {missing:?}");
    let unused: Vec<&str> = documented.into_iter().filter(|reason| !is_in_code(reason, sources)).collect();
    ensure!(unused.is_empty(), "remove these reasons from {MEANINGS_PATH}, since no code has them: {unused:?}");
    Ok(page)
}

fn is_in_code(reason: &str, sources: &[Source]) -> bool {
    let quoted = format!("\"{reason}\"");
    COMPOSED.contains(&reason) || sources.iter().any(|source| source.code.contains(&quoted))
}

/// Returns the literals and the constants that the code gives to findings, and that are not documented.
fn undocumented(sources: &[Source], documented: &BTreeSet<&str>) -> BTreeSet<String> {
    let constants: Vec<Constant<'_>> = sources.iter().flat_map(Source::constants).collect();
    let checks: Vec<&Source> =
        sources.iter().filter(|source| FOLDERS.iter().any(|folder| source.path.starts_with(folder))).collect();
    let mut missing = BTreeSet::new();
    for expression in reason_expressions(&checks) {
        // Imports are not resolved, so any constant with the name may be meant.
        let name = expression.rsplit("::").next().unwrap_or_default();
        let named = constants.iter().filter(|constant| constant.name == name).map(|constant| constant.value.clone());
        let values: Vec<String> = named.chain(literal(expression)).collect();
        if !values.iter().any(|value| documented.contains(value.as_str())) {
            missing.extend(values);
        }
    }
    missing
}

/// Returns the value of each field `reason`, and the argument `reason` in each call of a constructor of findings.
fn reason_expressions<'a>(checks: &[&'a Source]) -> Vec<&'a str> {
    let constructors: Vec<Constructor> =
        checks.iter().flat_map(|source| source.after("fn ")).filter_map(Constructor::parse).collect();
    let mut expressions = Vec::new();
    for source in checks {
        expressions.extend(source.after(" reason: ").into_iter().filter_map(|code| code.split([',', '\n']).next()));
        for Constructor { call, later_arguments } in &constructors {
            for code in source.after(call) {
                expressions.extend(arguments(code).into_iter().nth_back(*later_arguments));
            }
        }
    }
    expressions
}

/// A function that takes a `reason`, and returns a finding.
struct Constructor {
    /// The name with the opening parenthesis.
    call: String,
    /// The number of arguments after the reason. Those before it depend on whether the call has a receiver.
    later_arguments: usize,
}

impl Constructor {
    /// Reads the code that follows the keyword `fn`.
    fn parse(code: &str) -> Option<Self> {
        let (signature, _) = code.split_once(" {")?;
        let (name, parameters) = signature.split_once('(')?;
        let later_arguments = arguments(parameters).iter().rev().position(|it| it.starts_with("reason: &"))?;
        let returns_finding = signature.ends_with("-> Finding") || signature.ends_with("-> Self");
        returns_finding.then(|| Constructor { call: format!("{name}("), later_arguments })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_found_in_calls_fields_and_constants() {
        let code = r#"
            const LOST: &str = "Lost";
            const RULE: Rule = Rule { reason: "Tainted", cause: "Other" };
            fn of_pod(&self, pod: &Pod, reason: &str, cause: &str) -> Finding {
                self.of_pod(pod, "Crashed", "Cause");
                self.of_pod(&get("Pod", name), health::LOST, "");
                self.of_pod(pod, "Known", "");
                self.of_pod(pod, &event.reason, "")
            }"#;
        let sources = [Source::new("application/diagnosis/src/a.rs", code)];
        assert_eq!(Vec::from_iter(undocumented(&sources, &["Known"].into())), ["Crashed", "Lost", "Tainted"]);
    }
}

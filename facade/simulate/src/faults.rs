//! Node failures in a simulation.

use super::nodes::Spec;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;
use steersman_domain::spans;

/// A power failure of a node, temporary or permanent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) node: String,
    pub(crate) at: Duration,
    /// Duration of the outage; `None` if permanent.
    pub(crate) duration: Option<Duration>,
}

impl FromStr for Fault {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("invalid failure {text:?}: write NODE@TIME or NODE@TIME+SPAN, such as node-1@10m+5m");
        let (node, times) = text.rsplit_once('@').filter(|(node, _)| !node.is_empty()).ok_or_else(invalid)?;
        let (at, duration) = match times.split_once('+') {
            Some((at, duration)) => (at, Some(duration)),
            None => (times, None),
        };
        let span = |span: &str| spans::read(span).map_err(|error| format!("{error} (in {text:?})"));
        Ok(Fault { node: node.to_owned(), at: span(at)?, duration: duration.map(span).transpose()? })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {:?}", self.node, self.at)
    }
}

/// Returns the faults with one for each node that a label selects.
///
/// # Errors
/// When one concerns no node.
pub(crate) fn resolve(flag: &str, faults: Vec<Fault>, nodes: &[Spec]) -> anyhow::Result<Vec<Fault>> {
    let mut resolved = Vec::new();
    for fault in faults {
        let is_meant = |spec: &&Spec| match fault.node.split_once('=') {
            Some((key, value)) => spec.labels.get(key).is_some_and(|own| own == value),
            None => spec.node.name() == fault.node,
        };
        let count = resolved.len();
        resolved.extend(nodes.iter().filter(is_meant).map(|spec| Fault { node: spec.node.name().into(), ..fault }));
        let mut known: Vec<&str> = nodes.iter().map(|spec| spec.node.name()).collect();
        known.sort_unstable();
        known.truncate(5);
        let more = if nodes.len() > known.len() { ", …" } else { "" };
        anyhow::ensure!(
            resolved.len() > count,
            "{flag} {fault}: node not found; the nodes are {}{more}",
            known.join(", ")
        );
    }
    Ok(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_are_read() {
        let secs = Duration::from_secs;
        let read = |text: &str| text.parse::<Fault>();
        assert_eq!(read("a@10m"), Ok(Fault { node: "a".into(), at: secs(600), duration: None }));
        assert_eq!(read("a@1m+30s"), Ok(Fault { node: "a".into(), at: secs(60), duration: Some(secs(30)) }));
        for (bad, expected) in [
            ("a", "NODE@TIME"),
            ("@1m", "NODE@TIME"),
            ("a@soon", "invalid duration \"soon\""),
            ("a@1m+", "invalid duration \"\""),
        ] {
            assert!(read(bad).expect_err(bad).contains(expected), "{bad}");
        }
    }
}

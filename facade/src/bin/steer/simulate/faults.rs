//! Node failures in a simulation.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;
use steersman::domain::spans;

/// A power failure of a node, temporary or permanent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) node: String,
    pub(super) at: Duration,
    /// Duration of the outage; `None` if permanent.
    pub(super) duration: Option<Duration>,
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

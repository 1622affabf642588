//! The error for a change that would take data away from a workload.

use std::fmt;

/// A refused change, with the edit that keeps the data for each risk. Nothing has been applied.
#[derive(Debug, thiserror::Error)]
pub struct DataAtRisk {
    pub(crate) risks: Vec<Explanation>,
    /// True if the change is an apply, and false if it is a release.
    pub(crate) is_apply: bool,
}

#[derive(Debug)]
pub(crate) struct Explanation {
    pub(crate) problem: String,
    pub(crate) remedy: String,
}

impl fmt::Display for DataAtRisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "nothing was changed, because data is at risk:")?;
        for Explanation { problem, remedy } in &self.risks {
            writeln!(f, "  {problem}\n    {remedy}")?;
        }
        // `steer up` also applies projects, but a flag there would be saved with the cluster's settings.
        let action = if self.is_apply { "run `steer apply` with" } else { "add" };
        write!(f, "To continue without that data, {action} --allow-volume-change")
    }
}

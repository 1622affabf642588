//! The bound on the work of selecting a rule.
//!
//! All namespaces share the threads of a gateway. The time of a search grows with the product of the rules of a host
//! name and the size of a request, and one user can choose both. So the work is counted, as for CEL, and the same
//! request to the same rules always gets the same result.

/// The steps for one request. They leave room for a thousand usual patterns, which is the most that an entry may have.
const MAX_STEPS: usize = 1_000_000;

/// The error of a request that has used up its [`Allowance`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the rules for this host took too long to evaluate")]
pub struct TooCostly;

/// The steps that a request may still take. A step is one state of a pattern at one byte of a text.
#[derive(Debug)]
pub struct Allowance {
    left: usize,
}

impl Default for Allowance {
    fn default() -> Self {
        Allowance { left: MAX_STEPS }
    }
}

impl Allowance {
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), TooCostly> {
        self.left = self.left.checked_sub(steps).ok_or(TooCostly)?;
        Ok(())
    }
}

//! The cost of evaluations, and their errors.

/// Cost of one operation. The unit is a tenth of Kubernetes' unit: the cost of one byte of a string.
pub(crate) const STEP: usize = 10;

/// Kubernetes' limit for one expression, about 0.1 s.
const MAX_EXPRESSION_COST: usize = 1_000_000 * STEP;

/// Kubernetes' limit for all expressions that check one object.
const MAX_TOTAL_COST: usize = 10_000_000 * STEP;

/// The reason that an expression has no value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("no such overload")]
    NoOverload,
    #[error("{0}")]
    Failed(String),
    #[error("operation cancelled: actual cost limit exceeded")]
    ExpressionCost,
    #[error("validation failed due to running out of cost budget, no further validation rules will be run")]
    TotalCost,
}

impl Fault {
    /// Returns whether a limit was reached. Unlike other faults, `||` and `&&` never absorb these.
    pub(crate) fn is_limit(&self) -> bool {
        matches!(self, Fault::ExpressionCost | Fault::TotalCost)
    }
}

pub(crate) fn fail<T>(message: impl Into<String>) -> Result<T, Fault> {
    Err(Fault::Failed(message.into()))
}

/// The cost that the expressions for one object have used.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    total: usize,
    expression: usize,
}

impl Budget {
    pub(crate) fn start_expression(&mut self) {
        self.expression = 0;
    }

    /// Adds the cost of work. Callers charge before they allocate, so this also limits memory.
    pub(crate) fn charge(&mut self, cost: usize) -> Result<(), Fault> {
        self.expression = self.expression.saturating_add(cost);
        self.total = self.total.saturating_add(cost);
        if self.expression > MAX_EXPRESSION_COST {
            Err(Fault::ExpressionCost)
        } else if self.total > MAX_TOTAL_COST {
            Err(Fault::TotalCost)
        } else {
            Ok(())
        }
    }

    pub(crate) fn steps(&mut self, count: usize) -> Result<(), Fault> {
        self.charge(count.saturating_mul(STEP))
    }
}

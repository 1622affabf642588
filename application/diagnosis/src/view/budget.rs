//! The work that the checks may do for one namespace. Without a limit, one tenant's objects could delay the alerts of
//! all others.

use super::View;
use crate::cost::COMPARISON;
use crate::near;
use std::collections::BTreeMap;
use steersman_domain::Str;

/// The steps of one run of the checks for a namespace. A step is a look at one object. The checks run
/// again, with a fresh budget, after each batch of reads.
const MAX_STEPS: usize = 5_000_000;

/// The steps that were taken in one run of the checks.
#[derive(Default)]
pub(super) struct Steps {
    by_namespace: BTreeMap<Str, usize>,
    /// The namespace of the object that is being examined.
    payer: Option<Str>,
}

impl View<'_> {
    /// Charges some work to a namespace, whichever objects it reads. A pod can name the Services of any namespace, and
    /// must not use up the budget there.
    pub(crate) fn on_account_of<T>(&self, namespace: &str, work: impl FnOnce() -> T) -> T {
        let outer = self.steps.borrow_mut().payer.replace(namespace.into());
        let result = work();
        self.steps.borrow_mut().payer = outer;
        result
    }

    /// Counts steps against the budget of a namespace, unless the work is [on account of](View::on_account_of) another.
    pub(crate) fn spend(&self, namespace: &str, steps: usize) {
        let Steps { by_namespace, payer } = &mut *self.steps.borrow_mut();
        let namespace = payer.as_deref().unwrap_or(namespace);
        match by_namespace.get_mut(namespace) {
            Some(total) => *total = total.saturating_add(steps),
            None => _ = by_namespace.insert(namespace.into(), steps),
        }
    }

    /// Returns whether [`View::spend`] has steps left, and reports the namespace as not checked otherwise. Objects
    /// without a namespace belong to the administrator, and have no limit.
    pub(crate) fn has_budget(&self, namespace: &str) -> bool {
        let Steps { by_namespace, payer } = &*self.steps.borrow();
        let namespace = payer.as_deref().unwrap_or(namespace);
        let is_left = namespace.is_empty() || by_namespace.get(namespace).is_none_or(|spent| *spent < MAX_STEPS);
        if !is_left {
            self.skip(
                format!("further objects of the namespace {namespace}"),
                "checking them all would take too long; specify an object",
            );
        }
        is_left
    }

    /// Returns the namespaces that have no steps left.
    pub(crate) fn exhausted(&self) -> Vec<Str> {
        let spent = &self.steps.borrow().by_namespace;
        let exhausted = spent.iter().filter(|(namespace, steps)| !namespace.is_empty() && **steps >= MAX_STEPS);
        exhausted.map(|(namespace, _)| namespace.clone()).collect()
    }

    pub(crate) fn steps(&self) -> usize {
        self.steps.borrow().by_namespace.values().sum()
    }

    /// Returns the known name that was most likely meant, as far as the budget of a namespace allows.
    pub(crate) fn nearest<'n>(&self, namespace: &str, wanted: &str, known: &[&'n str]) -> Option<&'n str> {
        self.spend(namespace, known.len() * COMPARISON);
        if self.has_budget(namespace) { near::name(wanted, known.iter().copied()) } else { None }
    }
}

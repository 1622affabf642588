//! Shared values by namespace and name. A value is forgotten some time after its last use.

use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use steersman_domain::Str;
use steersman_domain::ports::Recipient;

/// From this number on, unused names are removed whenever the number of names has doubled.
const MIN_SWEEP_SIZE: usize = 64;

/// Values by namespace and name.
pub(crate) struct ByName<T> {
    names: RwLock<Names<T>>,
    /// Returns whether a value is kept even if there is no other reference to it.
    is_needed: fn(&T) -> bool,
}

struct Names<T> {
    namespaces: HashMap<Str, HashMap<Str, Arc<T>>>,
    /// The number of names in all namespaces.
    count: usize,
    /// The number at which unused names are next removed.
    sweep_at: usize,
}

impl<T> ByName<T> {
    pub(crate) fn new(is_needed: fn(&T) -> bool) -> Self {
        let names = Names { namespaces: HashMap::new(), count: 0, sweep_at: MIN_SWEEP_SIZE };
        ByName { names: RwLock::new(names), is_needed }
    }

    /// Returns the value of a known name.
    pub(crate) fn find(&self, to: &Recipient) -> Option<Arc<T>> {
        self.names.read().namespaces.get(to.namespace.as_str())?.get(to.name.as_str()).cloned()
    }

    /// Returns any value that fits.
    pub(crate) fn search(&self, fits: impl Fn(&T) -> bool) -> Option<Arc<T>> {
        self.names.read().namespaces.values().flat_map(HashMap::values).find(|value| fits(value)).cloned()
    }

    /// Returns the value of a name, and adds the name if it is unknown.
    pub(crate) fn find_or_insert(&self, to: &Recipient, new: impl FnOnce() -> T) -> Arc<T> {
        if let Some(known) = self.find(to) {
            return known;
        }
        let names = &mut *self.names.write();
        let entry = names.namespaces.entry(to.namespace.clone()).or_default().entry(to.name.clone());
        let value = Arc::clone(entry.or_insert_with(|| {
            names.count += 1;
            Arc::new(new())
        }));
        if names.count >= names.sweep_at {
            names.sweep(self.is_needed);
        }
        value
    }
}

impl<T> Names<T> {
    /// Removes the unused names, and the namespaces that have no others.
    fn sweep(&mut self, is_needed: fn(&T) -> bool) {
        self.namespaces.retain(|_, values| {
            values.retain(|_, value| Arc::strong_count(value) > 1 || is_needed(value));
            !values.is_empty()
        });
        self.count = self.namespaces.values().map(HashMap::len).sum();
        self.sweep_at = MIN_SWEEP_SIZE.max(2 * self.count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_that_come_and_go_leave_nothing_behind() {
        let values = ByName::new(|is_needed: &bool| *is_needed);
        let web = |namespace: &str| Recipient::service(namespace, "web");
        let held = values.find_or_insert(&web("held"), || false);
        values.find_or_insert(&web("needed"), || true);
        for round in 0..10 * MIN_SWEEP_SIZE {
            values.find_or_insert(&web(&format!("round-{round}")), || false);
            assert!(values.names.read().namespaces.len() <= MIN_SWEEP_SIZE, "round {round}");
        }
        assert!(values.find(&web("held")).is_some_and(|found| Arc::ptr_eq(&found, &held)));
        assert!(values.find(&web("needed")).is_some());
        assert!(values.find(&web("round-0")).is_none());
    }
}

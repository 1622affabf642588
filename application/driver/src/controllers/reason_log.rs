//! The latest reasons of every controller for the state of each object, for `steer why`.

use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use steersman_domain::{Key, Time};

/// Maximum number of objects; the oldest are dropped first. A record takes about 300 bytes.
const MAX_KEYS: usize = 20_000;

/// The latest reasons of one controller for one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reasons {
    /// The controller.
    pub controller: &'static str,
    /// Time since which these reasons apply.
    pub since: Time,
    /// The reasons as text.
    pub reasons: Vec<String>,
}

/// Reasons by object. Cheap to clone; shared between the driver that writes them and the explainer.
#[derive(Clone, Debug, Default)]
pub struct ReasonLog(Arc<Mutex<Inner>>);

// This type was released with both traits, which `parking_lot`'s locks do not provide.
impl UnwindSafe for ReasonLog {}
impl RefUnwindSafe for ReasonLog {}

#[derive(Debug, Default)]
struct Inner {
    records: BTreeMap<Key, Vec<Reasons>>,
    order: VecDeque<Key>,
}

impl ReasonLog {
    /// Returns the latest reasons for an object, by controller.
    pub fn get(&self, key: &Key) -> Vec<Reasons> {
        self.0.lock().records.get(key).cloned().unwrap_or_default()
    }

    /// Drops the reasons for objects that are gone.
    pub fn forget(&self, keys: &BTreeSet<Key>) {
        let mut inner = self.0.lock();
        for key in keys {
            inner.records.remove(key);
        }
        inner.order.retain(|key| !keys.contains(key));
    }

    /// Stores reasons. An empty list keeps the previous ones.
    pub(super) fn record(&self, key: &Key, controller: &'static str, reasons: Vec<String>, now: Time) {
        if reasons.is_empty() {
            return;
        }
        let mut inner = self.0.lock();
        if !inner.records.contains_key(key) {
            if inner.order.len() >= MAX_KEYS
                && let Some(oldest) = inner.order.pop_front()
            {
                inner.records.remove(&oldest);
            }
            inner.order.push_back(key.clone());
        }
        let list = inner.records.entry(key.clone()).or_default();
        match list.iter_mut().find(|w| w.controller == controller) {
            Some(entry) if entry.reasons == reasons => {}
            Some(entry) => (entry.since, entry.reasons) = (now, reasons),
            None => list.push(Reasons { controller, since: now, reasons }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use steersman_domain::Kind;

    #[test]
    fn keeps_the_latest_reasons_and_their_start_time() {
        let whys = ReasonLog::default();
        let key = Key::new(Kind::Deployment, "d", "web");
        let at = Time::from_secs;
        for (reason, time) in [("a", 1), ("a", 2), ("b", 3)] {
            whys.record(&key, "x", vec![reason.to_owned()], at(time));
            let since = if time == 3 { 3 } else { 1 };
            let expected = Reasons { controller: "x", since: at(since), reasons: vec![reason.to_owned()] };
            assert_eq!(whys.get(&key), [expected]);
        }
        whys.record(&key, "x", Vec::new(), at(4));
        assert_eq!(whys.get(&key).len(), 1);
        for n in 0..MAX_KEYS {
            whys.record(&Key::new(Kind::Pod, "d", &n.to_string()), "x", vec![String::new()], at(5));
        }
        assert_eq!(whys.get(&key), [], "bounded: the oldest is forgotten");
    }
}

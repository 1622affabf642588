//! The events of a run, as a hash and as optional lines.

use parking_lot::Mutex;
use std::fmt::Arguments;
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use steersman_domain::ports::Clock as _;
use steersman_driver::virtual_time::VirtualClock;

struct State {
    hasher: DefaultHasher,
    lines: Option<Vec<String>>,
}

/// The events of a run. Clones share them.
#[derive(Clone)]
pub(crate) struct Trace {
    clock: VirtualClock,
    state: Arc<Mutex<State>>,
}

impl Trace {
    /// Creates an empty trace; `with_lines` enables the lines.
    pub(crate) fn new(clock: VirtualClock, with_lines: bool) -> Self {
        let state = State { hasher: DefaultHasher::new(), lines: with_lines.then(Vec::new) };
        Trace { clock, state: Arc::new(Mutex::new(state)) }
    }

    /// Records an event at the current time.
    pub(crate) fn record(&self, event: Arguments<'_>) {
        let line = format!("{:>12.6} {event}", self.clock.monotonic().as_secs_f64());
        let mut state = self.state.lock();
        state.hasher.write(line.as_bytes());
        state.lines.iter_mut().for_each(|lines| lines.push(line.clone()));
    }

    /// Returns the hash of all events, and their lines if enabled.
    pub(crate) fn finish(&self) -> (u64, Vec<String>) {
        let mut state = self.state.lock();
        (state.hasher.finish(), state.lines.take().unwrap_or_default())
    }
}

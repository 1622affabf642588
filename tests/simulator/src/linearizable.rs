//! Linearizability checker: searches for a sequential order of operations that explains all
//! responses, with each operation between its request and its response.
//!
//! Sources: Wing and Gong, "Testing and verifying concurrent objects" (1993), for the search; Lowe,
//! "Testing for linearizability" (2017), for caching visited configurations, which consist of the
//! completed operations and the resulting state.
//!
//! An operation without a response may take effect at any time after its request, or never. The
//! search has a step limit. If it is reached, the result is unknown.

#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::hash::Hash;

/// Sequential specification of an object.
pub(crate) trait Model {
    /// State of the object.
    type State: Clone + Eq + Hash;
    /// Request.
    type Input;
    /// Response.
    type Output;

    /// Returns the initial state.
    fn initial(&self) -> Self::State;

    /// Returns the state after a request with this response, or with an unknown one. `None` if the
    /// response is impossible.
    fn step(&self, state: &Self::State, input: &Self::Input, output: Option<&Self::Output>) -> Option<Self::State>;
}

/// An operation with its times. Times are unique, increasing numbers.
#[derive(Clone, Debug)]
pub(crate) struct Operation<I, O> {
    pub(crate) invoked_at: u64,
    pub(crate) input: I,
    /// Time and value of the response; `None` if the outcome is unknown.
    pub(crate) response: Option<(u64, O)>,
}

/// Result of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Linearizable in this order; missing operations never took effect.
    Linearizable(Vec<usize>),
    /// Not linearizable: after the longest valid order, the response to `wrong` is impossible.
    Violation { after: Vec<usize>, wrong: usize },
    /// The step limit was reached.
    Unknown,
}

/// A request or a response in a linked list in order of time; removed events are skipped.
#[derive(Clone, Copy)]
struct Event {
    operation: usize,
    is_response: bool,
    next: usize,
    prev: usize,
}

/// The remaining events as a linked list in a vector; the first element is the head.
struct Events {
    list: Vec<Event>,
    /// Positions of the request and the response of each operation; 0 without a response.
    positions: Vec<(usize, usize)>,
    /// Number of remaining responses.
    responses: usize,
}

impl Events {
    fn new<I, O>(operations: &[Operation<I, O>]) -> Self {
        let calls = operations.iter().enumerate().map(|(at, operation)| (operation.invoked_at, at, false));
        let returns = operations.iter().enumerate();
        let returns = returns.filter_map(|(at, operation)| Some((operation.response.as_ref()?.0, at, true)));
        let mut moments: Vec<_> = calls.chain(returns).collect();
        moments.sort_unstable();
        let mut list = vec![Event { operation: 0, is_response: false, next: 1, prev: 0 }];
        let mut positions = vec![(0, 0); operations.len()];
        for (_, operation, is_response) in moments {
            let at = list.len();
            let position = &mut positions[operation];
            if is_response {
                position.1 = at
            } else {
                position.0 = at
            }
            list.push(Event { operation, is_response, next: at + 1, prev: at - 1 });
        }
        let responses = operations.iter().filter(|operation| operation.response.is_some()).count();
        Events { list, positions, responses }
    }

    /// Returns the event at a position, or `None` after the last.
    fn at(&self, position: usize) -> Option<Event> {
        self.list.get(position).copied()
    }

    fn first(&self) -> usize {
        self.list[0].next
    }

    fn unlink(&mut self, position: usize) {
        let Event { next, prev, .. } = self.list[position];
        self.list[prev].next = next;
        if let Some(next) = self.list.get_mut(next) {
            next.prev = prev;
        }
    }

    fn link(&mut self, position: usize) {
        let Event { next, prev, .. } = self.list[position];
        self.list[prev].next = position;
        if let Some(next) = self.list.get_mut(next) {
            next.prev = position;
        }
    }

    /// Removes a completed operation.
    fn take(&mut self, operation: usize) {
        let (request, response) = self.positions[operation];
        self.unlink(request);
        if response > 0 {
            self.unlink(response);
            self.responses -= 1;
        }
    }

    /// Restores the operation that was removed last.
    fn restore(&mut self, operation: usize) {
        let (request, response) = self.positions[operation];
        if response > 0 {
            self.link(response);
            self.responses += 1;
        }
        self.link(request);
    }
}

/// Set of completed operations as bits.
#[derive(Clone, PartialEq, Eq, Hash)]
struct CompletedSet(Box<[u64]>);

impl CompletedSet {
    fn flip(&mut self, operation: usize) {
        self.0[operation / 64] ^= 1 << (operation % 64);
    }
}

/// Searches for an order; gives up after `steps` steps.
pub(crate) fn check<M: Model>(model: &M, operations: &[Operation<M::Input, M::Output>], steps: usize) -> Verdict {
    let mut events = Events::new(operations);
    let mut done = CompletedSet(vec![0; operations.len().div_ceil(64)].into());
    let mut state = model.initial();
    let mut tried = HashSet::new();
    // Operations in the current order, each with the state before it.
    let mut order: Vec<(usize, M::State)> = Vec::new();
    let mut furthest: (Vec<usize>, usize) = (Vec::new(), 0);
    let in_order = |order: &[(usize, M::State)]| order.iter().map(|(operation, _)| *operation).collect::<Vec<_>>();
    let mut position = events.first();
    for _ in 0..steps {
        if events.responses == 0 {
            return Verdict::Linearizable(in_order(&order));
        }
        let event = events.at(position).expect("a response remains, and the search never skips one");
        if !event.is_response {
            let operation = &operations[event.operation];
            let output = operation.response.as_ref().map(|(_, output)| output);
            let next = model.step(&state, &operation.input, output);
            done.flip(event.operation);
            if let Some(next) = next.filter(|next| tried.insert((done.clone(), next.clone()))) {
                order.push((event.operation, std::mem::replace(&mut state, next)));
                events.take(event.operation);
                position = events.first();
            } else {
                done.flip(event.operation);
                position = event.next;
            }
            continue;
        }
        // Its response lies before this event, so it cannot take effect later: an earlier choice
        // was wrong.
        if order.len() >= furthest.0.len() {
            furthest = (in_order(&order), event.operation);
        }
        let Some((operation, before)) = order.pop() else {
            return Verdict::Violation { after: furthest.0, wrong: furthest.1 };
        };
        state = before;
        done.flip(operation);
        events.restore(operation);
        position = events.list[events.positions[operation].0].next;
    }
    Verdict::Unknown
}

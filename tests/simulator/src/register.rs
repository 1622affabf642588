//! The specification of a store object with several writers, and a record of all requests and
//! responses. At the end, each object is checked for linearizability.

use crate::linearizable::{Model, Operation, Verdict, check};
use std::collections::BTreeMap;
use steersman_domain::Revision;

/// A request for an object. Every value is written only once, so that a read identifies the write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientOp {
    /// Reads the object.
    Read,
    /// Writes unconditionally.
    Put(u64),
    /// Creates the object if it does not exist.
    Create(u64),
    /// Replaces the object if it has this revision.
    Replace(Revision, u64),
    /// Removes the object if it has this revision.
    Remove(Revision),
}

/// A response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpResult {
    /// Result of a read: the value and its revision.
    Found(Option<(u64, Revision)>),
    /// Applied at this revision.
    Done(Revision),
    /// Rejected because the object exists.
    Exists,
    /// Rejected because the object does not exist.
    Missing,
    /// Rejected because the revision differs.
    Conflict(Revision),
}

/// Contents of an object: a value, and its revision once any client knows it.
type Content = Option<(u64, Option<Revision>)>;

/// The specification of a store for one object.
#[derive(Default)]
struct Object {
    /// Revisions of values, as far as any client learned them.
    revisions: BTreeMap<u64, Revision>,
}

impl Object {
    fn new(history: &[Operation<ClientOp, OpResult>]) -> Self {
        let known =
            history.iter().filter_map(|Operation { input, response, .. }| match (input, response.as_ref()?.1) {
                (_, OpResult::Found(found)) => found,
                (
                    ClientOp::Put(value) | ClientOp::Create(value) | ClientOp::Replace(_, value),
                    OpResult::Done(revision),
                ) => Some((*value, revision)),
                _ => None,
            });
        Object { revisions: known.collect() }
    }

    fn written(&self, value: u64) -> Content {
        Some((value, self.revisions.get(&value).copied()))
    }

    /// Returns the object after a write that was acknowledged at a revision; `None` if another
    /// revision was reported for it.
    fn done(&self, value: u64, at: Revision) -> Option<Content> {
        (self.revisions.get(&value) == Some(&at)).then(|| self.written(value))
    }

    /// Returns whether the object has this revision, which a client must know from its value.
    fn is_at(&self, state: Content, revision: Revision) -> bool {
        state.is_some_and(|(_, current)| current == Some(revision))
    }

    /// Adds a reported revision to the object; `None` if it has another one.
    fn learn(&self, value: u64, known: Option<Revision>, reported: Revision) -> Option<Content> {
        let of_another = || self.revisions.iter().any(|(other, revision)| *other != value && *revision == reported);
        let fits = known.map_or_else(|| !of_another(), |known| known == reported);
        fits.then_some(Some((value, Some(reported))))
    }
}

impl Model for Object {
    type State = Content;
    type Input = ClientOp;
    type Output = OpResult;

    fn initial(&self) -> Content {
        None
    }

    fn step(&self, state: &Content, input: &ClientOp, output: Option<&OpResult>) -> Option<Content> {
        let state = *state;
        let Some(result) = output else {
            return Some(match *input {
                ClientOp::Put(value) => self.written(value),
                ClientOp::Create(value) if state.is_none() => self.written(value),
                ClientOp::Replace(at, value) if self.is_at(state, at) => self.written(value),
                ClientOp::Remove(at) if self.is_at(state, at) => None,
                ClientOp::Read | ClientOp::Create(_) | ClientOp::Replace(..) | ClientOp::Remove(_) => state,
            });
        };
        match (*input, *result, state) {
            (ClientOp::Read, OpResult::Found(None), None) => Some(None),
            (ClientOp::Read, OpResult::Found(Some((value, revision))), Some((current, known))) if current == value => {
                self.learn(current, known, revision)
            }
            (ClientOp::Put(value), OpResult::Done(at), _) | (ClientOp::Create(value), OpResult::Done(at), None) => {
                self.done(value, at)
            }
            (ClientOp::Create(_), OpResult::Exists, Some(_)) => Some(state),
            (ClientOp::Replace(before, value), OpResult::Done(at), _) if self.is_at(state, before) => {
                self.done(value, at)
            }
            (ClientOp::Remove(at), OpResult::Done(_), _) if self.is_at(state, at) => Some(None),
            (ClientOp::Replace(..) | ClientOp::Remove(_), OpResult::Missing, None) => Some(None),
            (ClientOp::Replace(at, _) | ClientOp::Remove(at), OpResult::Conflict(found), Some((current, known)))
                if at != found =>
            {
                self.learn(current, known, found)
            }
            _ => None,
        }
    }
}

/// Step limit, hundreds of times above any previous need. A longer search means more concurrency
/// than a run has clients.
const MAX_STEPS: usize = 2_000_000;

/// All requests and responses by object.
#[derive(Debug, Default)]
pub struct Record {
    events: u64,
    objects: BTreeMap<String, Vec<Operation<ClientOp, OpResult>>>,
}

impl Record {
    fn now(&mut self) -> u64 {
        self.events += 1;
        self.events
    }

    /// Records a request and returns its number for this object.
    pub fn invoke(&mut self, name: &str, input: ClientOp) -> usize {
        let invoked_at = self.now();
        let operations = self.objects.entry(name.into()).or_default();
        operations.push(Operation { invoked_at, input, response: None });
        operations.len() - 1
    }

    /// Records the response to a request.
    pub fn complete(&mut self, name: &str, number: usize, output: OpResult) {
        let now = self.now();
        let operation = self.objects.get_mut(name).and_then(|operations| operations.get_mut(number));
        operation.into_iter().for_each(|operation| operation.response = Some((now, output)));
    }

    /// Records that a request was definitely not applied, without information about the object.
    pub fn fail(&mut self, name: &str, number: usize) {
        let operation = self.objects.get_mut(name).and_then(|operations| operations.get_mut(number));
        // Equivalent to a read without a response, which has no effect.
        operation.into_iter().for_each(|operation| operation.input = ClientOp::Read);
    }

    /// Returns the number of responses.
    #[must_use]
    pub fn responses(&self) -> usize {
        self.objects.values().flatten().filter(|operation| operation.response.is_some()).count()
    }

    /// Returns the names of the objects.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.objects.keys().cloned().collect()
    }

    /// Returns the violations of all objects.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        let is_relevant = |operation: &&Operation<ClientOp, OpResult>| {
            operation.input != ClientOp::Read || operation.response.is_some()
        };
        let relevant =
            self.objects.iter().map(|(name, all)| (name, all.iter().filter(is_relevant).cloned().collect::<Vec<_>>()));
        relevant.filter_map(|(name, operations)| violation(name, &operations)).collect()
    }
}

fn violation(name: &str, operations: &[Operation<ClientOp, OpResult>]) -> Option<String> {
    match check(&Object::new(operations), operations, MAX_STEPS) {
        Verdict::Linearizable(_) => None,
        Verdict::Unknown => Some(format!("the linearizability check of {name} reached its step limit: {operations:?}")),
        Verdict::Violation { after, wrong } => {
            let Operation { invoked_at, input, response } = &operations[wrong];
            let before: Vec<_> = after.iter().rev().take(4).rev().map(|one| &operations[*one]).collect();
            Some(format!(
                "no order explains the responses for {name}: {input:?}, invoked at {invoked_at}, returned {response:?}, \
                 after {before:?}"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(revision: u64) -> Revision {
        Revision(revision)
    }

    /// Records sequential operations; `None` stands for a lost response.
    fn record(history: &[(ClientOp, Option<OpResult>)]) -> Vec<String> {
        let mut record = Record::default();
        for (op, result) in history {
            let number = record.invoke("it", *op);
            result.iter().for_each(|result| record.complete("it", number, *result));
        }
        record.violations()
    }

    #[test]
    fn a_valid_history_passes() {
        let history = [
            (ClientOp::Read, Some(OpResult::Found(None))),
            (ClientOp::Remove(at(9)), Some(OpResult::Missing)),
            (ClientOp::Create(1), Some(OpResult::Done(at(3)))),
            (ClientOp::Create(2), Some(OpResult::Exists)),
            (ClientOp::Replace(at(2), 3), Some(OpResult::Conflict(at(3)))),
            (ClientOp::Replace(at(3), 4), Some(OpResult::Done(at(5)))),
            (ClientOp::Put(5), None),
            (ClientOp::Remove(at(5)), Some(OpResult::Conflict(at(7)))),
            (ClientOp::Read, Some(OpResult::Found(Some((5, at(7)))))),
            (ClientOp::Remove(at(7)), None),
            (ClientOp::Read, Some(OpResult::Found(None))),
        ];
        assert_eq!(record(&history), Vec::<String>::new());
    }

    #[test]
    fn impossible_responses_are_reported() {
        let prefix =
            [(ClientOp::Create(1), Some(OpResult::Done(at(3)))), (ClientOp::Put(2), Some(OpResult::Done(at(4))))];
        for (op, result) in [
            (ClientOp::Read, OpResult::Found(None)),
            (ClientOp::Read, OpResult::Found(Some((1, at(3))))),
            (ClientOp::Read, OpResult::Found(Some((2, at(3))))),
            (ClientOp::Read, OpResult::Found(Some((9, at(9))))),
            (ClientOp::Create(5), OpResult::Done(at(5))),
            (ClientOp::Replace(at(3), 5), OpResult::Done(at(5))),
            (ClientOp::Replace(at(4), 5), OpResult::Conflict(at(3))),
            (ClientOp::Remove(at(4)), OpResult::Missing),
        ] {
            let wrong = record(&[prefix.as_slice(), &[(op, Some(result))]].concat());
            assert_eq!(wrong.len(), 1, "{op:?} {result:?}");
            assert!(wrong[0].starts_with("no order explains the responses for it"), "{wrong:?}");
        }
    }

    #[test]
    fn objects_are_checked_independently() {
        let mut record = Record::default();
        for (name, value) in [("a", 1), ("b", 2)] {
            let number = record.invoke(name, ClientOp::Put(value));
            record.complete(name, number, OpResult::Done(at(value)));
            let number = record.invoke(name, ClientOp::Read);
            record.complete(name, number, OpResult::Found(Some((1, at(1)))));
        }
        assert_eq!((record.responses(), record.violations().len()), (4, 1));
    }
}

//! Compares the checker with a naive one that tries all orders, and tests that it accepts valid
//! histories.

use super::*;
use steersman_driver::virtual_time::SeededRng;

/// A number that supports read, write and compare-and-swap.
struct Number;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Request {
    Read,
    Write(u8),
    /// Replaces the first value with the second; returns the old value.
    Change(u8, u8),
}

impl Model for Number {
    type State = u8;
    type Input = Request;
    type Output = u8;

    fn initial(&self) -> u8 {
        0
    }

    fn step(&self, state: &u8, input: &Request, output: Option<&u8>) -> Option<u8> {
        let (next, result) = match *input {
            Request::Read => (*state, *state),
            Request::Write(new) => (new, new),
            Request::Change(from, to) => (if *state == from { to } else { *state }, *state),
        };
        output.is_none_or(|output| *output == result).then_some(next)
    }
}

type History = Vec<Operation<Request, u8>>;

fn op(invoked_at: u64, input: Request, response: impl Into<Option<(u64, u8)>>) -> Operation<Request, u8> {
    Operation { invoked_at, input, response: response.into() }
}

fn verdict(history: &History) -> Verdict {
    check(&Number, history, 1_000_000)
}

/// Tries every order of the remaining operations without a cache.
fn naive(state: u8, left: &[&Operation<Request, u8>]) -> bool {
    if left.iter().all(|operation| operation.response.is_none()) {
        return true;
    }
    let earliest = left.iter().filter_map(|operation| operation.response.map(|(at, _)| at)).min().unwrap_or(u64::MAX);
    left.iter().enumerate().filter(|(_, operation)| operation.invoked_at < earliest).any(|(at, operation)| {
        let next = Number.step(&state, &operation.input, operation.response.as_ref().map(|(_, output)| output));
        let others: Vec<_> = left.iter().enumerate().filter(|(other, _)| *other != at).map(|(_, one)| *one).collect();
        next.is_some_and(|next| naive(next, &others))
    })
}

fn random_request(rng: &SeededRng) -> Request {
    let value = || rng.below(3) as u8;
    match rng.below(3) {
        0 => Request::Read,
        1 => Request::Write(value()),
        _ => Request::Change(value(), value()),
    }
}

#[test]
fn the_checker_agrees_with_a_naive_search() {
    let mut holds = 0;
    let mut broken = 0;
    for seed in 0..20_000 {
        let rng = SeededRng::new(seed);
        let mut history: History = Vec::new();
        let mut open: Vec<usize> = Vec::new();
        for now in 0..14 {
            if open.len() < 3 && rng.below(2) == 0 {
                open.push(history.len());
                history.push(op(now, random_request(&rng), None));
            } else if !open.is_empty() {
                let one = open.swap_remove(rng.below(open.len()));
                // Some operations get no response.
                history[one].response = (rng.below(5) > 0).then(|| (now, rng.below(3) as u8));
            }
        }
        let expected = naive(0, &history.iter().collect::<Vec<_>>());
        let found = verdict(&history);
        assert_eq!(matches!(found, Verdict::Linearizable(_)), expected, "seed {seed}: {found:?} of {history:?}");
        assert_ne!(found, Verdict::Unknown);
        if expected { holds += 1 } else { broken += 1 }
    }
    assert!(holds > 1000 && broken > 1000, "{holds} hold, {broken} do not: that tests little");
}

#[test]
fn histories_of_one_object_are_linearizable_in_the_returned_order() {
    for seed in 0..300 {
        let rng = SeededRng::new(seed);
        let mut history: History = Vec::new();
        let mut number: u8 = 0;
        // Six clients. Each operation takes effect at some time, and its response arrives later or
        // never.
        let mut clients = [None::<(usize, Option<u8>)>; 6];
        for now in 0..600 {
            let client = &mut clients[rng.below(6)];
            match client {
                None => {
                    *client = Some((history.len(), None));
                    history.push(op(now, random_request(&rng), None));
                }
                Some((one, served @ None)) => {
                    let input = history[*one].input;
                    let result = if let Request::Write(new) = input { new } else { number };
                    number = Number.step(&number, &input, Some(&result)).expect("it is right");
                    *served = Some(result);
                    if rng.below(20) == 0 {
                        *client = None;
                    }
                }
                Some((one, Some(result))) => {
                    history[*one].response = Some((now, *result));
                    *client = None;
                }
            }
        }
        let Verdict::Linearizable(order) = verdict(&history) else { panic!("seed {seed} holds") };
        let replay = order.iter().try_fold(0, |state, one| {
            let Operation { input, response, .. } = &history[*one];
            Number.step(&state, input, response.as_ref().map(|(_, output)| output))
        });
        assert!(replay.is_some(), "seed {seed}: the order is wrong");
        for (later, one) in order.iter().enumerate() {
            let before = order[..later]
                .iter()
                .all(|other| history[*one].response.is_none_or(|(response, _)| history[*other].invoked_at < response));
            assert!(before, "seed {seed}: {one} completed before an operation ordered earlier was invoked");
        }
    }
}

#[test]
fn a_stale_read_is_reported() {
    let history = vec![
        op(0, Request::Write(1), (1, 1)),
        op(2, Request::Write(2), (3, 2)),
        op(4, Request::Read, (5, 1)),
        op(6, Request::Read, (7, 2)),
    ];
    assert_eq!(verdict(&history), Verdict::Violation { after: vec![0, 1], wrong: 2 });
}

#[test]
fn an_unacknowledged_write_applies_late_once_or_never() {
    let lost = op(0, Request::Write(1), None);
    let read = |at, value| op(at, Request::Read, (at + 1, value));
    for (values, holds) in [([0, 0, 0], true), ([0, 1, 1], true), ([1, 1, 1], true), ([0, 1, 0], false)] {
        let mut history = vec![lost.clone()];
        history.extend(values.iter().zip([2, 4, 6]).map(|(value, at)| read(at, *value)));
        assert_eq!(matches!(verdict(&history), Verdict::Linearizable(_)), holds, "{values:?}");
    }
}

#[test]
fn reaching_the_step_limit_gives_an_unknown_verdict() {
    let history: History = (0..40).map(|at| op(at, Request::Write(at as u8), None)).collect();
    let last = op(100, Request::Read, (101, 200));
    let history: History = history.into_iter().chain([last]).collect();
    assert_eq!(check(&Number, &history, 10_000), Verdict::Unknown);
    assert_eq!(check(&Number, &[], 1), Verdict::Linearizable(Vec::new()));
}

//! When a request is sent again. A write whose response was lost is repeated under the same idempotency key, so that
//! the servers apply it once.

use http::StatusCode;
use std::time::Duration;

/// The time for which a write is repeated while its outcome is unknown.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// The delay before a request is repeated after a lost response.
const INTERVAL: Duration = Duration::from_millis(200);

/// Whether a server may receive a request twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeatable {
    /// No: it could take effect twice.
    Never,
    /// Yes, since it changes nothing. It is repeated once for each other server.
    Read,
    /// Yes, since it has an idempotency key. It is repeated until [`WRITE_TIMEOUT`].
    KeyedWrite,
}

/// What a client does about the statuses 503 and 504, by which a server says that it cannot serve a request now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnUnavailable {
    /// It asks each other server once, and then reports the status. This suits a person who waits for the answer.
    AskOthers,
    /// It repeats a write that may have been applied, as after a lost response. This suits a program, which must
    /// know the outcome.
    AwaitOutcome,
}

/// The reason why an attempt has no successful response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No server has received the request.
    NotSent,
    /// The request was sent, and may have been applied.
    ResponseLost,
    /// The server has responded with this status.
    Status(u16),
}

/// The step after a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Send the request again after this delay.
    Repeat(Duration),
    /// Send the request to the next server at once.
    SwitchServer,
    /// Report the failure.
    Fail,
    /// Report the failure, and that the write may have been applied.
    OutcomeUnknown,
}

/// The attempts of one request.
#[derive(Debug)]
pub struct Retries {
    repeatable: Repeatable,
    on_unavailable: OnUnavailable,
    untried_servers: usize,
    /// True if an earlier attempt may have been applied.
    may_be_applied: bool,
    /// The age that the request had before its first attempt here.
    initial_age: Duration,
}

impl Retries {
    /// Begins a request that may be sent to `other_servers` besides the current one.
    pub fn new(repeatable: Repeatable, on_unavailable: OnUnavailable, other_servers: usize) -> Self {
        Retries {
            repeatable,
            on_unavailable,
            untried_servers: other_servers,
            may_be_applied: false,
            initial_age: Duration::ZERO,
        }
    }

    /// Records that the caller first sent this write `age` ago, and got no response.
    pub fn sent_before(&mut self, age: Duration) {
        self.may_be_applied = true;
        self.initial_age = age;
    }

    /// Returns the age to send with the idempotency key, if an earlier attempt may have been applied. The server then
    /// looks for the earlier result first. `elapsed` is the time since the request began.
    pub fn age(&self, elapsed: Duration) -> Option<Duration> {
        self.may_be_applied.then_some(self.initial_age + elapsed)
    }

    /// Records a failed attempt, and returns the next step. `elapsed` is the time since the request began.
    pub fn after(&mut self, failure: Failure, elapsed: Duration) -> Next {
        if self.repeatable == Repeatable::Never {
            return Next::Fail;
        }
        match failure {
            Failure::ResponseLost => self.after_loss(elapsed),
            // That this attempt has failed does not mean that an earlier one has.
            Failure::NotSent if self.may_be_applied => self.after_loss(elapsed),
            Failure::Status(code) if code == StatusCode::GATEWAY_TIMEOUT => {
                self.may_be_applied = true;
                self.after_unavailable(elapsed)
            }
            Failure::Status(code) if code == StatusCode::SERVICE_UNAVAILABLE => self.after_unavailable(elapsed),
            Failure::NotSent | Failure::Status(_) => Next::Fail,
        }
    }

    fn after_unavailable(&mut self, elapsed: Duration) -> Next {
        match self.on_unavailable {
            OnUnavailable::AskOthers if self.untried_servers > 0 => {
                self.untried_servers -= 1;
                Next::SwitchServer
            }
            OnUnavailable::AwaitOutcome if self.may_be_applied => self.after_loss(elapsed),
            OnUnavailable::AskOthers | OnUnavailable::AwaitOutcome => Next::Fail,
        }
    }

    fn after_loss(&mut self, elapsed: Duration) -> Next {
        self.may_be_applied = true;
        if self.repeatable == Repeatable::KeyedWrite {
            return if elapsed + INTERVAL > WRITE_TIMEOUT { Next::OutcomeUnknown } else { Next::Repeat(INTERVAL) };
        }
        if self.untried_servers == 0 {
            return Next::Fail;
        }
        self.untried_servers -= 1;
        Next::Repeat(INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::Failure::{NotSent, ResponseLost, Status};
    use super::Next::{Fail, OutcomeUnknown, SwitchServer};
    use super::OnUnavailable::{AskOthers, AwaitOutcome};
    use super::Repeatable::{KeyedWrite, Never, Read};
    use super::*;

    const REPEAT: Next = Next::Repeat(INTERVAL);

    #[test]
    fn each_failure_has_its_next_step() {
        for (repeatable, on_unavailable, steps) in [
            (Never, AskOthers, vec![(ResponseLost, Fail)]),
            (Never, AskOthers, vec![(Status(503), Fail)]),
            (Read, AskOthers, vec![(NotSent, Fail)]),
            (Read, AskOthers, vec![(ResponseLost, REPEAT), (ResponseLost, Fail)]),
            (Read, AskOthers, vec![(Status(503), SwitchServer), (Status(503), Fail)]),
            (KeyedWrite, AskOthers, vec![(Status(503), SwitchServer), (NotSent, Fail)]),
            (KeyedWrite, AskOthers, vec![(Status(504), SwitchServer), (NotSent, REPEAT), (Status(504), Fail)]),
            (KeyedWrite, AskOthers, vec![(ResponseLost, REPEAT), (ResponseLost, REPEAT), (Status(409), Fail)]),
            (KeyedWrite, AwaitOutcome, vec![(Status(503), Fail)]),
            (KeyedWrite, AwaitOutcome, vec![(Status(504), REPEAT), (Status(503), REPEAT), (Status(500), Fail)]),
        ] {
            let mut retries = Retries::new(repeatable, on_unavailable, 1);
            for (failure, next) in &steps {
                assert_eq!(
                    retries.after(*failure, Duration::ZERO),
                    *next,
                    "{repeatable:?} {on_unavailable:?} {steps:?}"
                );
            }
        }
    }

    #[test]
    fn a_write_has_an_age_once_it_may_be_applied_and_ends_at_the_timeout() {
        let second = Duration::from_secs(1);
        let mut retries = Retries::new(KeyedWrite, AwaitOutcome, 0);
        assert_eq!(retries.age(second), None);
        assert_eq!(retries.after(ResponseLost, second), REPEAT);
        assert_eq!(retries.age(second), Some(second));
        assert_eq!(retries.after(ResponseLost, WRITE_TIMEOUT), OutcomeUnknown);

        let mut retries = Retries::new(KeyedWrite, AwaitOutcome, 0);
        retries.sent_before(5 * second);
        assert_eq!(retries.age(second), Some(6 * second));
        assert_eq!(retries.after(Status(503), second), REPEAT);
    }
}

//! The streams that the agent itself serves for the commands about standbys.

use crate::replies;
use steersman_application::volume_jobs::JobResult;
use steersman_domain::ports::{PodStream, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamSender};
use tokio::sync::mpsc;

/// Number of messages that a pipe holds in each direction: enough to keep both ends busy.
const PIPE_MESSAGES: usize = 4;

/// Two streams, of which each has the input of the other as its output.
pub(super) struct Pipe {
    /// The end for the round, to which it looks like the stream of a standby.
    pub(super) round: PodStream,
    /// The end for the server.
    pub(super) server: PodStream,
    /// The sender of that end, which shows whether the end is still open.
    pub(super) server_input: mpsc::WeakSender<StreamOutput>,
}

impl Pipe {
    pub(super) fn new() -> Self {
        let (to_server, from_round) = mpsc::channel(PIPE_MESSAGES);
        let (to_round, from_server) = mpsc::channel(PIPE_MESSAGES);
        let lost = RuntimeError::Unavailable("lost the connection to the standby".into());
        Pipe {
            server_input: to_round.downgrade(),
            round: PodStream {
                input: Box::new(Sender(to_server)),
                output: Box::new(Receiver { messages: from_server, closed: Err(lost) }),
            },
            server: PodStream {
                input: Box::new(Sender(to_round)),
                output: Box::new(Receiver { messages: from_round, closed: Ok(StreamOutput::End(0)) }),
            },
        }
    }
}

struct Sender(mpsc::Sender<StreamOutput>);

#[async_trait::async_trait]
impl StreamSender for Sender {
    async fn send(&mut self, input: StreamInput) {
        let message = match input {
            StreamInput::Data(bytes) => StreamOutput::Data(bytes),
            StreamInput::End => StreamOutput::End(0),
            StreamInput::Resize(_) => return,
        };
        let _closed = self.0.send(message).await;
    }
}

struct Receiver {
    messages: mpsc::Receiver<StreamOutput>,
    /// The result once the other end is dropped.
    closed: Result<StreamOutput, RuntimeError>,
}

#[async_trait::async_trait]
impl StreamReceiver for Receiver {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        match self.messages.recv().await {
            Some(message) => Ok(message),
            None => self.closed.clone(),
        }
    }
}

/// Returns a stream whose output is the result of some work. Dropping the stream aborts the work.
pub(super) fn report(work: impl Future<Output = JobResult> + Send + 'static) -> PodStream {
    replies::later(async move { Ok(work.await) })
}

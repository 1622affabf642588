//! The streams of a simulated runtime: the log of a container, and the events.

use steersman_domain::Time;
use steersman_domain::ports::{LogQuery, LogStream, RuntimeError, RuntimeEvent, RuntimeEvents};
use tokio::sync::{mpsc, watch};

/// Returns the only line of a simulated log, if the query includes it.
pub(super) fn log_line(query: &LogQuery, at: Time, line: String) -> Option<bytes::Bytes> {
    if query.tail == Some(0) || query.since.is_some_and(|since| at < since) {
        return None;
    }
    let text = if query.timestamps { format!("{} {line}", steersman_domain::MicroTime(at)) } else { line };
    let mut bytes = bytes::Bytes::from(text);
    if let Some(limit) = query.limit_bytes {
        bytes.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    }
    Some(bytes)
}

pub(super) struct SimulatedLog {
    pub(super) line: Option<bytes::Bytes>,
    /// Signals the exit of a followed container.
    pub(super) follow: Option<watch::Receiver<bool>>,
}

#[async_trait::async_trait]
impl LogStream for SimulatedLog {
    async fn next(&mut self) -> Result<Option<bytes::Bytes>, RuntimeError> {
        if let Some(line) = self.line.take() {
            return Ok(Some(line));
        }
        if let Some(exited) = &mut self.follow {
            // A closed channel means that the sandbox is gone, which also ends the log.
            let _ = exited.wait_for(|exited| *exited).await;
        }
        Ok(None)
    }
}

pub(super) struct SimulatedEvents(pub(super) mpsc::UnboundedReceiver<RuntimeEvent>);

#[async_trait::async_trait]
impl RuntimeEvents for SimulatedEvents {
    async fn next(&mut self) -> Option<RuntimeEvent> {
        self.0.recv().await
    }
}

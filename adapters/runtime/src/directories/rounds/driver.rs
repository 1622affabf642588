//! The port `Round`: it gives the sender its steps, and passes the bytes between the sender and the standby.

use super::frames;
use super::send::{Report, Step};
use async_trait::async_trait;
use bytes::BytesMut;
use std::io;
use steersman_domain::Time;
use steersman_domain::ports::{PodStream, Round, RuntimeError, StreamInput, StreamOutput};

/// A round between two streams.
pub(in crate::directories) struct Driver {
    sender: PodStream,
    standby: PodStream,
    /// The output of the sender, from the start of a frame.
    reports: BytesMut,
    bytes: u64,
    is_committing: bool,
    /// True once the standby has confirmed the commit.
    is_applied: bool,
}

fn broken(error: io::Error) -> RuntimeError {
    RuntimeError::Unavailable(error.to_string())
}

fn unexpected(end: &str) -> RuntimeError {
    RuntimeError::Unavailable(format!("the {end} ended the sync round early"))
}

impl Driver {
    /// Returns once the sender has the table of the standby.
    pub(in crate::directories) async fn begin(sender: PodStream, standby: PodStream) -> Result<Self, RuntimeError> {
        let mut driver =
            Driver { sender, standby, reports: BytesMut::new(), bytes: 0, is_committing: false, is_applied: false };
        driver.relay().await?;
        Ok(driver)
    }

    async fn perform(&mut self, step: Step) -> Result<bool, RuntimeError> {
        let mut frame: Vec<u8> = Vec::new();
        frames::write(&mut frame, &step, &[]).map_err(broken)?;
        self.sender.input.send(StreamInput::Data(frame.into())).await;
        self.relay().await
    }

    /// Passes bytes both ways until the sender is done. Returns whether it has found changes.
    async fn relay(&mut self) -> Result<bool, RuntimeError> {
        loop {
            while let Some((report, payload)) = frames::take::<Report>(&mut self.reports).map_err(broken)? {
                match report {
                    Report::Done { has_changed } => return Ok(has_changed),
                    Report::Forward => {
                        self.bytes += payload.len() as u64;
                        self.standby.input.send(StreamInput::Data(payload)).await;
                    }
                }
            }
            // Input is discarded after a failure of the standby, so its output comes first.
            tokio::select! {
                biased;
                output = self.standby.output.next(), if !self.is_applied => self.handle_standby(output?).await?,
                output = self.sender.output.next() => match output? {
                    StreamOutput::Data(data) => self.reports.extend_from_slice(&data),
                    StreamOutput::Stderr(_) | StreamOutput::End(_) => return Err(unexpected("sender")),
                },
            }
        }
    }

    async fn handle_standby(&mut self, output: StreamOutput) -> Result<(), RuntimeError> {
        match output {
            StreamOutput::Data(data) => self.sender.input.send(StreamInput::Data(data)).await,
            StreamOutput::End(0) if self.is_committing => self.is_applied = true,
            StreamOutput::End(_) => return Err(unexpected("standby")),
            StreamOutput::Stderr(_) => {}
        }
        Ok(())
    }
}

#[async_trait]
impl Round for Driver {
    async fn copy(&mut self) -> Result<(), RuntimeError> {
        self.perform(Step::Copy).await.map(drop)
    }

    async fn capture(&mut self) -> Result<bool, RuntimeError> {
        self.perform(Step::Capture).await
    }

    async fn commit(&mut self, taken_at: Time) -> Result<u64, RuntimeError> {
        self.is_committing = true;
        self.perform(Step::Commit { taken_at_micros: taken_at.micros() }).await?;
        while !self.is_applied {
            let output = self.standby.output.next().await?;
            self.handle_standby(output).await?;
        }
        Ok(self.bytes)
    }
}

//! Simulated rounds. The content of a volume is one text, and a round sends it whole, as a line of JSON.

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use steersman_domain::Time;
use steersman_domain::ports::{
    PodStream, Round, RoundRequest, RuntimeError, StreamInput, StreamOutput, StreamReceiver, StreamSender,
};
use tokio::sync::mpsc;

/// A volume at one moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Moment {
    pub(super) generation: u64,
    pub(super) taken_at_micros: i64,
    pub(super) content: String,
}

/// The state of a standby.
#[derive(Clone, Debug)]
pub(super) enum StandbyState {
    /// No round has arrived yet.
    Empty,
    Shows(Moment),
    /// Its files have become a volume.
    Promoted {
        generation: u64,
    },
}

/// The volumes and standbys of a node.
#[derive(Debug, Default)]
pub(super) struct Files {
    /// The content of each volume.
    pub(super) volumes: BTreeMap<String, String>,
    /// The generation of each volume that was a standby.
    pub(super) generations: BTreeMap<String, u64>,
    pub(super) standbys: BTreeMap<String, StandbyState>,
}

/// The files of a node, which its streams share.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk(Arc<Mutex<Files>>);

impl Disk {
    pub(super) fn lock(&self) -> MutexGuard<'_, Files> {
        self.0.lock()
    }

    /// Opens the stream that receives one round.
    pub(super) fn receive(&self, standby: &str) -> PodStream {
        self.lock().standbys.entry(standby.to_owned()).or_insert(StandbyState::Empty);
        let (result, receiver) = mpsc::channel(1);
        let input = Input { disk: self.clone(), standby: standby.to_owned(), line: Vec::new(), result };
        PodStream { input: Box::new(input), output: Box::new(Output(receiver)) }
    }
}

struct Input {
    disk: Disk,
    standby: String,
    line: Vec<u8>,
    result: mpsc::Sender<Result<StreamOutput, RuntimeError>>,
}

impl Input {
    fn apply(&self) -> Result<StreamOutput, RuntimeError> {
        let moment: Moment = serde_json::from_slice(&self.line)
            .map_err(|error| RuntimeError::Refused(format!("the round is incomplete: {error}")))?;
        let mut files = self.disk.lock();
        let state = files.standbys.get_mut(&self.standby);
        let state = state.ok_or_else(|| RuntimeError::Refused(format!("standby {} was removed", self.standby)))?;
        let generation = match state {
            StandbyState::Empty => 0,
            StandbyState::Shows(shown) => shown.generation,
            StandbyState::Promoted { generation } => *generation,
        };
        if moment.generation < generation {
            let old = moment.generation;
            return Err(RuntimeError::Refused(format!(
                "the sync round has generation {old}, but the standby is already at generation {generation}"
            )));
        }
        *state = StandbyState::Shows(moment);
        Ok(StreamOutput::End(0))
    }
}

#[async_trait::async_trait]
impl StreamSender for Input {
    async fn send(&mut self, input: StreamInput) {
        let is_complete = match input {
            StreamInput::Data(data) => {
                self.line.extend_from_slice(&data);
                self.line.ends_with(b"\n")
            }
            StreamInput::End => !self.line.ends_with(b"\n"),
            StreamInput::Resize(_) => false,
        };
        if is_complete {
            let _no_reader = self.result.try_send(self.apply());
        }
    }
}

struct Output(mpsc::Receiver<Result<StreamOutput, RuntimeError>>);

#[async_trait::async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        self.0.recv().await.unwrap_or_else(|| Err(RuntimeError::Refused("the round is incomplete".into())))
    }
}

/// The sending end of a round.
pub(super) struct SimulatedRound {
    pub(super) disk: Disk,
    pub(super) request: RoundRequest,
    pub(super) standby: PodStream,
    /// If true, a missing volume counts as an empty one.
    pub(super) assume_exists: bool,
    /// The content as it was last read.
    pub(super) content: String,
}

impl SimulatedRound {
    fn read(&self) -> Result<String, RuntimeError> {
        let volume = self.request.volume.as_str();
        match self.disk.lock().volumes.get(volume) {
            Some(content) => Ok(content.clone()),
            None if self.assume_exists => Ok(String::new()),
            None => Err(RuntimeError::Refused(format!("the directory of volume {volume} is missing"))),
        }
    }
}

#[async_trait::async_trait]
impl Round for SimulatedRound {
    async fn copy(&mut self) -> Result<(), RuntimeError> {
        self.content = self.read()?;
        Ok(())
    }

    async fn capture(&mut self) -> Result<bool, RuntimeError> {
        let content = self.read()?;
        let has_changed = content != self.content;
        self.content = content;
        Ok(has_changed)
    }

    async fn commit(&mut self, taken_at: Time) -> Result<u64, RuntimeError> {
        let content = self.content.clone();
        let moment = Moment { generation: self.request.generation, taken_at_micros: taken_at.micros(), content };
        let line = format!("{}\n", serde_json::json!(moment));
        let bytes = line.len() as u64;
        self.standby.input.send(StreamInput::Data(Bytes::from(line))).await;
        match self.standby.output.next().await? {
            StreamOutput::End(0) => Ok(bytes),
            other => Err(RuntimeError::Unavailable(format!("unexpected response from the standby: {other:?}"))),
        }
    }
}

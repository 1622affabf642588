//! The disk of a node: simulated directories with what backups need, and with damage. An archive is the text of a volume.

use crate::oracle::now_or_never;
use async_trait::async_trait;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use steersman_domain::Time;
use steersman_domain::backups::{Inventory, Place, Swap};
use steersman_domain::ports::{
    PodStream, Round, RoundRequest, RuntimeError, Standby, StreamInput, StreamOutput, StreamReceiver, StreamSender,
    VolumeDirectories,
};
use steersman_driver::node_agent::SimulatedDirectories;
use tokio::sync::mpsc;

/// The content of a damaged copy.
pub(crate) const DAMAGED: &str = "damaged";

/// A standby at the time of its damage.
struct Damage {
    taken_at: Time,
    content: Option<String>,
    /// False for a planted bug: no comparison finds it, so only a change of the volume mends it.
    is_noticed: bool,
}

pub(crate) struct Disk {
    inner: SimulatedDirectories,
    /// The files that wait beside each volume.
    unpacked: Arc<Mutex<BTreeMap<String, String>>>,
    /// The names under which replaced directories are kept.
    aside: Mutex<Vec<String>>,
    damages: Mutex<BTreeMap<String, Damage>>,
}

impl Disk {
    pub(crate) fn new() -> Self {
        let inner = SimulatedDirectories::new("/simulated");
        Disk { inner, unpacked: Arc::default(), aside: Mutex::default(), damages: Mutex::default() }
    }

    pub(crate) fn write(&self, name: &str, content: &str) -> bool {
        self.inner.write(name, content)
    }

    pub(crate) fn read(&self, name: &str) -> Option<String> {
        self.inner.read(name)
    }

    pub(crate) fn read_standby(&self, name: &str) -> Option<String> {
        if self.damage_of(name).is_some() { Some(DAMAGED.to_owned()) } else { self.inner.read_standby(name) }
    }

    fn moment(&self, standby: &str) -> Option<Time> {
        Some(now_or_never(self.inner.standby(standby))?.ok()??.taken_at)
    }

    /// Damages a standby, if there is one.
    pub(crate) fn damage_standby(&self, name: &str, is_noticed: bool) {
        if let Some(taken_at) = self.moment(name) {
            let content = self.inner.read_standby(name);
            self.damages.lock().insert(name.to_owned(), Damage { taken_at, content, is_noticed });
        }
    }

    /// Returns whether the damage of a standby is noticed, unless a round has mended it.
    fn damage_of(&self, name: &str) -> Option<bool> {
        let damages = self.damages.lock();
        let damage = damages.get(name)?;
        let is_skipped = !damage.is_noticed && self.inner.read_standby(name) == damage.content;
        (is_skipped || self.moment(name) == Some(damage.taken_at)).then_some(damage.is_noticed)
    }

    /// Removes the directories that were kept aside.
    pub(crate) fn clear_aside(&self) {
        self.aside.lock().clear();
    }

    /// Loses all standbys, and these volumes.
    pub(crate) async fn wipe(&self, volumes: &[String]) -> Result<(), RuntimeError> {
        for name in volumes {
            self.inner.remove(name).await?;
        }
        for name in self.inner.standbys().await? {
            self.remove_standby(&name).await?;
        }
        self.unpacked.lock().clear();
        Ok(())
    }
}

fn volume_of(place: &Place) -> Result<&str, RuntimeError> {
    match place {
        Place::Volume(name) => Ok(name),
        Place::Host(_) => Err(RuntimeError::Refused("a simulated node has only volumes".into())),
    }
}

fn missing(name: &str) -> RuntimeError {
    RuntimeError::Refused(format!("the directory of {name} is missing"))
}

/// Returns a stream whose output is a text.
fn archive(text: String) -> PodStream {
    let (sender, receiver) = mpsc::unbounded_channel();
    for message in [StreamOutput::Data(text.into()), StreamOutput::End(0)] {
        sender.send(message).expect("the receiver is here");
    }
    PodStream { input: Box::new(Input(Box::new(drop))), output: Box::new(Output(receiver)) }
}

struct Input(Box<dyn FnMut(StreamInput) + Send>);

#[async_trait]
impl StreamSender for Input {
    async fn send(&mut self, input: StreamInput) {
        (self.0)(input);
    }
}

struct Output(mpsc::UnboundedReceiver<StreamOutput>);

#[async_trait]
impl StreamReceiver for Output {
    async fn next(&mut self) -> Result<StreamOutput, RuntimeError> {
        self.0.recv().await.ok_or_else(|| RuntimeError::Refused("the archive is incomplete".into()))
    }
}

#[async_trait]
impl VolumeDirectories for Disk {
    fn root(&self) -> &Path {
        self.inner.root()
    }

    async fn exists(&self, name: &str) -> Result<bool, RuntimeError> {
        let is_aside = self.aside.lock().iter().any(|aside| aside == name);
        Ok(is_aside || self.inner.exists(name).await?)
    }

    async fn make(&self, name: &str) -> Result<(), RuntimeError> {
        self.inner.make(name).await
    }

    async fn remove(&self, name: &str) -> Result<(), RuntimeError> {
        self.inner.remove(name).await
    }

    async fn list(&self) -> Result<Vec<String>, RuntimeError> {
        Ok(self.aside.lock().clone())
    }

    async fn pack(&self, name: &str) -> Result<PodStream, RuntimeError> {
        self.read(name).map(archive).ok_or_else(|| missing(name))
    }

    async fn inventory(&self, place: &Place) -> Result<Option<Inventory>, RuntimeError> {
        let name = volume_of(place)?;
        let content = self.read(name).ok_or_else(|| missing(name))?;
        Ok(Some(Inventory { bytes: content.len() as u64, entries: 1, has_files: None, fingerprint: Some(content) }))
    }

    async fn unpack_beside(&self, place: &Place) -> Result<Option<PodStream>, RuntimeError> {
        let name = volume_of(place)?.to_owned();
        let unpacked = self.unpacked.clone();
        let (result, receiver) = mpsc::unbounded_channel();
        let mut text = String::new();
        let take = move |input| match input {
            StreamInput::Data(data) => text.push_str(&String::from_utf8_lossy(&data)),
            _ => {
                unpacked.lock().insert(name.clone(), text.clone());
                let _no_reader = result.send(StreamOutput::End(0));
            }
        };
        Ok(Some(PodStream { input: Box::new(Input(Box::new(take))), output: Box::new(Output(receiver)) }))
    }

    async fn swap(&self, place: &Place) -> Result<Swap, RuntimeError> {
        let name = volume_of(place)?;
        let Some(content) = self.unpacked.lock().remove(name) else { return Ok(Swap::NotUnpacked) };
        let had_files = self.exists(name).await?;
        self.make(name).await?;
        self.write(name, &content);
        if !had_files {
            return Ok(Swap::Filled);
        }
        let aside = format!("{name}.before-restore");
        self.aside.lock().push(aside.clone());
        Ok(Swap::Replaced(self.root().join(aside)))
    }

    async fn discard_unpacked(&self, place: &Place) -> Result<(), RuntimeError> {
        self.unpacked.lock().remove(volume_of(place)?);
        Ok(())
    }

    async fn begin_round(&self, request: &RoundRequest, standby: PodStream) -> Result<Box<dyn Round>, RuntimeError> {
        self.inner.begin_round(request, standby).await
    }

    async fn receive_round(&self, standby: &str) -> Result<PodStream, RuntimeError> {
        self.inner.receive_round(standby).await
    }

    async fn standby(&self, name: &str) -> Result<Option<Standby>, RuntimeError> {
        self.inner.standby(name).await
    }

    async fn standby_damage(&self, name: &str) -> Result<Option<String>, RuntimeError> {
        Ok((self.damage_of(name) == Some(true)).then(|| "a file is missing".to_owned()))
    }

    async fn standbys(&self) -> Result<Vec<String>, RuntimeError> {
        self.inner.standbys().await
    }

    async fn pack_standby(&self, name: &str) -> Result<PodStream, RuntimeError> {
        self.read_standby(name).map(archive).ok_or_else(|| missing(name))
    }

    async fn remove_standby(&self, name: &str) -> Result<(), RuntimeError> {
        self.damages.lock().remove(name);
        self.inner.remove_standby(name).await
    }

    async fn promote(&self, standby: &str, volume: &str) -> Result<(), RuntimeError> {
        let is_damaged = self.damage_of(standby).is_some();
        self.inner.promote(standby, volume).await?;
        self.damages.lock().remove(standby);
        if is_damaged {
            self.write(volume, DAMAGED);
        }
        Ok(())
    }

    async fn generation(&self, volume: &str) -> Result<u64, RuntimeError> {
        self.inner.generation(volume).await
    }

    async fn demote(&self, volume: &str, standby: &str, generation: u64, at: Time) -> Result<(), RuntimeError> {
        self.inner.demote(volume, standby, generation, at).await
    }
}

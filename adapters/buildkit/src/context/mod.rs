//! Sends a build context. The client lists the files, and BuildKit asks for those whose size, mode or time differs from
//! its copy.

mod listing;

use crate::error::BuildError;
use crate::grpc::{CHUNK_BYTES, Receiver, Sender};
use crate::wire::Packet;
use listing::Entry;
pub(crate) use listing::Filter;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use tokio::sync::mpsc;

// The kinds of packet.
const STAT: i32 = 0;
const REQUEST: i32 = 1;
const DATA: i32 = 2;
const FINISHED: i32 = 3;

pub(crate) async fn send(
    root: &Path,
    filter: Filter,
    mut receiver: Receiver,
    sender: &mut Sender,
) -> Result<(), BuildError> {
    let directory = root.to_owned();
    let listing = tokio::task::spawn_blocking(move || filter.list(&directory));
    let entries = listing.await.map_err(|error| BuildError::reading(root, error.into()))??;
    // Requests arrive while the listing is still being sent. There is at most one for each file.
    let (queue, mut requests) = mpsc::channel(entries.len().max(1));
    let receiving = async move {
        loop {
            let packet: Packet = receiver.one().await?;
            match packet.kind {
                REQUEST => queue.send(packet.id).await.map_err(BuildError::protocol)?,
                FINISHED => return Ok(()),
                _ => return Err(BuildError::Failed(String::from_utf8_lossy(&packet.data).into_owned())),
            }
        }
    };
    let sending = async {
        for entry in &entries {
            sender.send(&Packet { kind: STAT, stat: Some(entry.stat.clone()), ..Packet::default() }).await?;
        }
        sender.send(&Packet { kind: STAT, ..Packet::default() }).await?;
        while let Some(id) = requests.recv().await {
            let entry = entries.get(id as usize).filter(|entry| entry.is_file);
            send_file(root, entry.ok_or_else(|| BuildError::protocol("a request for an unknown file"))?, id, sender)
                .await?;
        }
        sender.send(&Packet { kind: FINISHED, ..Packet::default() }).await
    };
    tokio::try_join!(receiving, sending).map(drop)
}

/// Sends a file's content. An empty packet ends it.
async fn send_file(root: &Path, entry: &Entry, id: u32, sender: &mut Sender) -> Result<(), BuildError> {
    let path = root.join(entry.path());
    let failed = |error| BuildError::reading(&path, error);
    let file = File::open(&path).map_err(failed)?;
    loop {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let length = (&file).take(CHUNK_BYTES as u64).read_to_end(&mut chunk).map_err(failed)?;
        sender.send(&Packet { kind: DATA, id, data: chunk.into(), stat: None }).await?;
        if length == 0 {
            return Ok(());
        }
    }
}

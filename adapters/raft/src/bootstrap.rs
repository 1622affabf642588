//! Access to the files of a cluster while no member runs. [`create_single_member`] creates a single-member cluster
//! from the content of another store: objects, their revisions and the retained history. Its files
//! look as if the cluster had taken a snapshot and purged its log. [`read`] returns the content of
//! a member, to move it to another store.

use crate::disk::Disk;
use crate::log::{Ballot, Log, LogError, Record};
use crate::member::{MemberError, lost_since_clean_stop};
use crate::state_machine::{AppliedRequests, PendingResults, SnapshotStore, StateMachine};
use crate::types::{Entry, MemberId, Membership, Peer, SnapshotMeta, StoredMembership, Vote, log_id};
use openraft::EntryPayload;
use openraft::impls::leader_id_std::LeaderId;
use openraft::storage::RaftStateMachine as _;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use steersman_store::{InitialState, KeyRing, Replica};

/// Writes the files of a single-member cluster with initial content, then reads them back and
/// compares. Its terms start after `term`, so that leaders that the objects refer to are past ones.
///
/// # Errors
/// If the disk already contains a cluster, or cannot be written.
pub async fn create_single_member(
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    id: MemberId,
    peer: Peer,
    initial: InitialState,
    term: u64,
) -> Result<(), MemberError> {
    if !disk.list().map_err(LogError::Io)?.is_empty() {
        return Err(MemberError::Raft("the directory already contains a cluster".into()));
    }
    keys.as_ref().map(KeyRing::ready).transpose()?;
    let state = Replica::from(initial);
    let snapshots = SnapshotStore::open(disk.clone(), keys.clone()).map_err(MemberError::Snapshot)?;
    let members = Membership::new(vec![[id].into()], BTreeMap::from([(id, peer)]));
    let members = members.map_err(|error| MemberError::Raft(error.to_string()))?;
    let first = log_id(0, 0);
    let meta = SnapshotMeta { last_log_id: Some(first), last_membership: StoredMembership::new(Some(first), members) };
    let (meta, file) =
        snapshots.write(meta, AppliedRequests::default(), state.snapshot()).await.map_err(MemberError::Snapshot)?;
    let (_, restored) = snapshots.install(meta, file).await.map_err(MemberError::Snapshot)?;
    let read = Replica::default();
    read.replace(restored);
    if read != state {
        return Err(MemberError::Snapshot(io::Error::other(
            "verification failed: the written files differ from their \
            source",
        )));
    }
    let vote = Vote { leader_id: LeaderId { term, voted_for: id }, committed: false };
    let records = vec![Record::Purged(first), Record::Vote(Ballot { vote, granted: None })];
    Ok(Log::open(disk, keys, 0)?.submit_and_sync(records).await.map_err(LogError::Io)?)
}

/// Returns the state of a stopped member from its files, and the other members of its cluster. The
/// state may be stale if the member was behind or partitioned.
///
/// It has the whole log. The commit index is recorded with some delay, so entries beyond it may have been acknowledged.
/// The others among them are writes whose outcome no client has learnt.
///
/// # Errors
/// If the files cannot be read.
pub async fn read(
    disk: Arc<dyn Disk>,
    keys: Option<KeyRing>,
    id: MemberId,
) -> Result<(InitialState, BTreeMap<MemberId, Peer>), MemberError> {
    let log = Log::open(disk.clone(), keys.clone(), 0)?;
    let snapshots = SnapshotStore::open(disk.clone(), keys).map_err(MemberError::Snapshot)?;
    lost_since_clean_stop(&*disk, &log, &snapshots, id)?;
    let replica = Replica::default();
    let mut machine =
        StateMachine::new(replica.clone(), log.clone(), snapshots.clone(), Arc::new(PendingResults::new(id, 0)));
    if let Some((meta, file)) = snapshots.current() {
        machine.install_snapshot(&meta, file).await.map_err(MemberError::Snapshot)?;
    }
    let (applied, applied_members) = machine.applied_state().await.map_err(MemberError::Snapshot)?;
    let from = applied.map_or(0, |applied| applied.index + 1);
    let entries: Vec<Entry> = log.read_range(from..u64::MAX).map_err(LogError::Io)?;
    let members = entries.iter().rev().find_map(|entry| match &entry.payload {
        EntryPayload::Membership(members) => Some(members.clone()),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    });
    let members = members.unwrap_or_else(|| applied_members.membership().clone());
    for entry in entries {
        machine.apply_one(entry).map_err(MemberError::Snapshot)?;
    }
    let peers = members.nodes().map(|(id, peer)| (*id, peer.clone())).collect();
    Ok((replica.view().initial_state(), peers))
}

//! Conformance suite for consensus, for groups of any size.

use crate::ports::{Consensus, ConsensusError, ConsensusRole, ConsensusState, Leadership, LogEntry};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::future::Future;
use std::sync::Arc;
use std::task::{Context, Waker};

/// All members of a group.
pub type Group = Vec<Arc<dyn Consensus>>;

/// Runs the whole suite. `open` creates a new group for each part; all its members must know the
/// elected leader.
///
/// # Panics
/// Panics with an explanation if the group does not conform.
pub async fn conformance<F, Fut>(open: F)
where
    F: Fn() -> Fut,
    Fut: Future<Output = Group>,
{
    single_leader(&open().await).await;
    members_agree_on_leader(&open().await).await;
    logs_match(&open().await).await;
    pages(&open().await).await;
    followers_reject_appends(&open().await).await;
}

async fn states(group: &Group) -> Vec<ConsensusState> {
    let mut states = Vec::new();
    for member in group {
        states.push(member.state().await);
    }
    states
}

async fn leader(group: &Group) -> Arc<dyn Consensus> {
    for member in group {
        if member.state().await.role == ConsensusRole::Leader {
            return member.clone();
        }
    }
    panic!("no leader: {:?}", states(group).await);
}

async fn single_leader(group: &Group) {
    let states = states(group).await;
    let names: BTreeSet<_> = states.iter().map(|s| s.member.clone()).collect();
    assert_eq!(names.len(), group.len(), "member names are unique");
    let leaders: Vec<_> = states.iter().filter(|s| s.role == ConsensusRole::Leader).collect();
    let [leader] = &leaders[..] else { panic!("expected one leader, found {}: {states:?}", leaders.len()) };
    assert!(leader.term > 0, "an election begins a term");
    // If a database elects the leader, there are no votes.
    let votes = states.iter().any(|state| state.voted_for.is_some() || !state.votes.is_empty());
    assert!(!votes || leader.votes.len() * 2 > group.len(), "a majority has voted: {leader:?}");
    assert!(leader.votes.is_subset(&names), "only members vote: {leader:?}");
    assert!(!votes || leader.voted_for.as_ref() == Some(&leader.member), "a candidate votes for itself: {leader:?}");
    for state in &states {
        assert_eq!((state.term, state.leader.as_ref()), (leader.term, Some(&leader.member)), "same leader");
        assert!(!state.election_timeout.is_zero(), "the election timeout is positive: {state:?}");
        assert!(state.last_applied <= state.commit_index, "only committed entries are applied: {state:?}");
        let voted = state.voted_for.as_ref() == Some(&leader.member);
        // A vote that the majority did not need may still be in transit, or may have been lost.
        assert!(voted || !leader.votes.contains(&state.member), "only given votes are counted: {state:?}");
    }
}

async fn members_agree_on_leader(group: &Group) {
    let leader = leader(group).await.state().await;
    let names: BTreeSet<_> = states(group).await.into_iter().map(|state| state.member).collect();
    for member in group {
        let leadership = member.leadership();
        let name = member.state().await.member;
        assert_eq!(leadership.term, leader.term, "{name}");
        assert_eq!(leadership.leader.as_ref().map(|leader| &leader.name), Some(&leader.member), "{name}");
        assert_eq!(leadership.is_self, name == leader.member, "{name}");
        assert_eq!(member.changed(&Leadership::default()).await, leadership, "{name}: a stale view returns at once");
        let mut change = member.changed(&leadership);
        let waits = change.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
        assert!(waits, "{name}: nothing has changed");
        let members: BTreeSet<_> = member.members().await.into_iter().map(|member| member.name).collect();
        assert_eq!(members, names, "{name}");
    }
}

async fn append(leader: &dyn Consensus, data: Value) -> u64 {
    leader.append(data).await.expect("the leader accepts entries")
}

/// Reads all entries that the suite has appended.
async fn read(member: &dyn Consensus, after: u64, limit: usize) -> Vec<LogEntry> {
    member.entries(after, limit).await.expect("nothing is compacted yet")
}

async fn logs_match(group: &Group) {
    let leader = leader(group).await;
    let before = leader.state().await.commit_index;
    let term = leader.state().await.term;
    let data = [json!({"action": "schedule_pod", "pod_id": "p"}), json!("text\nof two lines"), Value::Null];
    let mut indexes = Vec::new();
    for data in &data {
        indexes.push(append(&*leader, data.clone()).await);
    }
    assert!(before < indexes[0] && indexes.is_sorted_by(|a, b| a < b), "indexes ascend: {before}, {indexes:?}");
    let state = leader.state().await;
    assert!(state.commit_index >= indexes[2], "acknowledged entries are committed: {state:?}");
    assert!((1..=indexes[0]).contains(&state.oldest), "nothing is compacted yet: {state:?}");
    let log = read(&*leader, before, usize::MAX).await;
    let appended: Vec<_> = log.into_iter().filter(|entry| indexes.contains(&entry.index)).collect();
    let expected = data.iter().zip(&indexes).map(|(data, index)| LogEntry { term, index: *index, data: data.clone() });
    assert_eq!(appended, expected.collect::<Vec<_>>(), "entries come back as they were written");
    for member in group {
        let commit_index = member.state().await.commit_index;
        let theirs = read(&**member, before, usize::MAX).await;
        let leaders = read(&*leader, before, theirs.len()).await;
        assert_eq!(theirs, leaders, "no member has another log, though one may be behind");
        assert!(
            theirs.iter().all(|entry| entry.index <= commit_index.max(indexes[2])),
            "only what is committed is read"
        );
    }
}

async fn pages(group: &Group) {
    let leader = leader(group).await;
    let first = append(&*leader, json!(0)).await;
    for number in 1..5 {
        append(&*leader, json!(number)).await;
    }
    let all = read(&*leader, first - 1, usize::MAX).await;
    let page = read(&*leader, first - 1, 2).await;
    assert_eq!(page, all[..2], "the limit applies");
    assert_eq!(read(&*leader, page[1].index, usize::MAX).await, all[2..], "the next page follows");
    assert!(read(&*leader, all[all.len() - 1].index, usize::MAX).await.is_empty(), "after the last there is none");
}

async fn followers_reject_appends(group: &Group) {
    let name = leader(group).await.state().await.member;
    for member in group {
        if member.state().await.role != ConsensusRole::Leader {
            let refused = member.append(Value::Null).await;
            assert_eq!(refused, Err(ConsensusError::NotLeader { leader: Some(name.clone()) }), "only leaders append");
        }
    }
}

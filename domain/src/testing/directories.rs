//! Conformance suite for [`VolumeDirectories`].

use crate::Time;
use crate::ports::{RoundRequest, RuntimeError, VolumeDirectories};

/// Runs all cases on an empty root.
///
/// # Panics
/// Panics if a case fails.
pub async fn conformance(directories: &dyn VolumeDirectories) {
    let exists = async |name: &str| directories.exists(name).await.expect("the lookup succeeds");
    assert!(!exists("pvc-a").await);
    assert_eq!(
        directories.usage("pvc-a").await.expect("the lookup succeeds"),
        None,
        "a missing directory has no usage"
    );
    directories.remove("pvc-a").await.expect("removing a missing directory succeeds");
    for _ in 0..2 {
        directories.make("pvc-a").await.expect("creation is idempotent");
        assert!(exists("pvc-a").await);
    }
    directories.make("pvc-b").await.expect("creation succeeds");
    for _ in 0..2 {
        directories.remove("pvc-a").await.expect("removal is idempotent");
        assert!(!exists("pvc-a").await && exists("pvc-b").await, "only the named directory is removed");
    }
    for bad in ["", ".", "..", "../pvc-b", "a/b", "/etc", ".hidden", "a\0b"] {
        let refused = |result: Result<(), RuntimeError>| matches!(result, Err(RuntimeError::Refused(_)));
        assert!(refused(directories.make(bad).await), "{bad:?} was created");
        assert!(refused(directories.remove(bad).await), "{bad:?} is removed");
        assert!(!matches!(directories.usage(bad).await, Ok(Some(_))), "{bad:?} was measured");
        assert!(directories.exists(bad).await.is_err(), "{bad:?} was accepted");
    }
    assert!(exists("pvc-b").await);
}

/// Runs the round and standby cases on an empty root. The port's default implementations do not pass them.
///
/// # Panics
/// Panics if a case fails.
pub async fn rounds(directories: &dyn VolumeDirectories) {
    let shown = async |name: &str| {
        let standby = directories.standby(name).await.expect("the lookup succeeds");
        standby.map(|standby| (standby.generation, standby.taken_at.secs()))
    };
    let generation = async |name: &str| directories.generation(name).await.expect("the lookup succeeds");
    assert_eq!(shown("s").await, None);
    assert!(directories.promote("s", "b").await.is_err(), "a missing standby became a volume");
    assert!(round(directories, "a", 2, 10).await.is_err(), "a missing volume was copied");
    assert_eq!(shown("s").await, None, "a failed round leaves no moment");
    assert!(directories.promote("s", "b").await.is_err(), "a standby without a moment became a volume");

    directories.make("a").await.expect("creation succeeds");
    round(directories, "a", 2, 10).await.expect("the first round succeeds");
    assert_eq!(shown("s").await, Some((2, 10)));
    assert_eq!(directories.standbys().await.expect("standbys can be listed"), ["s"]);
    assert!(!directories.exists("s").await.expect("the lookup succeeds"), "a standby is no volume");
    assert!(round(directories, "a", 1, 20).await.is_err(), "an older generation was accepted");
    let stream = directories.receive_round("s").await.expect("the stream opens");
    let mut request = RoundRequest::new("a");
    request.generation = 2;
    let mut dropped = directories.begin_round(&request, stream).await.expect("the round begins");
    dropped.copy().await.expect("the copy succeeds");
    drop(dropped);
    assert_eq!(shown("s").await, Some((2, 10)), "only a commit changes the standby");
    round(directories, "a", 3, 30).await.expect("a later generation is accepted");

    for _ in 0..2 {
        directories.promote("s", "b").await.expect("promotion is idempotent");
        assert!(directories.exists("b").await.expect("the lookup succeeds"));
        assert_eq!(shown("s").await, None);
        assert_eq!((generation("a").await, generation("b").await), (0, 3));
    }
    assert!(round(directories, "a", 2, 40).await.is_err(), "a promoted standby forgot its generation");
    for _ in 0..2 {
        directories.demote("a", "s", 4, Time::from_secs(50)).await.expect("demotion is idempotent");
        assert!(!directories.exists("a").await.expect("the lookup succeeds"));
        assert_eq!(shown("s").await, Some((4, 50)));
    }
    round(directories, "b", 4, 60).await.expect("a demoted volume receives rounds");
    assert_eq!(shown("s").await, Some((4, 60)));

    for _ in 0..2 {
        directories.remove_standby("s").await.expect("removal is idempotent");
        assert!(directories.standbys().await.expect("standbys can be listed").is_empty());
    }
    assert!(directories.demote("a", "s", 4, Time::from_secs(70)).await.is_err(), "a missing volume was demoted");
    for bad in ["", "..", "../b", ".hidden"] {
        assert!(directories.receive_round(bad).await.is_err(), "{bad:?} receives a round");
        assert!(directories.remove_standby(bad).await.is_err(), "{bad:?} is removed");
        assert!(directories.demote("b", bad, 4, Time::from_secs(70)).await.is_err(), "{bad:?} became a standby");
    }
    assert!(directories.exists("b").await.expect("the lookup succeeds"));

    assert_eq!(generation("b").await, 3, "the generation of a volume went with its former standby");
    directories.remove("b").await.expect("removal succeeds");
    assert_eq!(generation("b").await, 0);
}

/// Copies a volume that nothing writes to into the standby `s`.
async fn round(
    directories: &dyn VolumeDirectories,
    volume: &str,
    generation: u64,
    secs: i64,
) -> Result<(), RuntimeError> {
    let mut request = RoundRequest::new(volume);
    request.generation = generation;
    let mut round = directories.begin_round(&request, directories.receive_round("s").await?).await?;
    round.copy().await?;
    assert!(!round.capture().await?, "a change was reported for a quiet volume");
    round.commit(Time::from_secs(secs)).await.map(drop)
}

//! The changes that call for a backup without waiting for the schedule.
//!
//! A restore that goes back past a release starts the old version on migrated data. One that goes back past a revoked
//! grant or node makes its credentials valid again.

use crate::releases::Release;
use std::collections::{BTreeMap, BTreeSet};
use steersman_domain::{Str, Uid};

/// The series of these backups.
pub const SERIES: &str = "after-change";
/// How many of them a repository keeps. They only bridge the time between scheduled backups.
pub const RETAINED: usize = 3;

/// The finished releases, the grants and the revoked nodes of a cluster at one moment.
#[derive(Clone, Debug, Default)]
pub struct Milestones {
    /// The namespace of each finished release.
    releases: BTreeMap<Uid, Str>,
    grants: BTreeSet<Uid>,
    revoked_nodes: BTreeSet<Str>,
}

impl Milestones {
    /// Takes the cluster's releases, the UIDs of the grants' service accounts, and the names of the revoked nodes.
    pub fn new(
        releases: impl IntoIterator<Item = Release>,
        grants: BTreeSet<Uid>,
        revoked_nodes: BTreeSet<Str>,
    ) -> Self {
        let finished = releases.into_iter().filter(|release| release.phase().is_final() && !is_restored(release));
        Milestones {
            releases: finished.map(|it| (it.metadata.uid, it.metadata.namespace)).collect(),
            grants,
            revoked_nodes,
        }
    }

    /// Returns `None` if nothing has happened since `earlier`. Otherwise returns the namespaces with a new release, whose
    /// volumes must be saved along with the objects: the objects record which migrations have run on that data.
    pub fn changes_since(&self, earlier: &Milestones) -> Option<BTreeSet<Str>> {
        let new = self.releases.iter().filter(|(uid, _)| !earlier.releases.contains_key(uid));
        let namespaces: BTreeSet<Str> = new.map(|(_, namespace)| namespace.clone()).collect();
        let has_revocation =
            !earlier.grants.is_subset(&self.grants) || !self.revoked_nodes.is_subset(&earlier.revoked_nodes);
        (!namespaces.is_empty() || has_revocation).then_some(namespaces)
    }
}

/// A restored release finished before its object was created.
fn is_restored(release: &Release) -> bool {
    let finished_at = release.status.as_ref().and_then(|status| status.finished_at);
    finished_at.is_none() || finished_at < release.metadata.creation_timestamp
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::releases::{Phase, Status};
    use steersman_domain::Time;

    fn release(namespace: &str, phase: Phase, finished_at: i64) -> Release {
        let status = Status { phase, finished_at: Some(Time::from_secs(finished_at)), ..Status::default() };
        let mut release = Release { status: Some(status), ..Release::default() };
        release.metadata.uid = Uid(namespace.into());
        release.metadata.namespace = namespace.into();
        release.metadata.creation_timestamp = Some(Time::from_secs(100));
        release
    }

    #[test]
    fn only_finished_releases_and_revocations_count() {
        let grants = BTreeSet::from([Uid("ci".into())]);
        let before = Milestones::new([], grants.clone(), BTreeSet::new());
        let after =
            |releases: Vec<Release>| Milestones::new(releases, grants.clone(), BTreeSet::new()).changes_since(&before);
        assert_eq!(
            after(vec![release("running", Phase::Observing, 130), release("restored", Phase::Succeeded, 50)]),
            None
        );
        assert_eq!(after(vec![release("shop", Phase::Undone, 130)]), Some(["shop".into()].into()));
        assert_eq!(Milestones::default().changes_since(&before), Some(BTreeSet::new()));
        assert_eq!(before.changes_since(&Milestones::default()), None);

        let revoked = Milestones::new([], grants.clone(), ["worker".into()].into());
        assert_eq!(revoked.changes_since(&before), Some(BTreeSet::new()));
        assert_eq!(revoked.changes_since(&revoked), None);
        assert_eq!(before.changes_since(&revoked), None, "the node has joined again");
    }
}

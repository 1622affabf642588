//! Completed requests within the retained history, so that a request that is retried after a lost
//! response takes effect once.

use imbl::OrdMap;
use steersman_domain::Revision;
use steersman_domain::ports::RequestId;

/// Requests, each with the revision of its last change. Clones share their content.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Requests {
    by_id: OrdMap<RequestId, Revision>,
    by_revision: OrdMap<Revision, RequestId>,
}

impl Requests {
    /// Returns the revision of a completed request.
    pub(crate) fn revision_of(&self, request: RequestId) -> Option<Revision> {
        self.by_id.get(&request).copied()
    }

    /// Returns the request whose last change has this revision.
    pub(crate) fn at(&self, revision: Revision) -> Option<RequestId> {
        self.by_revision.get(&revision).copied()
    }

    pub(crate) fn record(&mut self, request: RequestId, revision: Revision) {
        self.by_id.insert(request, revision);
        self.by_revision.insert(revision, request);
    }

    /// Drops the requests up to a revision.
    pub(super) fn compact(&mut self, oldest: Revision) {
        while let Some((revision, _)) = self.by_revision.get_min().copied()
            && revision <= oldest
        {
            self.remove(revision);
        }
    }

    /// Drops the requests after a revision, which was reverted.
    pub(super) fn revert(&mut self, to: Revision) {
        while let Some((revision, _)) = self.by_revision.get_max().copied()
            && revision > to
        {
            self.remove(revision);
        }
    }

    fn remove(&mut self, revision: Revision) {
        if let Some(request) = self.by_revision.remove(&revision) {
            self.by_id.remove(&request);
        }
    }
}

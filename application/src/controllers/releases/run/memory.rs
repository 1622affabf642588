//! What the leader remembers about a release between two reconciliations.

use crate::controllers::Moment;
use crate::controllers::releases::diagnosis::{Diagnoses, PendingDiagnosis};
use crate::controllers::releases::health::Problem;
use crate::controllers::releases::preflight::Preflight;
use crate::controllers::releases::pulls::Pull;
use crate::controllers::releases::requests::Observation;
use crate::controllers::releases::site_checks::SiteChecks;
use crate::controllers::releases::target::Target;
use crate::releases::{Phase, Release, RouteChecksums};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::{Key, Time, Uid};

/// The measurements of one step of a release. A new leader begins them again, so that an outage of the servers uses up
/// neither a time limit nor an observation.
#[derive(Debug, Default)]
pub(in crate::controllers::releases) struct Memory {
    uid: Uid,
    phase: Phase,
    stage: u32,
    pub(super) began: Duration,
    /// The last time at which a workload or a Job of the release was still starting.
    pub(super) unsettled_at: Time,
    /// The decoded record, which saves work.
    pub(super) target: Option<Arc<Target>>,
    /// True once the snapshot has had all objects of the stage except the `held` ones, so that they need no further
    /// comparison.
    pub(super) is_written: bool,
    /// The Services and Ingresses that wait for a site check, and the Gateway API routes that wait for the workloads.
    pub(super) held: BTreeSet<Key>,
    /// True once all workloads have been ready, so that no Gateway API route has to wait.
    pub(super) are_routes_due: bool,
    /// The checksums for the status, which is written later and may need several attempts.
    pub(super) saved_routes: RouteChecksums,
    pub(super) preflight: Option<Preflight>,
    /// The pulls that the rollout waits for. It is `None` until they are planned.
    pub(super) pulls: Option<Vec<Pull>>,
    /// These last from the first stage to the end of the observation.
    pub(super) site_checks: Option<SiteChecks>,
    /// The requests since the rollout began. These last just as long.
    pub(super) all_requests: Option<Observation>,
    pub(super) observation: Option<Observation>,
    pub(super) diagnoses: Option<Diagnoses>,
    pub(super) failure: Option<Unexplained>,
    /// The error of a write that the API has refused.
    pub(in crate::controllers::releases) rejection: Option<String>,
}

/// A failure whose rollback waits for the diagnosis, which needs the failing pods.
#[derive(Debug)]
pub(super) struct Unexplained {
    pub(super) problem: Problem,
    pub(super) diagnosis: PendingDiagnosis,
}

impl Memory {
    /// Returns the earlier memory if the release is still at the same step, and otherwise a new one.
    pub(in crate::controllers::releases) fn of(earlier: Option<Memory>, release: &Release, now: Moment) -> Self {
        let uid = release.metadata.uid.clone();
        let phase = release.phase();
        let stage = release.status.as_ref().map_or(0, |status| status.stage);
        let Memory { site_checks, all_requests, .. } = match earlier.filter(|memory| memory.uid == uid) {
            Some(memory) if memory.phase == phase && memory.stage == stage => return memory,
            Some(memory) if phase != Phase::Undoing => memory,
            Some(_) | None => Memory::default(),
        };
        let unsettled_at = now.time.truncated();
        Memory { uid, phase, stage, began: now.monotonic, unsettled_at, site_checks, all_requests, ..Memory::default() }
    }

    /// Returns the time of the latest inquiry whose reply is still awaited.
    pub(in crate::controllers::releases) fn last_asked(&self) -> Option<Duration> {
        let of_preflight = self.preflight.as_ref().and_then(Preflight::last_asked);
        let of_sites = self.site_checks.as_ref().and_then(SiteChecks::last_asked);
        let of_diagnoses = self.diagnoses.as_ref().and_then(Diagnoses::last_asked);
        self.failure.as_ref().map(|failure| failure.diagnosis.asked).or(of_preflight).or(of_sites.max(of_diagnoses))
    }
}

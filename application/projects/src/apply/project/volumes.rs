//! Checks that an apply keeps the project's data attached.

use super::actions::{self, PlannedAction};
use super::existing::LiveObject;
use super::{ReconcileOptions, is_applied};
use crate::apply::ApplyOptions;
use crate::data::folders::{self, Handover};
use crate::data::layout::Workload;
use crate::data::record::{self, Records};
use crate::data::{Change, Command, Guard};
use crate::errors::Result;
use crate::project::services::Service;
use crate::project::{Project, list};
use crate::sources::Compose;
use std::collections::BTreeSet;
use steersman_compose::object_name;
use steersman_domain::{PersistentVolumeClaim, Pod};

/// The writes that keep track of a project's volumes.
#[derive(Default)]
pub(super) struct VolumePlan {
    handovers: Vec<Handover>,
    pub(super) records: Records,
}

impl VolumePlan {
    /// Fails if the apply would take data away from a service. Changes nothing.
    pub(super) async fn new(
        project: &Project,
        compose: &Compose,
        existing: &[LiveObject],
        services: &[Service],
        with_new_files: &BTreeSet<String>,
        options: ApplyOptions,
        intent: &ReconcileOptions,
    ) -> Result<Self> {
        // `docker run` adds a container, and knows nothing of the project's files.
        if intent.skips_shared {
            return Ok(Self::default());
        }
        let command = match (intent.is_up, intent.always_carries_files) {
            (true, _) => Command::ComposeUp,
            (false, true) => Command::Deploy,
            (false, false) => Command::Apply,
        };
        let is_waived = options.allows_volume_change;
        let guard = Guard { api: &project.api, namespace: &project.namespace, command, is_waived };
        let actions = actions::plan(existing, compose, services, with_new_files, intent);
        let claims: Vec<PersistentVolumeClaim> = list(guard.api, Some(guard.namespace), "").await?;
        let change = change(compose, existing, services, &actions, &claims, intent);
        let detached = guard.check(&change, Some(&compose.project)).await?;
        let handovers = folders::check(guard, compose, &claims).await?;
        Ok(VolumePlan { handovers, records: Records::new(compose, &change.after, detached, &claims) })
    }

    /// Takes over the named volumes that other projects no longer use.
    pub(super) async fn take_over(&self, project: &Project) -> Result<()> {
        for handover in &self.handovers {
            handover.run(&project.api).await?;
        }
        Ok(())
    }
}

fn change(
    compose: &Compose,
    existing: &[LiveObject],
    services: &[Service],
    actions: &[PlannedAction],
    claims: &[PersistentVolumeClaim],
    intent: &ReconcileOptions,
) -> Change {
    let objects = || existing.iter().zip(actions);
    let mut change = Change::default();
    for object in &compose.translation.objects {
        if object.is_workload() && is_applied(object, services, intent) {
            let kept = objects().find(|(live, action)| live.is(&object.manifest) && **action != PlannedAction::Replace);
            change.after.extend(Workload::wanted(&object.manifest, kept.map(|(live, _)| &live.object)));
        }
    }
    let pods: Vec<Pod> = services.iter().flat_map(Service::all_pods).cloned().collect();
    for (object, action) in objects().filter(|(object, _)| is_service(object)) {
        let stays = matches!(action, PlannedAction::Keep | PlannedAction::Orphan);
        add(&mut change, Workload::live(object.kind(), &object.object, &pods), stays);
    }
    let project = &compose.project;
    for workload in record::workloads(&project.name, claims) {
        let stays =
            project.services.keys().chain(&project.inactive_services).any(|key| object_name(key) == workload.name);
        if change.before.iter().all(|live| live.name != workload.name) {
            add(&mut change, Some(workload), stays);
        }
    }
    change
}

/// A schedule has the same mounts as its service.
fn is_service(object: &LiveObject) -> bool {
    object.kind() != "CronJob"
}

/// Adds a workload from before the apply. If it `stays` and is not applied, it is the same afterwards.
fn add(change: &mut Change, workload: Option<Workload>, stays: bool) {
    let Some(workload) = workload else { return };
    if stays && change.after.iter().all(|applied| applied.name != workload.name) {
        change.after.push(workload.clone());
    }
    change.before.push(workload);
}

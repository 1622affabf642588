//! The plan for a claim, a bind mount or a namespace in the running cluster.

use super::claims::{self, SavedClaim};
use super::objects::{self, NewObject};
use super::request::Selected;
use super::{PlannedFill, Present, fill, older_files};
use crate::backups::Refusal;
use crate::backups::binds;
use crate::backups::contents::is_skipped;
use crate::client::Write;
use std::sync::Arc;
use steersman_domain::backups::{Bind, FillStage, VolumeCopy};
use steersman_domain::{DIRECTORY, Key, Object, PersistentVolume, PersistentVolumeClaim, Uid};

/// The changes of a restore, in their order.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The namespace, which is created unless it exists.
    pub namespace: Object,
    /// The writes after which each claim exists, and has a volume that can take files. They fail if an object has changed
    /// since the plan was made.
    pub writes: Vec<Write>,
    /// The files.
    pub fills: Vec<PlannedFill>,
    /// The other objects. Those that exist stay as they are.
    pub objects: Vec<NewObject>,
    /// Its steps, in words.
    pub steps: Vec<String>,
    /// The data that it leaves as it is, or cannot bring back.
    pub warnings: Vec<String>,
    /// The number of claims that have to wait, since the backup lacks their files.
    pub failures: usize,
}

impl Selected {
    /// Returns the keys of the objects that a plan creates unless they exist.
    pub fn object_keys(&self) -> Vec<Key> {
        objects::plan(&self.objects, &self.target).objects.iter().map(|new| new.object.key()).collect()
    }
}

impl Plan {
    /// Makes the plan. `new_uid` gives the names of new volumes.
    ///
    /// # Errors
    /// When a claim or a bind mount cannot get its files as requested.
    pub fn new(selected: &Selected, present: &Present, new_uid: &dyn Fn() -> Uid) -> Result<Self, Refusal> {
        let mut namespace = selected.namespace.clone();
        *namespace.meta_mut() = objects::new_metadata(selected.namespace.meta(), "");
        namespace.meta_mut().name = selected.target.clone();
        let others = objects::plan(&selected.objects, &selected.target);
        let plan = Plan {
            namespace,
            writes: Vec::new(),
            fills: Vec::new(),
            objects: others.objects,
            steps: Vec::new(),
            warnings: others.warnings,
            failures: 0,
        };
        let mut planner = Planner { selected, present, new_uid, plan };
        for claim in &selected.claims {
            planner.add_claim(claim)?;
        }
        // The original keeps its bind mounts.
        if !selected.is_copy() {
            for (bind, copy) in &selected.binds {
                planner.add_bind(bind, copy.as_ref())?;
            }
        }
        let mut plan = planner.plan;
        plan.warnings.extend(selected.left_out.iter().map(|text| format!("not included: {text}")));
        if !plan.objects.is_empty() {
            let missing = plan.objects.iter().filter(|new| !present.objects.contains(&new.object.key())).count();
            let total = plan.objects.len();
            plan.steps.push(format!("namespace {}: create {missing} of its {total} other objects", selected.target));
        }
        Ok(plan)
    }
}

struct Planner<'a> {
    selected: &'a Selected,
    present: &'a Present,
    new_uid: &'a dyn Fn() -> Uid,
    plan: Plan,
}

impl Planner<'_> {
    fn add_claim(&mut self, saved: &PersistentVolumeClaim) -> Result<(), Refusal> {
        let Selected { request, backup, target, volumes, .. } = self.selected;
        let claim = claims::unbound(saved, target, self.selected.claim_name(saved));
        let title = format!("claim {target}/{}", claim.metadata.name);
        let volume = volumes.get(&saved.spec.volume_name).map(Arc::as_ref);
        let (Some(volume), Some(copy)) = (volume, backup.copy_of(&saved.spec.volume_name)) else {
            if !self.present.claims.contains_key(&claim.metadata.name) {
                self.add_unfilled(claim, volume, &title);
            } else if volume.is_some_and(|volume| has_saved_files(volume, saved)) {
                self.plan
                    .warnings
                    .push(format!("{title} is left unchanged, because this backup does not contain its files"));
            }
            return Ok(());
        };
        let saved = SavedClaim { claim, volume };
        let Some(planned) = claims::plan(&saved, self.present, request, self.new_uid)? else {
            let problem = format!(
                "{title} already exists and keeps its files: use --replace to overwrite them, or --as to \
                     restore a copy"
            );
            if request.claim.is_some() {
                return Err(Refusal::Impossible(problem));
            }
            self.plan.warnings.push(problem);
            return Ok(());
        };
        self.plan.steps.push(format!("{title}: {}", planned.step));
        self.plan.warnings.extend(older_files(&title, copy, backup));
        self.plan.writes.extend(planned.writes);
        self.plan.fills.push(PlannedFill { title, fill: fill(&planned.volume, copy, None), stage: FillStage::Staged });
        Ok(())
    }

    /// Plans a claim without a copy. It begins empty only if it had no files, or none that were to be saved.
    fn add_unfilled(&mut self, mut claim: PersistentVolumeClaim, volume: Option<&PersistentVolume>, title: &str) {
        match volume {
            Some(volume) if volume.made_by().is_none() => {
                let name = &volume.metadata.name;
                claim.spec.volume_name = name.clone();
                self.plan.warnings.push(format!(
                    "{title} is waiting for its volume {name}, whose files are not in any backup: create that volume, \
                     or remove its claimRef"
                ));
            }
            Some(volume) if has_saved_files(volume, &claim) => {
                claim.spec.volume_name = claims::volume_name(&(self.new_uid)());
                self.plan.warnings.push(format!(
                    "{title} stays pending, because this backup does not contain its files: restore it from another \
                     backup, or delete it"
                ));
                self.plan.failures += 1;
            }
            _ => self.plan.steps.push(format!("{title}: create it empty")),
        }
        self.plan.writes.push(Write::Create(Object::PersistentVolumeClaim(Arc::new(claim))));
    }

    /// Plans a bind mount. It is replaced only if the request names it, since it may be a user's working directory.
    fn add_bind(&mut self, saved: &Bind, copy: Option<&VolumeCopy>) -> Result<(), Refusal> {
        let Selected { request, backup, .. } = self.selected;
        let Some(copy) = copy else {
            let title = binds::title(saved);
            self.plan.warnings.push(format!("not included: {title}: its files will not be restored"));
            return Ok(());
        };
        let bind = self.selected.bind_target(saved, self.present)?;
        let title = binds::title(&bind);
        let name = binds::name_of(&bind.node, &bind.path);
        let is_named = request.path.is_some();
        let (stage, step) = match self.present.has_files.get(&name) {
            Some(false) => (FillStage::IfMissing, "restore its files, which are missing"),
            _ if is_named && request.replace => {
                (FillStage::Staged, "replace its files, set the current ones aside, and restart its pods")
            }
            None => (FillStage::IfMissing, "restore its files if they are missing"),
            Some(true) => {
                let problem = format!(
                    "{title} keeps its files: use --path with --replace to overwrite them, or with --as to restore a \
                     copy"
                );
                if is_named {
                    return Err(Refusal::Impossible(problem));
                }
                self.plan.warnings.push(problem);
                return Ok(());
            }
        };
        self.plan.steps.push(format!("{title}: {step}"));
        self.plan.warnings.extend(older_files(&title, copy, backup));
        // The pods that this restore creates must find the stand-in.
        if !self.present.volumes.contains_key(&name) {
            self.plan.writes.push(Write::Create(Object::PersistentVolume(Arc::new(binds::stand_in(&bind)))));
        }
        self.plan.fills.push(PlannedFill { title, fill: fill(&name, copy, Some(bind)), stage });
        Ok(())
    }
}

/// Returns whether a backup was meant to have the files of a claim.
fn has_saved_files(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume.made_by().is_some() && volume.metadata.has_finalizer(DIRECTORY) && !is_skipped(claim)
}

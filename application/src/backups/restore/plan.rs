//! The plan for a claim, a bind mount or a namespace in the running cluster.

use super::claims::{self, SavedClaim};
use super::objects::{self, NewObject};
use super::request::Selected;
use super::{PlannedFill, Present, copy, fill, hold, older_files};
use crate::backups::Refusal;
use crate::backups::binds;
use crate::backups::contents::is_skipped;
use crate::backups::recorded_binds::BIND_MOUNTS;
use crate::client::Write;
use crate::network::policy::is_enforced_on;
use crate::releases::{ACCESS_NAMESPACE, PREVIEW_OF};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use steersman_domain::backups::{Bind, Fill, FillStage, ImageCopy, VolumeCopy};
use steersman_domain::dynamic::builtin::ROLE_BINDING;
use steersman_domain::{DIRECTORY, Key, Object, PersistentVolume, PersistentVolumeClaim, Str, Uid};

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
    /// The images, which must be in place before any pod starts.
    pub images: Vec<ImageCopy>,
    /// The workloads that are pinned to a lost node, with the node that gets their files.
    pub moved: BTreeMap<Key, Str>,
    /// Its steps, in words.
    pub steps: Vec<String>,
    /// The data that it leaves as it is, or cannot bring back.
    pub warnings: Vec<String>,
    /// The number of claims that have to wait, since the backup lacks their files.
    pub failures: usize,
    /// Why the plan does not bring back the data that the user most likely wants, with the command that would.
    pub shortfall: Option<String>,
}

impl Selected {
    /// Returns the keys of the objects that a plan creates unless they exist.
    pub fn object_keys(&self) -> Vec<Key> {
        let saved = objects::plan(&self.objects, &self.target).objects;
        let isolation = self.is_copy().then(|| copy::isolation(&self.target, &self.request.namespace).key());
        saved.iter().map(|new| new.object.key()).chain(isolation).collect()
    }
}

impl Plan {
    /// Makes the plan. `new_uid` gives the names of new volumes.
    ///
    /// # Errors
    /// When a claim or a bind mount cannot get its files as requested.
    pub fn new(selected: &Selected, present: &Present, new_uid: &dyn Fn() -> Uid) -> Result<Self, Refusal> {
        if let Some(preview) = selected.preview().filter(|_| !present.has_preview) {
            return Err(Refusal::Impossible(format!(
                "namespace {} belonged to the preview {}, which no longer exists, so the cluster would delete the \
                 namespace again: add --as NAME to restore it as an ordinary namespace",
                selected.target, preview.name
            )));
        }
        let mut namespace = selected.namespace.clone();
        *namespace.meta_mut() = objects::new_metadata(selected.namespace.meta(), "");
        namespace.meta_mut().name = selected.target.clone();
        if selected.is_copy() {
            namespace.meta_mut().labels.remove(PREVIEW_OF);
            namespace.meta_mut().annotations.remove(BIND_MOUNTS);
        }
        let others = objects::plan(&selected.objects, &selected.target);
        let plan = Plan {
            namespace,
            writes: Vec::new(),
            fills: Vec::new(),
            objects: others.objects,
            images: selected.images(),
            moved: BTreeMap::new(),
            steps: Vec::new(),
            warnings: others.warnings,
            failures: 0,
            shortfall: None,
        };
        let mut planner = Planner { selected, present, new_uid, plan, kept: Vec::new(), restored: Vec::new() };
        for claim in &selected.claims {
            planner.add_claim(claim)?;
        }
        if selected.is_copy() {
            // The original keeps its bind mounts.
            planner.isolate_copy();
        } else {
            for (bind, copy) in &selected.binds {
                planner.add_bind(bind, copy.as_ref())?;
            }
        }
        planner.warn_of_split_groups();
        planner.plan.shortfall = planner.shortfall();
        let mut plan = planner.plan;
        let images: BTreeSet<&Str> = plan.images.iter().map(|image| &image.id).collect();
        if !images.is_empty() {
            plan.steps.push(format!(
                "namespace {}: restore {} images, unless it has them",
                selected.target,
                images.len()
            ));
        }
        plan.warnings.extend(selected.left_out.iter().map(|text| format!("not included: {text}")));
        let created = plan.objects.iter().map(|new| &new.object).filter(|it| !present.objects.contains(&it.key()));
        plan.warnings.extend(created.filter_map(grant_warning));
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
    /// The saved names and the titles of the volumes and bind mounts that keep their current files.
    kept: Vec<(Str, String)>,
    /// The saved names of those that get files from the backup.
    restored: Vec<Str>,
}

impl Planner<'_> {
    /// Blocks a copy's connections to the original. If no node enforces policies, that would keep its pods from starting.
    fn isolate_copy(&mut self) {
        let Selected { request, target, .. } = self.selected;
        let original = &request.namespace;
        if !self.present.nodes.values().any(|node| is_enforced_on(node)) {
            let warning = format!("{target} can connect to {original}, because no node enforces NetworkPolicies");
            return self.plan.warnings.push(warning);
        }
        let object = copy::isolation(target, original);
        self.plan.steps.push(format!(
            "namespace {target}: keep it off shared networks, and block its connections to {original} with \
             networkpolicy/{}",
            object.meta().name
        ));
        self.plan.objects.insert(0, NewObject { object, former_uid: Uid::default(), owners: Vec::new(), end: None });
    }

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
                "{title} already exists and keeps its files: use --replace to overwrite them with the backup, or \
                 --as to restore a copy"
            );
            if request.claim.is_some() {
                return Err(Refusal::Impossible(problem));
            }
            self.plan.warnings.push(problem);
            self.kept.push((copy.volume.as_str().into(), title));
            return Ok(());
        };
        self.plan.steps.push(format!("{title}: {}", planned.step));
        self.plan.warnings.extend(older_files(&title, copy, backup));
        self.plan.writes.extend(planned.writes);
        let fill = self.fill(&planned.volume, copy, None);
        self.plan.fills.push(PlannedFill { title, fill, stage: FillStage::Staged });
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
            self.hold_new_pods(saved);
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
                self.kept.push((copy.volume.as_str().into(), title));
                return Ok(());
            }
        };
        self.plan.steps.push(format!("{title}: {step}"));
        self.plan.warnings.extend(older_files(&title, copy, backup));
        // The pods that this restore creates must find the stand-in.
        if !self.present.volumes.contains_key(&name) {
            self.plan.writes.push(Write::Create(Object::PersistentVolume(Arc::new(binds::stand_in(&bind)))));
        }
        if bind.path == saved.path && !self.present.nodes.contains_key(&saved.node) {
            self.move_users(saved, &bind.node);
        }
        let fill = self.fill(&name, copy, Some(bind));
        self.plan.fills.push(PlannedFill { title, fill, stage });
        Ok(())
    }

    /// Keeps the workloads that the plan creates from starting on a bind mount that neither the backup nor the node has.
    fn hold_new_pods(&mut self, saved: &Bind) {
        let mut created = self.plan.objects.iter().filter(|new| !self.present.objects.contains(&new.object.key()));
        let is_mounted = created.any(|new| {
            new.object
                .pod_spec()
                .is_some_and(|(_, spec)| binds::written_by(spec).iter().any(|it| it.path == saved.path))
        });
        // Without a node to restore to, the pods stay pinned to the lost one.
        let Ok(bind) = self.selected.bind_target(saved, self.present) else { return };
        let name = binds::name_of(&bind.node, &bind.path);
        if !is_mounted || self.present.has_files.get(&name) == Some(&true) {
            return;
        }
        if !self.present.volumes.contains_key(&name) {
            self.plan.writes.push(Write::Create(Object::PersistentVolume(Arc::new(binds::stand_in(&bind)))));
        }
        let (fill, step) = hold(bind);
        self.plan.fills.push(fill);
        self.plan.steps.push(step);
    }

    /// Returns the queue entry for a copy. Its group includes the target, since a copy may be restored beside its original.
    fn fill(&mut self, volume: &str, copy: &VolumeCopy, bind: Option<Bind>) -> Fill {
        self.restored.push(copy.volume.as_str().into());
        let group = self.selected.groups.get(copy.volume.as_str());
        fill(volume, copy, bind, group.map(|group| format!("{}/{group}", self.selected.target).into()).as_ref())
    }

    /// Pins the workloads of a bind mount's lost node to the `node` that gets its files.
    fn move_users(&mut self, saved: &Bind, node: &Str) {
        for workload in self.selected.workloads.iter().filter(|it| objects::pinned_node(it) == Some(&saved.node)) {
            let key = workload.key();
            if self.plan.moved.insert(key.clone(), node.clone()).is_none() {
                let name = format!("{}/{}", key.kind_names().kind.to_ascii_lowercase(), key.name);
                self.plan.steps.push(format!("{name}: move it from the lost node {} to node {node}", saved.node));
            }
        }
    }

    /// Returns the error for a plan that changes nothing, or that keeps the files of a claim that has started over.
    fn shortfall(&self) -> Option<String> {
        let Selected { request, backup, target, claims, .. } = self.selected;
        let is_kept =
            |saved: &&Arc<PersistentVolumeClaim>| self.kept.iter().any(|(it, _)| *it == saved.spec.volume_name);
        let kept: Vec<_> = claims.iter().filter(is_kept).collect();
        let has_work = !self.plan.writes.is_empty()
            || !self.plan.fills.is_empty()
            || self.present.lacks_images
            || self.plan.objects.iter().any(|new| !self.present.objects.contains(&new.object.key()));
        let problem = match kept.iter().find(|saved| self.has_started_over(saved)) {
            Some(claim) => format!(
                "claim {target}/{} was not restored, because it was created again after the backup and has new files",
                claim.metadata.name
            ),
            None if has_work => return None,
            None => format!("nothing was restored, because nothing is missing from namespace {target}"),
        };
        let command = format!("steer backup restore {} -n {}", backup.name, request.namespace);
        let new_name = if self.selected.is_copy() { format!(" --as {target}") } else { String::new() };
        let mut remedies = Vec::new();
        if !kept.is_empty() {
            remedies.push(format!("To replace the claims' files, run `{command}{new_name} --replace`"));
        }
        if self.kept.len() > kept.len() {
            remedies.push(format!("To replace a bind mount, run `{command} --path PATH --replace`"));
        }
        remedies.push(match remedies.is_empty() {
            true => "To restore an object that still exists, delete it first".to_owned(),
            false => {
                "If this backup is newer than the loss, choose another from `steer backup repository list`".to_owned()
            }
        });
        Some(format!("{problem}. {}", remedies.join(". ")))
    }

    /// Returns whether a saved claim now has another volume that began empty. The provisioner names a volume after its
    /// claim's UID, and a restore does not.
    fn has_started_over(&self, saved: &PersistentVolumeClaim) -> bool {
        self.present.claims.get(&saved.metadata.name).is_some_and(|claim| {
            let volume = &claim.spec.volume_name;
            *volume != saved.spec.volume_name && *volume == claims::volume_name(&claim.metadata.uid)
        })
    }

    /// Warns if the plan takes only a part of a group back in time.
    fn warn_of_split_groups(&mut self) {
        let Selected { groups, request, .. } = self.selected;
        let restored: BTreeSet<&Str> = self.restored.iter().filter_map(|name| groups.get(name)).collect();
        let advice = "was saved together with files that this restore takes back in time, so they may no longer match";
        for (_, title) in self.kept.iter().filter(|(name, _)| groups.get(name).is_some_and(|it| restored.contains(it)))
        {
            self.plan.warnings.push(format!("{title} {advice}"));
        }
        if !restored.is_empty() && request.new_name.is_none() && (request.claim.is_some() || request.path.is_some()) {
            self.plan.warnings.push(format!(
                "the pod's other volumes are not restored and keep their current files: \
                each {advice}"
            ));
        }
    }
}

/// Returns a warning if an object is the RoleBinding of a grant. If that grant was revoked, its old kubeconfig stays
/// invalid, but the role would go to any new grant with the same name.
fn grant_warning(object: &Object) -> Option<String> {
    let key = object.key();
    let binding = key.name.as_str();
    let grant = binding.strip_prefix(ACCESS_NAMESPACE)?.strip_prefix(':')?;
    let namespace = key.namespace.as_str();
    ROLE_BINDING.contains(&key).then(|| {
        format!(
            "grant {grant} gets its role in {namespace} back: to take it away, run `steer delete rolebinding {binding} \
             -n {namespace}`"
        )
    })
}

/// Returns whether a backup was meant to have the files of a claim.
fn has_saved_files(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume.made_by().is_some() && volume.metadata.has_finalizer(DIRECTORY) && !is_skipped(claim)
}

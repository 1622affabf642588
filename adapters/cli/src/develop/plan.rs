//! The work that changed files cause for one service.

use super::changes::Changes;
use super::rules::{Rule, command_of};
use super::tree::Change;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use steersman_compose::model::{Mount, MountKind, Project, WatchAction};

/// The actions of the rules that have fired.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The changed paths of the host.
    pub(super) paths: BTreeSet<PathBuf>,
    /// The changes to files of the image.
    pub(super) for_image: Changes,
    /// The changes in volumes, which a layer cannot make.
    pub(super) for_volumes: Changes,
    pub(super) commands: Vec<Vec<String>>,
    pub(super) rebuilds: bool,
    pub(super) restarts: bool,
}

impl Plan {
    /// Adds the action of a rule for some changes.
    pub(super) fn add(&mut self, project: &Project, rule: &Rule, changes: &[Change]) {
        let has_copies = self.add_files(project, rule, changes);
        match rule.watch.action {
            WatchAction::Rebuild => self.rebuilds = true,
            WatchAction::Restart => self.restarts = true,
            // A service that writes to its own bind mount would otherwise restart itself again and again.
            WatchAction::SyncRestart => self.restarts |= has_copies,
            WatchAction::SyncExec => self.commands.extend(rule.watch.exec.as_ref().map(command_of)),
            _ => {}
        }
    }

    /// Adds only the files that a rule copies. Returns whether any of their targets is outside of the bind mounts.
    pub(super) fn add_files(&mut self, project: &Project, rule: &Rule, changes: &[Change]) -> bool {
        let mounts = mounts_of(project, &rule.service);
        let mut has_copies = false;
        for change in changes {
            let (Change::Removed(path) | Change::Written(path)) = change;
            self.paths.insert(path.clone());
            let Some(target) = rule.target_of(path) else { continue };
            let around = mounts.iter().filter(|mount| target.starts_with(&mount.target));
            let files = match around.max_by_key(|mount| mount.target.len()) {
                // The copy would overwrite files of the host, and often the source itself.
                Some(mount) if mount.kind == MountKind::Bind => continue,
                // An anonymous volume starts with the files of the image in each new pod.
                Some(mount) if mount.kind == MountKind::Volume && mount.source.is_none() => &mut self.for_image,
                Some(_) => &mut self.for_volumes,
                None => &mut self.for_image,
            };
            has_copies = true;
            match change {
                // A link that a rule names itself stands for its file.
                Change::Written(_) if *path == rule.watch.path => {
                    files.write(target, path.canonicalize().unwrap_or_else(|_| path.clone()));
                }
                Change::Written(_) => files.write(target, path.clone()),
                // The removal of a directory must not empty a volume that is mounted in it.
                Change::Removed(_) if mounts.iter().any(|mount| Path::new(&mount.target).starts_with(&target)) => {}
                Change::Removed(_) => files.remove(target),
            }
        }
        has_copies
    }

    /// Names the changed paths for a message.
    pub(super) fn describe(&self, directory: &Path) -> String {
        let Some(first) = self.paths.first() else { return String::new() };
        let first = first.strip_prefix(directory).unwrap_or(first).display();
        match self.paths.len() - 1 {
            0 => first.to_string(),
            others => format!("{first} and {others} more"),
        }
    }
}

/// Returns the mounts of a service, with those of `volumes_from`.
fn mounts_of<'a>(project: &'a Project, service: &str) -> Vec<&'a Mount> {
    let Some(service) = project.services.get(service) else { return Vec::new() };
    let mut mounts: Vec<&Mount> = service.volumes.iter().collect();
    for other in &service.volumes_from {
        mounts.extend(mounts_of(project, other.split(':').next().unwrap_or_default()));
    }
    mounts
}

/// Returns the bind mount that hides the target of a rule, if there is one.
pub(super) fn hiding_mount<'a>(project: &'a Project, rule: &Rule) -> Option<&'a Mount> {
    let target = rule.target_of(&rule.watch.path)?;
    let mut mounts = mounts_of(project, &rule.service).into_iter();
    mounts.find(|mount| mount.kind == MountKind::Bind && target.starts_with(&mount.target))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;
    use steersman_compose::{Input, load};

    const PROJECT: &str = r#"
services:
  web:
    image: web
    volumes: ["./static:/app/static", "data:/app/var/data", /app/modules]
    develop: {watch: [{path: ., action: sync+restart, target: /app}]}
volumes: {data: {}}
"#;

    fn plan_for(changes: &[Change]) -> Plan {
        let files = BTreeMap::from([(PathBuf::from("/shop/compose.yaml"), Vec::from(PROJECT))]);
        let project = load(&Input::new("/shop"), &files).unwrap();
        let rule = Rule::all(&project).unwrap().remove(0);
        let mut plan = Plan::default();
        plan.add(&project, &rule, changes);
        plan
    }

    #[test]
    fn a_file_in_a_bind_mount_causes_neither_a_copy_nor_a_restart() {
        let plan = plan_for(&[Change::Written("/shop/static/access.log".into())]);
        assert!(plan.for_image.is_empty() && plan.for_volumes.is_empty() && !plan.restarts);
    }

    #[test]
    fn a_removal_reaches_neither_the_host_nor_the_whole_of_a_volume() {
        let removed = ["modules/a", "old", "static", "static/a", "var", "var/a", "var/data", "var/data/a"];
        let plan = plan_for(&removed.map(|name| Change::Removed(Path::new("/shop").join(name))));

        assert_eq!(plan.for_image.removals(), ["/app/modules/a", "/app/old", "/app/var/a"].map(Path::new));
        assert_eq!(plan.for_volumes.removals(), [Path::new("/app/var/data/a")]);
        assert!(plan.restarts && !plan.rebuilds);
        assert_eq!(plan.describe(Path::new("/shop")), "modules/a and 7 more");
    }
}

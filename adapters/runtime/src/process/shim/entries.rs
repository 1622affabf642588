//! Selects the namespaces of the processes that a shim starts in a pod with images.

use super::isolation::{Entry, Pids, Root, mount_memory};
use super::launch::{self, Program};
use super::state::Shim;
use super::stdio::StdioKind;
use crate::layout;
use crate::process::identity::Credentials;
use crate::process::wire::{Failure, ImageRoot, Launch, LaunchRestrictions};
use std::fs::File;
use std::io;
use std::path::Path;
use steersman_domain::ports::PidNamespace;

fn failed(error: io::Error) -> Failure {
    Failure::Unavailable(format!("cannot enter the pod: {error}"))
}

fn namespace_of(pid: u32, kind: &str) -> Result<File, Failure> {
    File::open(format!("/proc/{pid}/ns/{kind}")).map_err(failed)
}

impl Shim {
    fn pid_namespace(&self) -> PidNamespace {
        if self.sandbox.isolation.is_some() { self.sandbox.spec.options.pid_namespace } else { PidNamespace::Host }
    }

    fn entry(&self, pids: Pids, root: Root) -> Option<Entry<'_>> {
        let network = self.network.as_ref().map(|network| network.namespace());
        Some(Entry { pod: self.namespaces.as_ref()?, network, pids, root })
    }

    /// Prepares the pod for a container. Returns the locks that keep its layers, and those of its volumes, in the store.
    pub(super) fn prepare_image(&mut self, launch: &Launch) -> Result<Vec<File>, Failure> {
        let Some(image) = &launch.image else { return Ok(Vec::new()) };
        if self.pid_namespace() == PidNamespace::Pod && self.pause_process().is_none() {
            self.start_pause(launch)?;
        }
        image
            .memory_volumes
            .iter()
            .try_for_each(|(directory, bytes)| mount_memory(directory, *bytes))
            .map_err(failed)?;
        let lock = |layer| File::open(layer).and_then(|file| Ok(file.try_lock_shared().map(|()| file)?));
        let of_volumes = image.image_volumes.iter().flat_map(|volume| &volume.layers);
        let locks = image.layers.iter().chain(of_volumes).map(lock).collect::<io::Result<_>>();
        locks.map_err(|error| Failure::Unavailable(format!("a layer of the image is no longer on the node: {error}")))
    }

    pub(super) fn pause_process(&self) -> Option<u32> {
        self.namespaces.as_ref()?.pause.as_ref().map(|(pid, _)| *pid)
    }

    /// Starts the first process of the pod's PID namespace. Containers may trace it, so it has an
    /// empty root and no privileges.
    fn start_pause(&mut self, first: &Launch) -> Result<(), Failure> {
        let credentials = Credentials {
            user: None,
            group: None,
            groups: None,
            capabilities: 0,
            reduce_bounding_set: true,
            no_new_privs: true,
        };
        // Its end would end all containers, so it gets the lowest score.
        let image = Some(ImageRoot::default());
        let restrictions = LaunchRestrictions::default();
        let launch =
            Launch { credentials, restrictions, image, working_dir: None, oom_score: i32::MIN, ..first.clone() };
        let point = self.dir.join(layout::MNT);
        let program = Program {
            launch: &launch,
            command: &[],
            work_dir: "/".into(),
            scratch: point.clone(),
            procs_files: Vec::new(),
            namespace: None,
            stdio: StdioKind::default(),
            entry: self.entry(Pids::New, Root::Empty(point)),
        };
        let started = launch::start_pause(&program)?;
        self.namespaces.iter_mut().zip([started]).for_each(|(pod, started)| pod.pause = Some(started));
        Ok(())
    }

    /// Returns the entry of a container's first process. `dir` is the directory of its attempt.
    pub(super) fn entry_of_container(&self, launch: &Launch, dir: &Path) -> Result<Option<Entry<'_>>, Failure> {
        let Some(image) = &launch.image else { return Ok(None) };
        let pause = self.namespaces.as_ref().and_then(|pod| pod.pause.as_ref());
        let pids = match (self.pid_namespace(), pause, &image.target_container) {
            (PidNamespace::Host, ..) => Pids::Host,
            (_, Some((_, namespace)), _) => Pids::Existing(namespace.try_clone().map_err(failed)?),
            (_, None, target) if target.is_empty() => Pids::New,
            (_, None, target) => {
                let running = self.containers.get(target).filter(|container| container.running.is_some());
                let running = running
                    .ok_or_else(|| Failure::Unavailable(format!("the target container {target} is not running")))?;
                Pids::Existing(namespace_of(running.state.pid, "pid")?.into())
            }
        };
        let entry = self.entry(pids, Root::Image(dir.join(layout::ROOT)));
        entry.map(Some).ok_or_else(|| Failure::Refused("the pod was created to run processes, not containers".into()))
    }

    /// Returns the entry of a command beside the container with this first process.
    pub(super) fn entry_beside(&self, pid: u32) -> Result<Option<Entry<'_>>, Failure> {
        let pids = match self.pid_namespace() {
            _ if self.namespaces.is_none() => return Ok(None),
            PidNamespace::Host => Pids::Host,
            PidNamespace::Container | PidNamespace::Pod => Pids::Existing(namespace_of(pid, "pid")?.into()),
        };
        Ok(self.entry(pids, Root::Existing([namespace_of(pid, "cgroup")?, namespace_of(pid, "mnt")?])))
    }
}

//! A look into a pod from outside: its sockets from `/proc`, and the facts of its files. The shim takes no part, so
//! this also works for a container that has ended or could not start.

mod files;
mod root;
mod sockets;
#[cfg(test)]
mod tests;
mod tree;

use super::Inner;
use super::pod::Pod;
use crate::id_map::IdMap;
use crate::layout;
use crate::process::record::{ContainerState, ProcessStat};
use files::{Files, Owners};
use root::RootFile;
pub(super) use root::remember;
use std::sync::Arc;
use steersman_domain::inspection::{Inspection, Query, Sockets};

/// Answers a query. A file system can hang, so each pod takes at most one thread.
pub(super) async fn inspect(inner: &Inner, pod: Arc<Pod>, query: Query) -> Option<Inspection> {
    let has_user_namespace = inner.images.as_ref().is_some_and(|images| *images.helper().ids() != IdMap::Host);
    let turn = Arc::clone(&pod.inspecting).lock_owned().await;
    let work = move || {
        let _turn = turn;
        if query.container.is_empty() {
            Some(Inspection { sockets: sockets_of(&pod), ..Inspection::default() })
        } else {
            files_of(&pod, &query, has_user_namespace)
        }
    };
    tokio::task::spawn_blocking(work).await.ok()?
}

/// Returns whether the ID of a container's process is still its own. Call it after a read of `/proc/PID`.
fn is_running(container: &ContainerState) -> bool {
    container.exit.is_none() && ProcessStat::read(container.pid).is_ok_and(|stat| is_live_process_of(&stat, container))
}

/// Returns whether a process is the container's own, and is still alive.
fn is_live_process_of(stat: &ProcessStat, container: &ContainerState) -> bool {
    stat.start_time == container.start_time && !matches!(stat.state, b'Z' | b'X')
}

fn sockets_of(pod: &Pod) -> Option<Sockets> {
    let names = pod.to_record().containers.into_iter().map(|container| container.name);
    let container = names.filter_map(|name| pod.container(&name)).find(is_running)?;
    let sockets = if pod.sandbox.isolation.is_some() && !pod.sandbox.is_on_host_network() {
        sockets::of_network(container.pid)
    } else {
        sockets::of_descendants(pod.shim()?.pid)
    };
    // A process pod can ask a daemon on the host to listen for it, as `docker run -p` does.
    let may_listen_elsewhere =
        pod.sandbox.isolation.is_none() && sockets.as_ref().is_some_and(|sockets| sockets.listeners.is_empty());
    if is_running(&container) && !may_listen_elsewhere { sockets } else { None }
}

fn files_of(pod: &Pod, query: &Query, has_user_namespace: bool) -> Option<Inspection> {
    if !layout::is_safe_name(&query.container) {
        return None;
    }
    let root = RootFile::read(&pod.dir, &query.container)?;
    let owners = match pod.shim() {
        _ if !has_user_namespace => Owners::AsOnHost,
        Some(shim) if shim.is_alive() => Owners::of_process(shim.pid),
        _ => Owners::UNKNOWN,
    };
    let running = pod.container(&query.container).and_then(|container| {
        let directory = tree::open(format!("/proc/{}/root", container.pid)).ok()?;
        is_running(&container).then_some(directory)
    });
    let files = Files::new(&root, running, owners).ok()?;
    Some(Inspection {
        user: root.user.clone(),
        program: files.program(),
        files: query.paths.iter().filter_map(|path| files.facts(path).ok()).collect(),
        ..Inspection::default()
    })
}

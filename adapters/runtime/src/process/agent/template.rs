//! The agent's connection to its template, the process that forks the shims of container pods.

use super::Inner;
use crate::process::hang::kill_if_hung;
use crate::process::wire::parse_start_report;
use rustix::net::{AddressFamily, SocketFlags, SocketType};
use std::io;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::process::Stdio;
use steersman_domain::Uid;
use steersman_network::descriptors;
use tokio::io::{AsyncReadExt as _, Interest};
use tokio::net::UnixStream;

/// The seconds for which a template may sleep while a pod waits for its shim. The template also sleeps if the forked shim
/// is the slow one, but the end of a template harms no shim.
const PATIENCE: u32 = 60;

/// A running template. It ends when this is dropped.
pub(super) struct Template {
    socket: UnixStream,
    pid: u32,
}

impl Template {
    fn start(mut command: tokio::process::Command) -> io::Result<Self> {
        let (ours, theirs) =
            rustix::net::socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
        rustix::io::ioctl_fionbio(&ours, true)?;
        // In a group of its own, so that Ctrl-C reaches only the agent.
        let child = command.stdin(theirs).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0).spawn()?;
        // Tokio has no type for sockets with packets. Only its readiness is used.
        Ok(Template { socket: UnixStream::from_std(ours.into())?, pid: child.id().unwrap_or_default() })
    }

    /// Sends a request, and returns the ID of the process that got it.
    async fn request(&self, pod: &Uid, report: BorrowedFd<'_>) -> io::Result<u32> {
        let send = || descriptors::send(self.socket.as_fd(), pod.as_str().as_bytes(), Some(report));
        self.socket.async_io(Interest::WRITABLE, send).await.map(|()| self.pid)
    }
}

impl Inner {
    /// Has the template fork the shim of a pod, and waits until its socket is ready.
    pub(super) async fn fork_shim(&self, pod: &Uid) -> io::Result<()> {
        let (writer, mut reader) = tokio::net::unix::pipe::pipe()?;
        let template = self.request_shim(pod, writer.into_blocking_fd()?).await?;
        let mut report = String::new();
        kill_if_hung("steer-template", template, PATIENCE, reader.read_to_string(&mut report)).await?;
        parse_start_report(&report)
    }

    /// Starts a template for the first pod, and whenever the last one has ended. Returns the ID of its process.
    async fn request_shim(&self, pod: &Uid, report: OwnedFd) -> io::Result<u32> {
        let mut template = self.template.lock().await;
        if let Some(running) = &*template {
            match running.request(pod, report.as_fd()).await {
                Ok(pid) => return Ok(pid),
                Err(error) => tracing::warn!(%error, "the process steer-template exited: starting a new one"),
            }
        }
        let mut command = self.shim_command().map_err(io::Error::other)?;
        command.arg("template").arg(&self.pods_dir);
        template.insert(Template::start(command)?).request(pod, report.as_fd()).await
    }
}

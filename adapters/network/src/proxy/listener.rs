//! The task of one Service port. It binds the port with retries, accepts connections within the
//! descriptor budget, and owns them, so that they end with the task.

use super::bind::{
    BoundSocket, PortProblem, PortState, ProblemKind, bind_port, is_taken_everywhere, out_of_descriptors, reserved,
};
use super::budget::Share;
use super::connection::{is_local_exhaustion, serve};
use super::port::Port;
use super::shared::halted;
use super::udp;
use std::future::Future;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Backoff;
use tokio::net::TcpListener;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

/// Bounds of the delay after a failed accept: long enough for file descriptors to be freed, and
/// short enough to go unnoticed.
const ACCEPT_RETRY: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(500));

/// The port of a program that listens on all addresses must stay free for this many of the longest retry
/// delays, 30 seconds by default. The program may be restarting.
const YIELD_RETRIES: u32 = 6;

/// Takes the socket of a port that stops, for another proxy.
pub(super) type Successor = mpsc::UnboundedSender<OwnedFd>;

/// Gives a socket to the successor, if the port was stopped for one.
pub(super) fn hand_over(socket: &impl AsFd, successor: Option<Successor>) {
    if let (Some(successor), Ok(socket)) = (successor, socket.as_fd().try_clone_to_owned()) {
        let _gone = successor.send(socket);
    }
}

/// A bound socket with its file descriptor budget.
pub(super) struct BoundListener {
    bound: BoundSocket,
    permit: Share,
}

/// The bind before the task of a port starts.
pub(super) enum FirstAttempt {
    Made(Option<BoundListener>),
    /// The port of another Service is about to close its socket at this address.
    Postponed,
}

/// Tries to bind once, and reports the result.
pub(super) fn try_listen(port: &Port) -> Option<BoundListener> {
    let (listening, state) = match attempt(port) {
        Ok((listening, state)) => (Some(listening), state),
        Err(problem) => (None, PortState::Blocked { problem }),
    };
    port.set_state(state);
    listening
}

fn attempt(port: &Port) -> Result<(BoundListener, PortState), PortProblem> {
    let shared = &port.shared;
    if shared.reserved.get().is_some_and(|reserved| reserved.contains(&port.binding.port)) {
        return Err(reserved(&port.binding));
    }
    let permit =
        shared.budget.listener(&port.binding.service.namespace).ok_or_else(|| out_of_descriptors(&port.binding))?;
    let (bound, state) =
        bind_port(&shared.binder, &port.binding, shared.config.backlog, shared.config.low_port_offset)?;
    Ok((BoundListener { bound, permit }, state))
}

/// Runs the port until the sender of `stop` is dropped. Existing connections then finish by
/// themselves, unless the proxy halts.
pub(super) async fn run(port: Arc<Port>, first: FirstAttempt, mut stop: oneshot::Receiver<Successor>) {
    let mut halt = port.shared.halt.subscribe();
    let listening = tokio::select! {
        biased;
        () = halted(&mut halt) => return,
        _ = &mut stop => return,
        listening = listen(&port, first) => listening,
    };
    let outcome = match listening.bound {
        BoundSocket::Tcp(listener) => match TcpListener::from_std(listener) {
            Ok(listener) => {
                accept(&port, listener, listening.permit, stop, halt).await;
                Ok(())
            }
            Err(error) => Err(error),
        },
        BoundSocket::Udp(socket) => udp::run(&port, socket, stop, halt).await,
    };
    if let Err(error) = outcome {
        tracing::error!(service = %port.binding.service, port = port.binding.port, %error, "the listener for a Service port stopped");
    }
}

/// Returns the socket as soon as it is bound.
async fn listen(port: &Port, first: FirstAttempt) -> BoundListener {
    let retry = Backoff::new(port.shared.config.bind_retry_min, port.shared.config.bind_retry_max);
    let mut delay = retry.first;
    let mut listening = match first {
        FirstAttempt::Made(listening) => listening,
        FirstAttempt::Postponed => {
            tokio::time::sleep(delay).await;
            try_listen(port)
        }
    };
    let mut yields_until = Instant::now();
    loop {
        if let Some(listening) = listening {
            return listening;
        }
        // The question reads the table of all sockets, which thousands of ports without a descriptor must not do.
        let is_in_use =
            matches!(port.state(), Some(PortState::Blocked { problem }) if problem.kind == ProblemKind::InUse);
        if is_in_use && is_taken_everywhere(&port.binding) {
            yields_until = Instant::now() + port.shared.config.bind_retry_max * YIELD_RETRIES;
        }
        tokio::time::sleep(delay).await;
        delay = retry.after(delay);
        listening = (Instant::now() >= yields_until).then(|| try_listen(port)).flatten();
    }
}

async fn accept(
    port: &Arc<Port>,
    listener: TcpListener,
    permit: Share,
    mut stop: oneshot::Receiver<Successor>,
    mut halt: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    let mut next = None;
    let mut delay = ACCEPT_RETRY.first;
    loop {
        tokio::select! {
            biased;
            () = halted(&mut halt) => return connections.shutdown().await,
            Some(_) = connections.join_next() => {}
            // At the limit, one client waits here and all others in the backlog.
            permit = port.shared.budget.connection(), if next.is_some() => {
                if let (Some(permit), Some((client, from))) = (permit, next.take()) {
                    connections.spawn(with_permit(permit, serve(client, from, port.clone())));
                }
            }
            successor = &mut stop => break hand_over(&listener, successor.ok()),
            accepted = listener.accept(), if next.is_none() => match accepted {
                Ok((client, from)) => {
                    delay = ACCEPT_RETRY.first;
                    next = Some((client, from.ip()));
                }
                Err(error) if is_local_exhaustion(&error) => {
                    tracing::warn!(service = %port.binding.service, %error, "accept failed; retrying");
                    tokio::time::sleep(delay).await;
                    delay = ACCEPT_RETRY.after(delay);
                }
                // The client disconnected before the accept, or a firewall interfered. Other
                // clients are not affected.
                Err(_) => tokio::task::yield_now().await,
            },
        }
    }
    drop((listener, next, permit));
    loop {
        tokio::select! {
            biased;
            () = halted(&mut halt) => return connections.shutdown().await,
            ended = connections.join_next() => if ended.is_none() { return },
        }
    }
}

async fn with_permit(permit: OwnedSemaphorePermit, serving: impl Future<Output = ()>) {
    serving.await;
    drop(permit);
}

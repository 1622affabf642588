//! Workers on joined nodes. The switchboard has a mailbox for each of them, whose messages are
//! forwarded to the node's agent.

use super::{Functions, Switchboard};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;
use steersman_apiserver::ApiServer;
use steersman_domain::Str;
use steersman_domain::ports::{MessageError, Messenger as _, Recipient};
use steersman_functions::mailbox::RemoteMailbox;
use steersman_http::k4s::FunctionNames;
use steersman_http::{ApiServiceBuilder, MessageLink, PodNames, RemoteWorkers, ServiceConfig};
use steersman_system::spawn;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

/// Longest time that a message may be in flight. The sender has its own, shorter timeout.
const MAX_WAIT: Duration = Duration::from_secs(3600);
/// Maximum number of requests in flight per worker. Further ones wait in the queue.
const MAX_REQUESTS: usize = 64;

impl Functions {
    /// Returns the builder of an API service that delivers messages to the functions and knows their names.
    pub(crate) fn api_service(&self, server: ApiServer, config: ServiceConfig) -> ApiServiceBuilder {
        let config = ServiceConfig { messenger: Some(Arc::new(self.board.clone())), ..config };
        let registry = self.registry.clone();
        let names = FunctionNames::new(move || registry.names());
        let workers = JoinedWorkers::new(self.board.clone());
        ApiServiceBuilder::with_server(server, config).functions(names, Arc::new(workers))
    }
}

/// A mailbox and the connection that its messages take.
struct OpenMailbox {
    link: usize,
    forwarding: JoinHandle<()>,
}

#[derive(Default)]
struct State {
    opened: u64,
    mailboxes: BTreeMap<(Str, Str), OpenMailbox>,
}

/// The mailboxes of the workers on joined nodes.
pub(crate) struct JoinedWorkers {
    board: Switchboard,
    state: Mutex<State>,
}

impl std::fmt::Debug for JoinedWorkers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("JoinedWorkers").finish_non_exhaustive()
    }
}

impl JoinedWorkers {
    pub(crate) fn new(board: Switchboard) -> Self {
        JoinedWorkers { board, state: Mutex::default() }
    }
}

impl RemoteWorkers for JoinedWorkers {
    fn offer(&self, open: &PodNames, link: &Arc<MessageLink>) {
        let id = Arc::as_ptr(link).addr();
        let mut state = self.state.lock();
        state.mailboxes.retain(|name, mailbox| {
            let stays = mailbox.link != id || open.contains(name);
            if !stays {
                mailbox.forwarding.abort();
            }
            stays
        });
        for name in open {
            if state.mailboxes.get(name).is_some_and(|mailbox| mailbox.link == id) {
                continue;
            }
            state.opened += 1;
            let mailbox = RemoteMailbox::open(&self.board, &name.0, &name.1, state.opened);
            let forwarding = spawn(forward(mailbox, Recipient::pod(&name.0, &name.1), link.clone()));
            // A node can reconnect before its old connection is closed.
            if let Some(before) = state.mailboxes.insert(name.clone(), OpenMailbox { link: id, forwarding }) {
                before.forwarding.abort();
            }
        }
    }
}

impl Drop for JoinedWorkers {
    fn drop(&mut self) {
        let state = self.state.get_mut();
        state.mailboxes.values().for_each(|mailbox| mailbox.forwarding.abort());
    }
}

/// Forwards messages in order. A message that expects no response is awaited until it is in the
/// worker's own mailbox.
async fn forward(mailbox: RemoteMailbox, to: Recipient, link: Arc<MessageLink>) {
    let permits = Arc::new(Semaphore::new(MAX_REQUESTS));
    while let Some((value, reply)) = mailbox.next().await {
        if !reply.is_wanted() {
            if let Err(error) = link.send(&to, value, MAX_WAIT).await {
                tracing::warn!(%to, %error, "lost a message to a worker on another node");
            }
            continue;
        }
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let link = link.clone();
        let to = to.clone();
        let mut request = Box::pin(async move {
            match link.ask(&to, value, MAX_WAIT).await {
                Ok(response) => reply.answer(response),
                // Dropping a reply reports to the sender that the worker did not respond.
                Err(MessageError::Unanswered | MessageError::Ended | MessageError::Panicked) => drop(reply),
                Err(error) => reply.refuse(error),
            }
            drop(permit);
        });
        // The first poll writes the message to the connection, before the next one is taken.
        if poll_fn(|context| Poll::Ready(request.as_mut().poll(context))).await.is_pending() {
            spawn(request);
        }
    }
}

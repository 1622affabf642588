//! A worker's connection to its mailbox.

use super::super::message::Reply;
use super::lines::{self, Call, Request};
use super::run::Run;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use steersman_domain::ports::{MessageError, Recipient};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::net::unix::OwnedWriteHalf;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

/// Maximum length of a line in bytes, above the largest request body of the API.
const MAX_LINE: usize = 8 << 20;
/// Maximum number of lines in the send queue. If the worker reads slowly, its calls and messages
/// wait.
const MAX_UNSENT: usize = 64;
/// Maximum number of concurrent calls per connection. Further ones are rejected: if the mailbox
/// stopped reading instead, responses could not arrive either.
const MAX_CALLS: usize = 1024;

/// The pending requests of the worker by ID. Dropping them sends an error to each requester.
#[derive(Default)]
struct PendingRequests {
    last_id: u64,
    replies: BTreeMap<u64, Reply>,
}

/// Serves a worker until it closes the connection or its run has ended.
pub(super) async fn serve(stream: UnixStream, run: Arc<Run>) {
    let (read, write) = stream.into_split();
    let (out, unsent) = mpsc::channel(MAX_UNSENT);
    let pending = Arc::new(Mutex::new(PendingRequests::default()));
    let credits = Arc::new(Semaphore::new(0));
    let deliver = deliver(run.clone(), pending.clone(), credits.clone(), out.clone());
    let listen = listen(BufReader::new(read), &run, &pending, &credits, out);
    tokio::select! {
        () = run.ended() => {}
        () = send(write, unsent) => {}
        error = listen => tracing::debug!(pod = %run.pod_name(), ?error, "a worker disconnected from its mailbox"),
        () = deliver => {}
    }
    // Dropping the replies notifies the requesters.
    let left = std::mem::take(&mut pending.lock().replies);
    drop(left);
}

async fn send(mut write: OwnedWriteHalf, mut unsent: mpsc::Receiver<String>) {
    while let Some(line) = unsent.recv().await {
        if write.write_all(line.as_bytes()).await.is_err() {
            return;
        }
    }
}

/// Sends as many messages as the worker has requested.
async fn deliver(
    run: Arc<Run>,
    pending: Arc<Mutex<PendingRequests>>,
    credits: Arc<Semaphore>,
    out: mpsc::Sender<String>,
) {
    while let Ok(permit) = credits.acquire().await {
        let Some(message) = run.next().await else {
            if out.send(lines::stop()).await.is_err() {
                return;
            }
            // The worker may still send responses and calls.
            return std::future::pending().await;
        };
        permit.forget();
        // The sender of an invalid message already has an error response.
        let Ok((value, reply)) = message.open::<Value>() else {
            credits.add_permits(1);
            continue;
        };
        let id = reply.is_wanted().then(|| {
            let mut pending = pending.lock();
            pending.last_id += 1;
            let id = pending.last_id;
            pending.replies.insert(id, reply);
            id
        });
        if out.send(lines::message(&value, id)).await.is_err() {
            return;
        }
    }
}

/// Executes the requests of the worker.
async fn listen(
    mut read: impl AsyncBufRead + Unpin,
    run: &Arc<Run>,
    pending: &Mutex<PendingRequests>,
    credits: &Semaphore,
    out: mpsc::Sender<String>,
) -> io::Result<()> {
    let mut line = Vec::new();
    let mut calls = JoinSet::new();
    while read_line(&mut read, &mut line).await? {
        match lines::read(&line) {
            Ok(Request::Take(count)) => credits.add_permits(count),
            Ok(Request::Answer(id, value)) => {
                let reply = pending.lock().replies.remove(&id);
                reply.into_iter().for_each(|reply| reply.answer(value.clone()));
            }
            Ok(Request::Refuse(id, reason)) => {
                let reply = pending.lock().replies.remove(&id);
                reply.into_iter().for_each(|reply| reply.refuse(&reason));
            }
            Ok(Request::Call(request)) => {
                while calls.try_join_next().is_some() {}
                if calls.len() < MAX_CALLS {
                    calls.spawn(call(run.clone(), request, out.clone()));
                } else {
                    let reason = format!("this worker has reached the limit of {MAX_CALLS} concurrent calls");
                    drop(out.send(lines::call_result(&request.id, Err(MessageError::Refused(reason)))).await);
                }
            }
            Err(error) => drop(out.send(lines::error_line(&error)).await),
        }
    }
    Ok(())
}

async fn call(run: Arc<Run>, call: Call, out: mpsc::Sender<String>) {
    let Call { id, to, value, timeout, expects_reply } = call;
    let outcome = match Recipient::parse(&to, run.namespace()) {
        Ok(to) => run.call(&to, value, timeout, expects_reply).await,
        Err(error) => Err(MessageError::Form(error)),
    };
    // The worker may have stopped reading.
    let _unread = out.send(lines::call_result(&id, outcome)).await;
}

/// Reads a line without its newline. Returns `false` at the end of the stream.
async fn read_line(read: &mut (impl AsyncBufRead + Unpin), line: &mut Vec<u8>) -> io::Result<bool> {
    line.clear();
    loop {
        let found = read.fill_buf().await?;
        if found.is_empty() {
            return Ok(!line.is_empty());
        }
        let end = found.iter().position(|byte| *byte == b'\n');
        line.extend_from_slice(&found[..end.unwrap_or(found.len())]);
        let used = end.map_or(found.len(), |end| end + 1);
        read.consume(used);
        if line.len() > MAX_LINE {
            return Err(io::Error::other(format!("a line exceeds {MAX_LINE} bytes")));
        }
        if end.is_some() {
            if !line.trim_ascii().is_empty() {
                return Ok(true);
            }
            line.clear();
        }
    }
}

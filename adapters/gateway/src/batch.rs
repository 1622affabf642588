//! Small writes of many connections, sent one after the other. A write runs much of the kernel, which evicts the
//! gateway from the caches. So all messages that have arrived are read and routed before the first is written.
//!
//! To its user, a stream has a send buffer that is one write larger. Those bytes leave without a further poll, a shutdown
//! waits for them, and their failure shows at the next write.

use parking_lot::Mutex;
use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use steersman_network::proxy::PodStream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinSet;

/// The bytes of one stream in a batch. Copying more would cost what the batch saves.
const MAX_BYTES: usize = 4096;

/// The streams for which one task will write, until it has taken them.
type Batch = Mutex<Option<Vec<Arc<Mutex<State>>>>>;

thread_local! {
    static BATCH: RefCell<Weak<Batch>> = const { RefCell::new(Weak::new()) };
}

/// A stream whose small writes join the batch of their thread.
#[derive(Clone)]
pub(crate) struct Batched(Arc<Mutex<State>>);

struct State {
    stream: Box<dyn PodStream>,
    unsent: Vec<u8>,
    turn: Turn,
    /// The user, if it waits for its turn.
    writer: Option<Waker>,
}

/// The one who may write to the stream.
enum Turn {
    User,
    Batch,
    /// The stream was full. This task ends with it.
    Task {
        _task: JoinSet<()>,
    },
    Failed(io::ErrorKind),
}

impl State {
    fn poll_unsent(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            match ready!(Pin::new(&mut *self.stream).poll_write(cx, &self.unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => drop(self.unsent.drain(..written)),
            }
        }
        Pin::new(&mut *self.stream).poll_flush(cx)
    }

    /// Sends the bytes that the user has left, and gives it the next turn.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.turn = ready!(self.poll_unsent(cx)).map_or_else(|error| Turn::Failed(error.kind()), |()| Turn::User);
        self.writer.take().into_iter().for_each(Waker::wake);
        Poll::Ready(())
    }

    fn poll_turn(&mut self, cx: &Context<'_>) -> Poll<io::Result<Pin<&mut dyn PodStream>>> {
        match self.turn {
            Turn::User => Poll::Ready(Ok(Pin::new(&mut *self.stream))),
            Turn::Failed(kind) => Poll::Ready(Err(kind.into())),
            Turn::Batch | Turn::Task { .. } => {
                self.writer = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

/// Adds a stream to the batch of this thread. Its task runs after those that are ready.
fn join(stream: Arc<Mutex<State>>) {
    let open = BATCH.with_borrow(Weak::upgrade);
    if let Some(streams) = open.as_ref().map(|batch| batch.lock()).as_mut().and_then(|streams| streams.as_mut()) {
        return streams.push(stream);
    }
    let mut streams = Vec::with_capacity(32);
    streams.push(stream);
    let batch = Arc::new(Mutex::new(Some(streams)));
    BATCH.set(Arc::downgrade(&batch));
    // Past the budget of a task, all further streams would seem full.
    tokio::spawn(tokio::task::unconstrained(async move { batch.lock().take().into_iter().flatten().for_each(send) }));
}

fn send(stream: Arc<Mutex<State>>) {
    let mut state = stream.lock();
    if state.poll_send(&mut Context::from_waker(Waker::noop())).is_pending() {
        let stream = Arc::downgrade(&stream);
        let mut task = JoinSet::new();
        task.spawn(poll_fn(move |cx| stream.upgrade().map_or(Poll::Ready(()), |stream| stream.lock().poll_send(cx))));
        state.turn = Turn::Task { _task: task };
    }
}

impl Batched {
    pub(crate) fn new(stream: Box<dyn PodStream>) -> Self {
        Batched(Arc::new(Mutex::new(State { stream, unsent: Vec::new(), turn: Turn::User, writer: None })))
    }

    /// Returns whether bytes wait here. A drop may lose them.
    pub(crate) fn is_sending(&self) -> bool {
        matches!(self.0.lock().turn, Turn::Batch | Turn::Task { .. })
    }

    /// Waits until none do.
    pub(crate) fn poll_sent(&self, cx: &Context<'_>) -> Poll<()> {
        self.0.lock().poll_turn(cx).map(drop)
    }
}

impl AsyncRead for Batched {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.lock().stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Batched {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut state = self.0.lock();
        if state.unsent.len() + bytes.len() > MAX_BYTES || !matches!(state.turn, Turn::User | Turn::Batch) {
            return ready!(state.poll_turn(cx))?.poll_write(cx, bytes);
        }
        state.unsent.extend_from_slice(bytes);
        if matches!(std::mem::replace(&mut state.turn, Turn::Batch), Turn::User) {
            drop(state);
            join(self.0.clone());
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        match state.turn {
            Turn::Batch => Poll::Ready(Ok(())),
            _ => ready!(state.poll_turn(cx))?.poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.0.lock().poll_turn(cx))?.poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    #[tokio::test]
    async fn writes_of_all_sizes_arrive_in_order_whatever_the_room() {
        let parts: Vec<Vec<u8>> =
            (0..).zip([1, 4095, 1, 5000, 3, 4096, 4097, 2]).map(|(byte, size)| vec![byte; size]).collect();
        for room in [1, 100, 1 << 20] {
            let (near, mut far) = duplex(room);
            let mut stream = Batched::new(Box::new(near));
            let write = async {
                for part in &parts {
                    stream.write_all(part).await.unwrap();
                }
                stream.shutdown().await.unwrap();
            };
            let mut received = Vec::new();
            tokio::join!(write, far.read_to_end(&mut received)).1.unwrap();
            assert!(received == parts.concat(), "with room for {room}");
        }
    }

    #[tokio::test]
    async fn a_full_stream_sends_without_its_user_and_closes_with_it() {
        let (near, mut far) = duplex(1);
        let mut stream = Batched::new(Box::new(near));
        stream.write_all(b"abcdefgh").await.unwrap();
        far.read_exact(&mut [0; 3]).await.unwrap();
        assert!(stream.is_sending());
        drop(stream);
        assert!(far.read_to_end(&mut Vec::new()).await.unwrap() < 5);
    }

    #[tokio::test]
    async fn nothing_is_written_after_a_lost_write() {
        let mut stream = Batched::new(Box::new(duplex(1).0));
        stream.write_all(b"a").await.unwrap();
        poll_fn(|cx| stream.poll_sent(cx)).await;
        assert_eq!(stream.write_all(b"b").await.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}

//! A load generator that counts requests without a valid response.
//!
//! It implements HTTP/1.1 on plain TCP itself. A client library would retry, pool connections and
//! hide the phase in which a request was lost. It reads bodies by `Content-Length`, in chunks, or
//! up to the end of the connection, and supports nothing else of HTTP.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

/// Timeout of an exchange, above any drain or restart in these tests: a delayed request is not
/// lost.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum length of a header or chunk size line; the tested servers send a few hundred bytes.
const MAX_LINE: usize = 16 * 1024;

/// Settings of a [`Load`].
#[derive(Debug, Clone, Copy)]
pub struct LoadConfig {
    /// Number of concurrent clients.
    pub clients: usize,
    /// True to reuse connections; otherwise each request opens a new one.
    pub keep_alive: bool,
    /// Delay between two requests of a client.
    pub pause: Duration,
}

impl Default for LoadConfig {
    /// Eight clients with a new connection per request, about 1,000 requests per second in total.
    fn default() -> Self {
        Self { clients: 8, keep_alive: false, pause: Duration::from_millis(8) }
    }
}

/// Phase in which a request was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// The connection failed.
    Connect,
    /// The request could not be sent.
    Send,
    /// The request was sent, but no complete response arrived.
    Response,
    /// The response had a status other than 200.
    Refused,
}

/// A lost request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostRequest {
    /// Start of the request, relative to the start of the load.
    pub at: Duration,
    /// Phase of the failure.
    pub phase: Phase,
    /// Error message.
    pub reason: String,
}

/// Result of a load.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Number of responses with status 200.
    pub succeeded: u64,
    /// Lost requests in any order.
    pub lost: Vec<LostRequest>,
    /// Number of responses by the first line of their body.
    pub lines: BTreeMap<String, u64>,
}

impl Report {
    /// Returns the number of requests lost in a phase.
    #[must_use]
    pub fn lost_in(&self, phase: Phase) -> usize {
        self.lost.iter().filter(|lost| lost.phase == phase).count()
    }
}

impl std::fmt::Display for Report {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(to, "{} answered, {} lost; answers: {:?}", self.succeeded, self.lost.len(), self.lines)?;
        // Twenty are enough to show the pattern.
        for lost in self.lost.iter().take(20) {
            write!(to, "\n  at {:.3} s in {:?}: {}", lost.at.as_secs_f64(), lost.phase, lost.reason)?;
        }
        Ok(())
    }
}

/// A running load generator.
#[derive(Debug)]
pub struct Load {
    stop: Arc<AtomicBool>,
    succeeded: Arc<AtomicU64>,
    report: Arc<Mutex<Report>>,
    thread: Option<std::thread::JoinHandle<()>>,
}

impl Load {
    /// Starts sending requests for `/` to this address.
    ///
    /// # Panics
    /// When the runtime cannot be created.
    #[must_use]
    pub fn start(address: SocketAddr, config: LoadConfig) -> Self {
        let stop = Arc::default();
        let succeeded = Arc::default();
        let report = Arc::default();
        let client = Client { address, config, start: Instant::now(), stop, succeeded, report };
        let stop = Arc::clone(&client.stop);
        let succeeded = Arc::clone(&client.succeeded);
        let report = Arc::clone(&client.report);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let thread = std::thread::spawn(move || {
            runtime.block_on(async move {
                let clients: Vec<_> = (0..config.clients).map(|_| tokio::spawn(client.clone().run())).collect();
                for client in clients {
                    client.await.expect("a client does not panic");
                }
            });
        });
        Self { stop, succeeded, report, thread: Some(thread) }
    }

    /// Returns the number of successful requests so far. Tests wait for it, so that they act under
    /// load.
    #[must_use]
    pub fn succeeded(&self) -> u64 {
        self.succeeded.load(Ordering::Relaxed)
    }

    /// Returns the number of responses so far by their first line.
    #[must_use]
    pub fn lines(&self) -> BTreeMap<String, u64> {
        self.report.lock().lines.clone()
    }

    /// Lets all clients complete their exchange and returns the report.
    ///
    /// # Panics
    /// When a client panicked.
    #[must_use]
    pub fn stop(mut self) -> Report {
        self.halt().expect("no client panics");
        self.report.lock().clone()
    }

    fn halt(&mut self) -> std::thread::Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.take().map_or(Ok(()), std::thread::JoinHandle::join)
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        // A panic was already printed to standard error.
        let _ended = self.halt();
    }
}

/// Sends one request on a new connection and returns the body.
///
/// # Errors
/// The phase and the reason of a failure.
pub fn fetch(address: SocketAddr) -> Result<String, (Phase, String)> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| (Phase::Connect, error.to_string()))?;
    runtime.block_on(async {
        let mut connection = None;
        exchange(address, &mut connection, false).await
    })
}

/// A client of a load.
#[derive(Clone)]
struct Client {
    address: SocketAddr,
    config: LoadConfig,
    start: Instant,
    stop: Arc<AtomicBool>,
    succeeded: Arc<AtomicU64>,
    report: Arc<Mutex<Report>>,
}

impl Client {
    async fn run(self) {
        let mut connection = None;
        while !self.stop.load(Ordering::Relaxed) {
            let at = self.start.elapsed();
            let outcome = exchange(self.address, &mut connection, self.config.keep_alive).await;
            self.count(at, outcome);
            tokio::time::sleep(self.config.pause).await;
        }
    }

    fn count(&self, at: Duration, outcome: Result<String, (Phase, String)>) {
        let mut report = self.report.lock();
        match outcome {
            Ok(body) => {
                report.succeeded += 1;
                self.succeeded.fetch_add(1, Ordering::Relaxed);
                let line = body.lines().next().unwrap_or_default().to_owned();
                *report.lines.entry(line).or_default() += 1;
            }
            Err((phase, reason)) => report.lost.push(LostRequest { at, phase, reason }),
        }
    }
}

type Connection = BufReader<TcpStream>;

/// Sends a request and reads the response. If the server closed an idle connection between two
/// requests, nothing was lost: it is replaced once, before any byte of the response has arrived.
async fn exchange(
    address: SocketAddr,
    connection: &mut Option<Connection>,
    keep_alive: bool,
) -> Result<String, (Phase, String)> {
    let deadline = tokio::time::sleep(EXCHANGE_TIMEOUT);
    let mut phase = Phase::Connect;
    let result = {
        let work = attempt(address, connection, keep_alive, &mut phase);
        tokio::select! {
            biased;
            result = work => result,
            () = deadline => Err(format!("no answer within {} s", EXCHANGE_TIMEOUT.as_secs())),
        }
    };
    if result.is_err() || !keep_alive {
        *connection = None;
    }
    result.map_err(|reason| (phase, reason))
}

async fn attempt(
    address: SocketAddr,
    connection: &mut Option<Connection>,
    keep_alive: bool,
    phase: &mut Phase,
) -> Result<String, String> {
    if connection.as_mut().is_some_and(closed) {
        *connection = None;
    }
    let stream = match connection.take() {
        Some(idle) => idle,
        None => BufReader::new(TcpStream::connect(address).await.map_err(|error| error.to_string())?),
    };
    let stream = connection.insert(stream);
    *phase = Phase::Send;
    let keep = if keep_alive { "keep-alive" } else { "close" };
    let request = format!("GET / HTTP/1.1\r\nHost: {address}\r\nConnection: {keep}\r\n\r\n");
    stream.get_mut().write_all(request.as_bytes()).await.map_err(|error| error.to_string())?;
    *phase = Phase::Response;
    let response = read_response(stream).await?;
    if response.closes {
        *connection = None;
    }
    if response.status != 200 {
        *phase = Phase::Refused;
        return Err(format!("status {}: {}", response.status, response.body.trim_end()));
    }
    Ok(response.body)
}

/// Returns whether the server has closed an idle connection or sent unexpected data.
fn closed(connection: &mut Connection) -> bool {
    let mut byte = [0];
    match connection.get_ref().try_read(&mut byte) {
        Ok(_) => true,
        Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
    }
}

/// The relevant parts of a response.
struct Response {
    status: u16,
    closes: bool,
    body: String,
}

async fn read_response(stream: &mut Connection) -> Result<Response, String> {
    let head = read_line(stream).await?;
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or_else(|| format!("no status line: {head:?}"))?;
    let mut length = None;
    let mut chunked = false;
    let mut closes = head.starts_with("HTTP/1.0");
    loop {
        let line = read_line(stream).await?;
        if line.is_empty() {
            break;
        }
        let Some((name, value)) = line.split_once(':') else { return Err(format!("no header: {line:?}")) };
        let value = value.trim();
        match name.to_ascii_lowercase().as_str() {
            "content-length" => length = Some(value.parse::<usize>().map_err(|_| format!("no length: {value:?}"))?),
            "transfer-encoding" => chunked = value.eq_ignore_ascii_case("chunked"),
            "connection" => closes = value.eq_ignore_ascii_case("close"),
            _ => {}
        }
    }
    let body = match length {
        _ if chunked => read_chunks(stream).await?,
        Some(length) => read_exactly(stream, length).await?,
        None => {
            closes = true;
            let mut body = Vec::new();
            stream.read_to_end(&mut body).await.map_err(|error| error.to_string())?;
            body
        }
    };
    Ok(Response { status, closes, body: String::from_utf8_lossy(&body).into_owned() })
}

async fn read_chunks(stream: &mut Connection) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    loop {
        let line = read_line(stream).await?;
        let size = line.split(';').next().unwrap_or_default().trim();
        let size = usize::from_str_radix(size, 16).map_err(|_| format!("no size of a chunk: {line:?}"))?;
        body.extend(read_exactly(stream, size).await?);
        if size == 0 {
            // Skips trailers up to the final empty line; there are none in these tests.
            while !read_line(stream).await?.is_empty() {}
            return Ok(body);
        }
        read_line(stream).await?;
    }
}

async fn read_exactly(stream: &mut Connection, length: usize) -> Result<Vec<u8>, String> {
    let mut body = Vec::new();
    let read = stream.take(length as u64).read_to_end(&mut body).await.map_err(|error| error.to_string())?;
    if read == length { Ok(body) } else { Err(format!("closed after {read} of {length} bytes of the body")) }
}

/// Returns a line without its line feed.
async fn read_line(stream: &mut Connection) -> Result<String, String> {
    let mut line = Vec::new();
    let mut limited = stream.take(MAX_LINE as u64);
    limited.read_until(b'\n', &mut line).await.map_err(|error| error.to_string())?;
    let Some(line) = line.strip_suffix(b"\n") else {
        return Err(format!("closed in the head of the answer, after {:?}", String::from_utf8_lossy(&line)));
    };
    Ok(String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(line)).into_owned())
}

#[cfg(test)]
mod tests;

//! A small HTTP/1.1 server for the examples. It responds with the name of its pod and a version.
//!
//! It shuts down without losing a request. At SIGTERM it accepts the connections in the backlog,
//! stops listening and completes running requests. For a short time it still serves requests that
//! were already on their way over idle connections. All these responses carry `Connection: close`.

use super::upstream;
use anyhow::Context as _;
use clap::Args;
use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Maximum size of the request headers in bytes; browsers send under a tenth of it.
const MAX_HEADER_BYTES: usize = 16 * 1024;
/// Maximum concurrent connections. Each may open a second one to the upstream, and both stay well
/// below the usual limit of open files.
const MAX_CONNECTIONS: usize = 400;
/// Idle timeout of a connection.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Time during shutdown in which idle connections are still served, since a request may be on its
/// way.
const DRAIN_PERIOD: Duration = Duration::from_millis(300);

/// The arguments of `http`.
#[derive(Debug, Args)]
pub(crate) struct Serve {
    /// Port to listen on, on all addresses; 0 picks a free one
    #[arg(long, env = "PORT")]
    port: u16,
    /// Version to include in responses
    #[arg(long, default_value = "v1")]
    version: String,
    /// Server to query for the second line of every response, as HOST:PORT
    #[arg(long, value_name = "HOST:PORT", value_parser = host_and_port)]
    upstream: Option<String>,
    /// Milliseconds to wait before each response
    #[arg(long, value_name = "MS", default_value_t = 0)]
    delay_ms: u64,
    /// Log every request
    #[arg(long)]
    verbose: bool,
}

/// Contents of the responses.
#[derive(Debug)]
struct Page {
    /// Name of the pod.
    name: String,
    serve: Serve,
}

fn host_and_port(text: &str) -> Result<String, String> {
    let (host, port) = text.rsplit_once(':').ok_or("write HOST:PORT")?;
    if host.is_empty() || host.starts_with("$(") {
        return Err("no host given: a service must exist before the pods that use its variables".to_owned());
    }
    port.parse::<u16>().map_err(|_| format!("invalid port {port:?}"))?;
    Ok(text.to_owned())
}

/// Serves until SIGTERM or SIGINT.
pub(super) fn run(serve: Serve) -> anyhow::Result<ExitCode> {
    super::runtime()?.block_on(async {
        let mut terminate = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::terminate())?;
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, serve.port))
            .await
            .with_context(|| format!("cannot listen on port {}", serve.port))?;
        let name = ["POD_NAME", "HOSTNAME"].iter().find_map(|name| std::env::var(name).ok().filter(|v| !v.is_empty()));
        let page = Page { name: name.unwrap_or_else(|| "localhost".to_owned()), serve };
        let address = listener.local_addr()?;
        writeln!(io::stdout(), "{} {} listens on {address}", page.name, page.serve.version)?;
        let (stop, stopped) = watch::channel(false);
        let serving = serve_all(listener, Arc::new(page), stopped);
        let signalled = async move {
            tokio::select! {
                biased;
                _ = terminate.recv() => {}
                _ = tokio::signal::ctrl_c() => {}
            }
            // An error means that the server task has already ended.
            let _sent = stop.send(true);
        };
        let ((), ()) = tokio::join!(serving, signalled);
        Ok(ExitCode::SUCCESS)
    })
}

/// Accepts and serves connections until `stopped` is set, then shuts down gracefully.
async fn serve_all(listener: TcpListener, page: Arc<Page>, mut stopped: watch::Receiver<bool>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        let Ok(permit) = Arc::clone(&permits).acquire_owned().await else { return };
        let draining = *stopped.borrow();
        let accepted = tokio::select! {
            biased;
            _ = stopped.wait_for(|stop| *stop), if !draining => continue,
            // During shutdown, accept only connections in the backlog. The reactor needs these
            // milliseconds to report them.
            accepted = timeout(if draining { Duration::from_millis(20) } else { IDLE_TIMEOUT }, listener.accept()) => accepted,
        };
        match accepted {
            Err(_) if draining => break,
            Err(_) => {}
            Ok(Ok((stream, _))) => {
                let page = Arc::clone(&page);
                let stopped = stopped.clone();
                connections.spawn(async move {
                    let _permit = permit;
                    // A client that disconnects is no error.
                    let _ended = Connection { stream, page, stopped, buffer: Vec::new() }.run().await;
                });
            }
            // For example, out of file descriptors: the delay avoids a busy loop.
            Ok(Err(_)) => tokio::time::sleep(Duration::from_millis(50)).await,
        }
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// A connection and its unread input.
struct Connection {
    stream: TcpStream,
    page: Arc<Page>,
    stopped: watch::Receiver<bool>,
    buffer: Vec<u8>,
}

/// The relevant parts of a request.
#[derive(Debug, PartialEq, Eq)]
struct Request {
    method: String,
    path: String,
    /// Length of the body in bytes.
    length: u64,
    /// True if the client wants to reuse the connection.
    keep_alive: bool,
}

impl Connection {
    async fn run(mut self) -> io::Result<()> {
        self.stream.set_nodelay(true)?;
        let mut stopped = self.stopped.clone();
        loop {
            let draining = async {
                // An error means that the server has ended, which has the same effect.
                drop(stopped.wait_for(|stop| *stop).await);
                tokio::time::sleep(DRAIN_PERIOD).await;
            };
            let head = tokio::select! {
                biased;
                head = timeout(IDLE_TIMEOUT, self.read_head()) => head,
                () = draining => break,
            };
            let head = match head {
                Err(_) | Ok(Ok(None)) => break,
                Ok(Ok(Some(head))) => head,
                Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
                    self.write_response(
                        "431 Request Header Fields Too Large",
                        "the request headers are too long\n",
                        false,
                        true,
                    )
                    .await?;
                    break;
                }
                Ok(Err(error)) => return Err(error),
            };
            let request = match parse_request(&head) {
                Ok(request) => request,
                Err(status) => {
                    self.write_response(status, &format!("{status}\n"), false, true).await?;
                    break;
                }
            };
            self.skip_body(request.length).await?;
            let (status, text) = respond(&self.page, &request).await;
            let close = !request.keep_alive || *self.stopped.borrow();
            self.write_response(status, &text, request.method == "HEAD", close).await?;
            if close {
                break;
            }
        }
        self.stream.shutdown().await
    }

    /// Returns the bytes of the next request headers, or `None` if the client has closed the
    /// connection.
    async fn read_head(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            if let Some(at) = self.buffer.windows(4).position(|four| four == b"\r\n\r\n") {
                let rest = self.buffer.split_off(at + 4);
                return Ok(Some(std::mem::replace(&mut self.buffer, rest)));
            }
            if self.buffer.len() > MAX_HEADER_BYTES {
                return Err(io::ErrorKind::InvalidData.into());
            }
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return Ok(None);
            }
        }
    }

    /// Discards a request body.
    async fn skip_body(&mut self, length: u64) -> io::Result<()> {
        let buffered = usize::try_from(length).unwrap_or(usize::MAX).min(self.buffer.len());
        self.buffer.drain(..buffered);
        let left = length - buffered as u64;
        let copied = tokio::io::copy(&mut (&mut self.stream).take(left), &mut tokio::io::sink()).await?;
        if copied < left { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(()) }
    }

    async fn write_response(&mut self, status: &str, text: &str, head_only: bool, close: bool) -> io::Result<()> {
        let connection = if close { "close" } else { "keep-alive" };
        let mut response = format!(
            "HTTP/1.1 {status}\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: {}\r\nConnection: {connection}\r\n\r\n",
            text.len()
        );
        if !head_only {
            response.push_str(text);
        }
        self.stream.write_all(response.as_bytes()).await
    }
}

/// Returns the status and the text of the response.
async fn respond(page: &Page, request: &Request) -> (&'static str, String) {
    if request.path == "/healthz" {
        return ("200 OK", "ok\n".to_owned());
    }
    if page.serve.delay_ms > 0 {
        tokio::time::sleep(Duration::from_millis(page.serve.delay_ms)).await;
    }
    let first = format!("{} {}\n", page.name, page.serve.version);
    let (status, text) = match &page.serve.upstream {
        None => ("200 OK", first),
        Some(upstream) => match upstream::fetch(upstream).await {
            Ok(second) => ("200 OK", format!("{first}{second}\n")),
            Err(error) => ("502 Bad Gateway", format!("{first}upstream error: {error}\n")),
        },
    };
    if page.serve.verbose {
        // The server keeps running when its log is closed.
        let _written = writeln!(io::stdout(), "{} {} {status}", request.method, request.path);
    }
    (status, text)
}

/// Parses the request headers.
///
/// # Errors
/// The status of the error response.
fn parse_request(head: &[u8]) -> Result<Request, &'static str> {
    const BAD: &str = "400 Bad Request";
    let head = std::str::from_utf8(head).map_err(|_| BAD)?;
    let mut lines = head.trim_end().split("\r\n");
    let mut words = lines.next().unwrap_or_default().split(' ');
    let (Some(method), Some(target), Some(version), None) = (words.next(), words.next(), words.next(), words.next())
    else {
        return Err(BAD);
    };
    let minor = version.strip_prefix("HTTP/1.").ok_or("505 HTTP Version Not Supported")?;
    let path = target.split('?').next().unwrap_or_default();
    let mut parsed = Request { method: method.to_owned(), path: path.to_owned(), length: 0, keep_alive: minor != "0" };
    for line in lines {
        let (name, value) = line.split_once(':').ok_or(BAD)?;
        let value = value.trim();
        match name.to_ascii_lowercase().as_str() {
            "content-length" => parsed.length = value.parse().map_err(|_| BAD)?,
            "transfer-encoding" => return Err("411 Length Required"),
            "connection" => {
                let has = |wanted: &str| value.split(',').any(|word| word.trim().eq_ignore_ascii_case(wanted));
                parsed.keep_alive = if parsed.keep_alive { !has("close") } else { has("keep-alive") };
            }
            _ => {}
        }
    }
    Ok(parsed)
}

#[cfg(test)]
#[path = "http_tests.rs"]
mod tests;

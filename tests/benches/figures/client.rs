//! A minimal HTTPS client with keep-alive, so that the benchmark measures the server.

use base64::Engine as _;
use rustls_pki_types::pem::PemObject as _;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Read buffer size. The TLS library alone reads 4 KiB at a time, Go clients whole records.
const READ_BYTES: usize = 64 << 10;

/// Transport below TLS.
type Socket = BufReader<TcpStream>;

/// API address and client credentials.
#[derive(Clone)]
pub(crate) struct Target {
    address: String,
    tls: TlsConnector,
}

/// Returns the value of a key in the kubeconfig at any depth, since files written by `steer` have
/// each key once.
fn value<'a>(text: &'a str, key: &str) -> &'a str {
    let line = text.lines().find_map(|line| line.trim().trim_start_matches("- ").strip_prefix(key));
    line.unwrap_or_else(|| panic!("the kubeconfig has no {key}")).trim().trim_matches('"')
}

fn pem(text: &str, key: &str) -> Vec<u8> {
    base64::engine::general_purpose::STANDARD.decode(value(text, key)).expect("base64")
}

impl Target {
    /// Reads a kubeconfig as `steer up` writes it.
    pub(crate) fn new(kubeconfig: &Path) -> Self {
        let text = std::fs::read_to_string(kubeconfig).expect("a kubeconfig");
        let mut roots = rustls::RootCertStore::empty();
        for certificate in CertificateDer::pem_slice_iter(&pem(&text, "certificate-authority-data:")) {
            roots.add(certificate.expect("a certificate")).expect("a root");
        }
        let certificates = pem(&text, "client-certificate-data:");
        let chain = CertificateDer::pem_slice_iter(&certificates).map(|c| c.expect("a certificate")).collect();
        let key = PrivateKeyDer::from_pem_slice(&pem(&text, "client-key-data:")).expect("a key");
        // Go clients, including kubectl, use this cipher if the processor supports AES.
        let mut provider = rustls::crypto::ring::default_provider();
        provider.cipher_suites.sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
        let config = rustls::ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .expect("a client certificate");
        let address = value(&text, "server:").trim_start_matches("https://").to_owned();
        Target { address, tls: TlsConnector::from(Arc::new(config)) }
    }

    /// Opens an HTTP/2 connection for many streams, with the flow-control window of Go clients.
    pub(crate) async fn streams(&self) -> Streams {
        let mut config = rustls::ClientConfig::clone(self.tls.config());
        config.alpn_protocols = vec![b"h2".to_vec()];
        let target = Target { address: self.address.clone(), tls: TlsConnector::from(Arc::new(config)) };
        let handshake = h2::client::Builder::new()
            .initial_window_size(4 << 20)
            .initial_connection_window_size(1 << 30)
            .handshake(target.connect().await.stream);
        let (sender, connection) = handshake.await.expect("HTTP/2");
        Streams { sender, connection: Box::pin(connection), responses: Vec::new() }
    }

    /// Opens a connection.
    pub(crate) async fn connect(&self) -> Connection {
        let stream = TcpStream::connect(&self.address).await.expect("the API listens");
        stream.set_nodelay(true).expect("a TCP socket");
        let name = ServerName::try_from("127.0.0.1").expect("a name");
        let stream = self.tls.connect(name, BufReader::with_capacity(READ_BYTES, stream)).await.expect("TLS");
        Connection { stream, buffer: vec![0; READ_BYTES], read: Vec::new() }
    }
}

/// A connection that sends one request at a time.
pub(crate) struct Connection {
    stream: TlsStream<Socket>,
    buffer: Vec<u8>,
    /// Input of an endless response that was not searched yet.
    read: Vec<u8>,
}

/// Many responses on one connection, which is only read while a stream is opened.
pub(crate) struct Streams {
    sender: h2::client::SendRequest<bytes::Bytes>,
    connection: Pin<Box<h2::client::Connection<TlsStream<Socket>>>>,
    responses: Vec<h2::client::ResponseFuture>,
}

impl Streams {
    /// Sends a request without reading the response.
    pub(crate) async fn open(&mut self, path: &str) {
        self.sender = tokio::select! {
            biased;
            ready = self.sender.clone().ready() => ready.expect("a stream"),
            ended = &mut self.connection => panic!("the server closed the connection: {ended:?}"),
        };
        let request = http::Request::get(format!("https://localhost{path}")).body(()).expect("a request");
        self.responses.push(self.sender.send_request(request, true).expect("a stream").0);
        // Flushes pending output.
        let _pending = tokio::time::timeout(std::time::Duration::ZERO, &mut self.connection).await;
    }
}

impl Connection {
    /// Sends a request whose response [`Connection::read_until`] reads.
    pub(crate) async fn start_request(&mut self, path: &str) {
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
        self.stream.write_all(request.as_bytes()).await.expect("a request is taken");
    }

    /// Reads until this text appears.
    pub(crate) async fn read_until(&mut self, text: &str) {
        loop {
            if let Some(at) = String::from_utf8_lossy(&self.read).find(text) {
                self.read.drain(..at + text.len());
                return;
            }
            // Drops searched input, except for a possible beginning of the text.
            let over = self.read.len().saturating_sub(text.len() - 1);
            self.read.drain(..over);
            let more = self.stream.read(&mut self.buffer).await.expect("an answer comes");
            assert!(more > 0, "the server closed the connection before it sent {text:?}");
            self.read.extend_from_slice(&self.buffer[..more]);
        }
    }

    /// Reads a complete response of any size.
    pub(crate) async fn read(mut self, path: &str) -> Vec<u8> {
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        self.stream.write_all(request.as_bytes()).await.expect("a request is taken");
        let mut response = Vec::new();
        self.stream.read_to_end(&mut response).await.expect("the answer ends");
        response
    }

    /// Reads and discards a complete response and returns its length.
    pub(crate) async fn length(mut self, path: &str) -> usize {
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
        self.stream.write_all(request.as_bytes()).await.expect("a request is taken");
        let mut length = 0;
        loop {
            match self.stream.read(&mut self.buffer).await.expect("the answer ends") {
                0 => return length,
                more => length += more,
            }
        }
    }

    /// Requests an endless response, reads at least `min` bytes of it, and then stops reading.
    pub(crate) async fn stream(mut self, path: &str, min: usize) -> Self {
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
        self.stream.write_all(request.as_bytes()).await.expect("a request is taken");
        let mut read = 0;
        while read < min {
            let more = self.stream.read(&mut self.buffer).await.expect("an answer comes");
            assert!(more > 0, "the server closed the connection");
            assert!(read > 0 || self.buffer.starts_with(b"HTTP/1.1 200 "), "{:?}", &self.buffer[..more.min(80)]);
            read += more;
        }
        self.buffer = Vec::new();
        self
    }

    /// Sends a request, reads the complete response and returns its status.
    pub(crate) async fn request(&mut self, method: &str, path: &str, body: &str) -> u16 {
        let request = format!(
            "{method} {path} HTTP/1.1\r\nhost: localhost\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        self.stream.write_all(request.as_bytes()).await.expect("a request is taken");
        let mut filled = 0;
        loop {
            let read = self.stream.read(&mut self.buffer[filled..]).await.expect("an answer comes");
            assert!(read > 0, "the server closed the connection");
            filled += read;
            if let Some((status, length)) = parse_head(&self.buffer[..filled])
                && filled >= length
            {
                return status;
            }
        }
    }
}

/// Returns the status and the length of a response once its headers are complete.
fn parse_head(bytes: &[u8]) -> Option<(u16, usize)> {
    let end = bytes.windows(4).position(|w| w == b"\r\n\r\n")? + 4;
    let head = std::str::from_utf8(&bytes[..end]).expect("a head is text");
    let status = head.get(9..12).and_then(|s| s.parse().ok()).expect("a status");
    let length = head.lines().find_map(|line| {
        let (name, value) = line.split_once(':')?;
        name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse::<usize>().expect("a length"))
    });
    Some((status, end + length.expect("answers in this benchmark carry their length")))
}

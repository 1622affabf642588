//! A registry on loopback, whose responses a test can change.

use crate::image::{Image, architecture, digest};
use serde_json::json;
use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::{Arc, Mutex};

#[derive(Clone, Debug, Default)]
pub(crate) struct Request {
    pub(crate) method: String,
    /// With the query.
    pub(crate) path: String,
    pub(crate) body: String,
    /// The number of its connection.
    pub(crate) connection: usize,
    headers: BTreeMap<String, String>,
}

impl Request {
    /// Returns a header by its lowercase name; empty if it is missing.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: Vec<String>,
    pub(crate) body: Vec<u8>,
    /// Bytes of the body after which the server stops.
    pub(crate) cut_at: Option<usize>,
    /// If true, the server then keeps the connection open.
    pub(crate) hangs: bool,
}

impl Response {
    pub(crate) fn ok(body: impl Into<Vec<u8>>) -> Self {
        Response { status: 200, body: body.into(), ..Response::default() }
    }

    pub(crate) fn error(status: u16, message: &str) -> Self {
        Response { status, ..Response::ok(json!({"errors": [{"code": "ERROR", "message": message}]}).to_string()) }
    }

    pub(crate) fn header(mut self, line: impl Into<String>) -> Self {
        self.headers.push(line.into());
        self
    }
}

type Filter = Arc<dyn Fn(&Request, Response) -> Response + Send + Sync>;

#[derive(Default)]
struct State {
    /// By digest, or by `REPOSITORY/manifests/TAG`.
    content: BTreeMap<String, Vec<u8>>,
    filter: Option<Filter>,
    requests: Vec<Request>,
}

/// It runs until the tests end.
#[derive(Clone)]
pub(crate) struct Registry {
    host: String,
    state: Arc<Mutex<State>>,
}

impl Registry {
    pub(crate) fn start() -> Self {
        Self::start_with(None)
    }

    pub(crate) fn start_with(tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        Self::start_on("localhost", tls)
    }

    /// Starts a registry whose images have this host in their names: `localhost`, or an IPv4 address of this host.
    pub(crate) fn start_on(host: &str, tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        let listener = TcpListener::bind((host.parse().unwrap_or(Ipv4Addr::LOCALHOST), 0)).unwrap();
        let host = format!("{host}:{}", listener.local_addr().unwrap().port());
        let registry = Registry { host, state: Arc::default() };
        let server = registry.clone();
        std::thread::spawn(move || {
            for (number, stream) in listener.incoming().flatten().enumerate() {
                let _only_faster = stream.set_nodelay(true);
                let server = server.clone();
                let tls = tls.clone();
                std::thread::spawn(move || match tls {
                    Some(tls) => server
                        .serve(rustls::StreamOwned::new(rustls::ServerConnection::new(tls).unwrap(), stream), number),
                    None => server.serve(stream, number),
                });
            }
        });
        registry
    }

    pub(crate) fn host(&self) -> String {
        self.host.clone()
    }

    /// Publishes an image under `REPOSITORY:TAG`, behind an index with other platforms. Returns its
    /// complete name.
    pub(crate) fn push(&self, name: &str, image: &Image) -> String {
        let manifest = image.manifest();
        let entry = |architecture: &str, manifest: &[u8]| json!({"mediaType": "application/vnd.oci.image.manifest.v1+json", "digest": digest(manifest), "size": manifest.len(), "platform": {"os": "linux", "architecture": architecture}});
        let index =
            json!({"schemaVersion": 2, "manifests": [entry("s390x", b"other"), entry(architecture(), &manifest)]});
        let index = index.to_string().into_bytes();
        let content = &mut self.state.lock().unwrap().content;
        content.insert(name.replace(':', "/manifests/"), index.clone());
        let blobs = image.blobs.iter().cloned().chain([image.config(), manifest, index]);
        content.extend(blobs.map(|blob| (digest(&blob), blob)));
        format!("{}/{name}", self.host())
    }

    /// Passes all later responses through a function.
    pub(crate) fn filter(&self, filter: impl Fn(&Request, Response) -> Response + Send + Sync + 'static) {
        self.state.lock().unwrap().filter = Some(Arc::new(filter));
    }

    /// Returns the requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.state.lock().unwrap().requests)
    }

    fn serve(&self, stream: impl Read + Write, connection: usize) -> std::io::Result<()> {
        let mut stream = BufReader::new(stream);
        // Go's server, which registries use, responds to a TLS handshake like this.
        if stream.fill_buf()?.first() == Some(&0x16) {
            return stream.get_mut().write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
        }
        while self.exchange(&mut stream, connection)? {}
        Ok(())
    }

    /// Responds to one request, and returns whether the connection stays open.
    fn exchange(&self, stream: &mut BufReader<impl Read + Write>, connection: usize) -> std::io::Result<bool> {
        let head: Vec<String> =
            stream.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let mut words = head.first().ok_or(std::io::ErrorKind::UnexpectedEof)?.split(' ').map(str::to_owned);
        let headers = head
            .iter()
            .filter_map(|line| line.split_once(": "))
            .map(|(name, value)| (name.to_lowercase(), value.into()));
        let method = words.next().unwrap();
        let path = words.next().unwrap();
        let mut request = Request { method, path, body: String::new(), connection, headers: headers.collect() };
        stream
            .by_ref()
            .take(request.header("content-length").parse().unwrap_or(0))
            .read_to_string(&mut request.body)?;
        let (response, filter) = {
            let mut state = self.state.lock().unwrap();
            state.requests.push(request.clone());
            (respond(&state.content, &request), state.filter.clone())
        };
        let response = filter.into_iter().fold(response, |response, filter| filter(&request, response));
        let headers: String = response.headers.iter().map(|line| format!("{line}\r\n")).collect();
        write!(
            stream.get_mut(),
            "HTTP/1.1 {} Status\r\ncontent-length: {}\r\n{headers}\r\n",
            response.status,
            response.body.len()
        )?;
        let length =
            if request.method == "HEAD" { 0 } else { response.cut_at.unwrap_or(usize::MAX).min(response.body.len()) };
        stream.get_mut().write_all(&response.body[..length])?;
        stream.get_mut().flush()?;
        if response.hangs {
            std::io::copy(stream, &mut std::io::sink())?;
        }
        Ok(response.cut_at.is_none())
    }
}

fn respond(content: &BTreeMap<String, Vec<u8>>, request: &Request) -> Response {
    let path = request.path.split('?').next().unwrap().trim_start_matches("/v2/");
    let Some(body) = content.get(path).or_else(|| content.get(path.rsplit('/').next().unwrap())) else {
        return Response::error(404, "manifest unknown");
    };
    match request.header("range").trim_start_matches("bytes=").trim_end_matches('-').parse::<usize>() {
        Ok(start) => Response { status: 206, ..Response::ok(&body[start..]) }.header(format!(
            "content-range: bytes {start}-{}/{}",
            body.len() - 1,
            body.len()
        )),
        Err(_) if path.contains("/manifests/") => {
            Response::ok(&body[..]).header(format!("docker-content-digest: {}", digest(body)))
        }
        Err(_) => Response::ok(&body[..]),
    }
}

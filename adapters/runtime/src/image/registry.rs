//! One repository at one server, by the OCI distribution protocol.

use super::auth::Challenge;
use super::digest::digest_of;
use super::http::{Body, Http, HttpError, MAX_MESSAGE_BYTES, Origin, Patience, may_quote, redirect_target};
use super::manifest::{ACCEPTED_TYPES, Document, MAX_DOCUMENT_BYTES, printable};
use super::retry::{self, retry_after};
use super::settings::ImageSettings;
use base64::Engine as _;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, StatusCode, Uri, header};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use steersman_domain::ports::{IDENTITY_TOKEN_USER, ImageError, RegistryCredential};
use steersman_domain::{DEFAULT_REGISTRY, ImageReference, canonical_registry, is_digest};
use steersman_network::outbound::is_loopback;

/// Servers whose challenges one request responds to: the registry, and one that it redirects to.
const MAX_CHALLENGERS: usize = 2;

/// A server that may have an image.
#[derive(Clone, Debug)]
pub(super) struct Endpoint {
    /// URL of the API.
    url: String,
    /// Host and port, as they appear in names and in `config.json`.
    pub(super) host: String,
    pub(super) is_mirror: bool,
    allows_plain: bool,
}

impl Endpoint {
    /// Returns the mirrors of a registry, then the registry.
    pub(super) fn all(settings: &ImageSettings, registry: &str) -> Vec<Endpoint> {
        let server = if registry == DEFAULT_REGISTRY { "registry-1.docker.io" } else { registry };
        let mirrors = settings.mirrors.iter().filter(|mirror| mirror.serves(registry)).map(|m| (m.url.clone(), true));
        let endpoint = |(url, is_mirror): (String, bool)| {
            let uri: Uri = url.parse().ok()?;
            let host = canonical_registry(uri.authority()?.as_str());
            let is_listed = settings.insecure_hosts().any(|listed| listed == host);
            Some(Endpoint { allows_plain: is_listed || is_loopback(uri.host()?), url, host, is_mirror })
        };
        mirrors.chain([(format!("https://{server}/v2"), false)]).filter_map(endpoint).collect()
    }
}

/// The content of a layer, as it arrives.
pub(super) struct Blob {
    pub(super) body: Body,
    /// Whether the body starts at the requested offset. If not, it is the whole layer.
    pub(super) is_continued: bool,
    /// The server that sends it, for errors.
    pub(super) source: String,
}

/// A client with one account, or none.
pub(super) struct Repository {
    pub(super) http: Arc<Http>,
    endpoint: Endpoint,
    image: ImageReference,
    credential: Option<RegistryCredential>,
    is_plain: AtomicBool,
    /// A registry may redirect to another one, which has its own challenge.
    authorizations: Mutex<BTreeMap<Origin, HeaderValue>>,
}

impl Repository {
    pub(super) fn new(
        http: Arc<Http>,
        endpoint: Endpoint,
        image: ImageReference,
        credential: Option<RegistryCredential>,
    ) -> Self {
        let is_plain = AtomicBool::new(endpoint.url.starts_with("http://"));
        Repository { http, endpoint, image, credential, is_plain, authorizations: Mutex::default() }
    }

    /// Returns the digest of a tag if the server says it. Docker Hub does not count this as a pull.
    pub(super) async fn current_digest(&self, tag: &str) -> Result<Option<String>, ImageError> {
        let response = self.request(Method::HEAD, &format!("manifests/{tag}"), 0).await?;
        let digest = response.headers().get("docker-content-digest").filter(|_| response.status().is_success());
        let digest = digest.and_then(|digest| digest.to_str().ok()).map(str::to_owned);
        self.http.discard(response).await;
        Ok(digest)
    }

    /// Returns the manifest or the index of a tag or a digest, with its digest.
    pub(super) async fn manifest(&self, version: &str) -> Result<(String, Document), ImageError> {
        let response =
            self.expect_success(self.request(Method::GET, &format!("manifests/{version}"), 0).await?).await?;
        let may_quote = may_quote(&response);
        let bytes = self.read_document(response, version).await?;
        match Document::parse(&bytes) {
            Ok(document) => Ok((digest_of(&bytes), document)),
            Err(ImageError::Invalid(_)) if !may_quote => {
                Err(ImageError::Invalid(format!("{} did not send a valid manifest for {version}", self.endpoint.host)))
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the configuration of an image.
    pub(super) async fn config(&self, digest: &str) -> Result<Bytes, ImageError> {
        let response = self.request(Method::GET, &format!("blobs/{digest}"), 0).await?;
        self.read_document(self.expect_success(response).await?, digest).await
    }

    /// Reads a small document. A `version` that is a digest is verified.
    async fn read_document(&self, response: Response<Body>, version: &str) -> Result<Bytes, ImageError> {
        let source = self.source(&response);
        let read = self.http.read(response.into_body(), MAX_DOCUMENT_BYTES).await;
        let bytes = read.map_err(|error| ImageError::Unavailable(format!("{source}: {error}")))?;
        let found = digest_of(&bytes);
        if is_digest(version) && found != version {
            return Err(self.wrong_digest(version, &found));
        }
        Ok(bytes)
    }

    /// Requests a blob from `offset` onwards.
    pub(super) async fn blob(&self, digest: &str, offset: u64) -> Result<Blob, ImageError> {
        let blob = |response: Response<Body>, is_continued| Blob {
            source: self.source(&response),
            body: response.into_body(),
            is_continued,
        };
        let path = format!("blobs/{digest}");
        if offset > 0 {
            let response = self.request(Method::GET, &path, offset).await?;
            let range = response.headers().get(header::CONTENT_RANGE).map_or(&[][..], HeaderValue::as_bytes);
            let is_continued = range.starts_with(format!("bytes {offset}-").as_bytes());
            match response.status() {
                StatusCode::PARTIAL_CONTENT if is_continued => return Ok(blob(response, true)),
                StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE => {}
                _ => return Ok(blob(self.expect_success(response).await?, false)),
            }
        }
        Ok(blob(self.expect_success(self.request(Method::GET, &path, 0).await?).await?, false))
    }

    /// Names the server that sent a response: the registry, or a host that it redirected to.
    fn source(&self, response: &Response<Body>) -> String {
        let registry = &self.endpoint.host;
        redirect_target(response).map_or_else(|| registry.clone(), |target| format!("{target} (via {registry})"))
    }

    fn unavailable(&self, error: &HttpError) -> ImageError {
        ImageError::Unavailable(format!("{}: {error}", self.endpoint.host))
    }

    pub(super) fn wrong_digest(&self, expected: &str, found: &str) -> ImageError {
        let host = &self.endpoint.host;
        // A short secret can be guessed from its digest.
        if self.http.is_confined() {
            return ImageError::Invalid(format!("{host} sent content that does not match the digest {expected}"));
        }
        ImageError::Invalid(format!("{host} sent content with the digest {found} instead of {expected}"))
    }

    async fn request(&self, method: Method, path: &str, offset: u64) -> Result<Response<Body>, ImageError> {
        let patience = if path.starts_with("blobs/") { Patience::LayerStart } else { Patience::Usual };
        let mut challengers = Vec::new();
        loop {
            let is_plain = self.is_plain.load(Ordering::Relaxed);
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT, HeaderValue::from_static(ACCEPTED_TYPES));
            let range = format!("bytes={offset}-").parse::<HeaderValue>().ok().filter(|_| offset > 0);
            headers.extend(range.map(|range| (header::RANGE, range)));
            let uri = self.uri(path, is_plain)?;
            let authorizations = self.authorizations.lock().clone();
            let response = match self.send(&method, &uri, &headers, &authorizations, Bytes::new(), patience).await {
                // Without a port in the name, plain HTTP is at another one.
                Err(error) if self.endpoint.allows_plain && !is_plain && self.may_be_plain(&error) => {
                    self.is_plain.store(true, Ordering::Relaxed);
                    continue;
                }
                sent => sent.map_err(|error| self.unavailable(&error))?,
            };
            let origin = response.extensions().get().cloned().unwrap_or_else(|| Origin::of(&uri));
            let is_new = challengers.len() < MAX_CHALLENGERS && !challengers.contains(&origin);
            let mut challenges = response.headers().get_all(header::WWW_AUTHENTICATE).into_iter();
            let challenge = challenges.find_map(|value| Challenge::parse(value.to_str().ok()?));
            let credential = self.credential.as_ref().filter(|_| origin == Origin::of(&uri));
            let authorization = match challenge.filter(|_| response.status() == StatusCode::UNAUTHORIZED && is_new) {
                Some(Challenge::Bearer(parameters)) => {
                    self.http.discard(response).await;
                    self.token(&parameters, credential).await?
                }
                Some(Challenge::Basic) => {
                    let Some(authorization) = credential.and_then(basic) else { return Ok(response) };
                    self.http.discard(response).await;
                    authorization
                }
                None => return Ok(response),
            };
            self.authorizations.lock().insert(origin.clone(), authorization);
            challengers.push(origin);
        }
    }

    /// Sends a request, and repeats it while the response says that a short wait may help.
    async fn send(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        authorizations: &BTreeMap<Origin, HeaderValue>,
        body: Bytes,
        patience: Patience,
    ) -> Result<Response<Body>, HttpError> {
        let mut retries = 0;
        loop {
            let response = self
                .http
                .send(method.clone(), uri.clone(), headers.clone(), authorizations, body.clone(), patience)
                .await?;
            let Some(delay) = retry::delay(response.status(), response.headers(), retries) else {
                return Ok(response);
            };
            self.http.discard(response).await;
            tokio::time::sleep(delay).await;
            retries += 1;
        }
    }

    fn may_be_plain(&self, error: &HttpError) -> bool {
        match error {
            HttpError::NotTls | HttpError::HandshakeClosed => true,
            HttpError::Redirected { .. } => false,
            HttpError::Other(_) => !self.endpoint.host.contains(':'),
        }
    }

    fn uri(&self, path: &str, is_plain: bool) -> Result<Uri, ImageError> {
        let base =
            if is_plain { self.endpoint.url.replacen("https://", "http://", 1) } else { self.endpoint.url.clone() };
        // A mirror of several registries needs to know which one is meant.
        let query = if self.endpoint.is_mirror { format!("?ns={}", self.image.registry()) } else { String::new() };
        let url = format!("{base}/{}/{path}{query}", self.image.repository());
        url.parse().map_err(|error| ImageError::Invalid(format!("{url}: {error}")))
    }

    async fn token(
        &self,
        challenge: &BTreeMap<String, String>,
        credential: Option<&RegistryCredential>,
    ) -> Result<HeaderValue, ImageError> {
        let invalid = |reason: &str| ImageError::Unavailable(format!("{}: {reason}", self.endpoint.host));
        let advertised = challenge.get("realm").map_or("", String::as_str);
        // Behind a TLS proxy, Harbor often advertises plain HTTP. That is fine for an anonymous token, but not for a password.
        let needs_tls = credential.is_some() && !self.is_plain.load(Ordering::Relaxed);
        let upgraded = advertised.strip_prefix("http://").filter(|_| needs_tls).map(|rest| format!("https://{rest}"));
        let realm = upgraded.as_deref().unwrap_or(advertised);
        let scope = format!("repository:{}:pull", self.image.repository());
        let mut fields = vec![("scope", challenge.get("scope").unwrap_or(&scope).as_str())];
        fields.extend(challenge.get("service").map(|service| ("service", service.as_str())));
        let encode =
            |fields: &[(&str, &str)]| form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        let mut headers = HeaderMap::new();
        let mut authorization = None;
        let (method, url, body) = match credential {
            Some(RegistryCredential { username, password }) if username == IDENTITY_TOKEN_USER => {
                fields.extend([
                    ("grant_type", "refresh_token"),
                    ("client_id", "steersman"),
                    ("refresh_token", password),
                ]);
                headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
                (Method::POST, realm.to_owned(), encode(&fields).into())
            }
            credential => {
                authorization = credential.and_then(basic);
                let separator = if realm.contains('?') { '&' } else { '?' };
                (Method::GET, format!("{realm}{separator}{}", encode(&fields)), Bytes::new())
            }
        };
        let uri = url.parse::<Uri>().ok().filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")));
        let uri = uri.ok_or_else(|| invalid("the registry's token service has an invalid address"))?;
        let service = uri.authority().map_or("", |authority| authority.as_str());
        let unavailable = |error: HttpError| match upgraded {
            // The pull goes on to try without credentials.
            Some(_) => ImageError::Denied(format!(
                "{}: the token service {service} is advertised with plain HTTP and failed over HTTPS, so the credentials \
                 were not sent; set the registry's external URL to https",
                self.endpoint.host
            )),
            None => invalid(&format!("token service {service}: {error}")),
        };
        let authorizations = authorization.map(|value| (Origin::of(&uri), value)).into_iter().collect();
        let response =
            self.send(&method, &uri, &headers, &authorizations, body, Patience::Usual).await.map_err(unavailable)?;
        // OAuth 2 refuses an expired grant with 400, and some services refuse a password so.
        let is_refused = response.status().is_client_error() && credential.is_some();
        let response = self.expect_success(response).await.map_err(|error| match error {
            ImageError::Unavailable(message) if is_refused => ImageError::Denied(message),
            other => other,
        })?;
        let body = self.http.read(response.into_body(), MAX_MESSAGE_BYTES).await;
        let json: Value = serde_json::from_slice(&body.map_err(unavailable)?).unwrap_or_default();
        let token = ["token", "access_token"].iter().find_map(|field| json[field].as_str().filter(|t| !t.is_empty()));
        token
            .and_then(|token| format!("Bearer {token}").parse().ok())
            .ok_or_else(|| invalid("the registry's token service did not return a token"))
    }

    async fn expect_success(&self, response: Response<Body>) -> Result<Response<Body>, ImageError> {
        let status = response.status();
        let retry_after = retry_after(response.headers()).unwrap_or_default();
        if status.is_success() {
            return Ok(response);
        }
        let may_quote = may_quote(&response);
        let source = self.source(&response);
        // A host that never asked us to sign in, such as a CDN, is not judging our credentials.
        let is_signed_in =
            response.extensions().get().is_some_and(|origin: &Origin| self.authorizations.lock().contains_key(origin));
        let download_host = redirect_target(&response).filter(|_| !is_signed_in).map(str::to_owned);
        let body = self.http.read(response.into_body(), MAX_MESSAGE_BYTES).await.unwrap_or_default();
        let reason = if may_quote { reason(&body) } else { String::new() };
        if let Some(host) = download_host.filter(|_| status == StatusCode::FORBIDDEN) {
            return Err(self.unavailable(&HttpError::Redirected { host, reason: format!("{status}{reason}") }));
        }
        let message = format!("{source} responded with {status}{reason}");
        Err(match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => ImageError::Denied(message),
            StatusCode::NOT_FOUND => ImageError::NotFound(message),
            StatusCode::TOO_MANY_REQUESTS if retry_after.is_zero() => ImageError::Throttled { message, retry_after },
            StatusCode::TOO_MANY_REQUESTS => ImageError::Throttled {
                message: format!("{message} (retry after {} s)", retry_after.as_secs()),
                retry_after,
            },
            _ => ImageError::Unavailable(message),
        })
    }
}

fn basic(credential: &RegistryCredential) -> Option<HeaderValue> {
    let account = format!("{}:{}", credential.username, credential.password);
    format!("Basic {}", base64::engine::general_purpose::STANDARD.encode(account)).parse().ok()
}

/// Returns the registry's own words for an error after a colon, or nothing.
fn reason(body: &[u8]) -> String {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    let text = String::from_utf8_lossy(body);
    let known =
        [&json["errors"][0]["message"], &json["errors"][0]["code"], &json["details"], &json["error_description"]];
    let reason = printable(known.into_iter().find_map(Value::as_str).unwrap_or(&text));
    // A page of a web server says no more than its status.
    if reason.is_empty() || reason.starts_with('<') { String::new() } else { format!(": {reason}") }
}

//! Ports for unit tests: files in memory, and an API that a closure answers.

use crate::api::{ApiClient, ApiRequest, StatusError};
use crate::errors::Result;
use crate::host::Host;
use crate::memory::{MemoryOutput, MemoryWorkspace};
use crate::ports::{ByteStream, Transport};
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::StatusCode;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::Time;
use steersman_domain::ports::Clock;

/// The working directory of the test workspace.
pub(crate) const DIRECTORY: &str = "/shop";

/// A clock that stands still, so no timer ever fires.
struct FrozenClock;

#[async_trait::async_trait]
impl Clock for FrozenClock {
    fn now(&self) -> Time {
        Time::from_secs(0)
    }

    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep(&self, _: Duration) {
        std::future::pending().await
    }
}

/// Returns a host without files.
pub(crate) fn host() -> Host {
    host_with(&[])
}

/// Returns a host with these file names and contents in [`DIRECTORY`].
pub(crate) fn host_with(files: &[(&str, &str)]) -> Host {
    let workspace = files.iter().fold(MemoryWorkspace::new(DIRECTORY), |all, (name, text)| all.with_file(name, *text));
    Host { clock: Arc::new(FrozenClock), workspace: Arc::new(workspace), output: Arc::new(MemoryOutput::default()) }
}

pub(crate) type TestResponse = Result<Bytes>;

/// Builds a response with a status and a text.
pub(crate) fn test_response(code: u16, body: &str) -> TestResponse {
    match StatusCode::from_u16(code).expect("a valid status") {
        code if code.is_success() => Ok(Bytes::from(body.to_owned())),
        code => Err(StatusError::parse(code, body.as_bytes()).into()),
    }
}

struct Stub<F>(F);

#[async_trait::async_trait]
impl<F: Fn(&str, &str) -> TestResponse + Send + Sync> Transport for Stub<F> {
    fn server(&self) -> &str {
        "stub"
    }

    async fn send(&self, request: &ApiRequest) -> TestResponse {
        self.0(request.method.as_str(), &request.target())
    }

    async fn stream(&self, request: &ApiRequest) -> Result<ByteStream> {
        Ok(stream::iter([Ok(self.send(request).await?)]).boxed())
    }
}

/// Returns a client whose requests go to `handler`, which receives the method and the path with its query.
pub(crate) fn stub_client(handler: impl Fn(&str, &str) -> TestResponse + Send + Sync + 'static) -> ApiClient {
    ApiClient::new(Arc::new(Stub(handler)), "default", host())
}

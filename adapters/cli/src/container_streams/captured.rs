//! Commands in containers whose input and output are data of this program.

use super::{RESULT, STDERR, STDIN, STDOUT, code_of};
use crate::client::{ApiClient, ApiRequest};
use anyhow::Context as _;
use std::io::{self, Read, Write};
use steersman_domain::Pod;

/// Size of a message with input.
const CHUNK_BYTES: usize = 32 * 1024;
/// The end of an output that a [`Tail`] keeps.
const MAX_TAIL_BYTES: usize = 16 * 1024;

/// The result of a command.
pub(crate) struct Captured {
    pub(crate) code: u8,
    /// The end of its standard error.
    pub(crate) errors: String,
}

/// A writer that keeps only the end of what it gets.
#[derive(Default)]
pub(crate) struct Tail(Vec<u8>);

impl Tail {
    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.0).trim_end().to_owned()
    }
}

impl Write for Tail {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.extend_from_slice(bytes);
        self.0.drain(..self.0.len().saturating_sub(MAX_TAIL_BYTES));
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(crate) fn first_container(pod: &Pod) -> &str {
    pod.spec.containers.first().map_or("", |container| container.name.as_str())
}

/// Runs a command in the first container of the pod at `path`.
pub(crate) async fn run_captured(
    api: &ApiClient,
    path: &str,
    pod: &Pod,
    command: Vec<String>,
    input: impl Read,
    output: impl Write,
) -> anyhow::Result<Captured> {
    capture(api, exec_request(path, pod).queries("command", command), input, output).await
}

/// Returns the request for an `exec` in the first container of the pod at `path`, without a command.
pub(crate) fn exec_request(path: &str, pod: &Pod) -> ApiRequest {
    ApiRequest::get(format!("{path}/exec")).query("container", first_container(pod))
}

/// Runs an `exec` request.
pub(crate) async fn capture(
    api: &ApiClient,
    call: ApiRequest,
    mut input: impl Read,
    mut output: impl Write,
) -> anyhow::Result<Captured> {
    let call = call.query("stdin", "true").query("stdout", "true").query("stderr", "true");
    let (mut sender, mut receiver) = api.channels(&call, "v5.channel.k8s.io").await?;
    let sending = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        while let length @ 1.. = input.read(&mut chunk)? {
            sender.send(STDIN, &chunk[..length]).await;
        }
        sender.end(STDIN).await;
        // The result decides, also that of a command which has ended before it has read its input.
        std::future::pending().await
    };
    let receiving = async {
        let mut errors = Tail::default();
        loop {
            match receiver.next().await?.context("the server closed the connection before the command finished")? {
                (STDOUT, data) => output.write_all(&data)?,
                (STDERR, data) => errors.write_all(&data)?,
                (RESULT, data) => {
                    return Ok(Captured { code: code_of(&serde_json::from_slice(&data)?)?, errors: errors.text() });
                }
                _ => {}
            }
        }
    };
    tokio::select! {
        biased;
        ended = receiving => ended,
        failed = sending => failed,
    }
}

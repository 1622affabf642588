//! Connects to the standard streams of a command in a container, through `exec` or `attach`.

pub(crate) mod actions;
mod captured;

use crate::client::{ApiClient, ApiRequest, ChannelReceiver, ChannelSender};
use anyhow::{Context as _, bail};
pub(crate) use captured::{Captured, Tail, capture, exec_request, first_container, run_captured};
use rustix::termios::{self, OptionalActions, Termios};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::process::ExitCode;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::mpsc;

pub(crate) const STDIN: u8 = 0;
pub const STDOUT: u8 = 1;
pub const STDERR: u8 = 2;
pub const RESULT: u8 = 3;
const RESIZE: u8 = 4;

/// Guard that passes every key to the command, until it is dropped.
struct RawMode(Termios);

impl RawMode {
    fn enter() -> anyhow::Result<Self> {
        let saved = termios::tcgetattr(std::io::stdin())?;
        let mut raw = saved.clone();
        raw.make_raw();
        termios::tcsetattr(std::io::stdin(), OptionalActions::Now, &raw)?;
        Ok(RawMode(saved))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        let _hung_up = termios::tcsetattr(std::io::stdin(), OptionalActions::Drain, &self.0);
    }
}

/// The standard streams that a command gets beside its output.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Streams {
    pub(crate) has_input: bool,
    pub(crate) has_terminal: bool,
}

/// Connects the standard streams of this program to those of an `exec` or an `attach`, and returns its exit code.
pub(crate) async fn connect(api: &ApiClient, call: ApiRequest, streams: Streams) -> anyhow::Result<ExitCode> {
    let Streams { has_input, has_terminal } = streams;
    let call = call
        .query("stdin", has_input.to_string())
        .query("stdout", "true")
        .query("stderr", (!has_terminal).to_string())
        .query("tty", has_terminal.to_string());
    let (sender, receiver) = api.channels(&call, "v5.channel.k8s.io").await?;
    let _raw = (has_terminal && has_input).then(RawMode::enter).transpose().context("cannot configure the terminal")?;
    if has_input {
        tokio::spawn(send_input(sender, has_terminal));
    }
    print_output(receiver).await
}

/// Reads standard input on a thread that does not delay the exit of the program.
fn read_input() -> mpsc::Receiver<Vec<u8>> {
    let (sender, chunks) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut buffer = vec![0; 32 * 1024];
        while let Ok(length @ 1..) = std::io::stdin().read(&mut buffer)
            && sender.blocking_send(buffer[..length].to_vec()).is_ok()
        {}
    });
    chunks
}

async fn send_input(mut sender: ChannelSender, has_terminal: bool) {
    let mut chunks = read_input();
    let mut resized = signal(SignalKind::window_change()).ok().filter(|_| has_terminal);
    let mut needs_size = has_terminal;
    loop {
        if std::mem::take(&mut needs_size)
            && let Ok(size) = termios::tcgetwinsize(std::io::stdin())
        {
            sender.send(RESIZE, json!({"Width": size.ws_col, "Height": size.ws_row}).to_string().as_bytes()).await;
        }
        tokio::select! {
            Some(()) = async { resized.as_mut()?.recv().await } => needs_size = true,
            chunk = chunks.recv() => match chunk {
                Some(chunk) => sender.send(STDIN, &chunk).await,
                None => return sender.end(STDIN).await,
            },
        }
    }
}

async fn print_output(mut receiver: ChannelReceiver) -> anyhow::Result<ExitCode> {
    loop {
        match receiver.next().await?.context("the server closed the connection before the command finished")? {
            (STDOUT, data) => {
                let mut stdout = std::io::stdout().lock();
                stdout.write_all(&data).and_then(|()| stdout.flush())?;
            }
            (STDERR, data) => std::io::stderr().write_all(&data)?,
            (RESULT, data) => return exit_code(&serde_json::from_slice(&data)?),
            _ => {}
        }
    }
}

pub fn exit_code(status: &Value) -> anyhow::Result<ExitCode> {
    code_of(status).map(ExitCode::from)
}

fn code_of(status: &Value) -> anyhow::Result<u8> {
    let cause = status["details"]["causes"][0]["message"].as_str().unwrap_or_default();
    match (status["status"].as_str(), status["reason"].as_str()) {
        (Some("Success"), _) => Ok(0),
        (_, Some("NonZeroExitCode")) => Ok(cause.parse().unwrap_or(1)),
        _ if cause.is_empty() => bail!("{}", status["message"].as_str().unwrap_or("the command failed")),
        _ => bail!("{cause}"),
    }
}

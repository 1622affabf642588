//! A command that runs beside a test, with its output so far.

use super::Output;
use crate::wait::eventually;
use parking_lot::Mutex;
use std::ffi::OsStr;
use std::io::Read;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A running command; dropping it kills it.
#[derive(Debug)]
pub struct Running {
    pub(super) child: Child,
    command: String,
    stdout: Stream,
    stderr: Stream,
}

impl Running {
    /// Starts any program, and collects its output.
    ///
    /// # Panics
    /// When it does not start.
    #[must_use]
    pub fn start(mut command: Command) -> Self {
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let line = words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ");
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|error| panic!("cannot start {line}: {error}"));
        let stdout = Stream::collect(child.stdout.take().expect("stdout is piped"));
        let stderr = Stream::collect(child.stderr.take().expect("stderr is piped"));
        Self { child, command: line, stdout, stderr }
    }

    /// Returns its process ID.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns its standard output so far.
    #[must_use]
    pub fn stdout(&self) -> String {
        self.stdout.text()
    }

    /// Returns its standard error so far.
    #[must_use]
    pub fn stderr(&self) -> String {
        self.stderr.text()
    }

    /// Waits until its standard output contains `words`.
    ///
    /// # Panics
    /// After `deadline`.
    #[track_caller]
    pub fn wait_for_output(&self, deadline: Duration, words: &str) {
        eventually(deadline, &format!("`{}` prints {words:?}", self.command), || {
            let seen = self.stdout();
            if seen.contains(words) { Ok(()) } else { Err(format!("{seen}{}", self.stderr.text())) }
        });
    }

    /// Waits until the command ends.
    ///
    /// # Panics
    /// After `deadline`.
    #[track_caller]
    pub fn finish(mut self, deadline: Duration) -> Output {
        let end = Instant::now() + deadline;
        let status: ExitStatus = loop {
            match self.child.try_wait() {
                Ok(Some(status)) => break status,
                Ok(None) if Instant::now() < end => std::thread::sleep(Duration::from_millis(5)),
                Ok(None) => panic!("`{}` runs on:\n{}{}", self.command, self.stdout.text(), self.stderr.text()),
                Err(error) => panic!("`{}` cannot be waited for: {error}", self.command),
            }
        };
        Output {
            command: self.command.clone(),
            status: status.code(),
            stdout: self.stdout.finish(),
            stderr: self.stderr.finish(),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // An error means that it has already ended.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
    }
}

/// An output stream of a command, collected by a thread.
#[derive(Debug)]
struct Stream {
    bytes: Arc<Mutex<Vec<u8>>>,
    reader: Option<std::thread::JoinHandle<()>>,
}

impl Stream {
    fn collect(mut from: impl Read + Send + 'static) -> Self {
        let bytes = Arc::new(Mutex::new(Vec::new()));
        let into = Arc::clone(&bytes);
        let reader = std::thread::spawn(move || {
            let mut part = [0; 8192];
            while let Ok(read @ 1..) = from.read(&mut part) {
                into.lock().extend_from_slice(&part[..read]);
            }
        });
        Self { bytes, reader: Some(reader) }
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&self.bytes.lock()).into_owned()
    }

    /// Returns the complete stream after the command has ended.
    fn finish(&mut self) -> String {
        if let Some(reader) = self.reader.take() {
            reader.join().expect("the reader does not panic");
        }
        self.text()
    }
}

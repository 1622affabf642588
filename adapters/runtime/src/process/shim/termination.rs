//! The termination message of a container: the file that it can write, or the end of its log as a
//! fallback. The limits are those of the kubelet's `kubecontainer` package.

use crate::log_format;
use crate::process::wire::MountPoint;
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use steersman_domain::ports::TerminationMessage;

/// Name of the file in the directory of a container attempt.
const FILE: &str = "termination-log";
/// Maximum size of the message in bytes. The end of the file is used.
const MAX_MESSAGE: usize = 4096;
/// Limits of the log fallback, in bytes and lines.
const MAX_LOG: usize = 2048;
const MAX_LOG_LINES: usize = 80;
/// Number of bytes to read from the end of the log. Contains the fallback in any case: the longest
/// entry, and the headers of all lines.
const LOG_TAIL: u64 = 32 * 1024;

/// Creates the empty file, and returns its mount. `None` if the container has no such file.
pub(super) fn prepare(dir: &Path, config: &TerminationMessage) -> io::Result<Option<MountPoint>> {
    if config.path.as_os_str().is_empty() {
        return Ok(None);
    }
    let source = dir.join(FILE);
    File::create(&source)?;
    // Any user of the container can write it.
    fs::set_permissions(&source, Permissions::from_mode(0o666))?;
    Ok(Some(MountPoint { placeholder: true, ..MountPoint::new(source, config.path.clone()) }))
}

/// Returns the message of a container that has ended. Its log must be complete.
pub(super) fn read(dir: &Path, config: &TerminationMessage, exit_code: i32) -> String {
    let message = tail(&dir.join(FILE), MAX_MESSAGE as u64).unwrap_or_default();
    if !message.is_empty() || exit_code == 0 || !config.log_on_error {
        return String::from_utf8_lossy(&message).into_owned();
    }
    let text = last_lines(dir).unwrap_or_default();
    String::from_utf8_lossy(&text[text.len().saturating_sub(MAX_LOG)..]).into_owned()
}

fn tail(path: &Path, bytes: u64) -> io::Result<Vec<u8>> {
    let mut file = File::open(path)?;
    let length = file.metadata()?.len();
    file.seek(SeekFrom::Start(length.saturating_sub(bytes)))?;
    let mut text = Vec::new();
    file.take(bytes).read_to_end(&mut text)?;
    Ok(text)
}

/// Returns the last lines of the log, including those before the last rotation.
fn last_lines(dir: &Path) -> io::Result<Vec<u8>> {
    let sequences = log_format::sequences(dir)?;
    let mut lines: Vec<Vec<u8>> = vec![Vec::new()];
    for sequence in &sequences[sequences.len().saturating_sub(2)..] {
        for entry in tail(&log_format::file(dir, *sequence), LOG_TAIL)?.split(|b| *b == b'\n') {
            let Some((_, ends, text)) = log_format::parse_entry(entry) else { continue };
            if let Some(line) = lines.last_mut() {
                line.extend_from_slice(text);
            }
            if ends {
                lines.last_mut().into_iter().for_each(|line| line.push(b'\n'));
                lines.push(Vec::new());
            }
        }
    }
    lines.retain(|line| !line.is_empty());
    Ok(lines.split_off(lines.len().saturating_sub(MAX_LOG_LINES)).concat())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_format::Stream;
    use crate::process::shim::log_writer::LogWriter;

    fn config(log_on_error: bool) -> TerminationMessage {
        TerminationMessage { path: "/dev/termination-log".into(), log_on_error }
    }

    #[test]
    fn the_last_bytes_of_the_file_are_the_message() {
        let dir = tempfile::tempdir().unwrap();
        let mount = prepare(dir.path(), &config(true)).unwrap().unwrap();
        fs::write(&mount.source, [vec![b'x'; 9], vec![b'y'; MAX_MESSAGE]].concat()).unwrap();
        assert_eq!(read(dir.path(), &config(true), 1), "y".repeat(MAX_MESSAGE));
        assert_eq!(prepare(dir.path(), &TerminationMessage::default()).unwrap(), None);
    }

    #[test]
    fn the_end_of_the_log_stands_in_for_an_empty_file_after_a_failure() {
        let dir = tempfile::tempdir().unwrap();
        prepare(dir.path(), &config(true)).unwrap();
        let mut log = LogWriter::create(dir.path(), 600, 5).unwrap();
        (0..100).for_each(|line| log.write(Stream::Out, format!("{line}\n").as_bytes()));
        log.write(Stream::Err, b"out of luck");
        log.finish();
        let message = read(dir.path(), &config(true), 1);
        assert!(message.ends_with("98\n99\nout of luck"), "{message}");
        assert_eq!((read(dir.path(), &config(true), 0), read(dir.path(), &config(false), 1)), Default::default());
    }
}

//! The rotation of a log that is the standard error of processes. They cannot switch to another file, so the
//! file keeps its name and loses its content, as with logrotate's `copytruncate`.

use std::fs::File;
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

/// Moves the content of a log to `NAME.1` if it has reached `max_bytes`. Its writers must have opened it for
/// appending. A line that is written between the end of the copy and the truncation is lost.
///
/// # Errors
/// When the log cannot be opened, copied or truncated. A log that cannot be copied, as on a full disk, keeps its content
/// until it has twice the size.
pub fn rotate_in_place(path: &Path, max_bytes: u64) -> io::Result<()> {
    let bytes = path.metadata()?.len();
    if bytes < max_bytes {
        return Ok(());
    }
    let mut log = File::options().read(true).write(true).open(path)?;
    let backup = path.with_added_extension("1");
    let mut backup = File::options().write(true).create(true).truncate(true).mode(0o600).open(backup);
    let copied = match &mut backup {
        Ok(backup) => io::copy(&mut log, backup).map(drop),
        Err(error) => Err(error.kind().into()),
    };
    // The log is truncated before the backup is closed. Closing can be slow, and lines written meanwhile would be lost.
    if copied.is_ok() || bytes / 2 >= max_bytes {
        log.set_len(0)?;
    }
    copied
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::Write as _;

    #[test]
    fn a_writer_goes_on_in_the_emptied_file() {
        let directory = tempfile::tempdir().unwrap();
        let [path, backup] = ["a.log", "a.log.1"].map(|name| directory.path().join(name));
        let mut writer = File::options().append(true).create(true).open(&path).unwrap();
        for line in ["first\n", "second\n", "third\n", "4th\n", "5th\n"] {
            writer.write_all(line.as_bytes()).unwrap();
            rotate_in_place(&path, 10).unwrap();
        }
        assert_eq!(fs::read_to_string(backup).unwrap(), "third\n4th\n");
        assert_eq!(fs::read_to_string(path).unwrap(), "5th\n");
    }

    #[test]
    fn a_log_that_cannot_be_copied_is_emptied_at_twice_the_size() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.log");
        fs::write(&path, "a long line").unwrap();
        fs::create_dir(directory.path().join("a.log.1")).unwrap();
        rotate_in_place(&path, 10).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"a long line");
        rotate_in_place(&path, 5).unwrap_err();
        assert_eq!(fs::read(path).unwrap(), b"");
    }
}

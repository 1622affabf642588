//! A reader of log files: forwards from a position, in order over all files of one container
//! attempt.

use crate::log_format::{self, TIME};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use steersman_domain::pod_logs::LogPosition;

/// Number of bytes per read.
const CHUNK: usize = 64 * 1024;

/// The format and the start of the output.
#[derive(Clone, Debug, Default)]
pub(crate) struct LineFormat {
    pub(crate) tail: Option<u64>,
    /// In the timestamp format of entries, whose byte order is the order in time.
    pub(crate) since: Option<[u8; TIME]>,
    /// The time of the newest line, in the same format. `tail` counts from there.
    pub(crate) until: Option<[u8; TIME]>,
    pub(crate) timestamps: bool,
    pub(crate) limit_bytes: Option<u64>,
}

/// The result of one read.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Empty if everything that was read is filtered out.
    Text(Vec<u8>),
    /// The end of the log was reached.
    CaughtUp,
    /// The byte limit was reached.
    LimitReached,
}

#[derive(Debug)]
pub(crate) struct LogReader {
    dir: PathBuf,
    sequence: u64,
    file: Option<File>,
    /// A partial entry.
    rest: Vec<u8>,
    format: LineFormat,
    remaining_bytes: Option<u64>,
    /// The next entry starts a line.
    at_line_start: bool,
}

impl LogReader {
    /// Opens the log at the position of the query: the start of the oldest file, or the first of
    /// the last N lines.
    pub(crate) fn open(dir: &Path, format: LineFormat) -> io::Result<Self> {
        let sequences = log_format::sequences(dir)?;
        let first = sequences.first().copied().unwrap_or(0);
        let remaining_bytes = format.limit_bytes;
        let mut reader = LogReader {
            dir: dir.to_owned(),
            sequence: first,
            file: None,
            rest: Vec::new(),
            format,
            remaining_bytes,
            at_line_start: true,
        };
        match reader.format.tail {
            None => reader.file = reader.open_file(first)?,
            Some(lines) => {
                let (sequence, offset) = find_tail(dir, &sequences, lines, reader.format.until)?;
                reader.sequence = sequence;
                reader.file = reader.open_file(sequence)?;
                if let Some(file) = &mut reader.file {
                    file.seek(SeekFrom::Start(offset))?;
                }
            }
        }
        Ok(reader)
    }

    /// Opens the log at the [`position`](Self::position) of an earlier reader. If a rotation has deleted that file,
    /// it goes on with the oldest one.
    pub(crate) fn resume(dir: &Path, format: LineFormat, position: LogPosition) -> io::Result<Self> {
        let mut reader = Self::open(dir, LineFormat { tail: None, ..format })?;
        if let Some(mut file) = reader.open_file(position.file)? {
            file.seek(SeekFrom::Start(position.offset))?;
            reader.sequence = position.file;
            reader.file = Some(file);
            reader.at_line_start = position.at_line_start;
        }
        Ok(reader)
    }

    /// Returns the place of the next entry.
    pub(crate) fn position(&mut self) -> io::Result<LogPosition> {
        let read = self.file.as_mut().map_or(Ok(0), Seek::stream_position)?;
        let offset = read.saturating_sub(self.rest.len() as u64);
        Ok(LogPosition { file: self.sequence, offset, at_line_start: self.at_line_start })
    }

    fn open_file(&self, sequence: u64) -> io::Result<Option<File>> {
        match File::open(log_format::file(&self.dir, sequence)) {
            Ok(file) => Ok(Some(file)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Reads the next chunk.
    pub(crate) fn step(&mut self) -> io::Result<Step> {
        loop {
            if self.remaining_bytes == Some(0) {
                return Ok(Step::LimitReached);
            }
            let mut output = Vec::new();
            if self.read_chunk()? == 0 {
                // The writer starts a new file only after the last byte of the old one, so one more
                // read is enough.
                let Some(next) = self.next_sequence()? else { return Ok(Step::CaughtUp) };
                if self.read_chunk()? == 0 {
                    (self.sequence, self.file) = (next, self.open_file(next)?);
                    continue;
                }
            }
            self.take_entries(&mut output);
            return Ok(Step::Text(output));
        }
    }

    fn read_chunk(&mut self) -> io::Result<usize> {
        let Some(file) = &mut self.file else { return Ok(0) };
        let buffered = self.rest.len();
        self.rest.resize(buffered + CHUNK, 0);
        let read = file.read(&mut self.rest[buffered..]);
        self.rest.truncate(buffered + read.as_ref().map_or(0, |n| *n));
        read
    }

    fn next_sequence(&self) -> io::Result<Option<u64>> {
        Ok(log_format::sequences(&self.dir)?.into_iter().find(|s| *s > self.sequence || self.file.is_none()))
    }

    fn take_entries(&mut self, output: &mut Vec<u8>) {
        let rest = std::mem::take(&mut self.rest);
        let complete_len = rest.iter().rposition(|b| *b == b'\n').map_or(0, |at| at + 1);
        for line in rest[..complete_len].split_inclusive(|b| *b == b'\n') {
            let Some((time, ends, text)) = log_format::parse_entry(&line[..line.len() - 1]) else { continue };
            if self.format.since.as_ref().is_some_and(|since| time < &since[..]) || is_after(time, self.format.until) {
                continue;
            }
            if self.format.timestamps && self.at_line_start {
                output.extend_from_slice(time);
                output.push(b' ');
            }
            output.extend_from_slice(text);
            if ends {
                output.push(b'\n');
            }
            self.at_line_start = ends;
        }
        self.rest = rest[complete_len..].to_vec();
        if let Some(remaining_bytes) = &mut self.remaining_bytes {
            output.truncate(usize::try_from(*remaining_bytes).unwrap_or(usize::MAX));
            *remaining_bytes -= output.len() as u64;
        }
    }
}

fn is_after(time: &[u8], until: Option<[u8; TIME]>) -> bool {
    until.is_some_and(|until| time > &until[..])
}

/// Finds the start of the last lines by reading backwards. Returns the file and the offset.
fn find_tail(dir: &Path, sequences: &[u64], lines: u64, until: Option<[u8; TIME]>) -> io::Result<(u64, u64)> {
    let last = sequences.last().copied().unwrap_or(0);
    let mut counter = TailCounter { wanted: lines, until, seen: 0, later_text: false };
    for sequence in sequences.iter().rev() {
        let Ok(file) = File::open(log_format::file(dir, *sequence)) else { continue };
        let length = file.metadata()?.len();
        if lines == 0 {
            return Ok((*sequence, length));
        }
        if let Some(offset) = counter.scan(&file, length)? {
            return Ok((*sequence, offset));
        }
    }
    Ok((sequences.first().copied().unwrap_or(last), 0))
}

/// Counts lines backwards. An entry with the tag for a full line ends one; text after the last such
/// entry is a line, too.
struct TailCounter {
    wanted: u64,
    until: Option<[u8; TIME]>,
    seen: u64,
    /// There is text after the entry that is examined next.
    later_text: bool,
}

impl TailCounter {
    /// Scans one file backwards. Returns the offset if the lines start in it.
    fn scan(&mut self, file: &File, length: u64) -> io::Result<Option<u64>> {
        // The bytes from `start` on. Entries are removed from its end.
        let mut buffer: Vec<u8> = Vec::new();
        let mut start = length;
        loop {
            // An entry is complete if the newline before it is in the buffer, or if it starts the
            // file.
            while let Some(end) = buffer.iter().rposition(|b| *b == b'\n') {
                let before = buffer[..end].iter().rposition(|b| *b == b'\n');
                let begin = match before {
                    Some(at) => at + 1,
                    None if start == 0 => 0,
                    None => break,
                };
                if self.entry(&buffer[begin..end]) {
                    return Ok(Some(start + end as u64 + 1));
                }
                buffer.truncate(begin);
            }
            if start == 0 {
                return Ok(None);
            }
            let size = start.min(CHUNK as u64);
            start -= size;
            let mut block = vec![0; usize::try_from(size).unwrap_or(CHUNK)];
            file.read_exact_at(&mut block, start)?;
            block.extend_from_slice(&buffer);
            buffer = block;
        }
    }

    /// Counts the entry before all earlier ones. Returns true if the text after it is all that was
    /// requested.
    fn entry(&mut self, line: &[u8]) -> bool {
        let entry = log_format::parse_entry(line);
        if entry.is_some_and(|(time, _, _)| is_after(time, self.until)) {
            return false;
        }
        let ends = entry.is_some_and(|(_, ends, _)| ends);
        if ends && self.later_text {
            self.seen += 1;
            if self.seen == self.wanted {
                return true;
            }
        }
        self.later_text = true;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log_format::Stream;

    fn write(dir: &Path, sequence: u64, entries: &[(i64, bool, &str)]) {
        let mut bytes = Vec::new();
        for (secs, complete_len, text) in entries {
            let time = log_format::format_time(i128::from(*secs) * 1_000_000_000);
            log_format::push_entry(&mut bytes, &time, Stream::Out, *complete_len, text.as_bytes());
        }
        std::fs::write(log_format::file(dir, sequence), bytes).unwrap();
    }

    fn all(dir: &Path, format: LineFormat) -> String {
        let mut reader = LogReader::open(dir, format).unwrap();
        let mut text = Vec::new();
        while let Step::Text(more) = reader.step().unwrap() {
            text.extend(more);
        }
        String::from_utf8(text).unwrap()
    }

    fn sample() -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), 3, &[(1, true, "one"), (2, true, "two")]);
        write(dir.path(), 4, &[(3, false, "thr"), (4, true, "ee"), (5, true, "four"), (6, false, "fi")]);
        dir
    }

    #[test]
    fn files_are_read_in_order_and_partial_lines_are_joined() {
        assert_eq!(all(sample().path(), LineFormat::default()), "one\ntwo\nthree\nfour\nfi");
    }

    #[test]
    fn the_tail_counts_lines_over_files() {
        let dir = sample();
        let tail = |n| all(dir.path(), LineFormat { tail: Some(n), ..LineFormat::default() });
        let output: Vec<_> = (0..7).map(tail).collect();
        let expected = [
            "",
            "fi",
            "four\nfi",
            "three\nfour\nfi",
            "two\nthree\nfour\nfi",
            "one\ntwo\nthree\nfour\nfi",
            "one\ntwo\nthree\nfour\nfi",
        ];
        assert_eq!(output, expected);
    }

    #[test]
    fn the_tail_of_a_large_file_begins_at_the_right_line() {
        let dir = tempfile::tempdir().unwrap();
        let texts: Vec<String> = (0..9000).map(|n| format!("{n}{}", "x".repeat(n % 97))).collect();
        let entries: Vec<_> = texts.iter().map(|text| (1, true, text.as_str())).collect();
        write(dir.path(), 0, &entries);
        for tail in [1, 700, 8999] {
            let got = all(dir.path(), LineFormat { tail: Some(tail as u64), ..LineFormat::default() });
            let expected: String = texts[9000 - tail..].iter().map(|text| format!("{text}\n")).collect();
            assert!(got == expected, "tail {tail}");
        }
    }

    #[test]
    fn since_timestamps_and_limits_are_honoured() {
        let dir = sample();
        let since = Some(log_format::format_time(5_000_000_000));
        assert_eq!(all(dir.path(), LineFormat { since, ..LineFormat::default() }), "four\nfi");
        let output = all(dir.path(), LineFormat { timestamps: true, tail: Some(3), ..LineFormat::default() });
        assert_eq!(
            output,
            "1970-01-01T00:00:03.000000000Z three\n1970-01-01T00:00:05.000000000Z four\n1970-01-01T00:00:06.000000000Z fi"
        );
        assert_eq!(all(dir.path(), LineFormat { limit_bytes: Some(6), ..LineFormat::default() }), "one\ntw");
    }

    #[test]
    fn a_following_reader_continues_in_the_next_file() {
        let dir = tempfile::tempdir().unwrap();
        write(dir.path(), 0, &[(1, true, "one")]);
        let mut reader = LogReader::open(dir.path(), LineFormat::default()).unwrap();
        assert_eq!(reader.step().unwrap(), Step::Text(b"one\n".to_vec()));
        assert_eq!(reader.step().unwrap(), Step::CaughtUp);
        write(dir.path(), 1, &[(2, true, "two")]);
        std::fs::remove_file(log_format::file(dir.path(), 0)).unwrap();
        assert_eq!(reader.step().unwrap(), Step::Text(b"two\n".to_vec()));
        assert_eq!(reader.step().unwrap(), Step::CaughtUp);
    }
}

//! Follows the output of a running container.

use super::merge::{LogLine, LogSource};
use super::viewer::{LineFilter, ShownLine};
use crate::ports::ByteStream;
use futures_util::stream::{BoxStream, StreamExt as _};
use std::future::ready;
use steersman_domain::Time;

/// The rest of a longer line is dropped, so that a program that never ends its line cannot use up the memory.
const MAX_LINE_BYTES: usize = 1 << 20;

/// Splits a log stream into lines, and keeps those that are newer than `after` and pass the filter.
pub(super) fn new_lines(
    log: ByteStream,
    source: LogSource,
    after: Time,
    filter: LineFilter,
) -> BoxStream<'static, Vec<ShownLine>> {
    let mut unfinished = Vec::new();
    let mut previous = after;
    let chunks = log.take_while(|chunk| ready(chunk.is_ok())).map(move |chunk| {
        let mut shown = Vec::new();
        for piece in chunk.unwrap_or_default().split_inclusive(|byte| *byte == b'\n') {
            let text = piece.strip_suffix(b"\n").unwrap_or(piece);
            unfinished.extend_from_slice(&text[..text.len().min(MAX_LINE_BYTES - unfinished.len())]);
            if piece.ends_with(b"\n") {
                let line = LogLine::parse(source.clone(), std::mem::take(&mut unfinished), previous);
                previous = line.time;
                if line.time > after {
                    shown.extend(filter.show(&line));
                }
            }
        }
        shown
    });
    chunks.filter(|lines| ready(!lines.is_empty())).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use std::sync::Arc;

    #[tokio::test]
    async fn the_log_continues_after_split_repeated_and_huge_lines() {
        let huge = "x".repeat(MAX_LINE_BYTES);
        let chunks = [
            "1970-01-01T00:00:01Z seen\n1970-01-01T00:00:02Z sp",
            "lit\n1970-01-01T00:00:02Z same time\n1970-01-01T00:00:03Z ",
            &huge,
            &huge,
            "\n1970-01-01T00:00:04Z after\n",
        ];
        let log = futures_util::stream::iter(chunks.map(|chunk| Ok(Bytes::from(chunk.to_owned())))).boxed();
        let source = LogSource { pod: "web".into(), container: "app".into() };
        let lines = new_lines(log, source, Time::from_secs(1), LineFilter::new("", Arc::default())).concat().await;
        let starts = Vec::from_iter(lines.iter().map(|line| &line.text[..5]));
        assert_eq!(starts, ["split", "same ", "xxxxx", "after"]);
        assert!(lines[2].text.len() < 10_000 && lines[2].omitted_bytes > 0);
    }
}

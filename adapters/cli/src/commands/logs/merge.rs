//! Prints the lines of several runs in time order.

use super::Logs;
use crate::client::Api;
use crate::out;
use std::collections::VecDeque;
use steersman_projects::pod_logs::{LogAccess, MergedLines, RunLines};

/// The size from which output is written. A write for each line would take longer than all the rest.
const OUTPUT_BYTES: usize = 16 * 1024;

/// Prints runs. A run that cannot be read fails the command after the others are printed.
pub(super) async fn print(logs: &Logs, api: &Api, namespace: &str, runs: Vec<RunLines>) -> anyhow::Result<()> {
    let mut lines = MergedLines::new(LogAccess { api, namespace, hides_secrets: logs.hide_secrets }, runs);
    // With --all-containers, the other output has the last lines of each container too.
    let tail = if logs.all_containers { None } else { logs.tail_lines() };
    let mut last = VecDeque::new();
    let mut unwritten = Vec::new();
    while let Some(line) = lines.next().await {
        let prefix = if logs.prefix { format!("[{}] ", line.source) } else { String::new() };
        let output = [prefix.as_bytes(), if logs.timestamps { &line.stamped } else { line.text() }, b"\n"].concat();
        match tail {
            None => unwritten.extend(output),
            Some(tail) => {
                last.push_back(output);
                if last.len() as u64 > tail {
                    last.pop_front();
                }
            }
        }
        if unwritten.len() >= OUTPUT_BYTES {
            out::print(std::mem::take(&mut unwritten))?;
        }
    }
    unwritten.extend(last.into_iter().flatten());
    out::print(unwritten)?;
    Ok(api.host.combine_errors(lines.failures)?)
}

//! Turns BuildKit's status updates into lines, in the style of `docker build --progress=plain`.

use crate::wire::{Status, Step, Task, Timestamp};
use std::collections::{BTreeMap, BTreeSet};

/// A longer line is split, so that a step that never prints a newline needs no more memory than this.
const MAX_LINE_BYTES: usize = 16 << 10;

#[derive(Default)]
struct StepState {
    /// Zero until the step has started.
    number: usize,
    name: String,
    is_reported: bool,
    unfinished_line: Vec<u8>,
    finished_tasks: BTreeSet<String>,
}

#[derive(Default)]
pub(crate) struct Progress {
    steps: BTreeMap<String, StepState>,
    started: usize,
}

fn seconds(time: &Timestamp) -> f64 {
    time.seconds as f64 + f64::from(time.nanos) / 1e9
}

fn size(bytes: i64) -> String {
    match bytes {
        ..1000 => format!("{bytes} B"),
        1000..1_000_000 => format!("{:.1} kB", bytes as f64 / 1e3),
        _ => format!("{:.1} MB", bytes as f64 / 1e6),
    }
}

impl StepState {
    fn flush(&mut self, lines: &mut Vec<String>) {
        let text = String::from_utf8_lossy(&self.unfinished_line);
        // A progress bar redraws its line after each carriage return.
        let last = text.trim_end_matches('\r').rsplit('\r').next().unwrap_or_default();
        lines.push(format!("#{} {last}", self.number));
        self.unfinished_line.clear();
    }

    fn log(&mut self, text: &[u8], lines: &mut Vec<String>) {
        for part in text.split_inclusive(|byte| *byte == b'\n') {
            self.unfinished_line.extend_from_slice(part.strip_suffix(b"\n").unwrap_or(part));
            if part.ends_with(b"\n") || self.unfinished_line.len() > MAX_LINE_BYTES {
                self.flush(lines);
            }
        }
    }

    fn task(&mut self, task: Task, lines: &mut Vec<String>) {
        let bytes = task.current.max(task.total);
        if task.completed.is_some() && bytes > 0 && self.finished_tasks.insert(task.id.clone()) {
            lines.push(format!("#{} {} {}", self.number, task.id, size(bytes)));
        }
    }

    fn complete(&mut self, step: &Step, lines: &mut Vec<String>) {
        let Some((started, completed)) = step.started.as_ref().zip(step.completed.as_ref()) else { return };
        if !self.unfinished_line.is_empty() {
            self.flush(lines);
        }
        // A step can complete several times, for example once for its cache key and once for its files.
        if std::mem::replace(&mut self.is_reported, true) && step.error.is_empty() {
            return;
        }
        let result = match step.error.as_str() {
            "" if step.is_cached => "CACHED".to_owned(),
            "" => format!("DONE {:.1}s", seconds(completed) - seconds(started)),
            error if error.ends_with("context canceled") => "CANCELED".to_owned(),
            error => format!("ERROR: {error}"),
        };
        lines.push(format!("#{} {result}", self.number));
    }
}

impl Progress {
    /// Returns the lines for an update.
    pub(crate) fn update(&mut self, status: Status) -> Vec<String> {
        let mut lines = Vec::new();
        for step in status.steps.iter().filter(|step| step.started.is_some()) {
            let state = self.steps.entry(step.digest.clone()).or_default();
            if state.name != step.name {
                self.started += 1;
                state.number = self.started;
                state.name.clone_from(&step.name);
                lines.push(format!("#{} {}", state.number, step.name));
            }
        }
        for task in status.tasks {
            self.steps.entry(task.step.clone()).or_default().task(task, &mut lines);
        }
        for log in status.logs {
            self.steps.entry(log.step).or_default().log(&log.text, &mut lines);
        }
        for step in &status.steps {
            self.steps.entry(step.digest.clone()).or_default().complete(step, &mut lines);
        }
        lines.extend(status.warnings.iter().map(|it| format!("Warning: {}", String::from_utf8_lossy(&it.summary))));
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Log;

    #[test]
    fn a_step_shows_its_name_whole_log_lines_and_one_result() {
        let at = |seconds| Some(Timestamp { seconds, nanos: 0 });
        let step = Step { digest: "a".into(), name: "RUN make".into(), started: at(1), ..Step::default() };
        let done = Step { completed: at(3), ..step.clone() };
        let update = |step: &Step, text: &'static str| Status {
            steps: vec![step.clone()],
            logs: vec![Log { step: "a".into(), text: text.into() }],
            ..Status::default()
        };
        let mut progress = Progress::default();
        assert_eq!(progress.update(update(&step, "compil")), ["#1 RUN make"]);
        assert_eq!(progress.update(update(&step, "ing\r\n10%\r100%\nlast")), ["#1 compiling", "#1 100%"]);
        assert_eq!(progress.update(update(&done, "")), ["#1 last", "#1 DONE 2.0s"]);
        assert_eq!(progress.update(update(&done, "")), [""; 0]);
    }
}

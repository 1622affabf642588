//! Prints to standard output and standard error, and redraws the progress of workloads on a terminal.

use crate::out::{self, Colour};
use std::io::{self, IsTerminal as _, Write as _};
use steersman_projects::ports::{LiveDisplay, Output, RowHealth, StatusRow};

pub(super) struct Terminal;

impl Output for Terminal {
    fn line(&self, text: &str) -> io::Result<()> {
        out::write(out::escaped_except_colours(&format!("{text}\n")).as_bytes())
    }

    fn note(&self, text: &str) {
        out::eprintln(text);
    }

    fn ask(&self, question: &str) -> Option<String> {
        if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
            return None;
        }
        io::stderr().write_all(out::escaped_except_colours(question).as_bytes()).ok()?;
        // Ctrl-D gives an empty answer, which never counts as consent.
        Some(crate::prompt::read_answer().ok().flatten().unwrap_or_default())
    }

    fn live_display(&self) -> Option<Box<dyn LiveDisplay>> {
        if io::stdout().is_terminal() { Some(Box::new(Frames::default())) } else { None }
    }
}

/// Size of the terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Screen {
    /// Characters per line.
    columns: usize,
    /// Number of lines.
    rows: usize,
    colour: bool,
}

/// Returns the current size of the terminal, which users may change.
fn screen() -> Screen {
    let size = rustix::termios::tcgetwinsize(std::io::stdout()).ok().filter(|size| size.ws_col > 0 && size.ws_row > 0);
    // A terminal that reports no size is assumed to have the usual one.
    let (columns, rows) = size.map_or((80, 24), |size| (size.ws_col.into(), size.ws_row.into()));
    Screen { columns, rows, colour: out::coloured() }
}

/// A display that replaces its previous frame with ANSI escape sequences.
#[derive(Default)]
struct Frames {
    /// Number of lines in the last frame, which the next one replaces.
    drawn: usize,
}

impl Frames {
    /// Returns the text that moves to the first line of the last frame, and clears the rest of the screen.
    fn clear(&mut self) -> String {
        match std::mem::take(&mut self.drawn) {
            0 => String::new(),
            lines => format!("\x1b[{lines}A\x1b[J"),
        }
    }

    /// Returns the text that replaces the last frame.
    fn redraw(&mut self, above: &str, rows: impl ExactSizeIterator<Item = StatusRow>, screen: Screen) -> String {
        let mut text = self.clear() + &out::escaped(above);
        // The cursor cannot move above the screen. One line is for the cursor, and one for the
        // number of hidden lines.
        let max = screen.rows.saturating_sub(2).max(1);
        let all = rows.len();
        let rows: Vec<StatusRow> = rows.take(max).collect();
        let width = rows.iter().map(|row| row.name.chars().count()).max().unwrap_or(0);
        for row in &rows {
            let line = format!("{:width$}  {}", row.name, row.status);
            // A wrapped line would make the line count wrong.
            let line: String = out::escaped(&line).chars().take(screen.columns.saturating_sub(1)).collect();
            let paint = match row.health {
                RowHealth::Ready => Colour::Green,
                RowHealth::Failing => Colour::Red,
                RowHealth::Progressing => Colour::Yellow,
            };
            text.push_str(&if screen.colour { paint.paint(&line) } else { line });
            text.push('\n');
        }
        self.drawn = rows.len();
        if all > max {
            text.push_str(&format!("… and {} more\n", all - max));
            self.drawn += 1;
        }
        text
    }
}

impl LiveDisplay for Frames {
    fn draw(&mut self, above: &str, rows: &mut dyn ExactSizeIterator<Item = StatusRow>) -> io::Result<()> {
        out::write(self.redraw(above, rows, screen()).as_bytes())
    }

    fn erase(&mut self) -> io::Result<()> {
        out::write(self.clear().as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::iter::once;

    const SCREEN: Screen = Screen { columns: 80, rows: 24, colour: false };

    fn ready(name: &str) -> StatusRow {
        StatusRow { name: format!("deployment/{name}"), status: "2/2 ready".to_owned(), health: RowHealth::Ready }
    }

    #[test]
    fn a_frame_fits_on_its_screen() {
        let mut frames = Frames::default();
        let rows = || (0..9).map(|number| ready(&format!("web-{number}")));
        let small = Screen { rows: 4, ..SCREEN };
        let frame = frames.redraw("", rows(), small);
        assert_eq!(frame, "deployment/web-0  2/2 ready\ndeployment/web-1  2/2 ready\n… and 7 more\n");
        assert!(frames.redraw("", rows(), small).starts_with("\x1b[3A"));
    }

    #[test]
    fn a_frame_replaces_the_one_before() {
        let mut frames = Frames::default();
        assert_eq!(frames.redraw("", once(ready("web")), SCREEN), "deployment/web  2/2 ready\n");
        let status = "1/2 ready: 1 of 2 updated replicas are available".to_owned();
        let row = StatusRow { status, health: RowHealth::Progressing, ..ready("web") };
        let frame = frames.redraw("", once(row), Screen { columns: 30, colour: true, ..SCREEN });
        assert_eq!(frame, "\x1b[1A\x1b[J\x1b[33mdeployment/web  1/2 ready: 1 \x1b[0m\n");
    }

    #[test]
    fn text_above_a_frame_cannot_control_the_terminal() {
        let frame = Frames::default().redraw("log: \x1b[2J\n", once(ready("web")), SCREEN);
        assert_eq!(frame, "log: ^[[2J\ndeployment/web  2/2 ready\n");
    }
}

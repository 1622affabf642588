//! Tables in the format of the Python program, which is the layout `simple` of its package
//! tabulate: dashes below the headings, two spaces between columns, numbers right-aligned.

use steersman_cli::out;

/// A cell.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Cell {
    Text(String),
    Number(u64),
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        // A line feed would break the table.
        Cell::Text(out::escaped(text).replace('\n', "\\n").replace('\t', "\\t"))
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

impl From<u64> for Cell {
    fn from(number: u64) -> Self {
        Cell::Number(number)
    }
}

impl From<u32> for Cell {
    fn from(number: u32) -> Self {
        Cell::Number(number.into())
    }
}

/// Minimum difference between the widths of a column and its heading.
const PADDING: usize = 2;

/// Formats a table. All cells of a column have the same type.
pub(super) fn render<const N: usize>(headings: [&str; N], rows: &[[Cell; N]]) -> String {
    let plain: Vec<[String; N]> = rows.iter().map(|row| std::array::from_fn(|at| format_cell(&row[at]))).collect();
    let is_number: [bool; N] = std::array::from_fn(|at| rows.iter().all(|row| matches!(row[at], Cell::Number(_))));
    let widths: [usize; N] = std::array::from_fn(|at| {
        let cells = plain.iter().map(|row| row[at].chars().count());
        cells.max().unwrap_or(0).max(headings[at].chars().count() + PADDING)
    });
    let line = |cells: [&str; N]| {
        let aligned: [String; N] = std::array::from_fn(|at| {
            let cell = cells[at];
            let width = widths[at];
            if is_number[at] { format!("{cell:>width$}") } else { format!("{cell:<width$}") }
        });
        format!("{}\n", aligned.join("  ").trim_end())
    };
    let dashes: [String; N] = std::array::from_fn(|at| "-".repeat(widths[at]));
    let head = [line(headings), format!("{}\n", dashes.join("  "))];
    let body = plain.iter().map(|row| line(std::array::from_fn(|at| row[at].as_str())));
    head.into_iter().chain(body).collect()
}

fn format_cell(cell: &Cell) -> String {
    match cell {
        Cell::Text(text) => text.clone(),
        Cell::Number(number) => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_those_of_tabulate() {
        let headings = ["uid", "name", "image", "phase", "node", "cpu", "mem", "labels"];
        let row = |node: &str, mem: u32| {
            let texts = ["pod-1", "web-1", "nginx", "Running", node].map(Cell::from);
            let [uid, name, image, phase, node] = texts;
            [uid, name, image, phase, node, 1_u32.into(), mem.into(), "app=web".into()]
        };
        let expected = "\
uid    name    image    phase    node      cpu    mem  labels
-----  ------  -------  -------  ------  -----  -----  --------
pod-1  web-1   nginx    Running  a           1    128  app=web
";
        assert_eq!(render(headings, &[row("a", 128)]), expected);
        let wide = render(headings, &[row("a-long-name", 1_234_567), row("", 1)]);
        assert!(wide.contains("Running  a-long-name      1  1234567  app=web\n"), "{wide}");
        assert!(wide.contains("Running                   1        1  app=web\n"), "{wide}");
    }

    #[test]
    fn control_characters_in_cells_are_escaped() {
        assert_eq!(Cell::from("a\nb\x1b[2J"), Cell::Text("a\\nb^[[2J".into()));
    }
}

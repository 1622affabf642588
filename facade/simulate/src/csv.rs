//! CSV tables of nodes and jobs: a header with the column names in any order, then one row each.

use anyhow::{Context as _, bail, ensure};
use serde_json::{Map, Value};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::Path;
use steersman_cli::out;
use steersman_projects::files;

/// What the rows have shown about a column that was read.
#[derive(Debug, Default)]
struct Column {
    /// The first number whose point may separate thousands, such as `16.000`.
    ambiguous: Option<String>,
    /// True if the point of another number can only be a decimal point, as in `0.5`.
    has_decimals: bool,
}

/// A row by column. It records which columns were read, so that unused ones can be reported.
pub(crate) struct Row<'a> {
    header: &'a csv::StringRecord,
    cells: csv::StringRecord,
    used_columns: &'a RefCell<BTreeMap<usize, Column>>,
}

/// Returns whether a number could be one from 1,000 to 999,999 as spreadsheets of many countries write it.
fn looks_grouped(whole: &str, fraction: &str) -> bool {
    (1..=3).contains(&whole.len()) && !whole.starts_with('0') && fraction.len() == 3
}

impl Row<'_> {
    fn position(&self, column: &str) -> Option<usize> {
        self.header.iter().position(|name| name == column)
    }

    /// Returns the text of a column, or `None` if the column is missing or the cell is empty.
    pub(crate) fn text(&self, column: &str) -> Option<&str> {
        let at = self.position(column)?;
        self.used_columns.borrow_mut().entry(at).or_default();
        self.cells.get(at).filter(|text| !text.is_empty())
    }

    /// Returns the number in a column, which must not be negative.
    ///
    /// # Errors
    /// When the cell contains anything else.
    pub(crate) fn number(&self, column: &str) -> anyhow::Result<Option<f64>> {
        let Some(text) = self.text(column) else { return Ok(None) };
        if let Some((whole, fraction)) = text.split_once('.')
            && let Some(at) = self.position(column)
        {
            let mut columns = self.used_columns.borrow_mut();
            let seen = columns.entry(at).or_default();
            if looks_grouped(whole, fraction) {
                seen.ambiguous.get_or_insert_with(|| text.to_owned());
            } else {
                seen.has_decimals = true;
            }
        }
        let number = text.parse().ok().filter(|number: &f64| number.is_finite() && (0.0..=1e15).contains(number));
        number
            .map(Some)
            .with_context(|| format!("{column} is {text:?}: expected a non-negative number, such as 16000 or 1.5"))
    }

    /// Returns the resources of a row: `cpu_milli`, `memory_mib`, and every column with a `/` in
    /// its name.
    ///
    /// # Errors
    /// When a cell is not a number.
    pub(crate) fn amounts(&self) -> anyhow::Result<Map<String, Value>> {
        let mut amounts = Map::new();
        for (column, resource, unit) in [("cpu_milli", "cpu", "m"), ("memory_mib", "memory", "Mi")] {
            if let Some(amount) = self.number(column)? {
                amounts.insert(resource.into(), format!("{}{unit}", round_up(amount)).into());
            }
        }
        for column in self.header.iter().filter(|column| column.contains('/')) {
            if let Some(amount) = self.number(column)?.filter(|amount| *amount > 0.0) {
                amounts.insert(column.into(), round_up(amount).into());
            }
        }
        Ok(amounts)
    }
}

/// Rounds up a number from [`Row::number`].
pub(crate) fn round_up(number: f64) -> u64 {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the number is from 0 to 1e15")]
    let rounded = number.ceil() as u64;
    rounded
}

/// Returns the text of a file in UTF-8 or UTF-16.
///
/// # Errors
/// When it cannot be read, or has another encoding.
pub(crate) fn read_text(path: &Path) -> anyhow::Result<String> {
    let context = || format!("cannot read {}", path.display());
    files::decode_text(&std::fs::read(path).with_context(context)?).with_context(context)
}

/// Returns whether the name of a file is that of a table.
pub(crate) fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|end| end.eq_ignore_ascii_case("csv") || end.eq_ignore_ascii_case("tsv"))
}

/// Returns the separator of the first line with any content. Spreadsheets of many countries use semicolons or tabs.
fn delimiter(text: &str) -> u8 {
    let first = text.lines().find(|line| line.contains(char::is_alphanumeric)).unwrap_or_default();
    let count = |mark: &u8| first.bytes().filter(|byte| byte == mark).count();
    [b'\t', b';', b','].into_iter().max_by_key(count).unwrap_or(b',')
}

/// Returns whether a record has no data: it is blank, or the line `sep=;` with which Excel names its separator.
fn is_filler(record: &csv::StringRecord) -> bool {
    let mut cells = record.iter().filter(|cell| !cell.is_empty());
    matches!((cells.next(), cells.next()), (None | Some("sep="), None))
}

/// Returns the line of a record. The reader's own number is too low after blank lines and with CRLF.
fn line_of(record: &csv::StringRecord, text: &str) -> usize {
    let start = record.position().and_then(|position| usize::try_from(position.byte()).ok()).unwrap_or(0);
    let rest = text.get(start..).unwrap_or_default().trim_start_matches(['\r', '\n']);
    text[..text.len() - rest.len()].matches('\n').count() + 1
}

/// Converts every row with `make`. Also returns notes for the user: on unused columns, and on ambiguous numbers.
///
/// # Errors
/// When a row is invalid; the error names the line.
pub(crate) fn read<T>(
    text: &str,
    make: impl Fn(&Row<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<(Vec<T>, Vec<String>)> {
    let mut reader = csv::ReaderBuilder::new()
        .trim(csv::Trim::All)
        .has_headers(false)
        .flexible(true)
        .delimiter(delimiter(text))
        .from_reader(text.as_bytes());
    let mut records = reader.records().filter(|record| !record.as_ref().is_ok_and(is_filler));
    let plain = |name: &str| if name.contains('/') { name.to_owned() } else { name.to_lowercase() };
    let header: csv::StringRecord = records.next().transpose()?.unwrap_or_default().iter().map(plain).collect();
    let used_columns = RefCell::default();
    let mut items = Vec::new();
    for record in records {
        let row = Row { header: &header, cells: record?, used_columns: &used_columns };
        match check_length(&row).and_then(|()| make(&row)) {
            Ok(item) => items.push(item),
            Err(error) => {
                let columns: Vec<&str> = header.iter().collect();
                bail!("line {}: {error:#} (the columns are {})", line_of(&row.cells, text), columns.join(", "));
            }
        }
    }
    Ok((items, notes(&header, &used_columns.into_inner())))
}

fn check_length(row: &Row<'_>) -> anyhow::Result<()> {
    let found = row.cells.len();
    let expected = row.header.len();
    ensure!(found == expected, "the row has {found} cells, but the header has {expected}");
    Ok(())
}

fn notes(header: &csv::StringRecord, used: &BTreeMap<usize, Column>) -> Vec<String> {
    let mut notes = Vec::new();
    let mut unused = Vec::new();
    for (at, name) in header.iter().enumerate().filter(|(_, name)| !name.is_empty()) {
        match used.get(&at) {
            None => unused.push(name),
            Some(Column { ambiguous: Some(number), has_decimals: false }) => notes.push(format!(
                "warning: {name} has {number}, where the dot is read as a decimal point: if it is a thousands \
                    separator, write {}",
                number.replace('.', "")
            )),
            Some(_) => {}
        }
    }
    if !unused.is_empty() {
        notes.push(format!("note: unused columns: {}", unused.join(", ")));
    }
    notes
}

/// Prints the notes of [`read`].
pub(crate) fn print_notes(notes: &[String]) {
    notes.iter().for_each(out::eprintln);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn durations(text: &str) -> anyhow::Result<(Vec<f64>, Vec<String>)> {
        read(text, |row| {
            row.text("name").context("no name")?;
            row.number("duration")?.context("no duration")
        })
    }

    #[test]
    fn what_spreadsheets_add_is_skipped() {
        for text in [
            "name,duration\na,1\n,\n \nb,2\n,\n",
            "\n;\nname;duration\r\na;1\r\n\r\nb;2",
            "\u{feff}sep=;\nName;Duration\na;1\nb;2\n",
            "name\tduration\t\na\t1\t\n\t\t\nb\t2\t\n",
        ] {
            assert_eq!(durations(text).expect(text), (vec![1.0, 2.0], Vec::new()), "{text:?}");
        }
    }

    #[test]
    fn a_point_that_may_separate_thousands_gets_a_warning() {
        for text in ["name;duration\na;60\nb;5.400\n", "name,duration\na,5.400\nb,16.000\n"] {
            let (_, notes) = durations(text).expect(text);
            assert!(
                matches!(&notes[..], [note] if note.contains("duration has 5.400") && note.ends_with("write 5400"))
            );
        }
        for decimal in ["0.250", "1.5", "1234.567"] {
            let read = durations(&format!("name,duration\na,5.400\nb,{decimal}\n")).expect(decimal);
            assert_eq!((read.0[0], read.1), (5.4, Vec::new()), "{decimal} shows what the point means");
        }
    }

    #[test]
    fn errors_name_the_line_of_the_file() {
        for (text, expected) in [
            ("name,duration\r\na,1\r\n\r\nb,\"16,000\"\r\n", "line 4: duration is \"16,000\""),
            ("\nname,duration\n,\na\n", "line 4: the row has 1 cells, but the header has 2"),
            ("name,duration\na,1,5\n", "line 2: the row has 3 cells"),
        ] {
            let error = durations(text).expect_err(text).to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}

//! CSV tables of nodes and jobs: a header with the column names in any order, then one row each.

use anyhow::Context as _;
use serde_json::{Map, Value};
use std::cell::RefCell;
use std::collections::BTreeSet;
use steersman_cli::out;

/// A row by column. It records which columns were read, so that unused ones can be reported.
pub(super) struct Row<'a> {
    header: &'a csv::StringRecord,
    cells: csv::StringRecord,
    used_columns: &'a RefCell<BTreeSet<String>>,
}

impl Row<'_> {
    /// Returns the text of a column, or `None` if the column is missing or the cell is empty.
    pub(super) fn text(&self, column: &str) -> Option<&str> {
        let at = self.header.iter().position(|name| name == column)?;
        if !self.used_columns.borrow().contains(column) {
            self.used_columns.borrow_mut().insert(column.to_owned());
        }
        self.cells.get(at).filter(|text| !text.is_empty())
    }

    /// Returns the number in a column, which must not be negative.
    ///
    /// # Errors
    /// When the cell contains anything else.
    pub(super) fn number(&self, column: &str) -> anyhow::Result<Option<f64>> {
        let Some(text) = self.text(column) else { return Ok(None) };
        let number = text.parse().ok().filter(|number: &f64| number.is_finite() && (0.0..=1e15).contains(number));
        number.map(Some).with_context(|| format!("{column} is {text:?}: expected a number from 0"))
    }

    /// Returns the resources of a row: `cpu_milli`, `memory_mib`, and every column with a `/` in
    /// its name.
    ///
    /// # Errors
    /// When a cell is not a number.
    pub(super) fn amounts(&self) -> anyhow::Result<Map<String, Value>> {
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
pub(super) fn round_up(number: f64) -> u64 {
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the number is from 0 to 1e15")]
    let rounded = number.ceil() as u64;
    rounded
}

/// Converts every row with `make`. Also returns the columns that no row used.
///
/// # Errors
/// When a row is invalid; the error names the line.
pub(super) fn read<T>(
    text: &str,
    make: impl Fn(&Row<'_>) -> anyhow::Result<T>,
) -> anyhow::Result<(Vec<T>, Vec<String>)> {
    // Spreadsheets of many countries separate by semicolons or tabs.
    let first = text.lines().next().unwrap_or_default();
    let delimiter =
        [b'\t', b';', b','].into_iter().max_by_key(|mark| first.bytes().filter(|byte| byte == mark).count());
    let mut reader = csv::ReaderBuilder::new()
        .trim(csv::Trim::All)
        .delimiter(delimiter.unwrap_or(b','))
        .from_reader(text.as_bytes());
    let plain = |name: &str| if name.contains('/') { name.to_owned() } else { name.to_lowercase() };
    let header: csv::StringRecord = reader.headers().context("line 1")?.iter().map(plain).collect();
    let used_columns = RefCell::default();
    let mut items = Vec::new();
    for record in reader.records() {
        let cells = record?;
        let line = cells.position().map_or(0, csv::Position::line);
        let row = Row { header: &header, cells, used_columns: &used_columns };
        let columns = || header.iter().collect::<Vec<_>>().join(", ");
        items.push(
            make(&row).map_err(|error| anyhow::anyhow!("line {line}: {error:#} (the columns are {})", columns()))?,
        );
    }
    let used_columns = used_columns.into_inner();
    let unused = header.iter().filter(|column| !used_columns.contains(*column)).map(str::to_owned);
    Ok((items, unused.collect()))
}

/// Prints the unused columns.
pub(super) fn print_unused(columns: &[String]) {
    if !columns.is_empty() {
        out::eprintln(format!("note: unused columns: {}", columns.join(", ")));
    }
}

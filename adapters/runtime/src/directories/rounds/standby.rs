//! The directory of a standby.
//!
//! ```text
//! data    the files
//! table   their table, with the moment that they show
//! round/  what a round has sent: see `apply`
//! next    the table after that round. Its arrival commits the round
//! applied an empty file, whose `ctime` is later than that of every file that a round has written
//! damaged how the files differed from the table. The table was then read from them, and the next round mends them
//! ```
//!
//! The standby shows the moment of `table` if `data` exists and `next` does not. Every change of these files
//! holds a lock on the directory.

use super::apply::apply;
use super::compare::first_difference;
use super::scan::{Pass, Scanner};
use super::table::{Head, Table};
use crate::directories::attributes::Stamp;
use crate::directories::budget::Budget;
use crate::directories::places::{if_present, open_top};
use crate::directories::restore::replace;
use crate::portable::syncfs;
use crate::tree_removal::remove_tree;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use steersman_domain::{Time, ports};
use steersman_files::{Durability, Replacement};

pub(super) const DATA: &str = "data";
pub(super) const TABLE: &str = "table";
pub(super) const ROUND: &str = "round";
pub(super) const NEXT: &str = "next";
const APPLIED: &str = "applied";
const DAMAGED: &str = "damaged";

/// Maximum wait for the lock. The receiver of a dropped round ends soon, but one whose sender has vanished may not.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);
const LOCK_INTERVAL: Duration = Duration::from_millis(10);

/// A standby, with its lock.
pub(in crate::directories) struct Standby {
    pub(super) path: PathBuf,
    pub(super) directory: File,
}

impl Standby {
    /// Locks a standby that exists.
    pub(in crate::directories) fn open(path: &Path) -> io::Result<Self> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        let directory = File::open(path)?;
        loop {
            match directory.try_lock() {
                Ok(()) => break,
                Err(TryLockError::Error(error)) => return Err(error),
                Err(TryLockError::WouldBlock) if Instant::now() < deadline => std::thread::sleep(LOCK_INTERVAL),
                Err(TryLockError::WouldBlock) => {
                    return Err(io::Error::other("another sync round is still using the standby"));
                }
            }
        }
        if fs::metadata(path)?.ino() != directory.metadata()?.ino() {
            return Err(io::Error::new(io::ErrorKind::NotFound, "the standby was removed in the meantime"));
        }
        Ok(Standby { path: path.to_owned(), directory })
    }

    /// Locks a standby, which is created if it is missing.
    pub(super) fn create(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        Standby::open(path)
    }

    /// Applies a round that is committed, and discards one that is not.
    pub(in crate::directories) fn settle(&self) -> io::Result<()> {
        if let Some((next, _)) = if_present(Table::load(&self.path.join(NEXT), &Budget::unlimited()))? {
            match if_present(Table::load(&self.path.join(TABLE), &Budget::unlimited()))? {
                Some((base, _)) => {
                    apply(&self.path.join(DATA), &self.path.join(ROUND), &base.tree, &next.tree)?;
                    self.complete()?;
                }
                // A removal was interrupted.
                None => self.clear()?,
            }
        }
        remove_tree(&self.path.join(ROUND))
    }

    /// Makes the table of an applied round the current one.
    pub(super) fn complete(&self) -> io::Result<()> {
        syncfs(&self.directory)?;
        fs::rename(self.path.join(NEXT), self.path.join(TABLE))?;
        self.directory.sync_all()?;
        if_present(fs::remove_file(self.path.join(DAMAGED)))?;
        // Removing the links of the round changes the `ctime` of its files.
        remove_tree(&self.path.join(ROUND))?;
        fs::write(self.path.join(APPLIED), "")
    }

    /// Returns the first difference between the files and a table that describes them.
    fn compare(&self, table: &Table, budget: &Budget<'_>) -> io::Result<Option<String>> {
        let applied = if_present(self.path.join(APPLIED).metadata())?.map(|metadata| Stamp::changed(&metadata));
        first_difference(&self.path.join(DATA), table, applied, budget)
    }

    /// Returns the table with its digest. If it does not describe the files, they are read first.
    pub(super) fn table(&self, budget: &Budget<'_>) -> io::Result<(Table, u128)> {
        let path = self.path.join(TABLE);
        let data = self.path.join(DATA);
        let has_data = data.try_exists()?;
        let mut head = match if_present(Table::load(&path, budget))? {
            Some((table, digest)) if has_data && !table.tree.paths.is_empty() => {
                let Some(difference) = self.compare(&table, budget)? else { return Ok((table, digest)) };
                tracing::warn!(
                    "the standby {} is damaged and will be repaired by this sync round: {difference}",
                    data.display()
                );
                Replacement::new(&self.path.join(DAMAGED), Durability::Full).write(difference.as_bytes())?;
                table.head
            }
            Some((table, _)) => table.head,
            None => Head::new(0, None)?,
        };
        if !has_data {
            // The files have become a volume. The empty directory must not pass for them.
            if head.taken_at_micros.take().is_some() {
                Table::new(head).save(&path, Durability::Full)?;
            }
            fs::create_dir(&data)?;
        }
        let mut scanner = Scanner::new(open_top(&data)?, None, Table::new(head), budget)?;
        scanner.pass(Pass::Capture, &mut io::sink())?;
        let mut table = scanner.finish();
        table.forget_origins();
        let digest = table.save(&path, Durability::Full)?;
        Ok((table, digest))
    }

    /// Empties the directory. The table goes first, so that the remains show no moment.
    fn clear(&self) -> io::Result<()> {
        for name in [TABLE, NEXT, DAMAGED] {
            if_present(fs::remove_file(self.path.join(name)))?;
            self.directory.sync_all()?;
        }
        remove_tree(&self.path.join(ROUND))?;
        remove_tree(&self.path.join(DATA))
    }
}

/// Returns whether a standby has a round that is committed, but not completely applied.
pub(in crate::directories) fn is_unsettled(path: &Path) -> io::Result<bool> {
    path.join(NEXT).try_exists()
}

/// Returns the moment of a settled standby.
pub(in crate::directories) fn describe(path: &Path) -> io::Result<Option<ports::Standby>> {
    let data = path.join(DATA);
    // A new `data` is created only after the table has lost its moment, so the table is read second.
    if !data.try_exists()? {
        return Ok(None);
    }
    let Some(head) = read_head(path)? else { return Ok(None) };
    Ok(head.taken_at_micros.map(|micros| ports::Standby::new(data, head.generation, Time::from_micros(micros))))
}

/// Returns how the files of a standby differ from the moment that it shows, if they do.
pub(in crate::directories) fn damage(path: &Path, budget: &Budget<'_>) -> io::Result<Option<String>> {
    let Some(standby) = if_present(Standby::open(path))? else { return Ok(None) };
    standby.settle()?;
    if describe(path)?.is_none() {
        return Ok(None);
    }
    if let Some(difference) = if_present(fs::read_to_string(path.join(DAMAGED)))? {
        return Ok(Some(difference));
    }
    let (table, _) = Table::load(&path.join(TABLE), budget)?;
    // A former volume has no table yet.
    if table.tree.paths.is_empty() { Ok(None) } else { standby.compare(&table, budget) }
}

pub(super) fn read_head(path: &Path) -> io::Result<Option<Head>> {
    match if_present(File::open(path.join(TABLE)))? {
        Some(mut table) => Head::read(&mut table).map(Some),
        None => Ok(None),
    }
}

pub(in crate::directories) fn remove(path: &Path) -> io::Result<()> {
    let Some(standby) = if_present(Standby::open(path))? else { return Ok(()) };
    standby.clear()?;
    remove_tree(path)
}

/// Moves the files to the place of a volume. The table stays, as the record that this has happened.
pub(in crate::directories) fn promote(path: &Path, volume: &Path) -> io::Result<()> {
    let no_moment =
        || io::Error::other("the standby has no complete copy of the volume: no sync round has finished yet");
    let standby = if_present(Standby::open(path))?.ok_or_else(no_moment)?;
    standby.settle()?;
    read_head(path)?.and_then(|head| head.taken_at_micros).ok_or_else(no_moment)?;
    let data = path.join(DATA);
    if data.try_exists()? {
        replace(volume, &data)?;
    } else if !volume.is_dir() {
        return Err(no_moment());
    }
    standby.directory.sync_all()
}

/// Makes a volume the files of a standby. The next round reads them for its table.
pub(in crate::directories) fn demote(
    volume: &Path,
    path: &Path,
    generation: u64,
    taken_at_micros: i64,
) -> io::Result<()> {
    match if_present(volume.symlink_metadata())? {
        Some(metadata) if metadata.is_dir() => {}
        None if describe(path)?.is_some() => return Ok(()),
        _ => return Err(io::Error::other(format!("{} is not a directory", volume.display()))),
    }
    let standby = Standby::create(path)?;
    standby.clear()?;
    Table::new(Head::new(generation, Some(taken_at_micros))?).save(&path.join(TABLE), Durability::Content)?;
    syncfs(&standby.directory)?;
    fs::rename(volume, path.join(DATA))?;
    Ok(syncfs(&standby.directory)?)
}

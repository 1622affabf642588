//! Moves a store's files aside while a restore replaces them.
//!
//! A marker file records the phase. While the marker exists, no server starts, and the next restore continues from that
//! phase:
//!
//! 1. `moving`: the store's files are the old state, and some may already have been moved aside.
//! 2. `loading`: the old state has been moved aside, and the store's files are an incomplete new state.
//!
//! The marker is removed when the new state is complete.

use crate::whole_file::write_whole;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use steersman_domain::Time;
use steersman_domain::ports::ClusterAdminError;

/// File name of the marker.
const MARKER: &str = "restore.unfinished";
/// Name prefix of directories with old states, followed by the time.
const OLD_STATE_PREFIX: &str = "before-restore-";

/// Phase of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Moving,
    Loading,
}

/// The state that a running restore has moved aside. Call [`OldState::finish`] or [`OldState::undo`] to end the restore.
/// Dropping this value has the same effect as a crash.
#[derive(Debug)]
pub struct OldState {
    dir: PathBuf,
    files: Vec<String>,
    former: PathBuf,
}

fn read_marker(dir: &Path) -> io::Result<Option<(Phase, PathBuf)>> {
    let text = match fs::read_to_string(dir.join(MARKER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        text => text?,
    };
    match text.trim_end().split_once(' ') {
        Some(("moving", former)) if former.starts_with(OLD_STATE_PREFIX) => Ok(Some((Phase::Moving, dir.join(former)))),
        Some(("loading", former)) if former.starts_with(OLD_STATE_PREFIX) => {
            Ok(Some((Phase::Loading, dir.join(former))))
        }
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, format!("{MARKER} is invalid"))),
    }
}

/// Returns an unused directory name for an old state.
fn free_name(dir: &Path, now: Time) -> PathBuf {
    let name = format!("{OLD_STATE_PREFIX}{}", now.to_string().replace(['-', ':'], ""));
    let names = std::iter::once(name.clone()).chain((2..).map(|number: u32| format!("{name}-{number}")));
    let mut free = names.map(|name| dir.join(name)).skip_while(|path| path.exists());
    free.next().expect("the range is unbounded")
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    }
}

impl OldState {
    /// Checks that no restore into `dir` was interrupted.
    ///
    /// # Errors
    /// Fails if one was, or if the marker cannot be read.
    pub fn ensure_finished(dir: &Path) -> Result<(), ClusterAdminError> {
        match read_marker(dir) {
            Ok(None) => Ok(()),
            Ok(Some((_, former))) => Err(interrupted(dir, &former)),
            Err(source) => Err(move_failed(dir, &source)),
        }
    }

    /// Returns the old states that restores have left in `dir`, sorted by name.
    pub fn list(dir: &Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        let old = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(OLD_STATE_PREFIX));
        let mut paths: Vec<PathBuf> = old.map(|entry| entry.path()).collect();
        paths.sort();
        paths
    }

    /// Moves the named files in `dir` aside, or continues an interrupted restore. Missing files are skipped. The caller
    /// must have exclusive access to the store.
    ///
    /// # Errors
    /// Fails if a file cannot be moved. In that case, either all files are moved back or the marker stays.
    pub fn move_aside(dir: &Path, files: Vec<String>, now: Time) -> Result<Self, ClusterAdminError> {
        Self::move_aside_in(dir, files, now).map_err(|source| move_failed(dir, &source))
    }

    fn move_aside_in(dir: &Path, files: Vec<String>, now: Time) -> io::Result<Self> {
        let (phase, former) = read_marker(dir)?.unwrap_or_else(|| (Phase::Moving, free_name(dir, now)));
        let old = OldState { dir: dir.to_owned(), files, former };
        match phase {
            Phase::Loading => old.discard()?,
            Phase::Moving => {
                old.write_marker(Phase::Moving)?;
                fs::create_dir_all(&old.former)?;
                if let Err(error) = old.move_files(&old.dir, &old.former) {
                    old.move_back()?;
                    return Err(error);
                }
                old.write_marker(Phase::Loading)?;
            }
        }
        Ok(old)
    }

    fn write_marker(&self, phase: Phase) -> io::Result<()> {
        let phase = if phase == Phase::Loading { "loading" } else { "moving" };
        let former = self.former.file_name().unwrap_or_default().to_string_lossy();
        write_whole(&self.dir.join(MARKER), |file| writeln!(file, "{phase} {former}"))
    }

    /// Moves the existing files from one directory to the other and syncs both.
    fn move_files(&self, from: &Path, to: &Path) -> io::Result<()> {
        for name in &self.files {
            if fs::symlink_metadata(from.join(name)).is_ok() {
                fs::rename(from.join(name), to.join(name))?;
            }
        }
        [to, from].into_iter().try_for_each(|dir| File::open(dir)?.sync_all())
    }

    /// Removes an incomplete new state.
    fn discard(&self) -> io::Result<()> {
        self.files.iter().try_for_each(|name| remove(&self.dir.join(name)))
    }

    fn move_back(&self) -> io::Result<()> {
        self.move_files(&self.former, &self.dir)?;
        fs::remove_dir(&self.former)?;
        remove(&self.dir.join(MARKER))
    }

    /// Moves the old state back after a failed restore.
    ///
    /// # Errors
    /// Fails if a file cannot be moved. In that case, the marker stays.
    pub fn undo(self) -> Result<(), ClusterAdminError> {
        let undone = self.discard().and_then(|()| self.write_marker(Phase::Moving)).and_then(|()| self.move_back());
        undone.map_err(|source| move_failed(&self.dir, &source))
    }

    /// Completes the restore. Returns the directory with the old state, if there was one.
    ///
    /// # Errors
    /// Fails if the marker cannot be removed.
    pub fn finish(self) -> Result<Option<PathBuf>, ClusterAdminError> {
        // Succeeds only for an empty directory.
        let is_empty = fs::remove_dir(&self.former).is_ok();
        let finished = remove(&self.dir.join(MARKER)).and_then(|()| File::open(&self.dir)?.sync_all());
        finished.map_err(|source| move_failed(&self.dir, &source))?;
        Ok((!is_empty).then_some(self.former))
    }
}

fn interrupted(dir: &Path, former: &Path) -> ClusterAdminError {
    let dir = dir.display();
    let former = former.display();
    ClusterAdminError::Refused(format!(
        "a restore into {dir} was interrupted: run `steer backup restore` again; the previous state is kept in {former}"
    ))
}

fn move_failed(dir: &Path, error: &io::Error) -> ClusterAdminError {
    ClusterAdminError::Unavailable(format!("failed to move aside the previous state in {}: {error}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time::from_secs(1_700_000_000);

    fn take(dir: &Path) -> io::Result<OldState> {
        OldState::move_aside_in(dir, ["a", "b", "c"].map(str::to_owned).into(), NOW)
    }

    fn put(dir: &Path, names: &[&str], text: &str) {
        names.iter().for_each(|name| fs::write(dir.join(name), text).expect("written"));
    }

    /// Returns names and contents of the files in a directory.
    fn files_in(dir: &Path) -> Vec<(String, String)> {
        let entries = fs::read_dir(dir).expect("a folder").map(|entry| entry.expect("legible").path());
        let files = entries.filter(|path| path.is_file());
        let name = |path: &Path| path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let mut all: Vec<_> = files.map(|path| (name(&path), fs::read_to_string(&path).expect("text"))).collect();
        all.sort();
        all
    }

    fn pairs(names: &[&str], text: &str) -> Vec<(String, String)> {
        names.iter().map(|name| ((*name).to_owned(), text.to_owned())).collect()
    }

    #[test]
    fn the_former_state_is_kept_and_other_files_stay() {
        let home = tempfile::tempdir().expect("a folder");
        put(home.path(), &["a", "b", "other"], "old");
        let old = take(home.path()).expect("moved");
        put(home.path(), &["a", "c"], "new");
        let former = old.finish().expect("done").expect("there was one");
        assert!(former.ends_with("before-restore-20231114T221320Z"));
        assert_eq!(files_in(&former), pairs(&["a", "b"], "old"));
        assert_eq!(files_in(home.path()), [pairs(&["a", "c"], "new"), pairs(&["other"], "old")].concat());
        let second = take(home.path()).expect("moved").finish().expect("done").expect("there was one");
        assert!(second.ends_with("before-restore-20231114T221320Z-2"), "{}", second.display());
        assert_eq!(OldState::list(home.path()), [former, second]);
        let empty = tempfile::tempdir().expect("a folder");
        assert_eq!(take(empty.path()).expect("nothing to move").finish().expect("done"), None);
        assert_eq!(fs::read_dir(empty.path()).expect("a folder").count(), 0);
    }

    #[test]
    fn a_restore_that_fails_has_changed_nothing() {
        let home = tempfile::tempdir().expect("a folder");
        put(home.path(), &["a", "b"], "old");
        let old = take(home.path()).expect("moved");
        put(home.path(), &["a", "c"], "half");
        old.undo().expect("given back");
        assert_eq!(files_in(home.path()), pairs(&["a", "b"], "old"));
        assert_eq!(fs::read_dir(home.path()).expect("a folder").count(), 2, "the folder aside is gone");
    }

    #[test]
    fn a_missing_directory_has_no_restores() {
        let home = tempfile::tempdir().expect("a folder");
        let missing = home.path().join("missing");
        assert!(OldState::list(&missing).is_empty());
        OldState::ensure_finished(&missing).expect("a server can start");
    }

    /// Simulates a crash after each step.
    #[test]
    fn a_restore_resumes_after_a_crash_at_any_step() {
        let former = format!("{OLD_STATE_PREFIX}20231114T221320Z");
        let crashes: [&dyn Fn(&Path); 4] = [
            // The marker was written, and one file was moved.
            &|home| {
                put(home, &[MARKER], &format!("moving {former}\n"));
                fs::create_dir(home.join(&former)).expect("made");
                fs::rename(home.join("a"), home.join(&former).join("a")).expect("moved");
            },
            // Everything was moved.
            &|home| drop(take(home).expect("moved")),
            // A part of the new state was written.
            &|home| {
                drop(take(home).expect("moved"));
                put(home, &["a", "c"], "half");
            },
            // A failed restore was giving the former state back.
            &|home| {
                let old = take(home).expect("moved");
                old.write_marker(Phase::Moving).expect("written");
                fs::rename(home.join(&former).join("b"), home.join("b")).expect("moved");
            },
        ];
        for crash in crashes {
            let home = tempfile::tempdir().expect("a folder");
            put(home.path(), &["a", "b"], "old");
            crash(home.path());
            let refused = OldState::ensure_finished(home.path()).expect_err("no server starts").to_string();
            assert!(refused.contains("run `steer backup restore` again") && refused.contains(&former), "{refused}");
            let old = take(home.path()).expect("it goes on");
            assert_eq!(files_in(home.path()).len(), 1, "the marker alone");
            put(home.path(), &["a"], "new");
            let kept = old.finish().expect("done").expect("there was a state");
            assert_eq!((files_in(&kept), files_in(home.path())), (pairs(&["a", "b"], "old"), pairs(&["a"], "new")));
            OldState::ensure_finished(home.path()).expect("a server can start");
        }
    }
}

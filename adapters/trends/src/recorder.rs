//! Holds the metrics history and saves it to a file in this server's data directory.

use parking_lot::{Mutex, MutexGuard};
use std::fmt;
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use steersman_application::trends::MetricsHistory;
use steersman_files::{Durability, Replacement};
use tokio::task::spawn_blocking;

/// The file name in the data directory. It includes the format version, so that no release overwrites a newer format.
const FILE: &str = "trends-1.json";

/// A server's metrics history and the file that stores it.
#[derive(Default)]
pub struct Recorder {
    history: Mutex<MetricsHistory>,
    /// Set once the file has been read, and locked while it is written.
    file: OnceLock<Mutex<PathBuf>>,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Recorder {
    /// Locks the history.
    pub fn history(&self) -> MutexGuard<'_, MetricsHistory> {
        self.history.lock()
    }

    pub(crate) fn load(&self, data_dir: &Path) {
        self.file.get_or_init(|| {
            let path = data_dir.join(FILE);
            match std::fs::read(&path).and_then(|bytes| Ok(serde_json::from_slice::<MetricsHistory>(&bytes)?)) {
                Ok(history) => *self.history() = history,
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => tracing::warn!(%error, path = %path.display(), "failed to load workload history; \
                    starting with an empty history"),
            }
            Mutex::new(path)
        });
    }

    /// Writes the history to the data directory, if the server has one.
    pub async fn save(self: Arc<Self>) {
        if self.file.get().is_some()
            && let Ok(Err(error)) = spawn_blocking(move || self.write()).await
        {
            tracing::warn!(%error, "failed to save workload history; keeping it in memory");
        }
    }

    fn write(&self) -> io::Result<()> {
        let Some(path) = self.file.get() else { return Ok(()) };
        let path = path.lock();
        let history = self.history().clone();
        if history.size() == 0 && !path.exists() {
            return Ok(());
        }
        let temporary = path.with_added_extension("new");
        let mut new = Replacement::new(&path, Durability::Content).temporary(temporary).begin()?;
        let mut writer = BufWriter::new(new.file());
        serde_json::to_writer(&mut writer, &history)?;
        writer.flush()?;
        drop(writer);
        new.commit()
    }
}

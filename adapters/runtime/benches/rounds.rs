//! Benchmark of rounds between two directories of one disk: the pause, the CPU time of both ends, and the bytes sent. Run
//! it with `cargo bench -p steersman-runtime --bench rounds`. If `restic` is in the `PATH`, it saves the same states.
//!
//! The pause is the time of the capture. It does not include freezing and thawing the containers.

#![allow(clippy::print_stdout, clippy::unwrap_used)]

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use steersman_domain::Time;
use steersman_domain::ports::{RoundRequest, VolumeDirectories as _};
use steersman_runtime::Directories;

const PAGE: u64 = 8192;
const DATABASE_BYTES: u64 = 1 << 30;
/// Pages that change between two rounds, and during the copy of one.
const PAGES_BETWEEN: u64 = 9000;
const PAGES_DURING: u64 = 100;

struct Bench {
    directories: Directories,
    /// The repository of restic, if that program is there.
    repository: Option<PathBuf>,
}

fn main() {
    // The temporary directory may be in memory, where every file is read in each pause.
    let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let repository = dir.path().join("repository");
    let has_restic = restic(&repository).arg("init").status().is_ok_and(|status| status.success());
    let directories = Directories::open(&dir.path().join("volumes")).unwrap();
    let bench = Bench { directories, repository: has_restic.then_some(repository) };
    println!("| Round | Pause | CPU | Sent | CPU of restic | Stored by restic |\n|---|---|---|---|---|---|");
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
        bench.database().await;
        bench.quiet_files(1000).await;
        bench.quiet_files(100_000).await;
    });
}

impl Bench {
    async fn database(&self) {
        self.directories.make("database").await.unwrap();
        let mut file = File::create(self.directories.root().join("database/table")).unwrap();
        io::copy(&mut File::open("/dev/urandom").unwrap().take(DATABASE_BYTES), &mut file).unwrap();
        self.round("database", "1 GiB, the first round", || change_pages(&file, PAGES_DURING)).await;
        change_pages(&file, PAGES_BETWEEN);
        let title = format!("1 GiB, {} pages of 8 KiB written", PAGES_BETWEEN + PAGES_DURING);
        self.round("database", &title, || change_pages(&file, PAGES_DURING)).await;
    }

    async fn quiet_files(&self, count: u32) {
        let volume = format!("quiet-{count}");
        for number in 0..count {
            let directory = self.directories.root().join(&volume).join((number / 1000).to_string());
            fs::create_dir_all(&directory).unwrap();
            fs::write(directory.join(number.to_string()), number.to_string()).unwrap();
        }
        // A file counts as busy for a moment after its last change.
        tokio::time::sleep(Duration::from_secs(1)).await;
        self.round(&volume, &format!("{count} files, the first round"), || {}).await;
        self.round(&volume, &format!("{count} files, none changed"), || {}).await;
    }

    /// Prints the row of one round. `write` runs between its copy and its capture.
    async fn round(&self, volume: &str, title: &str, write: impl FnOnce()) {
        let started = own_cpu();
        let mut request = RoundRequest::new(volume);
        request.keeps_table = true;
        let standby = self.directories.receive_round(volume).await.unwrap();
        let mut round = self.directories.begin_round(&request, standby).await.unwrap();
        round.copy().await.unwrap();
        write();
        let paused = Instant::now();
        round.capture().await.unwrap();
        let pause = paused.elapsed();
        let bytes = round.commit(Time::default()).await.unwrap();
        let cpu = own_cpu() - started;
        let peer = match &self.repository {
            Some(repository) => save_with_restic(repository, &self.directories.root().join(volume)),
            None => " | ".to_owned(),
        };
        println!("| {title} | {pause:.1?} | {cpu:.1?} | {} | {peer} |", megabytes(bytes));
    }
}

/// Overwrites random pages with random bytes.
fn change_pages(file: &File, count: u64) {
    let mut random = File::open("/dev/urandom").unwrap();
    let mut page = [0; PAGE as usize];
    for _ in 0..count {
        random.read_exact(&mut page).unwrap();
        let index = u64::from_be_bytes(*page.first_chunk::<8>().unwrap()) % (DATABASE_BYTES / PAGE);
        file.write_all_at(&page, index * PAGE).unwrap();
    }
}

fn megabytes(bytes: u64) -> String {
    format!("{:.2} MB", bytes as f64 / 1e6)
}

fn own_cpu() -> Duration {
    Duration::try_from(rustix::time::clock_gettime(rustix::time::ClockId::ProcessCPUTime)).unwrap()
}

/// Returns the CPU time of the children that have ended: the fields 16 and 17 of `stat`.
fn cpu_of_children() -> Duration {
    let stat = fs::read_to_string("/proc/self/stat").unwrap();
    let fields = stat.rsplit_once(") ").unwrap().1.split(' ');
    let ticks: u64 = fields.skip(13).take(2).map(|field| field.parse::<u64>().unwrap()).sum();
    Duration::from_millis(ticks * 1000 / rustix::param::clock_ticks_per_second())
}

fn restic(repository: &Path) -> Command {
    let mut command = Command::new("restic");
    command.arg("--repo").arg(repository).args(["--no-cache", "--quiet"]).env("RESTIC_PASSWORD", "benchmark");
    command.stdin(Stdio::null()).stdout(Stdio::null());
    command
}

/// Returns the cells with restic's CPU time, and with the growth of its repository.
fn save_with_restic(repository: &Path, volume: &Path) -> String {
    let size = tree_bytes(repository);
    let started = cpu_of_children();
    assert!(restic(repository).arg("backup").arg(volume).status().unwrap().success());
    format!("{:.1?} | {}", cpu_of_children() - started, megabytes(tree_bytes(repository) - size))
}

fn tree_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| tree_bytes(&entry.unwrap().path())).sum(),
        Err(_) => path.metadata().unwrap().len(),
    }
}

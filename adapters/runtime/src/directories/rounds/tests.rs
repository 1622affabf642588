//! Rounds between real directories.

use super::scan::{LARGE_FILE_BYTES, Pass, Scanner};
use super::standby::NEXT;
use super::table::{Head, Table};
use crate::Directories;
use crate::directories::budget::Budget;
use crate::directories::change_times::{MIN_AGE, write_back};
use async_trait::async_trait;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::os::fd::AsRawFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use steersman_domain::Time;
use steersman_domain::ports::{
    PodStream, Round, RoundRequest, RuntimeError, StreamInput, StreamSender, VolumeDirectories as _,
};
use tempfile::TempDir;

/// A volume `v` and its standby `s`.
struct Fixture {
    _root: TempDir,
    directories: Directories,
    volume: PathBuf,
    standby: PathBuf,
}

impl Fixture {
    async fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        let directories = Directories::open(root.path()).unwrap();
        directories.make("v").await.unwrap();
        let volume = directories.root().join("v");
        let standby = directories.root().join(".standbys/s");
        Fixture { _root: root, directories, volume, standby }
    }

    async fn begin_with(&self, stream: PodStream) -> Result<Box<dyn Round>, RuntimeError> {
        let mut request = RoundRequest::new("v");
        request.keeps_table = true;
        self.directories.begin_round(&request, stream).await
    }

    async fn begin(&self) -> Box<dyn Round> {
        self.begin_with(self.directories.receive_round("s").await.unwrap()).await.unwrap()
    }

    /// Runs a round, and checks that the standby equals the volume. Returns the bytes sent.
    async fn round(&self) -> u64 {
        let mut round = self.begin().await;
        round.copy().await.unwrap();
        assert!(!round.capture().await.unwrap());
        let bytes = round.commit(Time::from_secs(1)).await.unwrap();
        assert_eq!(self.shown().await, listing(&self.volume));
        bytes
    }

    async fn shown(&self) -> Listing {
        listing(&self.directories.standby("s").await.unwrap().unwrap().path)
    }

    fn write(&self, path: &str, content: &[u8]) {
        let path = self.volume.join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn open(&self, path: &str) -> File {
        File::options().write(true).create(true).truncate(false).open(self.volume.join(path)).unwrap()
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.volume.join(from), self.volume.join(to)).unwrap();
    }
}

/// A description of each path, with all that a standby keeps.
type Listing = BTreeMap<PathBuf, String>;

fn listing(top: &Path) -> Listing {
    let mut all = Listing::new();
    let mut first_names: BTreeMap<u64, PathBuf> = BTreeMap::new();
    let mut open = vec![PathBuf::new()];
    while let Some(name) = open.pop() {
        let path = top.join(&name);
        let metadata = path.symlink_metadata().unwrap();
        let mut content = Vec::new();
        if metadata.is_dir() {
            open.extend(fs::read_dir(&path).unwrap().map(|entry| name.join(entry.unwrap().file_name())));
            open.sort();
        } else if metadata.is_file() {
            content = fs::read(&path).unwrap();
        }
        let description = format!(
            "{:o} {}:{} {:?} {} bytes {:x}, link {:?}, same as {:?}",
            metadata.mode(),
            metadata.uid(),
            metadata.gid(),
            metadata.modified().unwrap(),
            content.len(),
            xxhash_rust::xxh3::xxh3_64(&content),
            fs::read_link(&path).ok(),
            first_names.entry(metadata.ino()).or_insert_with(|| name.clone()),
        );
        all.insert(name, description);
    }
    all
}

/// Returns bytes without a block of zeros.
fn noise(seed: u8, length: usize) -> Vec<u8> {
    (0..length).map(|index| (index % 251) as u8 ^ (index >> 13) as u8 ^ seed).collect()
}

#[tokio::test]
async fn a_standby_has_the_names_attributes_links_and_holes_of_its_volume() {
    let fixture = Fixture::new().await;
    let odd = fixture.volume.join(OsStr::from_bytes(b"line\nbreak\xff"));
    fixture.write("deep/er/file", &noise(1, 20_000));
    fixture.write("empty", b"");
    fs::hard_link(fixture.volume.join("deep/er/file"), &odd).unwrap();
    symlink("/nowhere//./x", fixture.volume.join("absolute")).unwrap();
    symlink("..", fixture.volume.join("deep/up")).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, fixture.volume.join("pipe"), rustix::fs::Mode::RWXU).unwrap();
    fixture.open("sparse").write_all_at(b"end", 1 << 20).unwrap();
    let has_extended = rustix::fs::setxattr(&odd, "user.a", b"1", rustix::fs::XattrFlags::empty()).is_ok();
    fs::set_permissions(&odd, Permissions::from_mode(0o4550)).unwrap();
    fs::set_permissions(fixture.volume.join("deep"), Permissions::from_mode(0o2710)).unwrap();
    assert!(fixture.round().await < 40_000, "a hole or a second link was sent");

    let data = fixture.standby.join("data");
    assert!(data.join("sparse").metadata().unwrap().blocks() < 1024);
    let mut value = [0_u8; 8];
    let length = rustix::fs::getxattr(data.join("deep/er/file"), "user.a", value.as_mut_slice());
    assert_eq!(length.is_ok_and(|length| value[..length] == *b"1"), has_extended);
    if has_extended {
        fs::set_permissions(&odd, Permissions::from_mode(0o600)).unwrap();
        rustix::fs::removexattr(&odd, "user.a").unwrap();
        fixture.round().await;
        assert!(rustix::fs::getxattr(data.join("deep/er/file"), "user.a", value.as_mut_slice()).is_err());
    }
}

#[tokio::test]
async fn a_round_sends_only_the_changed_blocks_and_nothing_for_a_rename() {
    let fixture = Fixture::new().await;
    fixture.write("a/table", &noise(1, 1 << 20));
    fixture.round().await;
    for page in [3, 4, 90] {
        fixture.open("a/table").write_all_at(b"row", page * 8192 + 100).unwrap();
    }
    let bytes = fixture.round().await;
    assert!((3 * 8192..3 * 8192 + 2000).contains(&bytes), "{bytes}");
    fixture.rename("a", "b");
    fixture.rename("b/table", "b/renamed");
    assert!(fixture.round().await < 2000);
}

#[tokio::test]
async fn a_former_volume_needs_only_the_changes_since_it_has_left() {
    let fixture = Fixture::new().await;
    fixture.write("table", &noise(1, 1 << 20));
    fixture.round().await;
    fixture.directories.promote("s", "new").await.unwrap();
    fixture.directories.demote("v", "s", 0, Time::from_secs(2)).await.unwrap();
    fs::rename(fixture.volume.with_file_name("new"), &fixture.volume).unwrap();
    fixture.open("table").write_all_at(b"row", 0).unwrap();
    assert!(fixture.round().await < 8192 + 2000);
}

#[tokio::test]
async fn promotion_keeps_the_former_directory() {
    let fixture = Fixture::new().await;
    fixture.write("file", b"early");
    fixture.round().await;
    fixture.write("file", b"late");
    fixture.directories.promote("s", "v").await.unwrap();
    assert_eq!(fs::read(fixture.volume.join("file")).unwrap(), b"early");
    assert_eq!(fs::read(fixture.volume.with_file_name("v.before-restore-1").join("file")).unwrap(), b"late");
}

fn fill(fixture: &Fixture) {
    for name in ["a", "b", "shrinks", "zeroed", "becomes-directory", "becomes-link/x/y", "becomes-file/x"] {
        fixture.write(name, &noise(name.as_bytes()[0], 30_000));
    }
}

/// Changes what [`fill`] has written in all the ways that depend on each other.
fn rearrange(fixture: &Fixture) {
    fixture.rename("a", "spare");
    fixture.rename("b", "a");
    fixture.rename("spare", "b");
    fixture.open("a").write_all_at(b"row", 9000).unwrap();
    fixture.open("shrinks").set_len(10_000).unwrap();
    fixture.open("zeroed").write_all_at(&[0; 20_000], 5000).unwrap();
    fixture.rename("becomes-directory", "spare");
    fixture.write("becomes-directory/new", b"new");
    fixture.rename("spare", "becomes-directory/old");
    fixture.rename("becomes-link/x", "x");
    fs::remove_dir(fixture.volume.join("becomes-link")).unwrap();
    // Below the link, the former path `becomes-link/x/y` leads to a file that must stay.
    symlink(".", fixture.volume.join("becomes-link")).unwrap();
    fs::remove_dir_all(fixture.volume.join("becomes-file")).unwrap();
    fixture.write("becomes-file", b"file");
}

#[tokio::test]
async fn changes_between_the_passes_arrive_and_later_ones_do_not() {
    let fixture = Fixture::new().await;
    fill(&fixture);
    fixture.round().await;
    let mut round = fixture.begin().await;
    fixture.open("shrinks").set_len(100).unwrap();
    fixture.write("vanishes", b"soon");
    round.copy().await.unwrap();
    fs::remove_file(fixture.volume.join("vanishes")).unwrap();
    rearrange(&fixture);
    // More than a spool keeps in memory.
    fixture.write("large", &noise(7, 9 << 20));
    assert!(round.capture().await.unwrap());
    let captured = listing(&fixture.volume);
    fixture.write("a", b"later");
    round.commit(Time::from_secs(2)).await.unwrap();
    assert_eq!(fixture.shown().await, captured);
}

#[tokio::test]
async fn a_round_starts_over_after_a_capture() {
    let fixture = Fixture::new().await;
    let mut round = fixture.begin().await;
    round.copy().await.unwrap();
    fill(&fixture);
    assert!(round.capture().await.unwrap());
    rearrange(&fixture);
    round.copy().await.unwrap();
    assert!(!round.capture().await.unwrap());
    round.commit(Time::from_secs(2)).await.unwrap();
    assert_eq!(fixture.shown().await, listing(&fixture.volume));
}

#[tokio::test]
async fn a_round_that_stops_while_it_is_applied_is_completed_later() {
    let fixture = Fixture::new().await;
    fill(&fixture);
    fixture.round().await;
    rearrange(&fixture);
    fixture.write("z", b"last");
    let mut round = fixture.begin().await;
    round.copy().await.unwrap();
    // A directory in the place of the last new file stops the receiver after nearly all of its steps.
    let obstacle = fixture.standby.join("data/z");
    fs::create_dir(&obstacle).unwrap();
    assert!(round.commit(Time::from_secs(2)).await.is_err());
    assert!(fixture.standby.join(NEXT).exists());
    assert!(fixture.directories.standby("s").await.is_err(), "it shows no moment");
    fs::remove_dir(obstacle).unwrap();
    assert_eq!(fixture.shown().await, listing(&fixture.volume));
    assert_eq!(fixture.directories.standby("s").await.unwrap().unwrap().taken_at, Time::from_secs(2));
}

/// A way to a standby that breaks at one byte: it ends there, or changes that byte.
struct Faulty {
    inner: Box<dyn StreamSender>,
    /// The bytes before the fault.
    left: Option<usize>,
    is_cut: bool,
}

#[async_trait]
impl StreamSender for Faulty {
    async fn send(&mut self, input: StreamInput) {
        let (StreamInput::Data(data), Some(left)) = (&input, self.left) else { return self.inner.send(input).await };
        self.left = left.checked_sub(data.len());
        let mut data = data.to_vec();
        if self.left.is_none() && self.is_cut {
            data.truncate(left);
        } else if self.left.is_none() {
            data[left] ^= 1;
        }
        self.inner.send(StreamInput::Data(data.into())).await;
        if self.left.is_none() && self.is_cut {
            self.inner.send(StreamInput::End).await;
        }
    }
}

async fn faulty_round(fixture: &Fixture, at: usize, is_cut: bool) -> Result<u64, RuntimeError> {
    let PodStream { input, output } = fixture.directories.receive_round("s").await?;
    let input = Box::new(Faulty { inner: input, left: Some(at), is_cut });
    let mut round = fixture.begin_with(PodStream { input, output }).await?;
    round.copy().await?;
    round.commit(Time::from_secs(2)).await
}

#[tokio::test]
async fn a_round_that_is_cut_off_or_damaged_changes_nothing() {
    let fixture = Fixture::new().await;
    fill(&fixture);
    fixture.round().await;
    let before = fixture.shown().await;
    fixture.open("a").write_all_at(&noise(9, 16_384), 0).unwrap();
    let error = faulty_round(&fixture, 4000, false).await.unwrap_err();
    assert!(error.to_string().contains("damaged in transit"), "{error}");
    assert_eq!(fixture.shown().await, before);
    rearrange(&fixture);
    for at in [0, 5, 4000, 17_000, 30_000] {
        assert!(faulty_round(&fixture, at, true).await.is_err(), "cut at {at}");
        assert_eq!(fixture.shown().await, before, "cut at {at}");
    }
    fixture.round().await;
}

#[test]
fn a_path_that_leaves_the_tree_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    fs::create_dir(dir.path().join("directory")).unwrap();
    symlink("..", dir.path().join("link")).unwrap();
    let table = Table::new(Head::new(0, None).unwrap());
    let budget = Budget::unlimited();
    let mut scanner = Scanner::new(File::open(dir.path()).unwrap(), None, table, &budget).unwrap();
    scanner.pass(Pass::Capture, &mut std::io::sink()).unwrap();
    let tree = scanner.finish().tree;
    tree.check().unwrap();
    for path in ["..", "../x", "/x", "link/x", "directory/..", "directory/", "directory//x", "missing/x", "a\0b"] {
        let mut tree = tree.clone();
        tree.paths.insert(path.as_bytes().to_vec(), 0);
        assert!(tree.check().is_err(), "{path:?}");
    }
}

#[test]
fn a_large_file_that_has_just_changed_needs_no_second_reading() {
    let dir = tempfile::tempdir().unwrap();
    let table = Table::new(Head::new(0, None).unwrap());
    let budget = Budget::unlimited();
    let mut scanner = Scanner::new(File::open(dir.path()).unwrap(), None, table, &budget).unwrap();
    let file = File::create(dir.path().join("large")).unwrap();
    file.set_len(LARGE_FILE_BYTES).unwrap();
    scanner.pass(Pass::Copy, &mut std::io::sink()).unwrap();
    let tree = scanner.finish().tree;
    let id = tree.paths[b"large".as_slice()];
    // On tmpfs, every pass reads every file.
    let has_disk = write_back(&file).unwrap();
    assert_eq!(tree.nodes[&id].origin.unwrap().is_settled, has_disk);
}

#[tokio::test]
#[expect(unsafe_code, reason = "the test writes through a mapping")]
async fn a_write_to_a_mapped_page_that_is_dirty_already_is_noticed() {
    let fixture = Fixture::new().await;
    fixture.write("mapped", &[1; 4096]);
    let file = File::options().read(true).write(true).open(fixture.volume.join("mapped")).unwrap();
    let access = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: the call creates a new mapping, which stays until the process ends.
    let page = unsafe { libc::mmap(std::ptr::null_mut(), 4096, access, libc::MAP_SHARED, file.as_raw_fd(), 0) };
    assert_ne!(page, libc::MAP_FAILED);
    // SAFETY: the page is writable, and no reference points into it.
    let set = |value: u8| unsafe { page.cast::<u8>().write_volatile(value) };
    for value in [2, 5] {
        set(value);
        // A younger file is read again anyway.
        tokio::time::sleep(MIN_AGE * 2).await;
        set(value + 1);
        let mut round = fixture.begin().await;
        round.copy().await.unwrap();
        set(value + 2);
        assert!(round.capture().await.unwrap());
        round.commit(Time::from_secs(1)).await.unwrap();
        assert_eq!(fs::read(fixture.standby.join("data/mapped")).unwrap()[0], value + 2);
    }
}

#[tokio::test]
async fn damage_to_a_standby_is_found_and_mended_by_the_next_round() {
    type Damage = fn(&Path);
    let cases: [(&str, Damage); 4] = [
        (r#""./quiet/file" is missing"#, |data| fs::remove_file(data.join("quiet/file")).unwrap()),
        (r#""./quiet/other" was added"#, |data| fs::write(data.join("quiet/other"), "").unwrap()),
        (r#""./quiet/file" was changed"#, |data| fs::write(data.join("quiet/file"), "ro").unwrap()),
        (r#""./quiet/file" was changed"#, |data| {
            let file = File::options().write(true).open(data.join("quiet/file")).unwrap();
            let modified = file.metadata().unwrap().modified().unwrap();
            // Only the `ctime` shows this change, once the clock has ticked.
            std::thread::sleep(MIN_AGE);
            file.write_all_at(b"c", 0).unwrap();
            file.set_modified(modified).unwrap();
        }),
    ];
    let fixture = Fixture::new().await;
    fixture.write("quiet/file", b"rows");
    let damage = async || fixture.directories.standby_damage("s").await.unwrap();
    for (expected, cause) in cases {
        fixture.round().await;
        assert_eq!(damage().await, None);
        cause(&fixture.standby.join("data"));
        assert_eq!(damage().await.as_deref(), Some(expected));
        drop(fixture.begin().await);
        assert_eq!(damage().await.as_deref(), Some(expected), "only a whole round mends it");
    }
    fixture.round().await;
    std::thread::sleep(MIN_AGE);
    File::open(fixture.standby.join("data/quiet/file")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(damage().await, None, "the content is the same");
}

#[test]
fn a_busy_file_is_read_once_for_all_its_names() {
    /// Changes a file whenever some of its blocks are sent.
    struct Writer(File, usize);
    impl std::io::Write for Writer {
        fn write(&mut self, data: &[u8]) -> std::io::Result<usize> {
            self.1 += data.len();
            self.0.write_all_at(&self.1.to_be_bytes(), 0).map(|()| data.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let file = File::create(dir.path().join("large")).unwrap();
    file.write_all_at(b"rows", 0).unwrap();
    file.set_len(LARGE_FILE_BYTES).unwrap();
    for number in 0..100 {
        fs::hard_link(dir.path().join("large"), dir.path().join(number.to_string())).unwrap();
    }
    let budget = Budget::unlimited();
    let table = Table::new(Head::new(0, None).unwrap());
    let mut scanner = Scanner::new(File::open(dir.path()).unwrap(), None, table, &budget).unwrap();
    let mut writer = Writer(file, 0);
    scanner.pass(Pass::Copy, &mut writer).unwrap();
    assert!(writer.1 < 2 * super::table::BLOCK_BYTES, "{} bytes are sent", writer.1);
    assert_eq!(scanner.finish().tree.paths.len(), 102);
}

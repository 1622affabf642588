//! Archives of volumes.

use super::*;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, FileTypeExt as _, MetadataExt as _, symlink};
use steersman_domain::ports::{StreamInput, StreamOutput};
use tar::EntryType;

async fn packed(directories: &Directories, name: &str) -> Vec<u8> {
    let mut stream = directories.pack(name).await.unwrap();
    let mut archive = Vec::new();
    loop {
        match stream.output.next().await.unwrap() {
            StreamOutput::Data(bytes) => archive.extend_from_slice(&bytes),
            end => break assert_eq!(end, StreamOutput::End(0)),
        }
    }
    archive
}

async fn restore(directories: &Directories, name: &str, archive: &[u8]) -> Result<StreamOutput, RuntimeError> {
    let mut stream = directories.unpack(name).await?;
    stream.input.send(StreamInput::Data(archive.to_vec().into())).await;
    stream.input.send(StreamInput::End).await;
    stream.output.next().await
}

#[tokio::test]
async fn a_volume_returns_with_its_modes_times_and_links_and_the_former_one_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let directories = Directories::open(dir.path()).unwrap();
    directories.make("a").await.unwrap();
    let volume = dir.path().join("a");
    let long = Path::new(&"long".repeat(40)).join(OsStr::from_bytes(b"line\nbreak\xff"));
    fs::create_dir_all(volume.join(long.parent().unwrap())).unwrap();
    fs::write(volume.join(&long), "rows").unwrap();
    fs::hard_link(volume.join(&long), volume.join("same")).unwrap();
    fs::set_permissions(volume.join("same"), Permissions::from_mode(0o4750)).unwrap();
    File::open(volume.join("same")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    fs::set_permissions(volume.join(long.parent().unwrap()), Permissions::from_mode(0o2710)).unwrap();
    symlink("/nowhere//./x", volume.join("absolute")).unwrap();
    symlink(&long, volume.join("far")).unwrap();
    File::create(volume.join("sparse")).unwrap().write_all_at(b"end", 4 << 20).unwrap();
    rustix::fs::mkfifoat(rustix::fs::CWD, volume.join("pipe"), rustix::fs::Mode::RWXU).unwrap();
    let archive = packed(&directories, "a").await;

    fs::write(volume.join("later"), "new").unwrap();
    assert_eq!(restore(&directories, "a", &archive).await, Ok(StreamOutput::End(0)));
    assert_eq!(directories.list().await.unwrap(), ["a", "a.before-restore-1"]);
    assert!(!volume.join("later").exists() && dir.path().join("a.before-restore-1/later").exists());
    let metadata = |name: &Path| volume.join(name).symlink_metadata().unwrap();
    let modes = [Path::new(""), long.parent().unwrap(), &long].map(|name| metadata(name).mode() & 0o7777);
    assert_eq!(modes, [0o777, 0o2710, 0o4750]);
    assert_eq!(fs::read(volume.join("far")).unwrap(), b"rows");
    assert_eq!((metadata("same".as_ref()).ino(), metadata(&long).mtime()), (metadata(&long).ino(), 0));
    assert_eq!(fs::read_link(volume.join("absolute")).unwrap().as_os_str(), "/nowhere//./x");
    assert!(metadata("pipe".as_ref()).file_type().is_fifo());
    assert!(fs::read(volume.join("sparse")).unwrap() == [vec![0; 4 << 20], b"end".to_vec()].concat());
    assert!(metadata("sparse".as_ref()).blocks() < 4096);
}

/// Returns an archive of entries with type, path and link target, which are not checked.
fn archive_of(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
    for (kind, path, target) in entries {
        let mut header = tar::Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_link_name_literal(target).unwrap();
        header.set_entry_type(*kind);
        header.set_size(0);
        header.set_mode(0o777);
        header.set_uid(0);
        header.set_gid(0);
        header.set_cksum();
        archive.append(&header, io::empty()).unwrap();
    }
    archive.into_inner().unwrap().finish().unwrap()
}

#[tokio::test]
async fn a_bad_archive_changes_nothing_inside_or_outside_of_the_volume() {
    let dir = tempfile::tempdir().unwrap();
    let directories = Directories::open(&dir.path().join("volumes")).unwrap();
    directories.make("a").await.unwrap();
    fs::write(dir.path().join("volumes/a/file"), "kept").unwrap();
    let outside = dir.path().join("outside");
    fs::write(&outside, "kept").unwrap();
    let whole = packed(&directories, "a").await;
    let up = (EntryType::Symlink, "up", "../..");
    let archives = [
        whole[..whole.len() - 1].to_vec(),
        Vec::new(),
        archive_of(&[(EntryType::Regular, "../../new", "")]),
        archive_of(&[(EntryType::Regular, dir.path().join("new").to_str().unwrap(), "")]),
        archive_of(&[up, (EntryType::Regular, "up/new", "")]),
        archive_of(&[up, (EntryType::Directory, "up", ""), (EntryType::Regular, "up/new", "")]),
        archive_of(&[up, (EntryType::Link, "same", "up/outside")]),
        archive_of(&[(EntryType::Link, "same", "../../outside")]),
        archive_of(&[(EntryType::Symlink, "link", "../../outside"), (EntryType::Regular, "link", "")]),
        archive_of(&[(EntryType::Block, "disk", "")]),
    ];
    for (number, archive) in archives.iter().enumerate() {
        let result = restore(&directories, "a", archive).await;
        assert!(matches!(result, Err(RuntimeError::Refused(_))), "archive {number}: {result:?}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
        assert_eq!(fs::read_dir(directories.root()).unwrap().count(), 1);
        assert_eq!(fs::read(&outside).unwrap(), b"kept");
        assert_eq!(fs::read(dir.path().join("volumes/a/file")).unwrap(), b"kept");
    }
    assert!(directories.unpack("../a").await.is_err() && directories.pack("..").await.is_err());
}

#[test]
fn a_change_during_the_copy_is_noticed() {
    /// Appends to a file for every write.
    struct Appender(File);
    impl Write for Appender {
        fn write(&mut self, data: &[u8]) -> io::Result<usize> {
            self.0.write_all(b"row").map(|()| data.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let table = File::create(dir.path().join("table")).unwrap();
    assert!(!pack::pack(dir.path(), Appender(table)).unwrap());
    assert!(pack::pack(dir.path(), io::sink()).unwrap());
}

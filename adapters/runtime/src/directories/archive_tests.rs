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
    whole(directories.pack(name).await.unwrap()).await
}

async fn whole(mut stream: PodStream) -> Vec<u8> {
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
    let source = Source::directory(dir.path().to_owned());
    assert!(!pack::pack(&source, Appender(table), &budget::Budget::unlimited()).unwrap());
    assert!(pack::pack(&source, io::sink(), &budget::Budget::unlimited()).unwrap());
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = vec![0; 256];
    let length = rustix::fs::getxattr(path, name, value.as_mut_slice()).ok()?;
    Some(value[..length].to_vec())
}

#[tokio::test]
async fn extended_attributes_acls_and_fractions_of_seconds_return() {
    const ACL: &str = "system.posix_acl_access";
    let dir = tempfile::tempdir().unwrap();
    let directories = Directories::open(dir.path()).unwrap();
    directories.make("a").await.unwrap();
    let file = dir.path().join("a/file");
    fs::write(&file, "rows").unwrap();
    // The owner and one named user may read and write, and the group nothing.
    let entry = |tag: u8, permissions: u8, id: u32| [[tag, 0, permissions, 0], id.to_le_bytes()].concat();
    let user = rustix::process::geteuid().as_raw();
    let entries = [entry(1, 6, !0), entry(2, 6, user), entry(4, 0, !0), entry(16, 6, !0), entry(32, 0, !0)];
    let mut wanted = vec![
        (ACL, [vec![2, 0, 0, 0], entries.concat()].concat()),
        ("user.id", b"42".to_vec()),
        ("user.a=b c", b"\xff\n\n9 size=1\n".to_vec()),
    ];
    if user == 0 {
        // `cap_net_bind_service=ep`.
        wanted.push(("security.capability", [[1, 0, 0, 2, 0, 4, 0, 0].as_slice(), &[0; 12]].concat()));
    }
    for (name, value) in &wanted {
        rustix::fs::setxattr(&file, *name, value, rustix::fs::XattrFlags::empty()).unwrap();
    }
    let modified = std::time::UNIX_EPOCH + std::time::Duration::new(1_700_000_000, 1_234_567);
    File::open(&file).unwrap().set_modified(modified).unwrap();

    let archive = packed(&directories, "a").await;
    assert_eq!(restore(&directories, "b", &archive).await, Ok(StreamOutput::End(0)));
    let copy = dir.path().join("b/file");
    for (name, value) in wanted {
        assert_eq!(attribute(&copy, name), Some(value), "{name}");
    }
    assert_eq!(copy.metadata().unwrap().modified().unwrap(), modified);
}

#[tokio::test]
async fn holes_take_no_room_in_an_archive() {
    let dir = tempfile::tempdir().unwrap();
    let directories = Directories::open(dir.path()).unwrap();
    directories.make("a").await.unwrap();
    let names = ["disk.img".to_owned(), format!("{}\nline", "long".repeat(40))];
    for name in &names {
        let file = File::create(dir.path().join("a").join(name)).unwrap();
        file.write_all_at(b"start", 0).unwrap();
        file.write_all_at(b"middle", 1 << 39).unwrap();
        file.set_len(1 << 40).unwrap();
    }
    File::create(dir.path().join("a/empty")).unwrap().set_len(1 << 40).unwrap();
    let archive = packed(&directories, "a").await;
    assert!(archive.len() < 1 << 20, "{} bytes", archive.len());
    assert_eq!(restore(&directories, "b", &archive).await, Ok(StreamOutput::End(0)));
    assert_eq!(dir.path().join("b/empty").metadata().unwrap().len(), 1 << 40);
    for name in &names {
        let file = File::open(dir.path().join("b").join(name)).unwrap();
        let mut text = [1; 7];
        file.read_exact_at(&mut text, 1 << 39).unwrap();
        assert_eq!((&text, file.metadata().unwrap().len()), (b"middle\0", 1 << 40));
    }
}

#[tokio::test]
async fn a_directory_or_a_file_of_the_host_is_unpacked_beside_its_place_and_then_swapped() {
    let dir = tempfile::tempdir().unwrap();
    let project = dir.path().canonicalize().unwrap().join("project");
    let directories = Directories::open(&dir.path().join("volumes")).unwrap();
    fs::create_dir_all(project.join("data")).unwrap();
    for (bind, file) in [("data", "data/rows"), ("app.db", "app.db")] {
        let path = project.join(bind);
        let place = Place::Host(path.clone());
        assert!(!directories.host_has_files(&path).await.unwrap());
        fs::write(project.join(file), "early").unwrap();
        assert!(directories.host_has_files(&path).await.unwrap());
        let archive = whole(directories.pack_host(&path).await.unwrap()).await;
        fs::write(project.join(file), "late").unwrap();

        let mut stream = directories.unpack_beside(&place).await.unwrap().unwrap();
        stream.input.send(StreamInput::Data(archive.into())).await;
        stream.input.send(StreamInput::End).await;
        assert_eq!(whole(stream).await, b"");
        assert_eq!(fs::read(project.join(file)).unwrap(), b"late");
        let aside = path.with_added_extension("before-restore-1");
        assert_eq!(directories.swap(&place).await, Ok(Swap::Replaced(aside.clone())));
        assert_eq!(fs::read(project.join(file)).unwrap(), b"early");
        assert_eq!(directories.swap(&place).await, Ok(Swap::NotUnpacked));
        assert_eq!(directories.list().await.unwrap(), [aside.display().to_string()]);
        remove_tree(&aside).unwrap();
        assert_eq!(directories.list().await.unwrap(), Vec::<String>::new());
    }
    assert_eq!(fs::read_dir(&project).unwrap().count(), 2);
    assert!(directories.pack_host(dir.path()).await.is_err(), "it contains the volumes");
}

#[tokio::test]
async fn the_fingerprint_stays_until_a_file_changes() {
    let dir = tempfile::tempdir().unwrap();
    let directories = Directories::open(&dir.path().join("volumes")).unwrap();
    let data = dir.path().join("data");
    fs::create_dir(&data).unwrap();
    fs::write(data.join("rows"), "1").unwrap();
    let place = Place::Host(data.clone());
    let fingerprint = async || directories.inventory(&place).await.unwrap().unwrap().fingerprint;
    let is_on_disk = change_times::write_back(&File::open(data.join("rows")).unwrap()).unwrap();
    let first = fingerprint().await;
    assert_eq!(first.is_some(), is_on_disk, "in memory, a write to a mapped file changes no time");
    fs::write(dir.path().join("neighbour"), "").unwrap();
    assert_eq!(fingerprint().await, first);
    fs::write(data.join("rows"), "2").unwrap();
    assert_eq!(fingerprint().await != first, is_on_disk);
}

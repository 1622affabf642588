//! The conformance suite of `BackupStore`, for a folder and for restic.

use super::repository::Repository;
use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use steersman::{BackupFolder, BackupRepository};
use steersman_backup::{FolderStore, ResticStore};
use steersman_domain::ports::{ListQuery, SavedState, Store as _, Txn};
use steersman_domain::testing::backups::{Formats, conformance};
use steersman_domain::{Object, Time};
use steersman_driver::backups::Log;
use steersman_store::{MemoryStore, StateText};

struct RealFormats;

impl Formats for RealFormats {
    fn archive(&self, text: &str) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        archive.append_data(&mut header, "file", text.as_bytes()).expect("appended");
        archive.into_inner().and_then(GzEncoder::finish).expect("an archive")
    }

    fn text(&self, archive: &[u8]) -> String {
        let mut archive = tar::Archive::new(GzDecoder::new(archive));
        let file = archive.entries().expect("an archive").next().expect("an entry").expect("a file");
        std::io::read_to_string(file).expect("a text")
    }

    fn state(&self, object: Object) -> SavedState {
        let store = MemoryStore::new();
        let page = async {
            store.commit(vec![Txn::create(object.key(), object, Time::default())]).await?;
            store.list(ListQuery::default()).await
        };
        let page = futures_util::FutureExt::now_or_never(page).expect("memory is at hand").expect("a list");
        Box::new(StateText::new(page, Time::default(), None).expect("it needs no keys"))
    }
}

/// Shortens all files in a directory.
fn damage(directory: &Path) {
    let mut find = Command::new("find");
    find.arg(directory)
        .args(["-type", "f", "-exec", "chmod", "u+w", "{}", ";", "-exec", "truncate", "-s-9", "{}", ";"]);
    assert!(find.status().expect("it starts").success());
}

#[tokio::test]
async fn a_folder_conforms() {
    let dir = tempfile::tempdir().expect("a folder");
    conformance(&FolderStore::new(BackupFolder::new(dir.path())), &RealFormats, || damage(dir.path())).await;
}

#[tokio::test]
async fn restic_conforms() {
    let files = Repository::in_directory();
    std::fs::write(files.file("variables"), format!("PATH={}\n", files.path().display())).expect("written");
    let repository = BackupRepository::new(&files.address, files.file("key")).expect("an address");
    let store = ResticStore::new(&repository.env_file(files.file("variables")), Arc::new(Log));
    conformance(&store, &RealFormats, || damage(&files.file("repository/data"))).await;
}

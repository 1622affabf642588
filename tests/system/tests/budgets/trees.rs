//! The property that work on a tenant's files allocates no more than a multiple of their paths, whatever their shape, and
//! ends with an error where the paths would take more than the node allows.

use crate::ALLOCATOR;
use rustix::fs::{CWD, Mode, OFlags, ftruncate, mkdirat, openat};
use stats_alloc::Region;
use steersman_domain::Time;
use steersman_domain::backups::Place;
use steersman_domain::ports::{RoundRequest, RuntimeError, StreamInput, StreamOutput, VolumeDirectories as _};
use steersman_runtime::Directories;

/// The memory that the node allows.
const LIMIT: usize = 8 << 20;
/// The bytes that an entry counts beside its path.
const ENTRY_BYTES: usize = 1000;
/// The buffers of streams and compressors, which every volume needs.
const FIXED_BYTES: usize = 16 << 20;
const MAX_MULTIPLE: usize = 100;

/// Nested directories, of which the last one has files.
#[derive(Clone, Copy, Debug)]
struct Tree {
    depth: usize,
    files: usize,
    name_length: usize,
    /// The size of each file, which is one hole.
    hole: u64,
}

impl Tree {
    fn name(&self, number: usize) -> String {
        format!("{number:0length$}", length = self.name_length)
    }

    fn bytes(&self) -> usize {
        (self.depth + self.files) * (ENTRY_BYTES + (self.depth + 1) * self.name_length)
    }

    /// Returns the bytes that a round, an inventory, an archive and its restore allocate, with their result.
    fn measure(&self) -> (usize, Result<(), RuntimeError>) {
        let root = tempfile::tempdir().expect("a folder");
        let directories = Directories::open(root.path()).expect("it opens").with_memory(LIMIT as u64);
        let mut directory = openat(CWD, directories.root(), OFlags::DIRECTORY, Mode::empty()).expect("it exists");
        for name in ["volume".to_owned()].into_iter().chain((0..self.depth).map(|level| self.name(level))) {
            mkdirat(&directory, &name, Mode::RWXU).expect("made");
            directory = openat(&directory, &name, OFlags::DIRECTORY, Mode::empty()).expect("it exists");
        }
        for number in 0..self.files {
            let file = openat(&directory, self.name(number), OFlags::CREATE | OFlags::WRONLY, Mode::RWXU);
            ftruncate(file.expect("made"), self.hole).expect("a hole");
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let region = Region::new(ALLOCATOR);
        let result = runtime.block_on(work(&directories));
        (region.change().bytes_allocated, result)
    }
}

async fn work(directories: &Directories) -> Result<(), RuntimeError> {
    let standby = directories.receive_round("standby").await?;
    let mut round = directories.begin_round(&RoundRequest::new("volume"), standby).await?;
    round.copy().await?;
    round.capture().await?;
    round.commit(Time::default()).await?;
    drop(round);
    directories.inventory(&Place::Volume("volume".into())).await?;
    let mut archive = directories.pack_standby("standby").await?;
    let mut restore = directories.unpack("restored").await?;
    while let StreamOutput::Data(data) = archive.output.next().await? {
        restore.input.send(StreamInput::Data(data)).await;
    }
    restore.input.send(StreamInput::End).await;
    while !matches!(restore.output.next().await?, StreamOutput::End(_)) {}
    Ok(())
}

pub(crate) fn no_tree_takes_more_than_a_multiple_of_its_paths() {
    let small = Tree { depth: 1, files: 4, name_length: 8, hole: 0 };
    for tree in [
        Tree { files: 1000, ..small },
        Tree { depth: 250, ..small },
        Tree { depth: 20, files: 100, name_length: 250, ..small },
        Tree { hole: 1000 << 30, ..small },
    ] {
        let (allocated, result) = tree.measure();
        eprintln!("{tree:?}: {allocated} bytes for {}", tree.bytes());
        assert_eq!(result, Ok(()), "{tree:?}");
        assert!(allocated <= FIXED_BYTES + MAX_MULTIPLE * tree.bytes(), "{tree:?} takes {allocated} bytes");
    }
    // Its paths have 100 MB.
    let (allocated, result) = Tree { depth: 200, files: 2000, name_length: 250, ..small }.measure();
    assert!(result.as_ref().is_err_and(|error| error.to_string().contains("paths are too long")), "{result:?}");
    assert!(allocated <= FIXED_BYTES + 4 * LIMIT, "the refusal takes {allocated} bytes");
}

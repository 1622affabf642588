//! A disk for tests that can lose power, and run out of sectors without the knowledge of its file
//! system. It is an ext4 image in memory. Needs root, and the Debian packages `e2fsprogs`, `mount`
//! and `perl-base`.

use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A Perl program that shuts the file system of its argument down like a power failure: `FS_IOC_SHUTDOWN` without
/// flushing the journal.
pub const LOSE_POWER: &str =
    r#"open(my $disk, "<", $ARGV[0]) or die $!; my $how = pack("L", 2); ioctl($disk, 0x8004587d, $how) or die $!"#;

/// A mounted disk. Dropping it unmounts and removes it.
#[derive(Debug)]
pub struct Disk {
    dir: tempfile::TempDir,
    megabytes: u32,
}

/// Runs a program and returns its output.
fn run(program: &str, args: &[&str]) -> String {
    let mut command = Command::new(program);
    // Otherwise the journal and the inode tables would be sparse, and there might be no space for
    // them later.
    let output = command.args(args).env("UNIX_IO_NOZEROOUT", "1").stdin(Stdio::null()).output();
    let output = output.unwrap_or_else(|error| panic!("the program {program} is needed: {error}"));
    assert!(output.status.success(), "{program} {args:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

impl Disk {
    /// Creates a disk of this size.
    ///
    /// # Panics
    /// When the system does not allow it.
    #[must_use]
    pub fn new(megabytes: u32) -> Self {
        let disk = Disk { dir: tempfile::tempdir().expect("a temporary folder"), megabytes };
        for name in ["sectors", "mounted"] {
            std::fs::create_dir(disk.dir.path().join(name)).expect("made");
        }
        disk.mount_sectors();
        File::create(disk.path_of("sectors/disk"))
            .and_then(|file| file.set_len(u64::from(megabytes) << 20))
            .expect("made");
        let features = "lazy_itable_init=0,lazy_journal_init=0,nodiscard";
        run("mkfs.ext4", &["-q", "-F", "-m", "0", "-E", features, &disk.path_of("sectors/disk")]);
        disk.mount();
        disk
    }

    fn path_of(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Mounts the tmpfs that contains the image.
    fn mount_sectors(&self) {
        // Exactly enough space for the image.
        let size = format!("size={}m,mode=700", self.megabytes + 1);
        run("mount", &["-t", "tmpfs", "-o", &size, "steersman-test", &self.path_of("sectors")]);
    }

    fn mount(&self) {
        let device = run("losetup", &["--find", "--show", &self.path_of("sectors/disk")]);
        run("mount", &["-o", "errors=continue", &device, &self.path_of("mounted")]);
        // The loop device is released with the mount.
        run("losetup", &["--detach", &device]);
    }

    /// Returns the mount point.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.dir.path().join("mounted")
    }

    /// Simulates a power failure: nothing more reaches the disk, and unsynced data is lost.
    ///
    /// # Panics
    /// When the file system does not support it.
    pub fn lose_power(&self) {
        run("perl", &["-e", LOSE_POWER, &self.path_of("mounted")]);
    }

    /// Mounts the disk again after a power failure. No process may still use it.
    ///
    /// # Panics
    /// When the disk is in use, or the file system is damaged.
    pub fn restore(&self) {
        // The network process and the router end shortly after their `steer`.
        crate::wait::eventually(std::time::Duration::from_secs(30), "the disk is unmounted", || {
            let output = Command::new("umount").arg(self.path()).output().expect("umount starts");
            output.status.success().then_some(()).ok_or_else(|| String::from_utf8_lossy(&output.stderr).into_owned())
        });
        // Other tests may have mount namespaces with a copy of the old mount. When the last one
        // ends, the kernel still writes its dirty data to the old image, so this one is a new file.
        let former = File::open(self.path_of("sectors/disk")).expect("it is there");
        run("umount", &["-l", &self.path_of("sectors")]);
        self.mount_sectors();
        let former = format!("/proc/{}/fd/{}", std::process::id(), former.as_raw_fd());
        run("cp", &[&former, &self.path_of("sectors/disk")]);
        self.mount();
    }

    /// Uses up all free sectors. The file system does not know this: it accepts writes but cannot
    /// store them.
    ///
    /// # Panics
    /// When the space does not run out.
    pub fn exhaust(&self) {
        let mut ballast = File::create(self.path_of("sectors/ballast")).expect("made");
        let full = (0..).find_map(|_| ballast.write_all(&[1; 4096]).err()).expect("it ends by an error");
        assert_eq!(full.kind(), std::io::ErrorKind::StorageFull, "{full}");
    }

    /// Frees the sectors again.
    ///
    /// # Panics
    /// When they were not used up.
    pub fn free_sectors(&self) {
        std::fs::remove_file(self.path_of("sectors/ballast")).expect("it was exhausted");
    }
}

/// Limits the writes of a process to a disk. Dropping it removes the limit.
#[derive(Debug)]
pub struct Throttle {
    group: PathBuf,
    before: PathBuf,
    pid: u32,
}

impl Disk {
    /// Limits a process to this many writes per second to the disk, with cgroups v1 or v2.
    ///
    /// # Panics
    /// When the system has no such control group.
    #[must_use]
    pub fn throttle(&self, pid: u32, writes: u32) -> Throttle {
        let device = std::fs::metadata(self.path()).expect("it is mounted").dev();
        let device = format!("{}:{}", rustix::fs::major(device), rustix::fs::minor(device));
        let old = PathBuf::from("/sys/fs/cgroup/blkio");
        let (root, limit, line) = if old.is_dir() {
            (old, "blkio.throttle.write_iops_device", format!("{device} {writes}"))
        } else {
            let root = PathBuf::from("/sys/fs/cgroup");
            std::fs::write(root.join("cgroup.subtree_control"), "+io").expect("there is a controller of disks");
            (root, "io.max", format!("{device} wiops={writes}"))
        };
        let groups = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).expect("it runs");
        let current = groups.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            (controllers.split(',').any(|name| name == "blkio") || limit == "io.max").then_some(path)
        });
        let before = root.join(current.unwrap_or("/").trim_start_matches('/'));
        let group = root.join(format!("steersman-brake-{pid}"));
        std::fs::create_dir(&group).expect("a control group");
        let throttle = Throttle { group, before, pid };
        std::fs::write(throttle.group.join(limit), line).expect("disks can be slowed down");
        std::fs::write(throttle.group.join("cgroup.procs"), pid.to_string()).expect("it can be moved");
        throttle
    }
}

impl Throttle {
    /// Measures the time to write a block under the limit.
    ///
    /// # Panics
    /// When the write fails.
    #[must_use]
    pub fn write_latency(&self, disk: &Disk) -> Duration {
        let file = disk.path().join("proof").display().to_string();
        let script = format!(
            "echo $$ > {}/cgroup.procs && dd if=/dev/zero of={file} bs=4k count=5 oflag=dsync status=none && rm {file}",
            self.group.display()
        );
        let started = Instant::now();
        run("sh", &["-c", &script]);
        started.elapsed() / 5
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        // The process may have ended; the group is removed with its last process.
        let _moved = std::fs::write(self.before.join("cgroup.procs"), self.pid.to_string());
        let _removed = std::fs::remove_dir(&self.group);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        for name in ["mounted", "sectors"] {
            // Lazy unmount, since a failed test may have left processes that use it.
            let _unmounted = Command::new("umount").args(["-l", &self.path_of(name)]).stderr(Stdio::null()).status();
        }
    }
}

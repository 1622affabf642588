//! The standard streams of a new process: pipes, or a terminal.

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::pipe::PipeFlags;
use rustix::pty::OpenptFlags;
use rustix::termios::Winsize;
use std::io;
use std::os::fd::OwnedFd;
use steersman_domain::ports::TerminalSize;

/// Type of the standard streams. The default has empty input and pipes for the output.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StdioKind {
    /// If true, standard input is a pipe.
    pub(super) stdin: bool,
    /// Size of the terminal that replaces all pipes.
    pub(super) terminal: Option<TerminalSize>,
}

/// The shim's ends of the streams, all non-blocking.
#[derive(Debug)]
pub(super) struct ParentEnds {
    pub(super) input: Option<OwnedFd>,
    /// Standard output and standard error. A terminal has only the first.
    pub(super) outputs: [Option<OwnedFd>; 2],
}

/// The process's ends of the streams.
#[derive(Debug)]
pub(super) struct ChildEnds {
    input: Option<OwnedFd>,
    outputs: [OwnedFd; 2],
    is_terminal: bool,
}

/// Creates the streams of a process.
pub(super) fn create(kind: StdioKind) -> io::Result<(ParentEnds, ChildEnds)> {
    if let Some(size) = kind.terminal {
        let (master, child) = terminal("/dev/ptmx", size)?;
        return Ok((ParentEnds::of_terminal(master)?, child));
    }
    let pipe = || rustix::pipe::pipe_with(PipeFlags::CLOEXEC);
    let (out, child_out) = pipe()?;
    let (err, child_err) = pipe()?;
    let (child_input, input) = kind.stdin.then(pipe).transpose()?.unzip();
    for end in [&out, &err].into_iter().chain(&input) {
        rustix::io::ioctl_fionbio(end, true)?;
    }
    let child = ChildEnds { input: child_input, outputs: [child_out, child_err], is_terminal: false };
    Ok((ParentEnds { input, outputs: [Some(out), Some(err)] }, child))
}

/// Opens a device in a root that a container may have changed. A link through `/proc` could lead to a
/// descriptor of the shim.
fn open_device(path: &str, flags: OFlags) -> io::Result<OwnedFd> {
    match rustix::fs::openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_MAGICLINKS) {
        // Kernels before 5.6 run only processes.
        Err(rustix::io::Errno::NOSYS) => Ok(rustix::fs::open(path, flags, Mode::empty())?),
        opened => Ok(opened?),
    }
}

/// Creates a terminal with a multiplexer, and returns its master and the process's ends.
pub(super) fn terminal(multiplexer: &str, size: TerminalSize) -> io::Result<(OwnedFd, ChildEnds)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = open_device(multiplexer, flags.into())?;
    rustix::pty::unlockpt(&master)?;
    let slave = rustix::pty::ioctl_tiocgptpeer(&master, flags)?;
    let size = Winsize { ws_row: size.height, ws_col: size.width, ws_xpixel: 0, ws_ypixel: 0 };
    rustix::termios::tcsetwinsize(&master, size)?;
    rustix::io::ioctl_fionbio(&master, true)?;
    let child = ChildEnds { input: Some(slave.try_clone()?), outputs: [slave.try_clone()?, slave], is_terminal: true };
    Ok((master, child))
}

impl ParentEnds {
    pub(super) fn of_terminal(master: OwnedFd) -> io::Result<Self> {
        Ok(ParentEnds { input: Some(master.try_clone()?), outputs: [Some(master), None] })
    }
}

impl ChildEnds {
    /// Makes the ends the standard streams of the calling process, which must lead a new session.
    pub(super) fn install(self, user: Option<u32>) -> io::Result<()> {
        if let Some(user) = user {
            // Programs reopen `/dev/stdout`, which needs permissions for the pipe itself.
            for end in self.outputs.iter().chain(&self.input) {
                rustix::fs::fchown(end, Some(rustix::process::Uid::from_raw(user)), None)?;
            }
        }
        // An entrypoint may change to another user first. Only the process's own entries in `/proc`
        // lead to the pipes.
        for pipe in self.outputs.iter().filter(|_| !self.is_terminal) {
            rustix::fs::fchmod(pipe, Mode::from_raw_mode(0o622))?;
        }
        let [out, err] = self.outputs;
        if self.is_terminal {
            rustix::process::ioctl_tiocsctty(&out)?;
        }
        let input = match self.input {
            Some(input) => input,
            None => open_device("/dev/null", OFlags::RDONLY | OFlags::CLOEXEC)?,
        };
        rustix::stdio::dup2_stdin(&input)?;
        rustix::stdio::dup2_stdout(&out)?;
        Ok(rustix::stdio::dup2_stderr(&err)?)
    }
}

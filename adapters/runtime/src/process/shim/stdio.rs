//! The standard streams of a new process: pipes, or a terminal.

use rustix::pipe::PipeFlags;
use rustix::pty::OpenptFlags;
use rustix::termios::Winsize;
use std::fs::File;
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
        return terminal(size);
    }
    let pipe = || rustix::pipe::pipe_with(PipeFlags::CLOEXEC);
    let ((out, child_out), (err, child_err)) = (pipe()?, pipe()?);
    let (child_input, input) = kind.stdin.then(pipe).transpose()?.unzip();
    for end in [&out, &err].into_iter().chain(&input) {
        rustix::io::ioctl_fionbio(end, true)?;
    }
    let child = ChildEnds { input: child_input, outputs: [child_out, child_err], is_terminal: false };
    Ok((ParentEnds { input, outputs: [Some(out), Some(err)] }, child))
}

fn terminal(size: TerminalSize) -> io::Result<(ParentEnds, ChildEnds)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let master = rustix::pty::openpt(flags)?;
    rustix::pty::unlockpt(&master)?;
    let name = rustix::pty::ptsname(&master, Vec::new())?;
    let slave = rustix::fs::open(name.as_c_str(), flags.into(), rustix::fs::Mode::empty())?;
    let size = Winsize { ws_row: size.height, ws_col: size.width, ws_xpixel: 0, ws_ypixel: 0 };
    rustix::termios::tcsetwinsize(&master, size)?;
    rustix::io::ioctl_fionbio(&master, true)?;
    let child = ChildEnds { input: Some(slave.try_clone()?), outputs: [slave.try_clone()?, slave], is_terminal: true };
    Ok((ParentEnds { input: Some(master.try_clone()?), outputs: [Some(master), None] }, child))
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
        let [out, err] = self.outputs;
        if self.is_terminal {
            rustix::process::ioctl_tiocsctty(&out)?;
        }
        let input = match self.input {
            Some(input) => input,
            None => File::open("/dev/null")?.into(),
        };
        rustix::stdio::dup2_stdin(&input)?;
        rustix::stdio::dup2_stdout(&out)?;
        Ok(rustix::stdio::dup2_stderr(&err)?)
    }
}

//! Runs scripts as root on another machine.

use super::Ssh;
use crate::errors::tool_error;
use crate::{out, prompt};
use anyhow::{Context as _, bail, ensure};
use flate2::Compression;
use flate2::read::GzEncoder;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::process::Stdio;
use steersman_projects::shell_quote;
use steersman_provisioning::ports::{Input, Shell};

/// Precedes a script's output, because a login shell's startup files may print something first.
const MARKER: &str = "steersman-output";
/// The exit code with which `ssh` reports its own failures.
const SSH_FAILED: i32 = 255;
/// The same as sudo's own default.
const PASSWORD_ATTEMPTS: u32 = 3;

enum Elevation {
    /// The user is root.
    None,
    Sudo,
    SudoWithPassword(String),
}

pub(crate) struct RootShell {
    ssh: Ssh,
    hostname: String,
    elevation: Elevation,
}

impl RootShell {
    pub(crate) async fn connect(destination: &str) -> anyhow::Result<Self> {
        let ssh = Ssh::new(destination)?;
        ssh.open().await?;
        let mut shell = RootShell { hostname: ssh.hostname().await?, ssh, elevation: Elevation::None };
        let probe = "if [ \"$(id -u)\" = 0 ]; then echo root; elif ! command -v sudo >/dev/null; then echo user
            elif sudo -n -k sh -c true 2>/dev/null; then echo sudo; else echo password; fi";
        match shell.execute(probe, &Input::None).await?.trim() {
            "root" => {}
            "sudo" => shell.elevation = Elevation::Sudo,
            "password" => shell.ask_for_password().await?,
            _ => bail!("{destination} is not root, and the machine has no sudo: log in as root"),
        }
        Ok(shell)
    }

    async fn ask_for_password(&mut self) -> anyhow::Result<()> {
        let destination = self.ssh.destination.clone();
        let mut attempt = 1;
        loop {
            let password = prompt::read_password(&format!("sudo password for {destination}: "))?;
            self.elevation = Elevation::SudoWithPassword(password.with_context(|| {
                format!("sudo on {destination} needs a password: run this in a terminal, or log in as root")
            })?);
            match self.execute("true", &Input::None).await {
                Ok(_) => return Ok(()),
                Err(error) if attempt < PASSWORD_ATTEMPTS => out::eprintln(error.to_string()),
                Err(error) => return Err(error.context(format!("cannot use sudo on {destination}"))),
            }
            attempt += 1;
        }
    }

    async fn execute(&self, script: &str, input: &Input) -> anyhow::Result<String> {
        // With `-k`, sudo always reads the password, so it never reaches the script.
        let (sudo, password) = match &self.elevation {
            Elevation::None => ("", String::new()),
            Elevation::Sudo => ("sudo -n ", String::new()),
            Elevation::SudoWithPassword(password) => ("sudo -S -k -p '' ", format!("{password}\n")),
        };
        let content: Box<dyn Read + Send> = match input {
            Input::None => Box::new(io::empty()),
            Input::Text(text) => Box::new(io::Cursor::new(text.clone())),
            Input::CompressedFile(path) => {
                let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
                Box::new(GzEncoder::new(file, Compression::fast()))
            }
        };
        self.ssh.open().await?;
        let (reader, mut writer) = io::pipe()?;
        let mut command = self.ssh.shared_command(&[]);
        command.arg(format!("{sudo}sh -c {}", shell_quote(&format!("echo {MARKER}\n{script}"))));
        let child = command.stdin(OwnedFd::from(reader)).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        // The command still holds the pipe's other end.
        drop(command);
        let sending =
            tokio::task::spawn_blocking(move || io::copy(&mut io::Cursor::new(password).chain(content), &mut writer));
        let output = child.wait_with_output().await?;
        let errors = String::from_utf8_lossy(&output.stderr);
        let errors = errors.trim().trim_start_matches("error: ");
        ensure!(
            output.status.code() != Some(SSH_FAILED),
            "lost the SSH connection to {}: {errors}",
            self.ssh.destination
        );
        if !output.status.success() {
            bail!(if errors.is_empty() { format!("a command failed ({})", output.status) } else { errors.to_owned() });
        }
        sending.await?.context("cannot send a file")?;
        let text = String::from_utf8(output.stdout).context("the output of a command is not UTF-8")?;
        let (_, text) =
            text.split_once(&format!("{MARKER}\n")).context("the account does not run the commands it is given")?;
        Ok(text.to_owned())
    }
}

#[async_trait::async_trait]
impl Shell for RootShell {
    fn hostname(&self) -> &str {
        &self.hostname
    }

    async fn run(&self, script: &str, input: &Input) -> steersman_projects::Result<String> {
        self.execute(script, input).await.map_err(tool_error)
    }
}

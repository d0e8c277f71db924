//! A pseudo-terminal through which a test interacts with a command.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::host::Host;
use crate::wait::eventually;

/// A command on a pseudo-terminal. A thread reads its output until the last process on the terminal
/// exits.
#[derive(Debug)]
pub struct Terminal {
    keys: File,
    transcript: Arc<Mutex<String>>,
    command: Child,
}

impl Terminal {
    /// Runs a command on a host with this as its controlling terminal. `size` is in lines and
    /// columns.
    pub fn run(host: &Host, args: &[&str], size: (u16, u16)) -> Result<Self> {
        // It must not become the controlling terminal of the test itself.
        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY;
        let ours = openpt(flags)?;
        unlockpt(&ours)?;
        let theirs = ioctl_tiocgptpeer(&ours, flags)?;
        let keys = File::from(ours);
        resize(&keys, size)?;
        let mut command: Command = host.command()?;
        command
            .args(["setsid", "--ctty", "--wait"])
            .args(args)
            .env("TERM", "xterm")
            .stdin(theirs.try_clone()?)
            .stdout(theirs.try_clone()?)
            .stderr(theirs);
        let child = command.spawn().context("start a command at a terminal")?;
        // The `Command` holds the child's side of the terminal open.
        drop(command);
        let transcript = Arc::new(Mutex::new(String::new()));
        let mut screen = keys.try_clone()?;
        let received = transcript.clone();
        thread::spawn(move || {
            let mut piece = [0; 4096];
            // Reading fails once no process has the terminal open.
            while let Ok(length @ 1..) = screen.read(&mut piece) {
                let text = String::from_utf8_lossy(&piece[..length]);
                let mut received = received.lock().unwrap_or_else(PoisonError::into_inner);
                received.push_str(&text);
            }
        });
        Ok(Self {
            keys,
            transcript,
            command: child,
        })
    }

    /// Types `keys`.
    pub fn press(&mut self, keys: &str) -> Result<()> {
        Ok(self.keys.write_all(keys.as_bytes())?)
    }

    pub fn resize(&self, size: (u16, u16)) -> Result<()> {
        resize(&self.keys, size)
    }

    /// Returns all output so far.
    #[must_use]
    pub fn transcript(&self) -> String {
        let output = self
            .transcript
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        output.clone()
    }

    /// Waits until the output contains `text`.
    pub fn wait_for(&self, text: &str, limit: Duration) -> Result<()> {
        eventually(&format!("{text:?} at the terminal"), limit, || {
            let output = self.transcript();
            ensure!(output.contains(text), "the output is {output:?}");
            Ok(())
        })
    }

    /// Waits until the command exits, and returns its exit code.
    pub fn code(&mut self, limit: Duration) -> Result<Option<i32>> {
        let status = eventually("the end of a command at a terminal", limit, || {
            let status = self.command.try_wait()?;
            status.with_context(|| format!("the output is {:?}", self.transcript()))
        })?;
        Ok(status.code())
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // Closing the terminal ends the processes that remain on it.
        if let Ok(None) = self.command.try_wait() {
            let _ = self.command.kill();
            let _ = self.command.wait();
        }
    }
}

fn resize(terminal: &File, (lines, columns): (u16, u16)) -> Result<()> {
    let size = Winsize {
        ws_row: lines,
        ws_col: columns,
        ws_xpixel: 0,
        ws_ypixel: 0,
    };
    Ok(tcsetwinsize(terminal, size)?)
}

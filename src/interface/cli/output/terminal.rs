//! Terminal handling for interactive commands in containers and for hidden input.

use std::io::{self, IsTerminal as _, Read as _};

use bytes::Bytes;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::sync::{mpsc, oneshot};

/// Capacity of the input channel, in chunks.
const CHANNEL_CAPACITY: usize = 8;
const CHUNK_BYTES: usize = 32 << 10;

/// A guard that restores the terminal's settings when it is dropped.
#[derive(Debug)]
pub(crate) struct TermiosGuard {
    before: Termios,
}

impl TermiosGuard {
    /// Switches to raw mode, which passes on each key as it is pressed.
    pub(crate) fn raw() -> io::Result<Self> {
        Self::change(Termios::make_raw)
    }

    /// Turns echo off.
    fn no_echo() -> io::Result<Self> {
        Self::change(|terminal| terminal.local_modes.remove(LocalModes::ECHO))
    }

    fn change(change: impl FnOnce(&mut Termios)) -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut changed = before.clone();
        change(&mut changed);
        tcsetattr(io::stdin(), OptionalActions::Now, &changed)?;
        Ok(Self { before })
    }
}

impl Drop for TermiosGuard {
    fn drop(&mut self) {
        // The terminal may have been closed.
        let _ = tcsetattr(io::stdin(), OptionalActions::Drain, &self.before);
    }
}

/// Prompts for a line with echo off. Returns `None` if interrupted.
pub(crate) async fn prompt_hidden(question: &str) -> io::Result<Option<String>> {
    let _guard = TermiosGuard::no_echo()?;
    let line = prompt(question).await?;
    eprintln!();
    Ok(line)
}

/// Prompts for a line. Returns `None` if interrupted.
pub(crate) async fn prompt(question: &str) -> io::Result<Option<String>> {
    eprint!("{question}");
    let (sender, typed) = oneshot::channel();
    // The thread ends after one line, so it cannot take the answer to the next prompt.
    std::thread::spawn(move || {
        let mut line = String::new();
        drop(sender.send(io::stdin().read_line(&mut line).map(|_| line)));
    });
    tokio::select! {
        line = typed => line.map_err(io::Error::other)?.map(Some),
        _ = tokio::signal::ctrl_c() => Ok(None),
    }
}

/// Returns whether standard input is a terminal.
pub(crate) fn stdin_is_terminal() -> bool {
    io::stdin().is_terminal()
}

/// Returns whether standard output is a terminal.
pub(crate) fn stdout_is_terminal() -> bool {
    io::stdout().is_terminal()
}

/// Returns whether standard output is a terminal with a UTF-8 locale, which sparklines need.
pub(crate) fn shows_bars() -> bool {
    let locales = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter();
    let mut locales = locales.filter_map(|name| std::env::var(name).ok());
    let locale = locales.find(|locale| !locale.is_empty());
    let is_unicode = |locale: String| locale.to_lowercase().replace('-', "").contains("utf8");
    stdout_is_terminal() && locale.is_some_and(is_unicode)
}

/// Returns the terminal's size as (lines, columns).
pub(crate) fn size() -> Option<(u16, u16)> {
    let size = tcgetwinsize(io::stdout()).or_else(|_| tcgetwinsize(io::stdin()));
    let size = size.ok()?;
    (size.ws_row > 0 && size.ws_col > 0).then_some((size.ws_row, size.ws_col))
}

/// Returns standard input as a channel of chunks. A detached thread reads it, because a blocking
/// read from an idle terminal cannot be cancelled.
pub(crate) fn input() -> mpsc::Receiver<Bytes> {
    let (sender, receiver) = mpsc::channel(CHANNEL_CAPACITY);
    std::thread::spawn(move || {
        let mut input = io::stdin().lock();
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            match input.read(&mut chunk) {
                Ok(0) => return,
                Ok(length) => {
                    let read = Bytes::copy_from_slice(&chunk[..length]);
                    if sender.blocking_send(read).is_err() {
                        return;
                    }
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return,
            }
        }
    });
    receiver
}

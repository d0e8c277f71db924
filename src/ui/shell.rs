//! A shell in a task's container, in the browser: the equivalent of `swarmr service exec -it` over
//! a WebSocket.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use hyper::upgrade::OnUpgrade;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use maud::html;
use serde::Deserialize;
use serde_json::json;
use swarmr_client::{Client, ClientError, Upgraded, target};
use swarmr_docker_api::{Body, UiRequest, is_of_another_page, whole};
use swarmr_state::Task;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf, split};
use tokio::sync::{Mutex, OwnedSemaphorePermit};
use tokio::time::{sleep, timeout};

use crate::asset::{SHELL, TERMINAL, TERMINAL_STYLE};
use crate::frame::Frame;
use crate::gate::{Gate, Visitor};
use crate::parts::{path, task_name};
use crate::websocket::{Message, Reader, accept};

/// Maximum number of concurrent shells.
pub(crate) const MOST: usize = 64;
/// Runs `bash` if it exists, or else `sh`. Most images have one of them.
const COMMAND: [&str; 3] = [
    "/bin/sh",
    "-c",
    "command -v bash >/dev/null && exec bash || exec sh",
];
/// Interval for checking that the browser is still connected and its user still authenticated.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// Deadline for sending a message. Otherwise a browser that stops reading could keep typing after
/// its access is revoked.
const TAKE_DEADLINE: Duration = Duration::from_secs(10);
/// Ctrl-D, twice, because engines do not stop an exec when its terminal closes. A running command
/// continues, and the shell exits after it.
const FAREWELL: &[u8] = b"\x04\x04";
const FAREWELL_DEADLINE: Duration = Duration::from_secs(1);
/// Resizing is retried, because it only works once the command is running.
const RESIZE_TRIES: u32 = 10;
const RESIZE_PAUSE: Duration = Duration::from_millis(20);
const PIECE_BYTES: usize = 16 << 10;

/// Renders the terminal page.
pub(crate) fn show(visitor: &Visitor, task: &Task) -> Response<Body> {
    let name = task_name(task, &visitor.insider.state());
    let id = task.id.to_string();
    let nonce = format!("{:032x}", rand::random::<u128>());
    let body = html! {
        link rel="stylesheet" href=(TERMINAL_STYLE.href());
        div #terminal data-terminal=(TERMINAL.href()) data-nonce=(nonce)
            data-stream=(path(&["tasks", &id, "shell", "stream"])) {}
        noscript { p { "A terminal needs a script. " code { "swarmr service exec -it " (name) " sh" } " needs none." } }
        p #said role="status" {}
        p {
            a #back href=(path(&["tasks", &id])) { "Back to the task" }
            " · Shift and Escape leave the terminal for this link."
        }
        script type="module" src=(SHELL.href()) {}
    };
    Frame::of(visitor, &format!("Shell in {name}")).answer_with_styles(body, &nonce)
}

/// Upgrades the connection to a shell. The permit `place` is held while the shell is open.
pub(crate) fn open(
    gate: Arc<Gate>,
    visitor: &Visitor,
    mut visit: UiRequest,
    task: &Task,
    place: OwnedSemaphorePermit,
) -> Response<Body> {
    let mut response = Response::new(whole(Bytes::new()));
    // A browser sends its user's cookies and certificate with any site's WebSocket request.
    let is_ours = !is_of_another_page(&visit.method, &visit.headers);
    let accepted = accept(&visit.headers).filter(|_| is_ours);
    let (Some(headers), Some(upgrade)) = (accepted, visit.upgrade.take()) else {
        *response.status_mut() = StatusCode::BAD_REQUEST;
        return response;
    };
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().extend(headers);
    let (by, id) = (visitor.insider.name(), task.id);
    tracing::info!(target: "swarmr::audit", by, task = %id, "asks for a shell at the page");
    let container = task.status.container.as_ref();
    let shell = Shell {
        client: visitor.insider.client(),
        container: container.map(|it| it.id.to_string()),
        gate,
        visit,
    };
    visitor.insider.spawn(async move {
        if let Err(error) = shell.run(upgrade).await {
            tracing::debug!(%error, "a browser left its shell");
        }
        drop(place);
    });
    response
}

struct Shell {
    client: Client,
    container: Option<String>,
    gate: Arc<Gate>,
    visit: UiRequest,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Made {
    id: String,
}

/// The write half to the browser, locked for one message at a time.
type Browser = Mutex<WriteHalf<Upgraded>>;

async fn say(browser: &Browser, message: &Message) -> io::Result<()> {
    let said = async {
        let mut browser = browser.lock().await;
        browser.write_all(&message.write()).await?;
        browser.flush().await
    };
    timeout(TAKE_DEADLINE, said).await?
}

impl Shell {
    /// Relays input and output, and finally sends the reason for closing.
    async fn run(&self, upgrade: OnUpgrade) -> io::Result<()> {
        let socket = upgrade.await.map_err(io::Error::other)?;
        let (typed, browser) = split(TokioIo::new(socket));
        let browser = Mutex::new(browser);
        let begun = match &self.container {
            None => Err("This task has no container yet.".to_owned()),
            Some(container) => {
                let begun = self.begin(container).await;
                begun.map_err(|error| error.to_string())
            }
        };
        let over = match begun {
            Err(why) => why,
            Ok((exec, shell)) => {
                let (said, mut shell) = split(shell);
                let over = tokio::select! {
                    heard = hear(said, &browser) => heard.map(|()| "The shell has ended."),
                    left = self.take(typed, &exec, &mut shell, &browser) => {
                        left.map(|()| "You have left the shell.")
                    }
                    gone = self.watch(&browser) => {
                        gone.map(|()| "You are not logged in any more.")
                    }
                };
                // If the shell has exited, nothing reads this.
                let _ = timeout(FAREWELL_DEADLINE, shell.write_all(FAREWELL)).await;
                over?.to_owned()
            }
        };
        say(&browser, &Message::Text(over)).await?;
        say(&browser, &Message::Close).await
    }

    /// Starts the exec through the API, with the user's permissions. Returns its ID and its stream.
    async fn begin(&self, container: &str) -> Result<(String, Upgraded), ClientError> {
        let wanted = json!({
            "AttachStdin": true,
            "AttachStdout": true,
            "AttachStderr": true,
            "Tty": true,
            "Env": ["TERM=xterm-256color"],
            "Cmd": COMMAND,
        });
        let exec = target(&["containers", container, "exec"], &[]);
        let Made { id } = self.client.post(&exec, &wanted).await?;
        let start = target(&["exec", &id, "start"], &[]);
        let how = json!({"Detach": false, "Tty": true});
        let shell = self.client.upgrade(&start, &how).await?;
        Ok((id, shell))
    }

    /// Forwards input until the browser closes the connection.
    async fn take(
        &self,
        mut typed: ReadHalf<Upgraded>,
        exec: &str,
        shell: &mut WriteHalf<Upgraded>,
        browser: &Browser,
    ) -> io::Result<()> {
        let mut reader = Reader::default();
        let mut piece = BytesMut::with_capacity(PIECE_BYTES);
        while typed.read_buf(&mut piece).await? > 0 {
            reader.add(&piece);
            piece.clear();
            while let Some(message) = reader.take().map_err(io::Error::other)? {
                match message {
                    Message::Binary(keys) => {
                        shell.write_all(&keys).await?;
                        shell.flush().await?;
                    }
                    Message::Text(size) => self.resize(exec, &size).await,
                    Message::Ping(bytes) => say(browser, &Message::Pong(bytes)).await?,
                    Message::Pong(_) => {}
                    Message::Close => return Ok(()),
                }
            }
        }
        Ok(())
    }

    /// Resizes the terminal. `size` is `COLUMNSxLINES`.
    async fn resize(&self, exec: &str, size: &str) {
        let Some((columns, lines)) = size.split_once('x') else {
            return;
        };
        let path = target(&["exec", exec, "resize"], &[("h", lines), ("w", columns)]);
        for _ in 0..RESIZE_TRIES {
            if self.client.post_empty(&path).await.is_ok() {
                return;
            }
            sleep(RESIZE_PAUSE).await;
        }
    }

    /// Returns when the user is no longer authenticated. Fails if the browser has disconnected.
    async fn watch(&self, browser: &Browser) -> io::Result<()> {
        while self.gate.visitor(&self.visit).is_some() {
            sleep(LOOK_EVERY).await;
            say(browser, &Message::Ping(Bytes::new())).await?;
        }
        Ok(())
    }
}

/// Forwards the shell's output until EOF.
async fn hear(mut said: ReadHalf<Upgraded>, browser: &Browser) -> io::Result<()> {
    let mut piece = BytesMut::with_capacity(PIECE_BYTES);
    while said.read_buf(&mut piece).await? > 0 {
        say(browser, &Message::Binary(piece.split().freeze())).await?;
        piece.reserve(PIECE_BYTES);
    }
    Ok(())
}

//! A shell in a task's container, in the browser: the equivalent of `swarmr service exec -it` over
//! a WebSocket.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{SplitSink, SplitStream};
use futures::{SinkExt as _, StreamExt as _};
use hyper::upgrade::OnUpgrade;
use hyper::{Response, StatusCode};
use hyper_util::rt::TokioIo;
use maud::html;
use serde::Deserialize;
use serde_json::json;
use swarmr_api_types::uri::encode;
use swarmr_client::{Client, ClientError, Upgraded, api};
use swarmr_http_server::{Body, Query, UiRequest, is_of_another_page, whole};
use swarmr_io::websocket::{accept, wrap};
use swarmr_spec::remote::ClientRole;
use swarmr_state::Task;
use swarmr_state::objects::container::ContainerId;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, ReadHalf, WriteHalf, split};
use tokio::sync::{Mutex, OwnedSemaphorePermit};
use tokio::time::{sleep, timeout};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;

use crate::asset::{SHELL, TERMINAL, TERMINAL_STYLE};
use crate::auth::{Authenticator, UiUser};
use crate::layout::Layout;
use crate::parts::{path, task_name};

/// Maximum number of concurrent shells.
pub(crate) const SHELLS_MAX: usize = 64;
/// Runs `bash` if it exists, or else `sh`. Most images have one of them.
const COMMAND: [&str; 3] = [
    "/bin/sh",
    "-c",
    "command -v bash >/dev/null && exec bash || exec sh",
];
/// Interval for checking that the browser is still connected and its user still authenticated.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Deadline for sending a message. Otherwise a browser that stops reading could keep typing after
/// its access is revoked.
const SEND_DEADLINE: Duration = Duration::from_secs(10);
/// Ctrl-D twice, sent when the browser disconnects, because engines do not stop an exec when its
/// terminal closes. A running command continues, and the shell exits after it.
const EOF_KEYS: &[u8] = b"\x04\x04";
const EOF_DEADLINE: Duration = Duration::from_secs(1);
/// Number of attempts to resize the terminal. Resizing works only once the command is running.
const RESIZE_TRIES: u32 = 10;
const RESIZE_PAUSE: Duration = Duration::from_millis(20);
/// The query parameter that names a container other than the main one.
const CONTAINER: &str = "container";
const CHUNK_BYTES: usize = 16 << 10;

pub(crate) fn required_role() -> ClientRole {
    api::exec::create("any").required_role()
}

/// Renders the terminal page.
pub(crate) fn show(ui_user: &UiUser, task: &Task, query: &Query) -> Response<Body> {
    let name = task_name(task, &ui_user.api_client.state());
    let id = task.id.to_string();
    let mut stream = path(&["tasks", &id, "shell", "stream"]);
    let mut title = format!("Shell in {name}");
    let mut option = String::new();
    if let Some(container) = query.get(CONTAINER) {
        if let Err(why) = find_container(task, Some(container)) {
            return crate::missing(ui_user, &why);
        }
        stream = format!("{stream}?{CONTAINER}={}", encode(container));
        title = format!("Shell in container {container} of {name}");
        option = format!("--container {container} ");
    }
    let nonce = format!("{:032x}", rand::random::<u128>());
    let body = html! {
        link rel="stylesheet" href=(TERMINAL_STYLE.href());
        div #terminal data-terminal=(TERMINAL.href()) data-nonce=(nonce)
            data-stream=(stream) {}
        noscript { p { "The terminal requires JavaScript. Use " code { "swarmr service exec -it " (option) (name) " sh" } " instead." } }
        p #notice role="status" {}
        p {
            a #back href=(path(&["tasks", &id])) { "Back to the task" }
            " · Press Shift+Escape to move the focus from the terminal to this link."
        }
        script type="module" src=(SHELL.href()) {}
    };
    Layout::of(ui_user, &title).respond_with_styles(body, &nonce)
}

/// Returns the engine's ID of the named container of a task, or of its main container.
fn find_container(task: &Task, name: Option<&str>) -> Result<String, String> {
    let id = match name {
        None => task.status.container.as_ref().map(|it| &it.id),
        Some(name) => {
            let mut containers = task.detail().into_iter().flat_map(|it| &it.containers);
            let found = containers.find(|it| it.name == name);
            Some(
                &found
                    .ok_or_else(|| format!("This task has no container {name}."))?
                    .id,
            )
        }
    };
    let id = id.filter(|id| **id != ContainerId::default());
    id.map(ToString::to_string)
        .ok_or_else(|| "This task has no container yet.".to_owned())
}

/// Upgrades the connection to a shell. `permit` is held while the shell is open.
pub(crate) fn open(
    authenticator: Arc<Authenticator>,
    ui_user: &UiUser,
    mut ui_request: UiRequest,
    task: &Task,
    permit: OwnedSemaphorePermit,
) -> Response<Body> {
    let mut response = Response::new(whole(Bytes::new()));
    // Check the origin, because a browser sends its user's cookies and certificate with a WebSocket
    // request from any site.
    let is_same_origin = !is_of_another_page(&ui_request.method, &ui_request.headers);
    let accepted = accept(&ui_request.headers).filter(|_| is_same_origin);
    let (Some(headers), Some(upgrade)) = (accepted, ui_request.upgrade.take()) else {
        *response.status_mut() = StatusCode::BAD_REQUEST;
        return response;
    };
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    response.headers_mut().extend(headers);
    let by = ui_user.api_client.name();
    let id = task.id;
    tracing::info!(target: "swarmr::audit", by, task = %id, "shell requested in the web UI");
    let shell = Shell {
        client: ui_user.api_client.client(),
        container: find_container(task, ui_request.query.get(CONTAINER)),
        authenticator,
        ui_request,
    };
    ui_user.api_client.spawn(async move {
        if let Err(error) = shell.run(upgrade).await {
            tracing::debug!(%error, "web shell connection failed");
        }
        drop(permit);
    });
    response
}

struct Shell {
    client: Client,
    /// The ID of the container, or why there is none.
    container: Result<String, String>,
    authenticator: Arc<Authenticator>,
    ui_request: UiRequest,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CreatedExec {
    id: String,
}

type Socket = WebSocketStream<Upgraded>;
/// The write half to the browser, locked for one message at a time.
type Browser = Mutex<SplitSink<Socket, Message>>;

async fn send(browser: &Browser, message: Message) -> io::Result<()> {
    let sending = async { browser.lock().await.send(message).await };
    let sent = timeout(SEND_DEADLINE, sending).await?;
    sent.map_err(io::Error::other)
}

impl Shell {
    /// Relays input and output, and finally sends the reason for closing.
    async fn run(&self, upgrade: OnUpgrade) -> io::Result<()> {
        let socket = upgrade.await.map_err(io::Error::other)?;
        let (browser, input) = wrap(TokioIo::new(socket)).await.split();
        let browser = Mutex::new(browser);
        let started = match &self.container {
            Err(why) => Err(why.clone()),
            Ok(container) => {
                let started = self.start(container).await;
                started.map_err(|error| error.to_string())
            }
        };
        let reason = match started {
            Err(error) => Some(error),
            Ok((exec, shell)) => {
                let (output, mut shell) = split(shell);
                let reason = tokio::select! {
                    result = forward_output(output, &browser) => {
                        result.map(|()| Some("The shell has exited."))
                    }
                    // No message may follow the browser's close frame.
                    result = self.forward_input(input, &exec, &mut shell) => result.map(|()| None),
                    result = self.watch(&browser) => {
                        result.map(|()| Some("You are no longer signed in."))
                    }
                };
                // Send EOF to end the shell. The timeout is needed because nothing reads the input
                // if the shell has already exited.
                let _ = timeout(EOF_DEADLINE, shell.write_all(EOF_KEYS)).await;
                reason?.map(str::to_owned)
            }
        };
        if let Some(reason) = reason {
            send(&browser, Message::text(reason)).await?;
        }
        let closed = timeout(SEND_DEADLINE, browser.into_inner().close()).await?;
        closed.map_err(io::Error::other)
    }

    /// Starts the exec through the API, with the user's permissions. Returns its ID and its stream.
    async fn start(&self, container: &str) -> Result<(String, Upgraded), ClientError> {
        let config = json!({
            "AttachStdin": true,
            "AttachStdout": true,
            "AttachStderr": true,
            "Tty": true,
            "Env": ["TERM=xterm-256color"],
            "Cmd": COMMAND,
        });
        let request = api::exec::create(container).json(&config).decode_as();
        let CreatedExec { id } = self.client.call(request).await?;
        let start = api::exec::start(&id).target();
        let options = json!({"Detach": false, "Tty": true});
        let shell = self.client.upgrade(&start, &options).await?;
        Ok((id, shell))
    }

    /// Forwards input until the browser closes the connection.
    async fn forward_input(
        &self,
        mut input: SplitStream<Socket>,
        exec: &str,
        shell: &mut WriteHalf<Upgraded>,
    ) -> io::Result<()> {
        while let Some(message) = input.next().await {
            match message.map_err(io::Error::other)? {
                Message::Binary(keys) => {
                    shell.write_all(&keys).await?;
                    shell.flush().await?;
                }
                Message::Text(size) => self.resize(exec, &size).await,
                Message::Close(_) => break,
                Message::Ping(_) | Message::Pong(_) | Message::Frame(_) => {}
            }
        }
        Ok(())
    }

    /// Resizes the terminal. `size` is `COLUMNSxLINES`.
    async fn resize(&self, exec: &str, size: &str) {
        let Some((columns, lines)) = size.split_once('x') else {
            return;
        };
        for _ in 0..RESIZE_TRIES {
            let request = api::exec::resize(exec).query(&[("h", lines), ("w", columns)]);
            if self.client.execute(request).await.is_ok() {
                return;
            }
            sleep(RESIZE_PAUSE).await;
        }
    }

    /// Returns when the user is no longer authenticated. Fails if the browser has disconnected.
    async fn watch(&self, browser: &Browser) -> io::Result<()> {
        while self.authenticator.ui_user(&self.ui_request).is_some() {
            // A change of the user's role ends the wait at once.
            let _ = timeout(CHECK_INTERVAL, self.ui_request.revoked()).await;
            send(browser, Message::Ping(Bytes::new())).await?;
        }
        Ok(())
    }
}

/// Forwards the shell's output until EOF.
async fn forward_output(mut output: ReadHalf<Upgraded>, browser: &Browser) -> io::Result<()> {
    let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
    while output.read_buf(&mut chunk).await? > 0 {
        send(browser, Message::Binary(chunk.split().freeze())).await?;
        chunk.reserve(CHUNK_BYTES);
    }
    Ok(())
}

//! The response to a build's request, with one event on each line.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use swarmr_api_types::build::{BuildEvent, BuiltImage};
use swarmr_http_server::Body;
use swarmr_http_server::error::ApiError;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const QUEUE_CAPACITY: usize = 64;
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
/// How long a receiver may leave the response unread before it counts as gone.
const STALL_DEADLINE: Duration = Duration::from_secs(300);

#[derive(Debug, Clone)]
pub struct EventSender(mpsc::Sender<BuildEvent>);

impl EventSender {
    /// Returns a sender and the response that it fills.
    pub fn open() -> (Self, Response<Body>) {
        let (sender, mut receiver) = mpsc::channel(QUEUE_CAPACITY);
        let frames = stream::poll_fn(move |context| {
            let event = receiver.poll_recv(context);
            event.map(|event| event.as_ref().map(encode))
        });
        let body: Body = StreamBody::new(frames).map_err(Into::into).boxed_unsync();
        let mut response = Response::new(body);
        let json = HeaderValue::from_static("application/json");
        response.headers_mut().insert(CONTENT_TYPE, json);
        (Self(sender), response)
    }

    /// Waits until the receiver has room. [`Self::while_connected`] notices if it has gone.
    pub async fn send(&self, event: BuildEvent) {
        let _ = self.0.send(event).await;
    }

    pub(super) async fn send_all(&self, events: Vec<BuildEvent>) {
        for event in events {
            self.send(event).await;
        }
    }

    pub async fn output(&self, line: impl Into<String>) {
        self.send(BuildEvent::Output { line: line.into() }).await;
    }

    /// Runs `work` and sends heartbeats meanwhile. Cancels it if the receiver disconnects or stalls.
    pub async fn while_connected<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let heartbeats = async {
            loop {
                sleep(HEARTBEAT_INTERVAL).await;
                let sent = timeout(STALL_DEADLINE, self.send(BuildEvent::Heartbeat {})).await;
                if sent.is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            result = work => Some(result),
            () = self.0.closed() => None,
            () = heartbeats => None,
        }
    }

    /// Sends the last event.
    pub async fn finish(self, result: Result<BuiltImage, ApiError>) {
        let last = match result {
            Ok(image) => BuildEvent::Built(image),
            Err(error) => BuildEvent::Failed {
                status: error.status.as_u16(),
                message: error.body.message,
            },
        };
        let _ = timeout(STALL_DEADLINE, self.send(last)).await;
    }
}

fn encode(event: &BuildEvent) -> serde_json::Result<Frame<Bytes>> {
    let mut line = serde_json::to_vec(event)?;
    line.push(b'\n');
    Ok(Frame::data(line.into()))
}

//! Large responses, which are produced only as fast as the client reads them.

use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::Response;
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::task::yield_now;
use tokio::time::timeout;

use crate::reply;
use crate::{Body, HandlerResult};

/// Size at which a list's chunk is sent. A shorter list is sent whole, with its length.
const CHUNK_BYTES: usize = 64 << 10;
/// Number of objects after which a list lets other requests run, even if none of them matched.
const OBJECTS_PER_TURN: usize = 256;
/// How long a client may leave a response unread. Its producer keeps an old state in memory.
const STALL_DEADLINE: Duration = Duration::from_secs(300);

/// Marks a response whose body is still being produced but, unlike a stream, has an end.
#[derive(Debug, Clone, Copy)]
pub struct Chunked;

/// The producer's end of a response. Dropping it before `finish` aborts the response, so that the
/// client cannot mistake a part for the whole.
#[derive(Debug)]
pub struct ChunkSender(mpsc::Sender<Option<Bytes>>);

impl ChunkSender {
    /// Waits until the client has room for `chunk`. Returns false if it has gone or stalled.
    pub async fn send(&self, chunk: Bytes) -> bool {
        self.push(Some(chunk)).await
    }

    pub async fn finish(self) {
        self.push(None).await;
    }

    async fn push(&self, message: Option<Bytes>) -> bool {
        let sent = timeout(STALL_DEADLINE, self.0.send(message)).await;
        matches!(sent, Ok(Ok(())))
    }
}

/// Returns a response with status 200, and the sender of its body.
pub fn response(content_type: &'static str) -> (ChunkSender, Response<Body>) {
    let (sender, mut receiver) = mpsc::channel(1);
    let frames = stream::poll_fn(move |context| {
        receiver.poll_recv(context).map(|message| match message {
            Some(Some(chunk)) => Some(Ok(Frame::data(chunk))),
            Some(None) => None,
            None => Some(Err("the response was aborted".into())),
        })
    });
    let mut response: Response<Body> = Response::new(StreamBody::new(frames).boxed_unsync());
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response.extensions_mut().insert(Chunked);
    (ChunkSender(sender), response)
}

/// Responds with a JSON array. `render` converts each object when its turn comes, or omits it.
pub async fn list<T: Send + 'static, S: Serialize + 'static>(
    objects: Vec<T>,
    render: impl FnMut(T) -> Option<S> + Send + 'static,
) -> HandlerResult {
    let mut encoder = ListEncoder {
        objects: objects.into_iter(),
        render,
        chunk: b"[".to_vec(),
        is_empty: true,
    };
    let mut chunk = encoder.next_chunk().await.map_err(reply::unencodable)?;
    if encoder.is_finished() {
        return Ok(reply::encoded(chunk));
    }
    let (sender, response) = response("application/json");
    tokio::spawn(async move {
        while sender.send(chunk).await {
            if encoder.is_finished() {
                return sender.finish().await;
            }
            yield_now().await;
            chunk = match encoder.next_chunk().await {
                Ok(chunk) => chunk,
                Err(error) => return tracing::error!(%error, "cannot encode a list as JSON"),
            };
        }
    });
    Ok(response)
}

struct ListEncoder<T, F> {
    objects: std::vec::IntoIter<T>,
    render: F,
    chunk: Vec<u8>,
    /// Whether no object has been written yet.
    is_empty: bool,
}

impl<T, S: Serialize, F: FnMut(T) -> Option<S>> ListEncoder<T, F> {
    fn is_finished(&self) -> bool {
        self.objects.len() == 0
    }

    async fn next_chunk(&mut self) -> serde_json::Result<Bytes> {
        while self.encode_some()? {
            yield_now().await;
        }
        if self.is_finished() {
            self.chunk.push(b']');
        }
        Ok(std::mem::take(&mut self.chunk).into())
    }

    /// Encodes one turn's objects. Returns whether the chunk has room for the ones that remain.
    fn encode_some(&mut self) -> serde_json::Result<bool> {
        let turn = self.objects.by_ref().take(OBJECTS_PER_TURN);
        for rendered in turn.filter_map(&mut self.render) {
            if !std::mem::take(&mut self.is_empty) {
                self.chunk.push(b',');
            }
            serde_json::to_writer(&mut self.chunk, &rendered)?;
            if self.chunk.len() >= CHUNK_BYTES {
                return Ok(false);
            }
        }
        Ok(!self.is_finished())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn lists_of_any_length_are_valid_json() {
        for length in [0, 1, 2, OBJECTS_PER_TURN, 100_000] {
            let numbers: Vec<usize> = (0..length).collect();
            let odd = |number: usize| (number % 2 == 1).then_some(number);
            let expected: Vec<usize> = numbers.iter().copied().filter_map(odd).collect();
            let body = list(numbers, odd).await.unwrap().into_body();
            let body = body.collect().await.unwrap().to_bytes();
            assert_eq!(body, serde_json::to_vec(&expected).unwrap(), "{length}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_unread_list_is_not_produced_and_is_finally_aborted() {
        let rendered = Arc::new(AtomicUsize::new(0));
        let counter = rendered.clone();
        let render = move |()| {
            counter.fetch_add(1, Ordering::Relaxed);
            Some("x".repeat(CHUNK_BYTES))
        };
        let response = list(vec![(); 100], render).await.unwrap();
        tokio::time::sleep(2 * STALL_DEADLINE).await;
        assert_eq!(rendered.load(Ordering::Relaxed), 2);
        assert_eq!(Arc::strong_count(&rendered), 1, "the producer has exited");
        let error = response.into_body().collect().await.unwrap_err();
        assert_eq!(error.to_string(), "the response was aborted");
    }
}

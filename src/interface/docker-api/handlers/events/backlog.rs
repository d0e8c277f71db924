//! The queue between the engines and a client. An engine silently drops the events of a slow
//! subscriber, so its stream is read promptly, and events are dropped here, where that can be
//! reported.

use std::pin::pin;
use std::time::Duration;

use futures::stream::{self, Stream, StreamExt as _};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::order::SourceMessage;

const QUEUE: usize = 1024;
/// How long a client has to read half of a full queue. The engines' own buffers cover this time.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(5);

/// Returns the work that fills the queue, and the queue. The work ends when the queue is dropped.
pub(super) fn queue(
    messages: impl Stream<Item = SourceMessage> + Send,
) -> (
    impl Future<Output = ()> + Send,
    impl Stream<Item = SourceMessage> + Send + 'static,
) {
    let (sender, mut receiver) = mpsc::channel(QUEUE);
    let work = async move {
        let mut messages = pin!(messages.take_until(sender.closed()));
        while let Some(message) = messages.next().await {
            if let SourceMessage::Event { at, .. } = message
                && sender.capacity() == 0
                && timeout(CATCH_UP_DEADLINE, sender.reserve_many(QUEUE / 2))
                    .await
                    .is_err()
            {
                // Sending fails only if the client has gone.
                let _ = sender.send(SourceMessage::Gap { at }).await;
                return;
            }
            let _ = sender.send(message).await;
        }
    };
    (
        work,
        stream::poll_fn(move |context| receiver.poll_recv(context)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn last_message(client_pause: Duration) -> Option<SourceMessage> {
        let event = |at| SourceMessage::Event {
            at,
            line: "".into(),
        };
        let (work, messages) = queue(stream::iter(0..5000).map(event));
        tokio::spawn(work);
        tokio::time::sleep(client_pause).await;
        messages.collect::<Vec<_>>().await.pop()
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_client_that_stays_behind_gets_a_gap() {
        let last = last_message(CATCH_UP_DEADLINE / 2).await;
        assert!(matches!(last, Some(SourceMessage::Event { at: 4999, .. })));
        let last = last_message(CATCH_UP_DEADLINE * 2).await;
        assert_eq!(last, Some(SourceMessage::Gap { at: 1024 }));
    }
}

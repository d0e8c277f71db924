//! Port forwarding in plain channels. Each port has one for its data, and the next for its error.

use futures::future::join_all;
use tokio::sync::mpsc;

use super::{Connect, forward_connection};
use crate::pods::link::{Link, QUEUE, in_channel};

/// Returns when the pod has closed all connections, or the client has left.
pub(super) async fn serve(link: Link, ports: Vec<u16>, connect: Connect) {
    let Link { mut input, output } = link;
    let mut queues = Vec::new();
    let mut connections = Vec::new();
    for (port, channel) in ports.into_iter().zip((0..=u8::MAX).step_by(2)) {
        // Both channels begin with the port's number.
        for channel in [channel, channel + 1] {
            drop(output.send(in_channel(channel, &port.to_le_bytes())).await);
        }
        let (queue, queued) = mpsc::channel(QUEUE);
        let connecting = connect(port);
        let output = output.clone();
        queues.push(queue);
        connections.push(async move {
            let wrap = move |data: &[u8]| in_channel(channel, data);
            if let Err(error) = forward_connection(connecting, queued, output.clone(), wrap).await {
                drop(
                    output
                        .send(in_channel(channel + 1, error.message.as_bytes()))
                        .await,
                );
            }
        });
    }
    let distribute = async move {
        while let Some(message) = input.recv().await {
            let channel = message.first().copied().filter(|it| it.is_multiple_of(2));
            if let Some(queue) = channel.and_then(|it| queues.get(usize::from(it / 2))) {
                // The connection may have ended.
                drop(queue.send(message.slice(1..)).await);
            }
        }
        // Let the connections deliver what is queued.
        drop(queues);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        _ = join_all(connections) => {}
        () = distribute => {}
    }
}

//! The server side of image requests from other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use swarmr_net::quic::{Connection, serve_calls};
use swarmr_protocol::image::{ImageContents, ImageRequest, ImageResponse, PIECE_BYTES};
use swarmr_spec::{Digest, NodeId};
use swarmr_state::encoding::codec;
use tokio::sync::watch;

use super::Images;
use super::export::ExportRequest;
use super::hashing_writer::read_at;

/// Maximum number of concurrent requests from one node.
const CALLS_CONCURRENT: usize = 16;
const CALL_BYTES_MAX: usize = 64 << 10;
/// How long a request waits for a chunk that this node is still downloading.
const CHUNK_WAIT: Duration = Duration::from_secs(2);
/// Idle timeout of a connection. Image requests are rare.
const IDLE_MAX: Duration = Duration::from_secs(30);

impl Images {
    /// Serves a node's requests until the connection closes or becomes idle.
    pub(crate) async fn serve(self: Arc<Self>, connection: Connection) {
        let in_flight = watch::Sender::new(0_u64);
        let request_counter = in_flight.clone();
        let serving = serve_calls(
            connection.clone(),
            CALLS_CONCURRENT,
            CALL_BYTES_MAX,
            move |peer, request| {
                let images = self.clone();
                let in_flight = request_counter.clone();
                async move {
                    in_flight.send_modify(|count| *count += 1);
                    let node = peer.node_id().and_then(|node| node.parse().ok());
                    let response = match (node, codec::decode(&request)) {
                        (Some(node), Ok(ask)) => images.answer(node, ask).await,
                        (_, Err(error)) => ImageResponse::Refused(error.to_string()),
                        (None, _) => ImageResponse::Refused("the peer is not a node".to_owned()),
                    };
                    in_flight.send_modify(|count| *count -= 1);
                    Bytes::from(codec::encode(&response).unwrap_or_default())
                }
            },
        );
        tokio::select! {
            _ = serving => {}
            () = idle(in_flight.subscribe()) => connection.close("idle"),
        }
    }

    async fn answer(&self, from: NodeId, request: ImageRequest) -> ImageResponse {
        match request {
            ImageRequest::Find { reference } => match self.handle_find(&reference).await {
                Ok(Some(found)) => ImageResponse::Found(Box::new(found)),
                Ok(None) => ImageResponse::Nothing,
                Err(error) => ImageResponse::Refused(error.to_string()),
            },
            ImageRequest::Describe {
                image,
                with_layers,
                platform,
                only_layers,
            } => {
                let request = ExportRequest {
                    image,
                    platform: platform.unwrap_or_default(),
                    only_layers,
                };
                self.describe(request, with_layers).await
            }
            ImageRequest::Offer { layer } => match self.cache.get(layer) {
                Some(layer) => ImageResponse::Offered(layer.offer(from)),
                None => ImageResponse::Nothing,
            },
            ImageRequest::Piece { layer, offset } => self.piece(from, layer, offset).await,
        }
    }

    async fn describe(&self, request: ExportRequest, with_layers: bool) -> ImageResponse {
        let image = request.image;
        let _guard = self.digest_locks.acquire(image).await;
        let key = (image, request.platform.clone());
        let known = self.known().get(&key).cloned();
        if let Some(known) = &known {
            let mut needed = known.layers.iter().filter(|it| request.includes(it.digest));
            if !with_layers || needed.all(|layer| self.cache.get_complete(layer.digest).is_some()) {
                return ImageResponse::Described(Box::new(ImageContents::clone(known)));
            }
        }
        match self.export(&request, known.as_deref()).await {
            Ok(contents) => {
                self.cache_contents(image, request.platform, Arc::new(contents.clone()));
                ImageResponse::Described(Box::new(contents))
            }
            Err(error) => {
                tracing::warn!(%image, %error, "cannot export an image for another node");
                ImageResponse::Refused(error.to_string())
            }
        }
    }

    async fn piece(&self, to: NodeId, layer: Digest, offset: u64) -> ImageResponse {
        let Some(layer) = self
            .cache
            .get(layer)
            .filter(|layer| offset < layer.descriptor.bytes)
        else {
            return ImageResponse::Nothing;
        };
        let end = layer
            .descriptor
            .bytes
            .min(offset.saturating_add(PIECE_BYTES));
        if !layer.lease(to, end) || !layer.wait(end, CHUNK_WAIT).await {
            return ImageResponse::Later;
        }
        match read_at(&layer.file, offset, end - offset).await {
            Ok(piece) => ImageResponse::Piece(piece),
            Err(error) => ImageResponse::Refused(error.to_string()),
        }
    }
}

/// Returns once no request has been in progress for `IDLE_MAX`.
async fn idle(mut in_flight: watch::Receiver<u64>) {
    loop {
        let is_idle = *in_flight.borrow_and_update() == 0;
        let quiet = tokio::time::timeout(IDLE_MAX, in_flight.changed()).await;
        if is_idle && quiet.is_err() {
            return;
        }
    }
}

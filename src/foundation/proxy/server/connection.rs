//! One client's connection, from the handshake to the close.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use hyper::server::conn::{http1, http2};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use rustls::ServerConfig;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use super::stream::{ClientStream, Socket};
use super::tunnel::TunnelSlot;
use super::{Client, proxy_protocol};
use crate::limits::{
    CONNECTION_WINDOW_BYTES, MAX_BUFFER_BYTES, MAX_ERROR_RESETS, MAX_HEADER_BYTES, MAX_HEADERS,
    MAX_PENDING_RESETS, MAX_STREAMS, STREAM_WINDOW_BYTES,
};
use crate::repair::Repair;
use crate::request::{Exchange, handle};

/// `is_balancer` is whether the peer may use the PROXY protocol.
pub(super) async fn serve_plain(mut socket: TcpStream, client: Arc<Client>, is_balancer: bool) {
    let mut first = Vec::new();
    if is_balancer {
        match Box::pin(proxy_protocol::accept(&mut socket, &client)).await {
            Some(read) => first = read,
            None => return,
        }
    }
    let mut stream = ClientStream::new(socket, &client);
    if let Some(is_http2) = stream.begins_with_preface(first).await {
        serve(&mut stream, &client, is_http2).await;
    }
}

pub(super) async fn serve_tls(
    mut socket: TcpStream,
    config: Arc<ServerConfig>,
    client: Arc<Client>,
    is_balancer: bool,
) {
    if is_balancer {
        // A TLS handshake differs from a header in its first byte, so none of it can have been read.
        let read = Box::pin(proxy_protocol::accept(&mut socket, &client)).await;
        if read.is_none_or(|read| !read.is_empty()) {
            return;
        }
    }
    let handshake = TlsAcceptor::from(config).accept(socket);
    let limit = client.shared.limits.handshake_timeout;
    let Ok(Ok(socket)) = Box::pin(timeout(limit, handshake)).await else {
        return;
    };
    client.expect_head(true);
    let is_http2 = socket.get_ref().1.alpn_protocol() == Some(b"h2");
    serve(&mut ClientStream::new(socket, &client), &client, is_http2).await;
}

async fn serve<T: Socket>(stream: &mut ClientStream<'_, T>, client: &Arc<Client>, is_http2: bool) {
    if is_http2 {
        Box::pin(serve_http2(stream, client)).await;
    } else {
        serve_http1(stream, client).await;
    }
    stream.linger().await;
}

async fn serve_http1<T: Socket>(stream: &mut ClientStream<'_, T>, client: &Arc<Client>) {
    stream.repair = Some(Repair::http1());
    stream.is_http1 = true;
    let slot = TunnelSlot::default();
    let service = service_fn(|request| handle(Exchange::begin(client), request, Some(&slot)));
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        .max_header_size(MAX_HEADER_BYTES)
        .max_headers(MAX_HEADERS)
        .max_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(&mut *stream), service);
    let mut is_closing = false;
    let result = poll_fn(|cx| {
        // Polled first, so that a request that has just arrived is served.
        let polled = Pin::new(&mut connection).poll(cx);
        if polled.is_pending() && !is_closing && client.poll_closing(cx) && !client.is_within_head()
        {
            is_closing = true;
            Pin::new(&mut connection).graceful_shutdown();
            return Pin::new(&mut connection).poll(cx);
        }
        polled
    })
    .await;

    let unread = connection.into_parts().read_buf;
    let upgraded = slot.lock().take();
    if let (Ok(()), Some((tunnel, _exchange))) = (result, upgraded) {
        stream.begin_tunnel(unread);
        Box::pin(tunnel.run(stream)).await;
    }
}

async fn serve_http2<T: Socket>(stream: &mut ClientStream<'_, T>, client: &Arc<Client>) {
    // Clients such as gRPC's connect before they have a request. The idle timeout covers them.
    client.expect_head(false);
    stream.repair = Some(Repair::http2());
    let service = service_fn(|request| handle(Exchange::begin(client), request, None));
    let mut connection = http2::Builder::new(TokioExecutor::new())
        .max_header_list_size(MAX_HEADER_BYTES as u32)
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_PENDING_RESETS)
        .max_local_error_reset_streams(MAX_ERROR_RESETS)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_send_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    let mut is_closing = false;
    poll_fn(|cx| {
        if Pin::new(&mut connection).poll(cx).is_ready() {
            return Poll::Ready(());
        }
        // Some clients fail a request if a new connection ends before they could send it.
        let is_stopping = || client.is_stopping() && client.has_sent_request();
        if !is_closing && (client.poll_closing(cx) || is_stopping()) {
            is_closing = true;
            Pin::new(&mut connection).graceful_shutdown();
            return Pin::new(&mut connection).poll(cx).map(drop);
        }
        Poll::Pending
    })
    .await;
}

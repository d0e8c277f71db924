//! Compressing responses with gzip. Output is flushed whenever the backend pauses, so a streamed
//! response is not delayed.

use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::{Compress, Compression, FlushCompress, Status};
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE,
    CONTENT_TYPE, ETAG, RANGE, VARY,
};
use http::{HeaderMap, HeaderValue, Method, StatusCode, request, response};
use hyper::body::Frame;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::download::{Download, Polled, Source};
use super::headers::{has_list_item, items};
use crate::limits::MIN_COMPRESSED_BYTES;

/// Higher levels take much longer for little gain.
const LEVEL: u32 = 3;
const WINDOW_BITS: u8 = 15;
const OUTPUT_STEP_BYTES: usize = 8 * 1024;
/// Besides `text/*`, and the types that end with `+json` or `+xml`.
const COMPRESSIBLE_TYPES: [&str; 10] = [
    "application/javascript",
    "application/json",
    "application/wasm",
    "application/x-javascript",
    "application/x-ndjson",
    "application/xml",
    "application/yaml",
    "font/otf",
    "font/ttf",
    "image/x-icon",
];
/// These describe the uncompressed bytes.
const DIGEST_HEADERS: [&str; 4] = ["content-digest", "content-md5", "digest", "repr-digest"];

/// Whether the response to a request may be compressed.
pub(super) fn is_accepted(head: &request::Parts) -> bool {
    head.method != Method::HEAD && !head.headers.contains_key(RANGE) && accepts_gzip(&head.headers)
}

/// RFC 9110, section 12.5.3.
pub(crate) fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepts = |coding: &str| {
        items(headers, &ACCEPT_ENCODING).find_map(|item| {
            let mut parts = str::from_utf8(item).ok()?.split(';').map(str::trim);
            parts.next().filter(|it| it.eq_ignore_ascii_case(coding))?;
            let weight = parts.find_map(|it| it.strip_prefix(['q', 'Q'])?.strip_prefix('='));
            Some(weight.is_none_or(|it| it.parse::<f32>().is_ok_and(|it| it > 0.0)))
        })
    };
    accepts("gzip").or_else(|| accepts("*")).unwrap_or(false)
}

fn is_compressible(head: &response::Parts, download: &Download) -> bool {
    let headers = &head.headers;
    let value = headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let media_type = value
        .and_then(|it| it.split(';').next())
        .unwrap_or_default();
    let media_type = media_type.trim().to_ascii_lowercase();
    let is_text = (media_type.starts_with("text/") && media_type != "text/event-stream")
        || media_type.ends_with("+json")
        || media_type.ends_with("+xml")
        || COMPRESSIBLE_TYPES.contains(&media_type.as_str());
    let length = download.size_hint().exact();
    is_text
        && length.is_none_or(|length| length >= MIN_COMPRESSED_BYTES)
        && !matches!(
            head.status,
            StatusCode::NO_CONTENT | StatusCode::PARTIAL_CONTENT | StatusCode::NOT_MODIFIED
        )
        && !headers.contains_key(CONTENT_ENCODING)
        && !headers.contains_key(CONTENT_RANGE)
        && !has_list_item(headers, &CACHE_CONTROL, "no-transform")
}

/// Returns the body for the client, and changes `head` to describe it. `slots` bounds the memory of all
/// compressors.
pub(super) fn compress(
    head: &mut response::Parts,
    download: Download,
    is_accepted: bool,
    slots: &Arc<Semaphore>,
) -> Source {
    if !is_compressible(head, &download) {
        return Source::Backend(download);
    }
    let headers = &mut head.headers;
    // Also for a client that does not accept gzip, because a cache may serve others.
    if !has_list_item(headers, &VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    let slot = is_accepted.then(|| Arc::clone(slots).try_acquire_owned());
    let Some(Ok(slot)) = slot else {
        return Source::Backend(download);
    };
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    for name in DIGEST_HEADERS {
        headers.remove(name);
    }
    // A strong tag promises identical bytes.
    if let Some(tag) = headers.get_mut(ETAG)
        && !tag.as_bytes().starts_with(b"W/")
        && let Ok(weak) = HeaderValue::try_from([&b"W/"[..], tag.as_bytes()].concat())
    {
        *tag = weak;
    }
    Source::Compressed(Box::new(Compressed {
        download: Some(download),
        compressor: Compress::new_gzip(Compression::new(LEVEL), WINDOW_BITS),
        needs_flush: false,
        trailers: None,
        _slot: slot,
    }))
}

pub(super) struct Compressed {
    /// `None` once its data has ended.
    download: Option<Download>,
    compressor: Compress,
    needs_flush: bool,
    trailers: Option<Frame<Bytes>>,
    _slot: OwnedSemaphorePermit,
}

impl Compressed {
    pub(super) fn poll_frame(&mut self, cx: &mut Context<'_>) -> Polled {
        while let Some(download) = &mut self.download {
            let output = match download.poll_frame(cx)? {
                Poll::Pending if !self.needs_flush => return Poll::Pending,
                Poll::Pending => self.run(&[], FlushCompress::Sync)?,
                Poll::Ready(frame) => match frame.map(Frame::into_data) {
                    Some(Ok(data)) => self.run(&data, FlushCompress::None)?,
                    end => {
                        self.trailers = end.and_then(Result::err);
                        self.download = None;
                        self.run(&[], FlushCompress::Finish)?
                    }
                },
            };
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output.into()))));
            }
        }
        Poll::Ready(self.trailers.take().map(Ok))
    }

    fn run(&mut self, mut input: &[u8], flush: FlushCompress) -> io::Result<Vec<u8>> {
        self.needs_flush = flush == FlushCompress::None;
        let mut output = Vec::new();
        loop {
            output.reserve(OUTPUT_STEP_BYTES);
            let before = self.compressor.total_in();
            let status = self.compressor.compress_vec(input, &mut output, flush);
            let status = status.map_err(io::Error::other)?;
            input = &input[(self.compressor.total_in() - before) as usize..];
            // The compressor stops early only if the output is full.
            let is_done = input.is_empty() && output.len() < output.capacity();
            if is_done || status == Status::StreamEnd {
                return Ok(output);
            }
        }
    }
}

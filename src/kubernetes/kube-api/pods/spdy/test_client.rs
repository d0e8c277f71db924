//! The client's side of a SPDY connection, for tests.

use bytes::Bytes;
use flate2::{Compress, Compression, FlushCompress};

use super::dictionary::{CHECKSUM, dictionary};
use super::{Decoder, Frame, SYN_STREAM, control};
use crate::pods::link::Link;

/// The server's response to a stream that it accepts.
pub(crate) const ACCEPTED: Option<Frame> = Some(Frame::Other);

pub(crate) struct Client {
    link: Link,
    decoder: Decoder,
    deflater: Compress,
}

impl Client {
    pub(in crate::pods) fn new(link: Link) -> Self {
        let mut deflater = Compress::new(Compression::fast(), true);
        assert_eq!(deflater.set_dictionary(&dictionary()).unwrap(), CHECKSUM);
        Self {
            link,
            decoder: Decoder::new(),
            deflater,
        }
    }

    pub(crate) async fn send(&self, bytes: Bytes) {
        self.link.output.send(bytes).await.unwrap();
    }

    /// Opens a stream, and returns the server's response. `headers` alternates names and values.
    pub(crate) async fn open(&mut self, stream: u32, headers: &[&str]) -> Option<Frame> {
        let number = |it: usize| u32::try_from(it).unwrap().to_be_bytes();
        let mut block = number(headers.len() / 2).to_vec();
        for text in headers {
            block.extend(number(text.len()));
            block.extend(text.bytes());
        }
        let mut body = [&stream.to_be_bytes()[..], &[0; 6][..]].concat();
        body.reserve(4096);
        let flush = FlushCompress::Sync;
        self.deflater
            .compress_vec(&block, &mut body, flush)
            .unwrap();
        self.send(control(SYN_STREAM, &body)).await;
        self.next().await
    }

    pub(crate) async fn next(&mut self) -> Option<Frame> {
        loop {
            if let Some(frame) = self.decoder.next_frame().unwrap() {
                return Some(frame);
            }
            self.decoder.add(&self.link.input.recv().await?);
        }
    }

    /// Checks the next data frames: their stream, their text, and whether they end the stream.
    pub(crate) async fn expect(&mut self, frames: &[(u32, &'static str, bool)]) {
        for &(stream, text, is_last) in frames {
            let expected = Frame::Data {
                stream,
                data: Bytes::from(text),
                is_last,
            };
            assert_eq!(self.next().await, Some(expected));
        }
    }
}

//! A reader of HTTP bodies that consist of lines, or begin with one.

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use swarmr_http_server::Body;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("a line is longer than {0} bytes")]
    TooLong(usize),
    #[error("{0}")]
    Broken(Box<dyn std::error::Error + Send + Sync>),
}

pub(crate) struct Lines {
    body: Body,
    buffer: BytesMut,
}

impl Lines {
    pub(crate) fn new(body: Body) -> Self {
        Self {
            body,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the next line with its line break, which the last one may lack.
    pub(crate) async fn next_line(&mut self, limit: usize) -> Result<Option<Bytes>, ReadError> {
        let mut searched = 0;
        loop {
            let found = self.buffer[searched..].iter().position(|it| *it == b'\n');
            let length = found.map_or(self.buffer.len(), |offset| searched + offset + 1);
            if length > limit {
                return Err(ReadError::TooLong(limit));
            }
            if found.is_some() {
                return Ok(Some(self.buffer.split_to(length).freeze()));
            }
            searched = length;
            match self.receive().await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok(self.take_buffer()),
            }
        }
    }

    /// Returns the next bytes after the lines that were read.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ReadError> {
        match self.take_buffer() {
            Some(buffered) => Ok(Some(buffered)),
            None => self.receive().await,
        }
    }

    fn take_buffer(&mut self) -> Option<Bytes> {
        (!self.buffer.is_empty()).then(|| self.buffer.split().freeze())
    }

    async fn receive(&mut self) -> Result<Option<Bytes>, ReadError> {
        while let Some(frame) = self.body.frame().await {
            let data = frame.map_err(ReadError::Broken)?.into_data();
            if let Some(data) = data.ok().filter(|data| !data.is_empty()) {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }
}

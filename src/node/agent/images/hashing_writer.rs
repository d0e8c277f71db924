//! A buffered file writer that computes the digest of what it writes.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;
use std::{io, mem};

use bytes::{Bytes, BytesMut};
use sha2::{Digest as _, Sha256};
use swarmr_protocol::image::ImageLayer;
use swarmr_spec::Digest;
use tokio::task::spawn_blocking;

/// Number of buffered bytes that triggers a write.
const BATCH_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct HashingWriter {
    file: Arc<File>,
    digest: Sha256,
    /// Number of bytes written to the file.
    bytes: u64,
    buffer: BytesMut,
}

impl HashingWriter {
    pub(super) fn new(file: Arc<File>) -> Self {
        Self {
            file,
            digest: Sha256::new(),
            bytes: 0,
            buffer: BytesMut::new(),
        }
    }

    /// Returns the number of bytes received, including buffered ones.
    pub(super) fn bytes_received(&self) -> u64 {
        self.bytes + self.buffer.len() as u64
    }

    /// Appends data, and writes the buffer once it is full.
    pub(super) async fn push(&mut self, more: &[u8]) -> io::Result<()> {
        self.buffer.extend_from_slice(more);
        if self.buffer.len() < BATCH_BYTES {
            Ok(())
        } else {
            self.flush().await
        }
    }

    /// Writes all buffered data.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        let file = self.file.clone();
        let at = self.bytes;
        let batch: Bytes = mem::take(&mut self.buffer).freeze();
        let mut digest = mem::take(&mut self.digest);
        self.bytes += batch.len() as u64;
        self.digest = spawn_blocking(move || {
            file.write_all_at(&batch, at)?;
            digest.update(&batch);
            Ok::<_, io::Error>(digest)
        })
        .await??;
        Ok(())
    }

    pub(super) async fn finish(mut self) -> io::Result<(ImageLayer, Arc<File>)> {
        self.flush().await?;
        let descriptor = ImageLayer {
            digest: Digest::from_bytes(self.digest.finalize().into()),
            bytes: self.bytes,
        };
        Ok((descriptor, self.file))
    }
}

/// Reads a range of a file.
pub(super) async fn read_at(file: &Arc<File>, offset: u64, bytes: u64) -> io::Result<Bytes> {
    let file = file.clone();
    let mut part = vec![0; usize::try_from(bytes).map_err(io::Error::other)?];
    let reading = spawn_blocking(move || {
        file.read_exact_at(&mut part, offset)?;
        Ok::<_, io::Error>(part)
    });
    Ok(reading.await??.into())
}

pub(super) fn digest_of(bytes: &[u8]) -> Digest {
    Digest::from_bytes(Sha256::digest(bytes).into())
}

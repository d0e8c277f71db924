//! Sends a tree of files with BuildKit's `FileSync/DiffCopy`: first the list, and then the content of
//! each file that the engine asks for by its position in the list.

use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::sync::Arc;

use futures::{StreamExt as _, stream};
use hyper::HeaderMap;
use swarmr_io::protobuf::{Message, bytes_field, integer_field};
use tokio::sync::mpsc;

use super::files::{Entry, Files, Kind};
use super::grpc::{CallError, Messages, Outgoing};

const IGNORE_FILE: &str = ".dockerignore";
const CHUNK_BYTES: u64 = 256 << 10;
/// In packets.
const QUEUE_CAPACITY: usize = 16;

/// The fields and types of a `Packet`.
mod packet {
    pub(super) const TYPE: u64 = 1;
    pub(super) const STAT: u64 = 2;
    pub(super) const ID: u64 = 3;
    pub(super) const DATA: u64 = 4;

    pub(super) const TYPE_REQUEST: u64 = 1;
    pub(super) const TYPE_DATA: u64 = 2;
    pub(super) const TYPE_FINISH: u64 = 3;
}

/// The fields of a `Stat`.
mod stat {
    pub(super) const PATH: u64 = 1;
    pub(super) const MODE: u64 = 2;
    pub(super) const SIZE: u64 = 5;
    pub(super) const MODIFIED_AT: u64 = 6;
    pub(super) const LINK: u64 = 7;
    pub(super) const DEVICE_MAJOR: u64 = 8;
    pub(super) const DEVICE_MINOR: u64 = 9;
}

/// The bits of Go's `FileMode`.
mod mode {
    pub(super) const DIRECTORY: u32 = 1 << 31;
    pub(super) const SYMLINK: u32 = 1 << 27;
    pub(super) const DEVICE: u32 = 1 << 26;
    pub(super) const FIFO: u32 = 1 << 25;
    pub(super) const CHARACTER: u32 = 1 << 21;
    /// Setuid, setgid and sticky, each after its Unix bit.
    pub(super) const SPECIAL: [(u32, u32); 3] =
        [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
}

type Packets = mpsc::Sender<Result<Vec<u8>, CallError>>;

pub(super) fn serve(files: &Arc<Files>, headers: &HeaderMap, requests: Messages) -> Outgoing {
    let files = select(files, headers);
    let (packets, mut outgoing) = mpsc::channel(QUEUE_CAPACITY);
    tokio::spawn(async move {
        // With room for all, because unread requests would stall the session's other calls.
        let (wanted, queue) = mpsc::channel(files.0.len() + 1);
        let sent = tokio::try_join!(
            read_requests(requests, wanted),
            send_files(&files, queue, &packets)
        );
        let last = sent.map(|_| integer_field(packet::TYPE, packet::TYPE_FINISH));
        let _ = packets.send(last).await;
    });
    stream::poll_fn(move |context| outgoing.poll_recv(context)).boxed()
}

/// The client has left out the ignored files, so the engine's filters would only save work. But it
/// fetches the ignore file into a directory of its own, which must not become a second copy.
fn select(files: &Arc<Files>, headers: &HeaderMap) -> Arc<Files> {
    let entry = files.0.get_key_value(Path::new(IGNORE_FILE));
    if headers.get_all("followpaths").iter().eq([IGNORE_FILE])
        && entry.is_none_or(|(_, entry)| matches!(entry.kind, Kind::File(_)))
    {
        let entry = entry.map(|(path, entry)| (path.clone(), entry.clone()));
        return Arc::new(Files(entry.into_iter().collect()));
    }
    files.clone()
}

async fn read_requests(mut requests: Messages, wanted: mpsc::Sender<u64>) -> Result<(), CallError> {
    loop {
        let request = requests.next().await?.ok_or(CallError::Malformed)?;
        let request = Message::decode(&request).ok_or(CallError::Malformed)?;
        match request.integer(packet::TYPE) {
            packet::TYPE_REQUEST => wanted
                .try_send(request.integer(packet::ID))
                .map_err(|_| CallError::Malformed)?,
            packet::TYPE_FINISH => return Ok(()),
            _ => return Err(CallError::Failed(request.text(packet::DATA))),
        }
    }
}

async fn send_files(
    files: &Files,
    mut wanted: mpsc::Receiver<u64>,
    packets: &Packets,
) -> Result<(), CallError> {
    let entries: Vec<&Entry> = files.0.values().collect();
    for (path, entry) in &files.0 {
        send(packets, bytes_field(packet::STAT, &describe(path, entry))).await?;
        while let Ok(id) = wanted.try_recv() {
            send_content(&entries, id, packets).await?;
        }
    }
    // An empty packet ends the list.
    send(packets, Vec::new()).await?;
    while let Some(id) = wanted.recv().await {
        send_content(&entries, id, packets).await?;
    }
    Ok(())
}

async fn send_content(entries: &[&Entry], id: u64, packets: &Packets) -> Result<(), CallError> {
    let Some(Kind::File(content)) = entries.get(id as usize).map(|it| &it.kind) else {
        return Err(CallError::Malformed);
    };
    let mut sent = 0;
    loop {
        let chunk = content.read(sent, CHUNK_BYTES).await?;
        let fields = [
            integer_field(packet::TYPE, packet::TYPE_DATA),
            integer_field(packet::ID, id),
            bytes_field(packet::DATA, &chunk),
        ];
        send(packets, fields.concat()).await?;
        if chunk.is_empty() {
            return Ok(());
        }
        sent += chunk.len() as u64;
    }
}

async fn send(packets: &Packets, packet: Vec<u8>) -> std::io::Result<()> {
    let sent = packets.send(Ok(packet)).await;
    sent.map_err(|_| std::io::ErrorKind::BrokenPipe.into())
}

fn describe(path: &Path, entry: &Entry) -> Vec<u8> {
    let mut fields = bytes_field(stat::PATH, path.as_os_str().as_bytes());
    let mut bits = entry.permissions & 0o777;
    for (unix, go) in mode::SPECIAL {
        if entry.permissions & unix != 0 {
            bits |= go;
        }
    }
    match &entry.kind {
        Kind::Directory => bits |= mode::DIRECTORY,
        Kind::Fifo => bits |= mode::FIFO,
        Kind::File(content) => {
            fields.extend(integer_field(stat::SIZE, content.size()));
            // The engine keeps its old copy if the metadata is equal, even if the content is not. No
            // regular file on its disk has a device number, so this makes it fetch each one.
            fields.extend(integer_field(stat::DEVICE_MINOR, 1));
        }
        Kind::Symlink(target) => {
            bits |= mode::SYMLINK;
            fields.extend(bytes_field(stat::LINK, target));
        }
        Kind::Device {
            is_block,
            major,
            minor,
        } => {
            bits |= mode::DEVICE | if *is_block { 0 } else { mode::CHARACTER };
            fields.extend(integer_field(stat::DEVICE_MAJOR, (*major).into()));
            fields.extend(integer_field(stat::DEVICE_MINOR, (*minor).into()));
        }
    }
    let nanoseconds = entry.modified_at.saturating_mul(1_000_000_000);
    fields.extend(integer_field(stat::MODIFIED_AT, nanoseconds));
    fields.extend(integer_field(stat::MODE, bits.into()));
    fields
}

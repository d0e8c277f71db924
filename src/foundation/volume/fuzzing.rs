//! Entry points and samples for fuzzing the decoders. They touch no files.

use std::io::{self, Read, Write};

use crate::archive::read::ArchiveReader;
use crate::entry::{Entry, Kind, Metadata, Time};
use crate::path::TreePath;
use crate::sync::wire::{Channel, Message};

/// Reads a tar archive.
pub fn archive(bytes: &[u8]) -> Option<()> {
    let mut reader = ArchiveReader::new(bytes);
    while let Some(member) = reader.next_member().ok()? {
        assert_inside(&member.path);
        let size = match member.entry.kind {
            Kind::File { size } => size,
            _ => 0,
        };
        let read = reader.content(&member, &mut |offset, bytes| {
            assert!(
                offset + bytes.len() as u64 <= size,
                "received data beyond the end of the file"
            );
            Ok(())
        });
        read.ok()?;
    }
    Some(())
}

/// Decodes a message of a transfer.
pub fn message(bytes: &[u8]) -> Option<()> {
    match Channel::new(Pipe(bytes, io::sink())).receive_any().ok()? {
        Message::Remove(path)
        | Message::Put { path, .. }
        | Message::Open { path, .. }
        | Message::Indexed(path, _) => assert_inside(&path),
        Message::Rename { from, to } => [from, to].iter().for_each(assert_inside),
        _ => {}
    }
    Some(())
}

/// Returns valid sample inputs for [`message`].
pub fn messages() -> Vec<Vec<u8>> {
    let path = TreePath::parse(b"a/b").unwrap_or_default();
    let put = |kind| Message::Put {
        path: path.clone(),
        entry: Entry {
            kind,
            metadata: Metadata {
                xattrs: [(b"user.a".to_vec(), b"b".to_vec())].into(),
                ..Metadata::default()
            },
        },
        accessed: Time::default(),
    };
    let messages = [
        put(Kind::Symlink(b"../c".to_vec())),
        put(Kind::HardLink(path.clone())),
        Message::Blocks(vec![(1, [7; 16])]),
        Message::Remove(path.clone()),
    ];
    let encode = |message| {
        let mut bytes = Vec::new();
        let mut channel = Channel::new(Pipe(io::empty(), &mut bytes));
        channel.send(message).and_then(|()| channel.flush()).ok()?;
        Some(bytes)
    };
    messages.iter().filter_map(encode).collect()
}

fn assert_inside(path: &TreePath) {
    for name in path.names() {
        assert!(
            name != b".." && !name.contains(&b'/'),
            "{path} points outside the volume"
        );
    }
}

struct Pipe<R, W>(R, W);

impl<R: Read, W> Read for Pipe<R, W> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.0.read(bytes)
    }
}

impl<R, W: Write> Write for Pipe<R, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.1.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.1.flush()
    }
}

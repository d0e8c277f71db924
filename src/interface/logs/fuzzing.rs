//! Fuzzing entry point for engine log streams.

use super::entry::{EntryDecoder, Origin, Style};

/// Decodes a log stream and checks that its entries survive re-encoding. The first byte selects
/// whether it is a TTY log, which has no headers.
pub fn log(bytes: &[u8]) -> Option<()> {
    let (first, log) = bytes.split_first()?;
    let is_raw = first % 2 == 1;
    let style = Style {
        timestamps: true,
        details: false,
        is_raw,
    };
    let mut decoder = EntryDecoder::new(is_raw);
    let mut entries = 0;
    for piece in log.chunks(700) {
        decoder.add(piece);
        while let Some(entry) = decoder.take() {
            if entry.origin == Origin::Daemon {
                return None;
            }
            let mut again = EntryDecoder::new(is_raw);
            again.add(&style.write(&entry, ""));
            let read = again.take().or_else(|| again.rest());
            let read = read.expect("an encoded entry must decode");
            assert_eq!((&read.at, &read.text), (&entry.at, &entry.text));
            entries += 1;
        }
    }
    (entries > 0).then_some(())
}

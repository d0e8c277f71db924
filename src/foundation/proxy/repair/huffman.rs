//! Decodes the Huffman code of HTTP/2's headers (RFC 7541, appendix B).
//!
//! The code is canonical: codes ascend by length and then by byte, so their lengths define them.

/// The length in bits of each byte's code.
const LENGTHS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28,
    28, 28, 28, 28, 28, 28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5,
    5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7,
    7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6,
    6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22, 22, 23, 22,
    23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22,
    21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20,
    22, 22, 22, 23, 22, 22, 23, 26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19,
    21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22,
    22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];
const LONGEST: usize = 30;

struct Code {
    /// The number of codes of each length.
    counts: [usize; LONGEST + 1],
    /// The bytes in the order of their codes.
    bytes: [u8; 256],
}

static CODE: Code = {
    let mut code = Code {
        counts: [0; LONGEST + 1],
        bytes: [0; 256],
    };
    let mut filled = 0;
    let mut length = 1;
    while length <= LONGEST {
        let mut byte = 0;
        while byte < LENGTHS.len() {
            if LENGTHS[byte] as usize == length {
                code.counts[length] += 1;
                code.bytes[filled] = byte as u8;
                filled += 1;
            }
            byte += 1;
        }
        length += 1;
    }
    code
};

/// The bits of one code that have been read.
#[derive(Default)]
struct Partial {
    length: usize,
    bits: usize,
    /// The lowest code that is longer than `length` starts with these bits.
    lowest: usize,
    /// The number of codes that are no longer than `length`.
    shorter: usize,
}

pub(super) fn decode(encoded: &[u8]) -> Option<Vec<u8>> {
    let mut decoded = Vec::with_capacity(encoded.len() * 8 / 5);
    let mut partial = Partial::default();
    for &byte in encoded {
        for shift in (0..8).rev() {
            partial.length += 1;
            partial.bits = (partial.bits << 1) | usize::from((byte >> shift) & 1);
            partial.lowest <<= 1;
            let count = *CODE.counts.get(partial.length)?;
            let rank = partial.bits - partial.lowest;
            if rank < count {
                decoded.push(CODE.bytes[partial.shorter + rank]);
                partial = Partial::default();
            } else {
                partial.lowest += count;
                partial.shorter += count;
            }
        }
    }
    let is_padding = partial.length < 8 && partial.bits + 1 == 1 << partial.length;
    is_padding.then_some(decoded)
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn the_examples_of_the_rfc_are_decoded() {
        let host = b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff";
        assert_eq!(decode(host).unwrap(), b"www.example.com");
        assert_eq!(decode(b"\xa8\xeb\x10\x64\x9c\xbf").unwrap(), b"no-cache");
    }

    #[test]
    fn invalid_padding_and_the_end_symbol_are_refused() {
        for encoded in [&b"\x00"[..], b"\x07\xff", b"\xff\xff\xff\xff"] {
            assert_eq!(decode(encoded), None, "{encoded:?}");
        }
    }
}

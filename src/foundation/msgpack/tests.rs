//! Compares this crate with `rmp_serde`, which earlier releases use.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use rmp_serde::decode::Error;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};

use crate::decode::MAX_DEPTH;
use crate::{from_reader, from_slice, to_vec, to_writer};

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct UnitStruct;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Newtype(u16);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct TupleStruct(i8, char);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Flattened {
    id: u32,
    #[serde(flatten)]
    rest: BTreeMap<String, Untagged>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(i64),
    Text(String),
}

/// Every shape of serde's data model.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Sample {
    Unit,
    Empty((), UnitStruct),
    Integers(bool, u64, i64, u128, i128),
    Floats(f32, f64),
    Text(String),
    Bytes(Bytes),
    Structs(Newtype, TupleStruct),
    Standard(SocketAddr, Duration),
    Flattened(Flattened),
    Optional(Option<Box<Self>>),
    List(Vec<Self>),
    Uncounted(#[serde(serialize_with = "without_length")] Vec<Self>),
    Fields { entries: BTreeMap<u16, Self> },
}

/// A filter hides the length from the serializer.
fn without_length<S: Serializer>(items: &[Sample], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(items.iter().filter(|_| true))
}

fn samples() -> impl Strategy<Value = Sample> {
    // Shifting gives every width of integer, and so every marker.
    let integers = (any::<(bool, u64, i64, u128, i128)>(), 0..64u32).prop_map(
        |((flag, unsigned, signed, wide, wide_signed), shift)| {
            Sample::Integers(flag, unsigned >> shift, signed >> shift, wide, wide_signed)
        },
    );
    let untagged = prop_oneof![
        any::<i64>().prop_map(Untagged::Number),
        ".{0,8}".prop_map(Untagged::Text),
    ];
    let flattened = (any::<u32>(), btree_map("[a-h]{1,4}", untagged, 0..20))
        .prop_map(|(id, rest)| Sample::Flattened(Flattened { id, rest }));
    let leaf = prop_oneof![
        Just(Sample::Unit),
        Just(Sample::Empty((), UnitStruct)),
        integers,
        (-1e9f32..1e9, -1e99..1e99).prop_map(|(narrow, wide)| Sample::Floats(narrow, wide)),
        ".{0,300}".prop_map(Sample::Text),
        vec(any::<u8>(), 0..300).prop_map(|bytes| Sample::Bytes(bytes.into())),
        any::<(u16, i8, char)>()
            .prop_map(|(a, b, c)| Sample::Structs(Newtype(a), TupleStruct(b, c))),
        any::<(std::net::IpAddr, u16, Duration)>()
            .prop_map(|(ip, port, time)| Sample::Standard(SocketAddr::new(ip, port), time)),
        flattened,
    ];
    leaf.prop_recursive(3, 24, 18, |inner| {
        prop_oneof![
            proptest::option::of(inner.clone().prop_map(Box::new)).prop_map(Sample::Optional),
            vec(inner.clone(), 0..18).prop_map(Sample::List),
            vec(inner.clone(), 0..18).prop_map(Sample::Uncounted),
            btree_map(any::<u16>(), inner, 0..4).prop_map(|entries| Sample::Fields { entries }),
        ]
    })
}

/// Encodes to memory and to a stream, which must both agree with `rmp_serde`.
fn encode(value: &impl Serialize) -> Vec<u8> {
    let reference = rmp_serde::to_vec_named(value).unwrap();
    let expected = [b"prefix", &reference[..]].concat();
    assert!(to_vec(b"prefix", value).unwrap() == expected, "in memory");
    let mut stream = Vec::new();
    to_writer(b"prefix", value, &mut stream).unwrap();
    assert!(stream == expected, "in a stream");
    reference
}

/// Decodes from a slice and from a stream, which must agree.
fn decode<T: DeserializeOwned + Debug>(bytes: &[u8]) -> Result<T, Error> {
    let from_stream = from_reader::<T>(&mut &bytes[..]);
    let from_slice = from_slice(bytes);
    assert_eq!(
        format!("{:?}", from_stream.ok()),
        format!("{:?}", from_slice.as_ref().ok())
    );
    from_slice
}

proptest! {
    #[test]
    fn encodes_like_rmp_serde_and_decodes_the_result(sample in samples()) {
        prop_assert_eq!(decode::<Sample>(&encode(&sample)).unwrap(), sample);
    }

    #[test]
    fn truncated_input_is_refused(sample in samples(), cut: prop::sample::Index) {
        let bytes = encode(&sample);
        prop_assert!(decode::<Sample>(&bytes[..cut.index(bytes.len())]).is_err());
    }

    #[test]
    fn corrupt_input_is_refused_or_read_as_rmp_serde_reads_it(
        sample in samples(),
        position: prop::sample::Index,
        byte: u8,
    ) {
        let mut bytes = encode(&sample);
        *position.get_mut(&mut bytes) = byte;
        if let Ok(decoded) = decode::<Sample>(&bytes) {
            let reference: Sample = rmp_serde::from_slice(&bytes).unwrap();
            // The debug form, because corruption can produce a NaN.
            prop_assert_eq!(format!("{decoded:?}"), format!("{reference:?}"));
        }
    }

    #[test]
    fn unknown_fields_are_skipped(unknown in samples()) {
        #[derive(Serialize)]
        struct Newer {
            unknown: Sample,
            known: u8,
        }
        #[derive(Debug, Deserialize)]
        struct Older {
            known: u8,
        }
        let older: Older = decode(&encode(&Newer { unknown, known: 7 })).unwrap();
        prop_assert_eq!(older.known, 7);
    }
}

#[test]
fn lengths_of_32_bits_are_written_and_read() {
    let length = 70_000;
    let value = (
        "x".repeat(length),
        Bytes::from(vec![1; length]),
        vec![true; length],
        (0..length).map(|key| (key, ())).collect::<BTreeMap<_, _>>(),
    );
    let decoded: (String, Bytes, Vec<bool>, BTreeMap<usize, ()>) = decode(&encode(&value)).unwrap();
    assert!(decoded == value);
}

#[test]
fn byte_strings_and_arrays_of_bytes_are_interchangeable() {
    let content = vec![0, 0xc0, 0xff];
    let as_byte_string = encode(&(Bytes::from(content.clone()), "next"));
    let decoded: (Vec<u8>, String) = decode(&as_byte_string).unwrap();
    assert_eq!(decoded, (content.clone(), "next".to_owned()));
    assert_eq!(decode::<Bytes>(&encode(&content)).unwrap(), content);
}

#[test]
fn extra_elements_of_a_tuple_are_refused() {
    let error = decode::<(u8, u8)>(&encode(&(1, 2, 3))).unwrap_err();
    assert!(matches!(error, Error::LengthMismatch(2)), "{error}");
}

#[test]
fn a_stream_is_not_read_beyond_the_value() {
    let bytes = [encode(&Some("first")), b"rest".to_vec()].concat();
    let mut stream = bytes.as_slice();
    let first: Option<String> = from_reader(&mut stream).unwrap();
    assert_eq!(first.as_deref(), Some("first"));
    assert_eq!(stream, b"rest");
}

#[test]
fn nested_enums_count_towards_the_depth_limit() {
    let wrap = |inner, _| Sample::Optional(Some(Box::new(inner)));
    let nested = |depth| encode(&(1..depth).fold(Sample::Unit, wrap));
    assert!(decode::<Sample>(&nested(MAX_DEPTH)).is_ok());
    let error = decode::<Sample>(&nested(MAX_DEPTH + 1)).unwrap_err();
    assert!(matches!(error, Error::DepthLimitExceeded), "{error}");
}

#[test]
fn collections_of_unknown_length_may_exceed_the_buffer() {
    let texts = |count| vec![Sample::Text("x".repeat(100)); count];
    let inner = vec![Sample::List(texts(200)), Sample::Uncounted(texts(70_000))];
    let outer = [texts(100), vec![Sample::Uncounted(inner)], texts(100)];
    let sample = Sample::List(outer.concat());
    assert!(decode::<Sample>(&encode(&sample)).unwrap() == sample);
}

#[test]
fn a_stream_is_written_in_small_pieces() {
    #[derive(Default)]
    struct LargestWrite(usize);
    impl io::Write for LargestWrite {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 = self.0.max(bytes.len());
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let element = Sample::Uncounted(vec![Sample::Text("x".repeat(100))]);
    let mut output = LargestWrite::default();
    to_writer(&[], &vec![element; 10_000], &mut output).unwrap();
    assert!(output.0 < 10_000, "{} bytes at once", output.0);
}

#[test]
fn a_failed_write_is_reported_with_its_cause() {
    for elements in [10, 100_000] {
        let mut full = &mut [0; 4][..];
        let error = to_writer(&[], &vec![1; elements], &mut full).unwrap_err();
        assert_eq!(error.to_string(), "failed to write whole buffer");
    }
}

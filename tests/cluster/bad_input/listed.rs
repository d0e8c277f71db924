//! Checks that every bad input in `list.txt` has a test.

use std::fs;
use std::path::Path;

/// One line per input: its number, a description, the file that tests it, and a text that this file
/// contains.
const LIST: &str = include_str!("list.txt");

#[test]
fn every_listed_bad_input_has_a_test() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut numbers = 0;
    for line in LIST.lines() {
        let parts: Vec<&str> = line.split(" | ").collect();
        let [number, what, file, words] = parts.as_slice() else {
            panic!("expected four parts: {line}");
        };
        numbers += 1;
        assert_eq!(number.parse(), Ok(numbers), "{line}");
        let text = fs::read_to_string(root.join(file)).unwrap();
        assert!(text.contains(words), "{file} does not try {what}: {words}");
    }
    assert_eq!(numbers, 161);
}

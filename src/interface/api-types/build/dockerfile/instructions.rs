//! Splits a Dockerfile into instructions and words, and remembers where each word is.

use std::ops::Range;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(super) struct Word {
    pub(super) text: String,
    /// Its bytes in the file.
    pub(super) span: Range<usize>,
}

/// An instruction whose lines have been joined.
#[derive(Default)]
pub(super) struct Instruction {
    bytes: Vec<u8>,
    /// The position in the file of each byte.
    offsets: Vec<usize>,
}

pub(super) fn instructions(file: &[u8]) -> impl Iterator<Item = Instruction> {
    let text = file.strip_prefix(BYTE_ORDER_MARK).unwrap_or(file);
    let escape = escape_character(text);
    let mut offset = file.len() - text.len();
    let mut lines = text.split(|it| *it == b'\n').map(move |line| {
        let start = offset;
        offset += line.len() + 1;
        (start, line.trim_ascii_end())
    });
    let mut has_here_documents = true;
    std::iter::from_fn(move || {
        let mut instruction = Instruction::default();
        for (start, line) in lines.by_ref() {
            if matches!(line.trim_ascii_start().first(), None | Some(b'#')) {
                continue;
            }
            let continued = line.strip_suffix(&[escape]);
            let line = continued.unwrap_or(line);
            instruction.bytes.extend_from_slice(line);
            instruction.offsets.extend(start..start + line.len());
            if continued.is_none() {
                break;
            }
        }
        for delimiter in instruction.delimiters() {
            let mut rest = lines.clone();
            // Only an engine without here-documents accepts one that does not end.
            has_here_documents = has_here_documents
                && rest.any(|(_, line)| line.trim_ascii_start() == delimiter.as_bytes());
            if has_here_documents {
                lines = rest;
            }
        }
        (!instruction.bytes.is_empty()).then_some(instruction)
    })
}

/// Reads the directive `# escape=`.
fn escape_character(text: &[u8]) -> u8 {
    let lines = text.split(|it| *it == b'\n');
    let mut directives = lines.map_while(|line| {
        str::from_utf8(line)
            .ok()?
            .strip_prefix('#')?
            .split_once('=')
    });
    let escape = directives.find(|(name, _)| name.trim().eq_ignore_ascii_case("escape"));
    let escape = escape.and_then(|(_, value)| value.trim().bytes().next());
    escape.unwrap_or(b'\\')
}

impl Instruction {
    pub(super) fn keyword(&self) -> String {
        let first = self.words().next();
        first.map_or_else(String::new, |it| self.word(it).text.to_uppercase())
    }

    /// Returns the words after the keyword and its flags.
    pub(super) fn operands(&self) -> impl Iterator<Item = Word> {
        let words = self.words().skip(1).map(|it| self.word(it));
        words.skip_while(|it| it.text.starts_with("--"))
    }

    pub(super) fn flags(&self) -> impl Iterator<Item = Word> {
        let words = self.words().skip(1).map(|it| self.word(it));
        words.take_while(|it| it.text.starts_with("--"))
    }

    /// Returns the values of `--from`, and of `from` in `--mount`.
    pub(super) fn sources(&self) -> Vec<Word> {
        let mut sources = Vec::new();
        let words = self.words().skip(1);
        for flag in words.take_while(|it| self.bytes[it.start..].starts_with(b"--")) {
            sources.extend(self.value(flag.clone(), "--from="));
            let Some(mount) = self.value(flag, "--mount=") else {
                continue;
            };
            let mut start = mount.start;
            for field in self.bytes[mount].split(|it| *it == b',') {
                sources.extend(self.value(start..start + field.len(), "from="));
                start += field.len() + 1;
            }
        }
        sources.into_iter().map(|it| self.word(it)).collect()
    }

    /// Returns the lines that end the instruction's here-documents.
    fn delimiters(&self) -> Vec<String> {
        let delimiter = |word: Word| {
            let operator = word.text.trim_start_matches(|it: char| it.is_ascii_digit());
            let name = operator.strip_prefix("<<")?.trim_start_matches('-');
            (!name.is_empty() && !name.contains('<')).then(|| name.replace(['"', '\''], ""))
        };
        self.operands().filter_map(delimiter).collect()
    }

    /// Returns what follows `key` in `range`, without quotes, unless that is empty.
    fn value(&self, range: Range<usize>, key: &str) -> Option<Range<usize>> {
        let value = self.bytes[range.clone()].strip_prefix(key.as_bytes())?;
        let start = range.start + key.len();
        let first = value.iter().position(|it| !is_quote(*it))?;
        let last = value.iter().rposition(|it| !is_quote(*it))?;
        Some(start + first..start + last + 1)
    }

    /// Splits at white space outside quotes. No range is empty.
    fn words(&self) -> impl Iterator<Item = Range<usize>> {
        let mut open_quote = None;
        let parts = self.bytes.split(move |byte| {
            if open_quote == Some(*byte) {
                open_quote = None;
            } else if is_quote(*byte) {
                open_quote.get_or_insert(*byte);
            }
            open_quote.is_none() && byte.is_ascii_whitespace()
        });
        let mut start = 0;
        parts.filter_map(move |part| {
            let range = start..start + part.len();
            start = range.end + 1;
            (!part.is_empty()).then_some(range)
        })
    }

    fn word(&self, range: Range<usize>) -> Word {
        Word {
            span: self.offsets[range.start]..self.offsets[range.end - 1] + 1,
            text: String::from_utf8_lossy(&self.bytes[range]).into_owned(),
        }
    }
}

const fn is_quote(byte: u8) -> bool {
    matches!(byte, b'"' | b'\'')
}

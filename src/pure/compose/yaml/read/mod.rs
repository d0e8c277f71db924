//! Parses YAML, with limits on how far a small file can expand.

mod builder;

use std::borrow::Cow;
use std::sync::Arc;

use granit_parser::{ErrorKind, Event, Parser, ScanError, Span};
use swarmr_spec::text_file;

use self::builder::Builder;
use crate::finding::Findings;
use crate::node::{Node, Place, Value};

/// Maximum file size.
const MAX_BYTES: usize = 4 << 20;
/// Limits the passes of [`separate_comments`]. The parser reports the comments that are left.
const MAX_REREAD_BYTES: usize = 4 * MAX_BYTES;

/// An error from parsing a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReadError {
    pub place: Place,
    pub message: String,
}

/// Reads a file of one document.
#[cfg(test)]
pub(crate) fn read(file: &str, bytes: &[u8]) -> Result<Node, ReadError> {
    documents(file, bytes, &Findings::default()).map(|mut documents| documents.remove(0))
}

/// Reads the documents of a file, without the empty ones.
pub(crate) fn documents(
    file: &str,
    bytes: &[u8],
    findings: &Findings,
) -> Result<Vec<Node>, ReadError> {
    let file: Arc<str> = file.into();
    let top = Place {
        file: file.clone(),
        line: 1,
    };
    let read_error = |place: &Place, message: String| ReadError {
        place: place.clone(),
        message,
    };
    if bytes.len() > MAX_BYTES {
        let message = format!("the file has more than {MAX_BYTES} bytes");
        return Err(read_error(&top, message));
    }
    let text = &text_file::decode(bytes).map_err(|error| {
        let place = Place {
            line: error.line,
            ..top.clone()
        };
        read_error(&place, error.to_string())
    })?;
    let text = &separate_comments(text);
    let mut builder = Builder::new(file, findings);
    for event in events(text) {
        match event {
            Ok((event, span)) => builder.take(event, &span)?,
            Err(error) => return Err(builder.scan_error(&error, text)),
        }
    }
    builder
        .documents
        .retain(|document| document.value != Value::Null);
    Ok(builder.documents)
}

fn events(text: &str) -> impl Iterator<Item = Result<(Event<'_>, Span), ScanError>> {
    Parser::new_from_str_with_options(text, granit_parser::options! { emit_comments: false })
}

/// Puts a space before each comment that directly follows a closing quote or bracket. YAML requires
/// one, but Docker's parsers do not. Only the parser can distinguish such a comment from text, so each costs
/// a pass over the file.
fn separate_comments(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    if !["\"#", "'#", "]#", "}#"].iter().any(|it| text.contains(it)) {
        return text;
    }
    for _ in 0..MAX_REREAD_BYTES / text.len() {
        let error = events(&text).find_map(Result::err);
        let comment = error.filter(|it| *it.kind() == ErrorKind::CommentNotSeparated);
        let position = comment.and_then(|it| text.char_indices().nth(it.marker().index()));
        match position {
            Some((offset, '#')) => text.to_mut().insert(offset, ' '),
            _ => break,
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tree(text: &str) -> Result<Node, String> {
        read("f", text.as_bytes()).map_err(|error| format!("{}: {}", error.place, error.message))
    }

    #[test]
    fn scalars_keep_their_source_text() {
        let node = tree("a: 0440\nb: yes\nc: 1.0\nd: \"null\"\ne: ~\nf:\n").unwrap();
        let texts = ["a", "b", "c", "d", "e", "f"].map(|key| node.get(key).unwrap().as_text());
        assert_eq!(
            texts,
            [
                Some("0440"),
                Some("yes"),
                Some("1.0"),
                Some("null"),
                None,
                None
            ]
        );
    }

    #[test]
    fn a_comment_may_follow_a_closing_quote_or_bracket() {
        let node =
            tree("é: \"x\"# one\nb: 'y'#two\nc: [z]# three\nd: it's\"#text\ne: |\n  \"k\"#v\n")
                .unwrap();
        let texts = ["é", "b", "d", "e"].map(|key| node.get(key).unwrap().as_text().unwrap());
        assert_eq!(texts, ["x", "y", "it's\"#text", "\"k\"#v\n"]);
        assert_eq!(node.get("d").unwrap().place.line, 4);
    }

    #[test]
    fn aliases_and_merge_keys_are_expanded() {
        let text = "x: &x {a: 1, b: 2}\ny: &y {b: 3, c: 4}\nz:\n  <<: [*x, *y]\n  a: 5\nw: *x\n";
        let node = tree(text).unwrap();
        let z = node.get("z").unwrap();
        let values = ["a", "b", "c"].map(|key| z.get(key).unwrap().as_text().unwrap());
        assert_eq!(values, ["5", "2", "4"]);
        assert_eq!(node.get("w").unwrap().get("a").unwrap().place.line, 1);
        // Some files repeat the `<<` key instead of giving it a list.
        let node = tree("x: &x {a: 1}\ny: &y {c: 4}\nz:\n  <<: *x\n  <<: *y\n").unwrap();
        assert!(node.get("z").unwrap().get("c").is_some());
    }

    #[test]
    fn errors_carry_their_line() {
        for (text, expected) in [
            (
                "a: 1\nb: 2\na: 3\n",
                "f:3: duplicate key \"a\": first defined on line 1",
            ),
            ("a:\n\t- b\n", "f:2: "),
            ("a: [1, 2\nb: 3\n", "f:"),
            ("a: *nothing\n", "f:1: "),
            ("? [a]\n: b\n", "f:1: a key must be a string, got a list"),
            (
                "a: &a [*a]\n",
                "f:1: the alias refers to an anchor that contains it",
            ),
            ("a: {<<: 3}\n", "f:1: \"<<\" takes a map"),
        ] {
            let error = tree(text).unwrap_err();
            assert!(error.starts_with(expected), "{text:?}: {error}");
        }
        let error = read("f", b"a: 1\nb: \xff\n").unwrap_err();
        assert_eq!(error.place.line, 2);
        assert!(error.message.contains("the byte 0xff"), "{error:?}");
        let error = read("f", &vec![b' '; MAX_BYTES + 1]).unwrap_err().message;
        assert!(error.contains("the file has more than"), "{error}");
        assert_eq!(
            tree("\u{feff}a: 1\n").unwrap().get("a").unwrap().as_text(),
            Some("1")
        );
    }

    #[test]
    fn alias_expansion_and_nesting_are_limited() {
        let mut bomb = "a0: &a0 [x,x,x,x,x,x,x,x,x]\n".to_owned();
        let mut tower = "a0: &a0 [x]\n".to_owned();
        for level in 1..200 {
            let before = level - 1;
            let many = vec![format!("*a{before}"); 9].join(",");
            bomb.push_str(&format!("a{level}: &a{level} [{many}]\n"));
            tower.push_str(&format!("a{level}: &a{level} [*a{before}]\n"));
        }
        assert!(tree(&bomb).unwrap_err().contains("more than 200000 values"));
        assert!(tree(&tower).unwrap_err().contains("levels deep"));
        let text = format!(
            "a: &a {}\nb: [*a{}]\n",
            "x".repeat(1 << 20),
            ", *a".repeat(20)
        );
        assert!(tree(&text).unwrap_err().contains("bytes of text"));
        let within = (0..90)
            .map(|level| format!("&a{level} ["))
            .collect::<String>();
        let text = format!("{within}{}{}", "x,".repeat(5_000), "]".repeat(90));
        assert!(tree(&text).unwrap_err().contains("more than 200000 values"));
        // The scanner reads ahead, so its own depth limit may be reached first.
        let error = tree(&"[".repeat(10_000)).unwrap_err();
        assert!(
            error.contains("recursion limit") || error.contains("levels deep"),
            "{error}"
        );
        let error = tree(&"a: ".repeat(10_000)).unwrap_err();
        assert!(error.contains("mapping values are not allowed"), "{error}");
    }
}

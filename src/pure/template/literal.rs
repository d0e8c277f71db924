//! Parsing of Go literals: numbers, characters and quoted strings.

use std::str::Chars;

use crate::{Fault, FaultKind, Value};

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Literal {
    Nil,
    Bool(bool),
    Int(i128),
    Float(f64),
    Text(String),
}

impl From<&Literal> for Value {
    fn from(literal: &Literal) -> Self {
        match literal {
            Literal::Nil => Self::Nil,
            Literal::Bool(truth) => Self::Bool(*truth),
            Literal::Int(number) => Self::Int(*number),
            Literal::Float(number) => Self::Float(*number),
            Literal::Text(text) => text.as_str().into(),
        }
    }
}

/// Parses the number at the start of `text`, and returns it with the remaining text.
pub(crate) fn number(text: &str) -> Result<(Literal, &str), Fault> {
    let mut previous = 'e';
    let continues = |next: char| {
        let is_sign = matches!(next, '+' | '-') && matches!(previous, 'e' | 'E');
        previous = next;
        is_sign || next.is_ascii_alphanumeric() || matches!(next, '.' | '_')
    };
    let rest = text.trim_start_matches(continues);
    let written = &text[..text.len() - rest.len()];
    let cleaned = written.replace('_', "").to_ascii_lowercase();
    let digits = cleaned.strip_prefix(['+', '-']).unwrap_or(&cleaned);
    let (radix, digits) = match digits.split_at_checked(2) {
        Some(("0x", digits)) => (16, digits),
        Some(("0o", digits)) => (8, digits),
        Some(("0b", digits)) => (2, digits),
        _ if digits.starts_with('0') => (8, digits),
        _ => (10, digits),
    };
    let literal = match u64::from_str_radix(digits, radix).map(i128::from) {
        Ok(number) if cleaned.starts_with('-') => Some(Literal::Int(-number)),
        Ok(number) => Some(Literal::Int(number)),
        Err(_) if cleaned.contains(['.', 'e']) => cleaned
            .parse()
            .ok()
            .filter(|it: &f64| it.is_finite())
            .map(Literal::Float),
        Err(_) => None,
    };
    let literal =
        literal.ok_or_else(|| FaultKind::Syntax.with(format!("{written:?} is not a number")))?;
    Ok((literal, rest))
}

/// Parses a string or character literal, and returns it with the remaining text. `text` must start
/// just after the opening `quote`.
pub(crate) fn quoted(text: &str, quote: char) -> Result<(Literal, &str), Fault> {
    let mut bytes = Vec::new();
    let mut rest = text.chars();
    loop {
        match rest.next() {
            None => {
                return Err(
                    FaultKind::Syntax.with(format!("a string is not closed: expected {quote}"))
                );
            }
            Some(next) if next == quote => break,
            Some('\\') if quote != '`' => escape(&mut rest, &mut bytes)
                .ok_or_else(|| FaultKind::Syntax.with("a string has an invalid escape sequence"))?,
            Some(next) => push(&mut bytes, next),
        }
    }
    let text = String::from_utf8_lossy(&bytes).into_owned();
    if quote != '\'' {
        return Ok((Literal::Text(text), rest.as_str()));
    }
    match text.parse::<char>() {
        Ok(character) => Ok((Literal::Int(u32::from(character).into()), rest.as_str())),
        Err(_) => Err(FaultKind::Syntax
            .with("single quotes hold one character; use double quotes for a string")),
    }
}

fn escape(rest: &mut Chars<'_>, bytes: &mut Vec<u8>) -> Option<()> {
    let start = rest.as_str();
    let mut code = |skip: usize, length: usize, radix| {
        let (digits, after) = start.get(skip..)?.split_at_checked(length)?;
        *rest = after.chars();
        u32::from_str_radix(digits, radix).ok()
    };
    match start.chars().next()? {
        'x' => bytes.push(code(1, 2, 16)?.try_into().ok()?),
        '0'..='7' => bytes.push(code(0, 3, 8)?.try_into().ok()?),
        'u' => push(bytes, char::from_u32(code(1, 4, 16)?)?),
        'U' => push(bytes, char::from_u32(code(1, 8, 16)?)?),
        letter => {
            let index = "abfnrtv\\\"'".find(letter)?;
            bytes.push(b"\x07\x08\x0c\n\r\t\x0b\\\"'"[index]);
            rest.next();
        }
    }
    Some(())
}

fn push(bytes: &mut Vec<u8>, character: char) {
    bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
}

//! The lexer: splits a template into literal text and actions (`{{ … }}`), and each action into tokens.

use std::ops::Range;

use crate::literal::{self, Literal};
use crate::{Error, Fault, FaultKind, Syntax};

const SPACE: [char; 4] = [' ', '\t', '\r', '\n'];

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Piece {
    Text(String),
    /// An action's tokens, and its byte range in the template, excluding the braces.
    Action(Vec<Token>, Range<usize>),
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Token {
    /// `.` alone.
    Dot,
    /// `.Name`. `is_chained` is true if it directly follows the previous token, as `.B` does in `.A.B`.
    Field {
        name: String,
        is_chained: bool,
    },
    /// `$` or `$name`. The string excludes the `$`.
    Variable(String),
    /// A function name or a keyword.
    Word(String),
    Literal(Literal),
    Pipe,
    Open,
    Close,
    Comma,
    /// `:=`
    Declare,
    /// `=`
    Assign,
}

pub(crate) fn lex(text: &str, syntax: Syntax<'_>) -> Result<Vec<Piece>, Error> {
    let mut pieces = Vec::new();
    let mut rest = text;
    loop {
        let (mut before, action) = match rest.split_once("{{") {
            Some((before, action)) => (before, Some(action)),
            None => (rest, None),
        };
        let trimmed = action.and_then(|it| it.strip_prefix('-')?.strip_prefix(SPACE));
        if trimmed.is_some() {
            before = before.trim_end_matches(SPACE);
        }
        if !before.is_empty() {
            pieces.push(Piece::Text(if syntax.has_text_escapes {
                before.replace("\\t", "\t").replace("\\n", "\n")
            } else {
                before.to_owned()
            }));
        }
        let Some(action) = action else {
            return Ok(pieces);
        };
        let start = text.len() - action.len();
        let (tokens, closing) = lex_action(trimmed.unwrap_or(action), syntax)
            .map_err(|fault| fault.at(&(start..start + action.find("}}").unwrap_or(0))))?;
        let after = closing.split_once("}}").map_or("", |(_, after)| after);
        let end = text.len() - after.len() - "}}".len();
        pieces.extend(tokens.map(|tokens| Piece::Action(tokens, start..end)));
        rest = if closing.starts_with("}}") {
            after
        } else {
            after.trim_start_matches(SPACE)
        };
    }
}

/// Returns whether `text` starts with a closing delimiter: `}}`, or the whitespace-trimming ` -}}`.
fn closes(text: &str) -> bool {
    text.starts_with("}}")
        || text
            .strip_prefix(SPACE)
            .is_some_and(|it| it.starts_with("-}}"))
}

/// Tokenizes one action. Returns its tokens (`None` for a comment) and the remaining text, which
/// starts at the closing delimiter.
fn lex_action<'t>(
    action: &'t str,
    syntax: Syntax<'_>,
) -> Result<(Option<Vec<Token>>, &'t str), Fault> {
    let unclosed = || FaultKind::Unclosed.with("an action is not closed: expected }}");
    if let Some(comment) = action.trim_start_matches(SPACE).strip_prefix("/*") {
        let (_, mut rest) = comment.split_once("*/").ok_or_else(unclosed)?;
        while !closes(rest) {
            rest = rest.strip_prefix(SPACE).ok_or_else(unclosed)?;
        }
        return Ok((None, rest));
    }
    let mut tokens = Vec::new();
    let mut rest = action;
    let mut is_chained = false;
    while !closes(rest) {
        if let Some(after) = rest.strip_prefix(SPACE) {
            rest = after;
            is_chained = false;
            continue;
        }
        let next = rest.chars().next().ok_or_else(unclosed)?;
        if let Some((fields, after)) = syntax.free_keys_after.and_then(|path| free_key(rest, path))
        {
            for name in fields {
                let name = name.to_owned();
                tokens.push(Token::Field { name, is_chained });
                is_chained = true;
            }
            rest = after;
            continue;
        }
        let (token, after) = lex_token(next, rest, is_chained).map_err(|fault| {
            if action.contains("}}") {
                fault
            } else {
                unclosed()
            }
        })?;
        tokens.push(token);
        rest = after;
        is_chained = true;
    }
    Ok((Some(tokens), rest))
}

/// Reads a map key that may contain dots and dashes, if `text` starts with `path`. Returns the field
/// names and the remaining text: with the path `.Labels.`, `.Labels.a.b` gives `Labels` and `a.b`.
fn free_key<'t>(text: &'t str, path: &str) -> Option<(Vec<&'t str>, &'t str)> {
    let after = text.strip_prefix(path)?;
    let end = after.find(|it: char| it.is_whitespace() || "{}()|".contains(it))?;
    let mut fields: Vec<&str> = text[..path.len()]
        .split('.')
        .filter(|it| !it.is_empty())
        .collect();
    fields.push(&after[..end]);
    Some((fields, &after[end..]))
}

fn lex_token(next: char, text: &str, is_chained: bool) -> Result<(Token, &str), Fault> {
    let after = &text[next.len_utf8()..];
    let is_digit = |it: char| it.is_ascii_digit();
    let constant = |(literal, rest)| (Token::Literal(literal), rest);
    Ok(match next {
        '|' => (Token::Pipe, after),
        '(' => (Token::Open, after),
        ')' => (Token::Close, after),
        ',' => (Token::Comma, after),
        '=' => (Token::Assign, after),
        ':' if after.starts_with('=') => (Token::Declare, &after[1..]),
        '"' | '`' | '\'' => constant(literal::quoted(after, next)?),
        '0'..='9' | '-' | '+' => constant(literal::number(text)?),
        '.' if !is_chained && after.starts_with(is_digit) => constant(literal::number(text)?),
        '.' => match split_name(after) {
            ("", rest) => (Token::Dot, rest),
            (name, rest) => (
                Token::Field {
                    name: name.to_owned(),
                    is_chained,
                },
                rest,
            ),
        },
        '$' => {
            let (name, rest) = split_name(after);
            (Token::Variable(name.to_owned()), rest)
        }
        _ => match split_name(text) {
            ("", _) => {
                return Err(FaultKind::Syntax.with(format!("unexpected {next:?} in an action")));
            }
            ("true", rest) => constant((Literal::Bool(true), rest)),
            ("false", rest) => constant((Literal::Bool(false), rest)),
            ("nil", rest) => constant((Literal::Nil, rest)),
            (word, rest) => (Token::Word(word.to_owned()), rest),
        },
    })
}

fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|it: char| !it.is_alphanumeric() && it != '_');
    text.split_at(end.unwrap_or(text.len()))
}

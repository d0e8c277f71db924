//! Expands arguments in the name of an image, and removes quotes.

use std::collections::BTreeMap;

/// No image has a longer name. This also bounds the nesting, and values that double on each line.
const MAX_BYTES: usize = 512;

/// Returns an empty string if the word is malformed or too long.
pub(super) fn expand(mut word: &str, args: &BTreeMap<String, String>) -> String {
    expand_until(&mut word, None, args).unwrap_or_default()
}

/// Consumes `rest` up to and including `end`.
fn expand_until(
    rest: &mut &str,
    end: Option<char>,
    args: &BTreeMap<String, String>,
) -> Option<String> {
    let mut result = String::new();
    while rest.len() <= MAX_BYTES && result.len() <= MAX_BYTES {
        let mut characters = rest.chars();
        let next = characters.next();
        *rest = characters.as_str();
        if next == end {
            return Some(result);
        }
        match next? {
            '"' => {}
            '\'' => {
                let (quoted, after) = rest.split_once('\'')?;
                result.push_str(quoted);
                *rest = after;
            }
            '$' => result.push_str(&variable(rest, args)?),
            other => result.push(other),
        }
    }
    None
}

/// Consumes what follows a `$`.
fn variable(rest: &mut &str, args: &BTreeMap<String, String>) -> Option<String> {
    let braced = rest.strip_prefix('{');
    let start = braced.unwrap_or(rest);
    *rest = start.trim_start_matches(|it: char| it.is_alphanumeric() || it == '_');
    let value = args.get(&start[..start.len() - rest.len()]);
    let text = value.map_or("", String::as_str);
    if braced.is_none() {
        return Some(text.to_owned());
    }
    let operators = [":-", ":+", "-", "+", "##", "#", "%%", "%", "//", "/", ""];
    let operator = operators.into_iter().find(|it| rest.starts_with(it))?;
    *rest = &rest[operator.len()..];
    let operand = expand_until(rest, Some('}'), args).filter(|_| text.len() <= MAX_BYTES)?;

    let is_set = value.is_some() && !(operator.starts_with(':') && text.is_empty());
    let splits = (0..=text.len()).filter_map(|index| text.split_at_checked(index));
    let mut tails = splits.clone().filter(|(head, _)| matches(&operand, head));
    let mut heads = splits.filter(|(_, tail)| matches(&operand, tail));
    let (from, to) = operand.split_once('/').unwrap_or((&operand, ""));
    let result = match operator {
        ":-" | "-" if !is_set => operand.as_str(),
        ":+" | "+" if is_set => operand.as_str(),
        "#" => tails.next().map_or(text, |(_, tail)| tail),
        "##" => tails.next_back().map_or(text, |(_, tail)| tail),
        "%" => heads.next_back().map_or(text, |(head, _)| head),
        "%%" => heads.next().map_or(text, |(head, _)| head),
        "/" => return Some(text.replacen(from, to, 1)),
        "//" => return Some(text.replace(from, to)),
        _ => text,
    };
    Some(result.to_owned())
}

/// Matches a pattern in which `*` matches any text.
fn matches(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let (Some(first), Some(last)) = (parts.next(), parts.next_back()) else {
        return pattern == text;
    };
    let middle = text
        .strip_prefix(first)
        .and_then(|it| it.strip_suffix(last));
    middle
        .and_then(|it| parts.try_fold(it, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

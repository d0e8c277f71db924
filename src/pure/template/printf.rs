//! Go's `printf` formatting, including the `%!verb(…)` markers that Go prints for bad arguments.

use crate::{Fault, FaultKind, Value};

/// The largest width or precision that is accepted. Go has the same limit.
const MAX_WIDTH: usize = 1_000_000;
/// Caps the precision passed to Rust's formatter, which panics on very large values. No `f64` has
/// this many digits.
const MAX_FLOAT_PRECISION: usize = 2_000;

/// One formatting directive, such as `%-8.2f`: a verb with its flags, width and precision.
#[derive(Debug, Clone, Copy, Default)]
struct Directive<'a> {
    flags: &'a str,
    width: usize,
    precision: Option<usize>,
    verb: char,
}

pub(crate) fn width(wanted: usize) -> Result<usize, Fault> {
    if wanted <= MAX_WIDTH {
        Ok(wanted)
    } else {
        Err(FaultKind::Limit.with(format!("width {wanted} exceeds the maximum of {MAX_WIDTH}")))
    }
}

/// Formats a value as Go's `%v` does.
pub(crate) fn default_format(value: &Value) -> String {
    Directive {
        verb: 'v',
        ..Directive::default()
    }
    .apply(value)
}

pub(crate) fn format(format: &str, values: &[Value], max_bytes: usize) -> Result<String, Fault> {
    let mut output = String::new();
    let mut arguments = Arguments {
        values,
        next: 0,
        is_reordered: false,
    };
    let mut rest = format;
    while let Some((before, after)) = rest.split_once('%') {
        output.push_str(before);
        rest = after.trim_start_matches(['-', '+', '#', ' ', '0']);
        let flags = &after[..after.len() - rest.len()];
        let width = arguments.number(&mut rest)?;
        let mut precision = None;
        if let Some(after) = rest.strip_prefix('.') {
            rest = after;
            precision = Some(arguments.number(&mut rest)?);
        }
        arguments.select(&mut rest);
        let Some(verb) = rest.chars().next() else {
            output.push_str("%!(NOVERB)");
            break;
        };
        rest = &rest[verb.len_utf8()..];
        if verb == '%' {
            output.push('%');
            continue;
        }
        let Some(value) = arguments.take() else {
            let why = if arguments.is_reordered {
                "BADINDEX"
            } else {
                "MISSING"
            };
            output.push_str(&format!("%!{verb}({why})"));
            continue;
        };
        // Check the size before formatting. The width applies to each element of a collection.
        let padded = if matches!(value, Value::Text(_)) {
            1
        } else {
            value.size()
        };
        let padding = padded.saturating_mul(width.max(precision.unwrap_or(0)));
        if padding.saturating_add(output.len() + value.size()) > max_bytes {
            return Err(FaultKind::Limit.with("the result of printf is too long"));
        }
        output.push_str(
            &Directive {
                flags,
                width,
                precision,
                verb,
            }
            .apply(value),
        );
    }
    output.push_str(rest);
    let extra = values.get(arguments.next..).unwrap_or_default();
    if !extra.is_empty() && !arguments.is_reordered {
        let extra: Vec<String> = extra.iter().map(with_type).collect();
        output.push_str(&format!("%!(EXTRA {})", extra.join(", ")));
    }
    Ok(output)
}

struct Arguments<'a> {
    values: &'a [Value],
    next: usize,
    is_reordered: bool,
}

impl<'a> Arguments<'a> {
    fn take(&mut self) -> Option<&'a Value> {
        let value = self.values.get(self.next)?;
        self.next += 1;
        Some(value)
    }

    /// Reads an explicit argument index, as in `%[2]d`, and makes that argument the next one.
    fn select(&mut self, rest: &mut &str) {
        let mut inside = rest.strip_prefix('[').unwrap_or_default();
        let index = digits(&mut inside);
        if let Some(after) = inside.strip_prefix(']') {
            self.next = index.wrapping_sub(1);
            self.is_reordered = true;
            *rest = after;
        }
    }

    /// Reads a width or a precision: digits, or `*` for the next argument.
    fn number(&mut self, rest: &mut &str) -> Result<usize, Fault> {
        self.select(rest);
        let Some(after) = rest.strip_prefix('*') else {
            return width(digits(rest));
        };
        *rest = after;
        match self.take().map(Value::plain) {
            Some(Value::Int(number)) if *number >= 0 => {
                width((*number).try_into().unwrap_or(usize::MAX))
            }
            _ => {
                Err(FaultKind::Arguments
                    .with("* in a format needs an integer that is not negative"))
            }
        }
    }
}

fn digits(rest: &mut &str) -> usize {
    let (digits, after) = rest.split_at(
        rest.find(|it: char| !it.is_ascii_digit())
            .unwrap_or(rest.len()),
    );
    *rest = after;
    digits
        .parse()
        .unwrap_or(if digits.is_empty() { 0 } else { usize::MAX })
}

fn with_type(value: &Value) -> String {
    match value {
        Value::Missing | Value::Nil => "<nil>".to_owned(),
        _ => format!("{}={}", value.type_name(), default_format(value)),
    }
}

impl Directive<'_> {
    fn has(self, flag: char) -> bool {
        self.flags.contains(flag)
    }

    fn apply(self, value: &Value) -> String {
        let joined = |parts: Vec<String>| parts.join(" ");
        let formatted = match value {
            _ if self.verb == 'T' => Some(self.pad(value.type_name())),
            Value::Missing | Value::Nil | Value::Method(_) => {
                (self.verb == 'v').then(|| self.pad("<nil>"))
            }
            Value::Bool(truth) => {
                matches!(self.verb, 'v' | 't').then(|| self.pad(&truth.to_string()))
            }
            Value::Int(number) => self.integer(*number),
            Value::Float(number) => self.float(*number),
            Value::Text(text) => self.text(text),
            Value::List(items) => Some(format!(
                "[{}]",
                joined(items.iter().map(|it| self.apply(it)).collect())
            )),
            Value::Map(map) => {
                let entry = |(key, value): (&String, _)| {
                    format!("{}:{}", self.apply(&key.as_str().into()), self.apply(value))
                };
                Some(format!(
                    "map[{}]",
                    joined(map.entries.iter().map(entry).collect())
                ))
            }
            Value::Struct(fields) => {
                let fields = fields
                    .iter()
                    .filter(|it| !matches!(it.value, Value::Missing | Value::Method(_)));
                let fields = fields.map(|field| {
                    if self.has('+') && self.verb == 'v' {
                        format!("{}:{}", field.name, self.apply(&field.value))
                    } else {
                        self.apply(&field.value)
                    }
                });
                Some(format!("{{{}}}", joined(fields.collect())))
            }
            Value::Typed(typed) => {
                let prints_numbers = self.verb == 'v' && matches!(value.plain(), Value::List(_));
                let text = typed.text.as_ref().filter(|_| !prints_numbers);
                let text = text.and_then(|text| self.text(text));
                text.or_else(|| Some(self.apply(value.plain())))
            }
        };
        formatted.unwrap_or_else(|| format!("%!{}({})", self.verb, with_type(value)))
    }

    fn pad(self, text: &str) -> String {
        let missing = self.width.saturating_sub(text.chars().count());
        match (self.has('-'), self.has('0')) {
            (true, _) => format!("{text}{}", " ".repeat(missing)),
            (false, true) => format!("{}{text}", "0".repeat(missing)),
            (false, false) => format!("{}{text}", " ".repeat(missing)),
        }
    }

    /// Adds the sign and pads a number to the width. Zero padding goes between the sign and the digits.
    fn pad_number(self, is_negative: bool, digits: &str) -> String {
        let sign = if is_negative {
            "-"
        } else if self.has('+') && self.verb != 'v' {
            "+"
        } else if self.has(' ') {
            " "
        } else {
            ""
        };
        if self.has('0') && !self.has('-') {
            let width = self.width.saturating_sub(sign.len());
            return format!("{sign}{}", Self { width, ..self }.pad(digits));
        }
        self.pad(&format!("{sign}{digits}"))
    }

    fn integer(self, number: i128) -> Option<String> {
        let character = u32::try_from(number).ok().and_then(char::from_u32);
        let character = character.unwrap_or(char::REPLACEMENT_CHARACTER).to_string();
        let size = number.unsigned_abs();
        let (prefix, digits) = match self.verb {
            'v' | 'd' => ("", size.to_string()),
            'x' => ("0x", format!("{size:x}")),
            'X' => ("0X", format!("{size:X}")),
            'o' => ("0", format!("{size:o}")),
            'b' => ("0b", format!("{size:b}")),
            'c' => return Some(self.pad(&character)),
            'q' => return Some(self.pad(&quote(&character, '\''))),
            'U' => return Some(self.pad(&format!("U+{size:04X}"))),
            _ => return None,
        };
        let zeros = "0".repeat(self.precision.unwrap_or(0).saturating_sub(digits.len()));
        let prefix = if self.has('#') { prefix } else { "" };
        Some(self.pad_number(number < 0, &format!("{prefix}{zeros}{digits}")))
    }

    fn float(self, number: f64) -> Option<String> {
        let size = number.abs();
        let precision = self.precision.map(|it| it.min(MAX_FLOAT_PRECISION));
        let digits = match self.verb {
            'f' | 'F' => format!("{size:.*}", precision.unwrap_or(6)),
            'e' | 'E' => scientific(&format!("{size:.*e}", precision.unwrap_or(6)))?,
            'v' | 'g' | 'G' => general(size, precision)?,
            _ => return None,
        };
        let digits = if self.verb.is_uppercase() {
            digits.to_uppercase()
        } else {
            digits
        };
        Some(self.pad_number(number.is_sign_negative(), &digits))
    }

    fn text(self, text: &str) -> Option<String> {
        let text: String = text
            .chars()
            .take(self.precision.unwrap_or(usize::MAX))
            .collect();
        Some(self.pad(&match self.verb {
            'v' if self.has('#') => quote(&text, '"'),
            'v' | 's' => text,
            'q' => quote(&text, '"'),
            'x' => hex::encode(text),
            'X' => hex::encode_upper(text),
            _ => return None,
        }))
    }
}

/// Turns Rust's `1.5e3` into Go's `1.5e+03`.
fn scientific(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once('e')?;
    Some(format!("{mantissa}e{:+03}", exponent.parse::<i32>().ok()?))
}

/// Formats a number as `%g` does: at most `precision` significant digits, with an exponent if the
/// number is very large or very small.
fn general(size: f64, precision: Option<usize>) -> Option<String> {
    let rounded: f64 = match precision {
        Some(digits) => format!("{size:.*e}", digits.saturating_sub(1))
            .parse()
            .ok()?,
        None => size,
    };
    let shortest = format!("{rounded:e}");
    let exponent: i64 = shortest.split_once('e')?.1.parse().ok()?;
    let limit = precision.map_or(6, |digits| digits.max(1) as i64);
    if (-4..limit).contains(&exponent) {
        Some(rounded.to_string())
    } else {
        scientific(&shortest)
    }
}

fn quote(text: &str, mark: char) -> String {
    let mut quoted = String::from(mark);
    for next in text.chars() {
        match "\x07\x08\x0c\n\r\t\x0b\\".find(next) {
            Some(index) => quoted.extend(['\\', char::from(b"abfnrtv\\"[index])]),
            None if next == mark => quoted.extend(['\\', mark]),
            None if next.is_ascii_control() => {
                quoted.push_str(&format!("\\x{:02x}", u32::from(next)))
            }
            None if next.is_control() => quoted.push_str(&format!("\\u{:04x}", u32::from(next))),
            None => quoted.push(next),
        }
    }
    quoted.push(mark);
    quoted
}

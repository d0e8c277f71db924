//! Resource quantities, such as `250m` and `1.5Gi`.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use serde_json::Value;

const UNIT: i128 = 1_000_000_000;
const MILLI: i128 = 1_000_000;
/// The suffixes of the powers of 1,000, from 10⁻⁹ upwards.
const DECIMAL: [&str; 10] = ["n", "u", "m", "", "k", "M", "G", "T", "P", "E"];
/// The suffixes of the powers of 1,024.
const BINARY: [&str; 7] = ["", "Ki", "Mi", "Gi", "Ti", "Pi", "Ei"];

/// An exact amount. It keeps the notation that it was written in, which comparisons ignore.
#[derive(Debug, Clone, Copy, Default)]
pub struct Quantity {
    nanos: i128,
    notation: Notation,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Notation {
    #[default]
    Decimal,
    Binary,
    Exponent,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QuantityError {
    #[error(
        "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
    )]
    Format,
    #[error("unable to parse quantity's suffix")]
    Suffix,
    #[error("the quantity has too many digits or is too large")]
    Range,
}

impl Quantity {
    /// Reads a string or a number.
    pub fn from_json(value: &Value) -> Option<Self> {
        Self::parse_json(value).ok()
    }

    pub(crate) fn parse_json(value: &Value) -> Result<Self, QuantityError> {
        match value {
            Value::String(text) => text.trim().parse(),
            Value::Number(number) => number.to_string().parse(),
            _ => Err(QuantityError::Format),
        }
    }

    pub fn from_milli(milli: i64) -> Self {
        Self {
            nanos: i128::from(milli) * MILLI,
            notation: Notation::Decimal,
        }
    }

    /// Creates a quantity that is displayed with a binary suffix where one fits.
    pub fn from_bytes(bytes: i64) -> Self {
        Self {
            nanos: i128::from(bytes) * UNIT,
            notation: Notation::Binary,
        }
    }

    /// Returns thousandths, rounded away from zero and saturating.
    pub fn milli(&self) -> i64 {
        saturate(self.in_units(MILLI))
    }

    /// Returns whole units, rounded away from zero and saturating.
    pub fn whole(&self) -> i64 {
        saturate(self.in_units(UNIT))
    }

    pub(crate) fn rounded_to_milli(self) -> Self {
        let nanos = self.in_units(MILLI).saturating_mul(MILLI);
        Self { nanos, ..self }
    }

    fn in_units(&self, unit: i128) -> i128 {
        self.nanos / unit + (self.nanos % unit).signum()
    }
}

fn saturate(number: i128) -> i64 {
    i64::try_from(number).unwrap_or(if number < 0 { i64::MIN } else { i64::MAX })
}

/// Returns the notation of a suffix, its power of ten and its power of two.
fn parse_suffix(suffix: &str) -> Result<(Notation, i64, usize), QuantityError> {
    if let Some(index) = DECIMAL.iter().position(|it| *it == suffix) {
        return Ok((Notation::Decimal, index as i64 * 3 - 9, 0));
    }
    if let Some(index) = BINARY.iter().position(|it| *it == suffix) {
        return Ok((Notation::Binary, 0, index * 10));
    }
    let exponent = suffix.strip_prefix(['e', 'E']);
    if let Some(exponent) = exponent.and_then(|it| it.parse::<i32>().ok()) {
        return Ok((Notation::Exponent, exponent.into(), 0));
    }
    let rest = suffix.trim_start_matches(|it| "eEinumkKMGTP".contains(it));
    let rest = rest.strip_prefix(['+', '-']).unwrap_or(rest);
    if rest.bytes().all(|it| it.is_ascii_digit()) {
        Err(QuantityError::Suffix)
    } else {
        Err(QuantityError::Format)
    }
}

impl FromStr for Quantity {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
        let end = unsigned.find(|it: char| !it.is_ascii_digit() && it != '.');
        let (digits, suffix) = unsigned.split_at(end.unwrap_or(unsigned.len()));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if digits.is_empty() || fraction.contains('.') {
            return Err(QuantityError::Format);
        }
        let (notation, tens, twos) = parse_suffix(suffix)?;
        let fraction = fraction.trim_end_matches('0');
        let mantissa = (whole.bytes().chain(fraction.bytes()))
            .try_fold(0_i128, |sum, digit| {
                sum.checked_mul(10)?.checked_add((digit - b'0').into())
            })
            .and_then(|it| it.checked_mul(1 << twos))
            .ok_or(QuantityError::Range)?;
        let scale = tens + 9 - fraction.len() as i64;
        let power = u32::try_from(scale.abs()).ok();
        let mut nanos = match power.and_then(|it| 10_i128.checked_pow(it)) {
            Some(power) if scale < 0 => mantissa / power + (mantissa % power).signum(),
            Some(power) => mantissa.checked_mul(power).ok_or(QuantityError::Range)?,
            None if scale < 0 || mantissa == 0 => mantissa.signum(),
            None => return Err(QuantityError::Range),
        };
        if notation == Notation::Binary {
            nanos = nanos.min(i128::from(i64::MAX) * UNIT);
        }
        if text.starts_with('-') {
            nanos = -nanos;
        }
        Ok(Self { nanos, notation })
    }
}

impl fmt::Display for Quantity {
    /// Writes the canonical form: an integer with the largest suffix that loses nothing.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reduce = |mut number: i128, base: i128, steps: usize| {
            let mut power = 0;
            while number % base == 0 && power + 1 < steps {
                number /= base;
                power += 1;
            }
            (number, power)
        };
        if self.nanos == 0 {
            return f.write_str("0");
        }
        let is_binary = self.nanos % UNIT == 0 && self.nanos.abs() >= 1024 * UNIT;
        match self.notation {
            Notation::Binary if is_binary => {
                let (number, power) = reduce(self.nanos / UNIT, 1024, BINARY.len());
                write!(f, "{number}{}", BINARY[power])
            }
            Notation::Binary | Notation::Decimal => {
                let (number, power) = reduce(self.nanos, 1000, DECIMAL.len());
                write!(f, "{number}{}", DECIMAL[power])
            }
            Notation::Exponent => match reduce(self.nanos, 1000, usize::MAX) {
                (number, 3) => write!(f, "{number}"),
                (number, power) => write!(f, "{number}e{}", power as i64 * 3 - 9),
            },
        }
    }
}

impl PartialEq for Quantity {
    fn eq(&self, other: &Self) -> bool {
        self.nanos == other.nanos
    }
}

impl Eq for Quantity {}

impl PartialOrd for Quantity {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Quantity {
    fn cmp(&self, other: &Self) -> Ordering {
        self.nanos.cmp(&other.nanos)
    }
}

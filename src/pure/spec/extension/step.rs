//! Steps of a staged update. The update pauses after each step until a user promotes it or a delay
//! expires.

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::Nanos;
use crate::parse::{self, ParseError};

/// A step such as `10%`, `3` or `10%:5m`: the number of slots that have the new spec, and an
/// optional delay after which the next step starts automatically.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    pub size: StepSize,
    pub delay: Option<Nanos>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepSize {
    /// A percentage from 1 to 100 of the current slots, rounded up.
    Percent(u64),
    Slots(u64),
}

impl StepSize {
    /// Returns the number of slots that the step covers, out of `slots`.
    pub fn of(self, slots: u64) -> u64 {
        match self {
            // Cannot overflow: no service has 2^57 slots, and percentages above 100 are rejected.
            Self::Percent(percent) => slots.saturating_mul(percent).div_ceil(100).min(slots),
            Self::Slots(count) => count.min(slots),
        }
    }
}

/// What a step's percentage refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum StepUnit {
    /// The share of the tasks that have the new spec.
    #[default]
    Tasks,
    /// The share of the routed requests that the new tasks receive.
    Requests,
}

impl StepUnit {
    /// Returns the number of slots that a step updates, out of `slots`. A step by requests leaves
    /// an old task for the remaining requests, unless there is only one slot.
    pub fn slots(self, size: StepSize, slots: u64) -> u64 {
        match (self, size) {
            (Self::Requests, StepSize::Percent(..100)) if slots > 1 => {
                size.of(slots).min(slots - 1)
            }
            _ => size.of(slots),
        }
    }
}

impl fmt::Display for StepUnit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Tasks => "tasks",
            Self::Requests => "requests",
        })
    }
}

impl FromStr for StepUnit {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text {
            "tasks" => Ok(Self::Tasks),
            "requests" => Ok(Self::Requests),
            _ => Err(ParseError::new("step unit", text, "tasks or requests")),
        }
    }
}

impl fmt::Display for StepSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Percent(percent) => write!(f, "{percent}%"),
            Self::Slots(count) => write!(f, "{count}"),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.size)?;
        self.delay.map_or(Ok(()), |delay| write!(f, ":{delay}"))
    }
}

impl FromStr for Step {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let invalid = || {
            ParseError::new(
                "step",
                text,
                "a percentage or number of tasks, with an optional delay before the next step, such as 10%, 3 \
                 or 10%:5m",
            )
        };
        let (size, delay) = match text.split_once(':') {
            Some((size, delay)) => (size, Some(parse::duration(delay).map_err(|_| invalid())?)),
            None => (text, None),
        };
        let number = |digits: &str| digits.parse::<u64>().ok().filter(|count| *count > 0);
        let size = match size.strip_suffix('%') {
            Some(percent) => number(percent)
                .filter(|percent| *percent <= 100)
                .map(StepSize::Percent),
            None => number(size).map(StepSize::Slots),
        };
        let size = size.ok_or_else(invalid)?;
        Ok(Self { size, delay })
    }
}

impl Serialize for Step {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Step {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?
            .parse()
            .map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_round_trip() {
        for text in ["10%", "3", "100%", "10%:5m", "7:1h30m", "1:0s"] {
            let step: Step = text.parse().unwrap();
            assert_eq!(step.to_string(), text);
        }
        for text in ["", "0", "0%", "101%", "-1", "10%:", "x", "10 %", "5:x"] {
            assert_eq!(text.parse::<Step>().unwrap_err().what, "step", "{text}");
        }
    }

    #[test]
    fn shares_are_rounded_up() {
        let of = |text: &str, slots| text.parse::<Step>().unwrap().size.of(slots);
        assert_eq!([1, 3, 10, 11].map(|slots| of("10%", slots)), [1, 1, 1, 2]);
        assert_eq!([1, 3, 10].map(|slots| of("5", slots)), [1, 3, 5]);
        assert_eq!(of("100%", 7), 7);
    }

    #[test]
    fn a_step_by_requests_has_new_and_old_tasks() {
        let slots = |percent, total| StepUnit::Requests.slots(StepSize::Percent(percent), total);
        assert_eq!([slots(1, 4), slots(50, 4), slots(90, 4)], [1, 2, 3]);
        assert_eq!([slots(100, 4), slots(10, 1), slots(10, 0)], [4, 1, 0]);
        assert_eq!(StepUnit::Tasks.slots(StepSize::Percent(90), 4), 4);
    }
}

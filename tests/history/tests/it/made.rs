//! Generates histories of concurrent clients on a real register.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use history::{Act, Operation};

/// The parameters of a generated history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Setting {
    pub(crate) clients: u64,
    /// How many of 8 changes are plain writes. The others swap from the value that the client last
    /// saw.
    pub(crate) writes: u64,
    /// Whether each value is written only once. Otherwise there are three values.
    pub(crate) distinct: bool,
    /// One in this many messages is lost.
    pub(crate) lost: u64,
}

#[derive(Debug, Clone, Copy, Default)]
struct Client {
    /// The position in the history of the client's pending operation.
    asks: Option<usize>,
    has_answer: bool,
    saw: Option<u64>,
}

/// Generates a history. Each number on the tape selects a client and advances it: it sends a
/// request, the request takes effect, or it receives the response.
pub(crate) fn made(setting: Setting, tape: &[u32]) -> Vec<Operation> {
    let mut register = None;
    let mut clients: BTreeMap<u64, Client> = BTreeMap::new();
    let mut history: Vec<Operation> = Vec::new();
    let mut astray: Vec<usize> = Vec::new();
    for (time, number) in (1..).zip(tape) {
        let mut dice = Dice(u64::from(*number));
        let turn = dice.below(setting.clients);
        let is_lost = dice.below(setting.lost) == 0;
        let client = clients.entry(turn).or_default();
        match client.asks {
            None => {
                client.asks = Some(history.len());
                client.has_answer = false;
                history.push(Operation {
                    client: turn,
                    began: time,
                    ended: None,
                    act: asked(setting, time, client.saw, &mut dice),
                });
            }
            Some(place) if is_lost => {
                client.asks = None;
                if !client.has_answer {
                    astray.push(place);
                }
            }
            Some(place) if client.has_answer => {
                client.asks = None;
                history[place].ended = Some(time);
                if let Act::Read(value) = history[place].act {
                    client.saw = value;
                }
            }
            Some(place) => {
                client.has_answer = true;
                history[place].act = take_effect(&mut register, history[place].act);
            }
        }
        // A lost request may take effect long after its client timed out.
        if dice.below(4) == 0
            && let Some(place) = astray.pop()
        {
            take_effect(&mut register, history[place].act);
        }
    }
    history
}

fn asked(setting: Setting, time: u64, saw: Option<u64>, dice: &mut Dice) -> Act {
    let value = if setting.distinct {
        time
    } else {
        dice.below(3)
    };
    match (dice.below(2), saw) {
        (0, _) => Act::Read(None),
        (_, Some(from)) if dice.below(8) >= setting.writes => Act::Replace {
            from,
            to: value,
            done: false,
        },
        _ => Act::Write(value),
    }
}

/// Applies a request to the register and returns it with its result.
fn take_effect(register: &mut Option<u64>, act: Act) -> Act {
    match act {
        Act::Write(value) => {
            *register = Some(value);
            act
        }
        Act::Read(_) => Act::Read(*register),
        Act::Replace { from, to, .. } => {
            let done = *register == Some(from);
            if done {
                *register = Some(to);
            }
            Act::Replace { from, to, done }
        }
    }
}

/// Falsifies one response, if the history has any. `which` selects the response and `by` its new
/// value.
pub(crate) fn falsified(history: &[Operation], which: usize, by: usize) -> Option<Vec<Operation>> {
    let is_answer = |one: &Operation| one.ended.is_some() && !matches!(one.act, Act::Write(_));
    let answers: Vec<usize> = (0..history.len())
        .filter(|place| is_answer(&history[*place]))
        .collect();
    let values: Vec<u64> = history.iter().filter_map(value).collect();
    let answer = answers[which.checked_rem(answers.len())?];
    let mut history = history.to_vec();
    match &mut history[answer].act {
        Act::Read(value) => {
            let other = by.checked_rem(values.len()).map(|place| values[place]);
            *value = other.filter(|other| Some(*other) != *value);
        }
        Act::Replace { done, .. } => *done = !*done,
        Act::Write(_) => {}
    }
    Some(history)
}

fn value(operation: &Operation) -> Option<u64> {
    match operation.act {
        Act::Write(value) | Act::Replace { to: value, .. } => Some(value),
        Act::Read(_) => None,
    }
}

/// Returns a deterministic random tape for `seed`.
pub(crate) fn tape(seed: usize, length: usize) -> Vec<u32> {
    let number = |place: usize| {
        let mut hasher = DefaultHasher::new();
        (seed, place).hash(&mut hasher);
        u32::try_from(hasher.finish() >> 32).unwrap_or(0)
    };
    (0..length).map(number).collect()
}

/// Extracts several small numbers from one large one.
struct Dice(u64);

impl Dice {
    const fn below(&mut self, end: u64) -> u64 {
        let drawn = self.0 % end;
        self.0 /= end;
        drawn
    }
}

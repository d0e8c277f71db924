//! Generates histories of concurrent clients on a real register.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use history::{Action, Operation};

/// The parameters of a generated history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HistoryParams {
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
    pending: Option<usize>,
    has_response: bool,
    last_read: Option<u64>,
}

/// Generates a history. Each number on the tape selects a client and advances it: it sends a
/// request, the request takes effect, or it receives the response.
pub(crate) fn generate(params: HistoryParams, tape: &[u32]) -> Vec<Operation> {
    let mut register = None;
    let mut clients: BTreeMap<u64, Client> = BTreeMap::new();
    let mut history: Vec<Operation> = Vec::new();
    let mut lost_requests: Vec<usize> = Vec::new();
    for (time, number) in (1..).zip(tape) {
        let mut digits = Digits(u64::from(*number));
        let client_id = digits.below(params.clients);
        let is_lost = digits.below(params.lost) == 0;
        let client = clients.entry(client_id).or_default();
        match client.pending {
            None => {
                client.pending = Some(history.len());
                client.has_response = false;
                history.push(Operation {
                    client: client_id,
                    began: time,
                    ended: None,
                    act: random_request(params, time, client.last_read, &mut digits),
                });
            }
            Some(position) if is_lost => {
                client.pending = None;
                if !client.has_response {
                    lost_requests.push(position);
                }
            }
            Some(position) if client.has_response => {
                client.pending = None;
                history[position].ended = Some(time);
                if let Action::Read(value) = history[position].act {
                    client.last_read = value;
                }
            }
            Some(position) => {
                client.has_response = true;
                history[position].act = take_effect(&mut register, history[position].act);
            }
        }
        // A lost request may take effect long after its client timed out.
        if digits.below(4) == 0
            && let Some(position) = lost_requests.pop()
        {
            take_effect(&mut register, history[position].act);
        }
    }
    history
}

fn random_request(
    params: HistoryParams,
    time: u64,
    last_read: Option<u64>,
    digits: &mut Digits,
) -> Action {
    let value = if params.distinct {
        time
    } else {
        digits.below(3)
    };
    match (digits.below(2), last_read) {
        (0, _) => Action::Read(None),
        (_, Some(from)) if digits.below(8) >= params.writes => Action::Replace {
            from,
            to: value,
            done: false,
        },
        _ => Action::Write(value),
    }
}

/// Applies a request to the register and returns it with its result.
fn take_effect(register: &mut Option<u64>, act: Action) -> Action {
    match act {
        Action::Write(value) => {
            *register = Some(value);
            act
        }
        Action::Read(_) => Action::Read(*register),
        Action::Replace { from, to, .. } => {
            let done = *register == Some(from);
            if done {
                *register = Some(to);
            }
            Action::Replace { from, to, done }
        }
    }
}

/// Falsifies one response, if the history has any. `which` selects the response and `by` its new
/// value.
pub(crate) fn corrupt(history: &[Operation], which: usize, by: usize) -> Option<Vec<Operation>> {
    let is_response = |one: &Operation| one.ended.is_some() && !matches!(one.act, Action::Write(_));
    let responses: Vec<usize> = (0..history.len())
        .filter(|position| is_response(&history[*position]))
        .collect();
    let values: Vec<u64> = history.iter().filter_map(value).collect();
    let response = responses[which.checked_rem(responses.len())?];
    let mut history = history.to_vec();
    match &mut history[response].act {
        Action::Read(value) => {
            let other = by
                .checked_rem(values.len())
                .map(|position| values[position]);
            *value = other.filter(|other| Some(*other) != *value);
        }
        Action::Replace { done, .. } => *done = !*done,
        Action::Write(_) => {}
    }
    Some(history)
}

fn value(operation: &Operation) -> Option<u64> {
    match operation.act {
        Action::Write(value) | Action::Replace { to: value, .. } => Some(value),
        Action::Read(_) => None,
    }
}

/// Returns a deterministic random tape for `seed`.
pub(crate) fn tape(seed: usize, length: usize) -> Vec<u32> {
    let number = |position: usize| {
        let mut hasher = DefaultHasher::new();
        (seed, position).hash(&mut hasher);
        u32::try_from(hasher.finish() >> 32).unwrap_or(0)
    };
    (0..length).map(number).collect()
}

/// Extracts several small numbers from one large one.
struct Digits(u64);

impl Digits {
    const fn below(&mut self, end: u64) -> u64 {
        let digit = self.0 % end;
        self.0 /= end;
        digit
    }
}

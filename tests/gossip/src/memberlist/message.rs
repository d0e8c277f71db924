//! The messages between members, and their sizes.

use std::rc::Rc;

use crate::machine::Packet;

#[derive(Debug, Clone, Copy)]
pub(super) struct MemberInfo {
    pub(super) incarnation: u32,
    pub(super) state: State,
    pub(super) since: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Alive,
    Suspect,
    Dead,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Update {
    pub(super) about: usize,
    pub(super) state: State,
    pub(super) incarnation: u32,
    pub(super) from: usize,
}

#[derive(Debug)]
pub struct CompoundMessage {
    pub(super) parts: Vec<Part>,
    pub(super) reliable: bool,
}

#[derive(Debug, Clone)]
pub(super) enum Part {
    Ping(u32),
    Ack(u32),
    Nack(u32),
    Indirect(usize, u32),
    Update(Update),
    State(Rc<Vec<MemberInfo>>, bool),
}

impl Packet for CompoundMessage {
    fn bytes(&self) -> usize {
        let parts = self.parts.iter().map(Part::bytes).sum::<usize>();
        parts + 3 * (self.parts.len() - 1)
    }

    fn reliable(&self) -> bool {
        self.reliable
    }
}

impl Part {
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Ping(_) => 100,
            Self::Ack(_) => 20,
            Self::Nack(_) => 12,
            Self::Indirect(..) => 110,
            Self::Update(update) if update.state == State::Alive => 90,
            Self::Update(_) => 75,
            Self::State(known, _) => 100 * known.len(),
        }
    }
}

//! Updates a member's view of the others from received messages.

use super::message::{CompoundMessage, MemberInfo, State, Update};
use super::{HEALTH_MAX, MAX_TIMEOUT_MULT, Memberlist, PROBE, SUSPICION_MULT, Suspicion};
use crate::machine::{Action, MemberEvent};

impl Memberlist {
    pub(super) fn apply_update(
        &mut self,
        now: u64,
        update: Update,
        actions: &mut Vec<Action<CompoundMessage>>,
    ) {
        let Update {
            about, incarnation, ..
        } = update;
        let known = self.known[about];
        if about == self.me {
            if update.state != State::Alive && incarnation >= known.incarnation {
                self.health = (self.health + 1).min(HEALTH_MAX - 1);
                self.broadcast_alive(incarnation + 1);
            }
            return;
        }
        match update.state {
            State::Alive if incarnation > known.incarnation => {
                self.suspicions.remove(&about);
                self.set_state(now, about, incarnation, State::Alive);
                self.broadcast(update);
                if known.state != State::Alive {
                    actions.push(Action::Notify(MemberEvent::Alive(about)));
                }
                actions.push(Action::Notify(MemberEvent::Changed(about)));
            }
            State::Suspect if incarnation >= known.incarnation => match known.state {
                State::Suspect => self.confirm(update),
                State::Alive => {
                    self.set_state(now, about, incarnation, State::Suspect);
                    self.broadcast(update);
                    let (_, longest) = self.suspicion_times();
                    let suspicion = Suspicion {
                        since: now,
                        end: now + longest,
                        confirmed: vec![update.from],
                    };
                    self.suspicions.insert(about, suspicion);
                    actions.push(Action::Notify(MemberEvent::Suspect(about)));
                }
                State::Dead => {}
            },
            State::Dead if incarnation >= known.incarnation && known.state != State::Dead => {
                self.suspicions.remove(&about);
                self.set_state(now, about, incarnation, State::Dead);
                self.broadcast(update);
                actions.push(Action::Notify(MemberEvent::Dead(about)));
            }
            _ => {}
        }
    }

    fn set_state(&mut self, since: u64, about: usize, incarnation: u32, state: State) {
        self.known[about] = MemberInfo {
            incarnation,
            state,
            since,
        };
    }

    pub(super) fn broadcast_alive(&mut self, incarnation: u32) {
        let me = self.me;
        self.known[me].incarnation = incarnation;
        self.broadcast(Update {
            about: me,
            state: State::Alive,
            incarnation,
            from: me,
        });
    }

    /// Returns the minimum and maximum suspicion timeouts.
    fn suspicion_times(&self) -> (u64, u64) {
        let scale = (self.known.len() as f64).max(1.0).log10().max(1.0);
        let least = SUSPICION_MULT * scale * PROBE as f64;
        (least as u64, (least * MAX_TIMEOUT_MULT) as u64)
    }

    fn confirm(&mut self, update: Update) {
        let (least, most) = self.suspicion_times();
        let expected = match self.known.len() {
            0..=3 => 0,
            _ => SUSPICION_MULT as usize - 2,
        };
        let Some(suspicion) = self.suspicions.get_mut(&update.about) else {
            return;
        };
        if suspicion.confirmed.len() > expected || suspicion.confirmed.contains(&update.from) {
            return;
        }
        suspicion.confirmed.push(update.from);
        let others = suspicion.confirmed.len() - 1;
        let share = (others as f64 + 1.0).ln() / (expected as f64 + 1.0).ln();
        let time = most as f64 - share * (most - least) as f64;
        suspicion.end = suspicion.since + (time as u64).max(least);
        self.broadcast(update);
    }

    pub(super) fn merge(
        &mut self,
        now: u64,
        from: usize,
        theirs: &[MemberInfo],
        actions: &mut Vec<Action<CompoundMessage>>,
    ) {
        for (about, known) in theirs.iter().enumerate() {
            let state = match known.state {
                State::Alive => State::Alive,
                // Dead nodes are only suspected at first, so that they can refute it.
                State::Suspect | State::Dead => State::Suspect,
            };
            let incarnation = known.incarnation;
            let update = Update {
                about,
                state,
                incarnation,
                from,
            };
            self.apply_update(now, update, actions);
        }
    }
}

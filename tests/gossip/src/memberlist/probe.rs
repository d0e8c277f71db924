//! Probes one member after another: first directly, then indirectly through others.

use super::message::{CompoundMessage, Part, State, Update};
use super::{HEALTH_MAX, INDIRECT, Memberlist, PROBE, PROBE_TIMEOUT, Probe};
use crate::machine::Action;

impl Memberlist {
    pub(super) fn start_probe(&mut self, now: u64, actions: &mut Vec<Action<CompoundMessage>>) {
        let scale = self.health + 1;
        self.next_probe = now + PROBE * scale;
        for _ in 0..self.known.len() {
            if self.at >= self.order.len() {
                self.at = 0;
                self.order = (0..self.known.len() as u32).collect();
                for last in (1..self.order.len()).rev() {
                    let other = self.rng.below(last as u64 + 1) as usize;
                    self.order.swap(last, other);
                }
            }
            let target = self.order[self.at] as usize;
            self.at += 1;
            if target == self.me || self.known[target].state == State::Dead {
                continue;
            }
            self.number += 1;
            let number = self.number;
            self.probe = Some(Probe {
                target,
                number,
                indirect_at: now + PROBE_TIMEOUT,
                end: now + PROBE * scale,
                indirect_sent: false,
                expected_nacks: 0,
                nacks: 0,
            });
            return self.send(target, Part::Ping(number), actions);
        }
    }

    pub(super) fn probe_indirectly(&mut self, actions: &mut Vec<Action<CompoundMessage>>) {
        let Some(probe) = &mut self.probe else { return };
        probe.indirect_sent = true;
        let target = probe.target;
        let number = probe.number;
        let helpers = self.random(INDIRECT, |it| it.state == State::Alive);
        let helpers: Vec<usize> = helpers.into_iter().filter(|it| *it != target).collect();
        if let Some(probe) = &mut self.probe {
            probe.expected_nacks = helpers.len() as u32;
        }
        for helper in helpers {
            self.send(helper, Part::Indirect(target, number), actions);
        }
        // Also send the fallback ping over TCP.
        actions.push(Action::Send {
            to: target,
            packet: CompoundMessage {
                parts: vec![Part::Ping(number)],
                reliable: true,
            },
        });
    }

    pub(super) fn probe_failed(&mut self, now: u64, actions: &mut Vec<Action<CompoundMessage>>) {
        let Some(probe) = self.probe.take() else {
            return;
        };
        let missing = probe.expected_nacks.saturating_sub(probe.nacks);
        let worse = if probe.expected_nacks > 0 { missing } else { 1 };
        self.health = (self.health + u64::from(worse)).min(HEALTH_MAX - 1);
        let incarnation = self.known[probe.target].incarnation;
        let update = Update {
            about: probe.target,
            state: State::Suspect,
            incarnation,
            from: self.me,
        };
        self.apply_update(now, update, actions);
    }
}

//! Updates a member's view of the others from received messages.

use super::message::{Known, News, Parcel, State};
use super::{HEALTH_MAX, MAX_TIMEOUT_MULT, Memberlist, PROBE, SUSPICION_MULT, Suspicion};
use crate::machine::{Act, Told};

impl Memberlist {
    pub(super) fn believe(&mut self, now: u64, news: News, acts: &mut Vec<Act<Parcel>>) {
        let News {
            about, incarnation, ..
        } = news;
        let known = self.known[about];
        if about == self.me {
            if news.state != State::Alive && incarnation >= known.incarnation {
                self.health = (self.health + 1).min(HEALTH_MAX - 1);
                self.say_alive(incarnation + 1);
            }
            return;
        }
        match news.state {
            State::Alive if incarnation > known.incarnation => {
                self.suspicions.remove(&about);
                self.know(now, about, incarnation, State::Alive);
                self.broadcast(news);
                if known.state != State::Alive {
                    acts.push(Act::Tell(Told::Alive(about)));
                }
                acts.push(Act::Tell(Told::Changed(about)));
            }
            State::Suspect if incarnation >= known.incarnation => match known.state {
                State::Suspect => self.confirm(news),
                State::Alive => {
                    self.know(now, about, incarnation, State::Suspect);
                    self.broadcast(news);
                    let (_, longest) = self.suspicion_times();
                    let suspicion = Suspicion {
                        since: now,
                        end: now + longest,
                        confirmed: vec![news.from],
                    };
                    self.suspicions.insert(about, suspicion);
                    acts.push(Act::Tell(Told::Suspect(about)));
                }
                State::Dead => {}
            },
            State::Dead if incarnation >= known.incarnation && known.state != State::Dead => {
                self.suspicions.remove(&about);
                self.know(now, about, incarnation, State::Dead);
                self.broadcast(news);
                acts.push(Act::Tell(Told::Dead(about)));
            }
            _ => {}
        }
    }

    fn know(&mut self, since: u64, about: usize, incarnation: u32, state: State) {
        self.known[about] = Known {
            incarnation,
            state,
            since,
        };
    }

    pub(super) fn say_alive(&mut self, incarnation: u32) {
        let me = self.me;
        self.known[me].incarnation = incarnation;
        self.broadcast(News {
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

    fn confirm(&mut self, news: News) {
        let (least, most) = self.suspicion_times();
        let wanted = match self.known.len() {
            0..=3 => 0,
            _ => SUSPICION_MULT as usize - 2,
        };
        let Some(suspicion) = self.suspicions.get_mut(&news.about) else {
            return;
        };
        if suspicion.confirmed.len() > wanted || suspicion.confirmed.contains(&news.from) {
            return;
        }
        suspicion.confirmed.push(news.from);
        let others = suspicion.confirmed.len() - 1;
        let share = (others as f64 + 1.0).ln() / (wanted as f64 + 1.0).ln();
        let time = most as f64 - share * (most - least) as f64;
        suspicion.end = suspicion.since + (time as u64).max(least);
        self.broadcast(news);
    }

    pub(super) fn merge(
        &mut self,
        now: u64,
        from: usize,
        theirs: &[Known],
        acts: &mut Vec<Act<Parcel>>,
    ) {
        for (about, known) in theirs.iter().enumerate() {
            let state = match known.state {
                State::Alive => State::Alive,
                // Dead nodes are only suspected at first, so that they can refute it.
                State::Suspect | State::Dead => State::Suspect,
            };
            let incarnation = known.incarnation;
            let news = News {
                about,
                state,
                incarnation,
                from,
            };
            self.believe(now, news, acts);
        }
    }
}

//! The actions of `POST /swarmr/v1/services/{name}/{action}`.

/// The action of `POST /swarmr/v1/services/NAME/VERB`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Promote,
    Pause,
    Resume,
    Rollback,
    Restart,
    Stop,
    Start,
}

impl Verb {
    pub const ALL: [(&'static str, Self); 7] = [
        ("promote", Self::Promote),
        ("pause", Self::Pause),
        ("resume", Self::Resume),
        ("rollback", Self::Rollback),
        ("restart", Self::Restart),
        ("stop", Self::Stop),
        ("start", Self::Start),
    ];

    pub fn parse(word: &str) -> Option<Self> {
        let mut all = Self::ALL.iter();
        all.find(|(known, _)| *known == word).map(|(_, verb)| *verb)
    }
}

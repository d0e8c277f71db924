//! The actions of `POST /swarmr/v1/volumes/{name}/{action}`.

/// A change of a volume's binding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Bind,
    Release,
    Move,
    CancelMove,
}

impl Verb {
    pub fn parse(word: &str) -> Option<Self> {
        match word {
            "bind" => Some(Self::Bind),
            "release" => Some(Self::Release),
            "move" => Some(Self::Move),
            "cancel-move" => Some(Self::CancelMove),
            _ => None,
        }
    }
}

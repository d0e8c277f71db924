//! Every request that one node may make of another: who may make it, and about whose things.
//!
//! The doors go by this table alone. A message without a line here does not compile.

use super::Rank;
use crate::message::control::Ask;
use crate::message::engine::Errand;
use crate::message::image;
use crate::message::session::ToManager;
use crate::message::{
    ADMIT, ARCHIVE, CONTROL, ENGINE, GOSSIP, IMAGE, JOIN, PATH, RAFT, RETURN, SESSION, VOLUME,
};
use crate::spec::NodeId;

/// Whose things a request can be about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Whose {
    /// Those of the node that asks. Which one that is, its connection proves: what the request says of it
    /// counts for nothing.
    Own,
    /// Anybody's, or nobody's.
    Any,
}

/// One line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    pub request: Request,
    pub protocol: &'static str,
    /// Who may ask at least.
    pub least: Rank,
    pub whose: Whose,
}

macro_rules! table {
    ($($protocol:ident { $($request:ident $least:ident $whose:ident)+ })+) => {
        /// A request, whatever it carries.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Request {
            $($($request,)+)+
        }

        /// All lines, in the order of [`Request`].
        pub const TABLE: &[Rule] = &[
            $($(Rule {
                request: Request::$request,
                protocol: $protocol,
                least: Rank::$least,
                whose: Whose::$whose,
            },)+)+
        ];
    };
}

table! {
    // By a join token.
    JOIN {
        Join             Stranger  Own
    }
    // By the key that managers know.
    RETURN {
        Return           Stranger  Own
    }
    // By a certificate that the asked manager has granted lately.
    ADMIT {
        Admit            Member    Own
    }
    CONTROL {
        Ping             Member    Any
        Start            Member    Any
        FindMe           Member    Own
        Renew            Member    Own
        IsMember         Member    Own
        Leave            Member    Own
        ShutDown         Member    Own
        ReserveAttachment Member   Own
        ChangeAttachments Member   Own
        Propose          Manager   Any
        ProposeFor       Manager   Any
        HandOver         Manager   Any
        PrepareMember    Manager   Any
        PrepareLevel     Manager   Any
        Superseded       Manager   Any
        Examine          Manager   Any
        Images           Manager   Any
        RemoveImage      Manager   Any
        Volumes          Manager   Any
        RemoveVolume     Manager   Any
        Missing          Manager   Any
        HasTwin          Manager   Any
    }
    SESSION {
        Hello            Member    Own
        Heartbeat        Member    Own
        Reports          Member    Own
        Applied          Member    Own
        Described        Member    Own
        MayRun           Member    Own
        AskTime          Member    Own
        // A service wakes for whoever connects to it, which any node lets its containers do.
        Called           Member    Any
        Transfer         Member    Own
    }
    // A hint: it may keep traffic from others for a moment, and decides nothing.
    GOSSIP {
        Gossip           Member    Any
    }
    PATH {
        MeasurePath      Member    Any
    }
    // Any node may be given any task, so any image may be had. An image is no place for secrets.
    IMAGE {
        FindImage        Member    Any
        DescribeImage    Member    Any
        OfferLayer       Member    Any
        SendPiece        Member    Any
    }
    // Only a transfer that the source's own assignment names, with the caller as its target.
    VOLUME {
        PullVolume       Member    Own
    }
    ARCHIVE {
        BackUpVolume     Manager   Any
        RestoreVolume    Manager   Any
    }
    // Containers of tasks: each node sees to that itself.
    ENGINE {
        ListContainers   Manager   Any
        FollowEvents     Manager   Any
        UseContainer     Manager   Any
        UseCommand       Manager   Any
        ReadLoad         Manager   Any
    }
    RAFT {
        Raft             Voter     Any
    }
}

/// Why somebody gets no answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("node {node} is not {needs}")]
pub struct NotPermitted {
    pub node: NodeId,
    pub needs: Rank,
}

impl Request {
    pub const fn rule(self) -> Rule {
        TABLE[self as usize]
    }

    /// Whether a node of that rank may ask for this.
    pub fn permit(self, node: NodeId, rank: Rank) -> Result<(), NotPermitted> {
        let needs = self.rule().least;
        match rank >= needs {
            true => Ok(()),
            false => Err(NotPermitted { node, needs }),
        }
    }
}

/// Who may open a protocol: whoever may ask for anything in it.
pub fn least(protocol: &str) -> Rank {
    let rules = TABLE.iter().filter(|rule| rule.protocol == protocol);
    rules.map(|rule| rule.least).min().unwrap_or(Rank::Manager)
}

impl From<&Ask> for Request {
    fn from(ask: &Ask) -> Self {
        match ask {
            Ask::Ping => Self::Ping,
            Ask::Propose(_) => Self::Propose,
            Ask::ProposeFor { .. } => Self::ProposeFor,
            Ask::Renew { .. } => Self::Renew,
            Ask::PrepareMember { .. } => Self::PrepareMember,
            Ask::PrepareLevel { .. } => Self::PrepareLevel,
            Ask::IsMember { .. } => Self::IsMember,
            Ask::Leave { .. } => Self::Leave,
            Ask::Superseded { .. } => Self::Superseded,
            Ask::HandOver { .. } => Self::HandOver,
            Ask::Examine { .. } => Self::Examine,
            Ask::Images => Self::Images,
            Ask::RemoveImage { .. } => Self::RemoveImage,
            Ask::Volumes => Self::Volumes,
            Ask::RemoveVolume { .. } => Self::RemoveVolume,
            Ask::Missing { .. } => Self::Missing,
            Ask::Start => Self::Start,
            Ask::FindMe { .. } => Self::FindMe,
            Ask::HasTwin { .. } => Self::HasTwin,
            Ask::ShutDown => Self::ShutDown,
            Ask::ReserveAttachment(_) => Self::ReserveAttachment,
            Ask::ChangeAttachments(_) => Self::ChangeAttachments,
        }
    }
}

impl From<&ToManager> for Request {
    fn from(message: &ToManager) -> Self {
        match message {
            ToManager::Hello { .. } => Self::Hello,
            ToManager::Heartbeat => Self::Heartbeat,
            ToManager::Reports(_) => Self::Reports,
            ToManager::Applied(_) => Self::Applied,
            ToManager::Described(_) => Self::Described,
            ToManager::MayRun(_) => Self::MayRun,
            ToManager::AskTime(_) => Self::AskTime,
            ToManager::Called(_) => Self::Called,
            ToManager::Transfer(_) => Self::Transfer,
        }
    }
}

impl From<&image::Ask> for Request {
    fn from(ask: &image::Ask) -> Self {
        match ask {
            image::Ask::Find { .. } => Self::FindImage,
            image::Ask::Describe { .. } => Self::DescribeImage,
            image::Ask::Offer { .. } => Self::OfferLayer,
            image::Ask::Piece { .. } => Self::SendPiece,
        }
    }
}

impl From<Errand<'_>> for Request {
    fn from(errand: Errand<'_>) -> Self {
        match errand {
            Errand::List => Self::ListContainers,
            Errand::Events => Self::FollowEvents,
            Errand::Container { .. } => Self::UseContainer,
            Errand::Exec { .. } => Self::UseCommand,
            Errand::Load | Errand::LoadHistory => Self::ReadLoad,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Request::*;
    use super::*;

    const NODE: NodeId = NodeId::from_bits(1);

    /// What each rank may ask for beyond the one before it, said once more.
    const GAINS: [(Rank, &[Request]); 4] = [
        (Rank::Stranger, &[Join, Return]),
        (
            Rank::Member,
            &[
                Admit,
                Ping,
                Start,
                FindMe,
                Renew,
                IsMember,
                Leave,
                ShutDown,
                ReserveAttachment,
                ChangeAttachments,
                Hello,
                Heartbeat,
                Reports,
                Applied,
                Described,
                MayRun,
                AskTime,
                Called,
                Transfer,
                Gossip,
                MeasurePath,
                FindImage,
                DescribeImage,
                OfferLayer,
                SendPiece,
                PullVolume,
            ],
        ),
        (Rank::Voter, &[Raft]),
        (
            Rank::Manager,
            &[
                Propose,
                ProposeFor,
                HandOver,
                PrepareMember,
                PrepareLevel,
                Superseded,
                Examine,
                Images,
                RemoveImage,
                Volumes,
                RemoveVolume,
                BackUpVolume,
                RestoreVolume,
                Missing,
                HasTwin,
                ListContainers,
                FollowEvents,
                UseContainer,
                UseCommand,
                ReadLoad,
            ],
        ),
    ];

    #[test]
    fn each_may_ask_for_what_it_needs_and_for_nothing_else() {
        let mut may: Vec<Request> = Vec::new();
        for (rank, gains) in GAINS {
            may.extend(gains);
            for rule in TABLE {
                let request = rule.request;
                assert_eq!(request.rule(), *rule);
                let permitted = request.permit(NODE, rank).is_ok();
                assert_eq!(permitted, may.contains(&request), "{request:?}: {rank}");
                let opens = rank >= least(rule.protocol);
                assert!(opens || !permitted, "{request:?} cannot be reached: {rank}");
            }
        }
        assert_eq!(may.len(), TABLE.len());
    }

    #[test]
    fn only_calls_are_judged_one_by_one() {
        for rule in TABLE.iter().filter(|rule| rule.protocol != CONTROL) {
            let opened = least(rule.protocol);
            assert_eq!(rule.least, opened, "{:?}: nobody would ask", rule.request);
        }
    }

    #[test]
    fn who_is_no_manager_can_speak_for_itself_alone() {
        // What is everybody's, and what is nobody's.
        let common = [
            Ping,
            Start,
            Called,
            Gossip,
            MeasurePath,
            FindImage,
            DescribeImage,
            OfferLayer,
            SendPiece,
        ];
        for rule in TABLE.iter().filter(|rule| rule.least < Rank::Voter) {
            let is_common = common.contains(&rule.request);
            assert_eq!(rule.whose == Whose::Any, is_common, "{:?}", rule.request);
        }
    }
}

//! The authorization rules for requests between nodes: the caller's minimum rank for each request,
//! and the objects that the request may concern.
//!
//! Listeners authorize requests only by this table. A message without a rule here does not compile.

use swarmr_protocol::control::ControlRequest;
use swarmr_protocol::engine::EngineRequest;
use swarmr_protocol::session::ToManager;
use swarmr_protocol::{
    ADMIT, ARCHIVE, CONTROL, ENGINE, GOSSIP, IMAGE, JOIN, PATH, RAFT, REPLICA, RETURN, SESSION,
    VOLUME, image,
};
use swarmr_spec::NodeId;

use super::Rank;

/// The objects that a request may concern.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ObjectScope {
    /// Only the caller's own. The caller is identified by its connection, and any identity in the
    /// request is ignored.
    Own,
    /// Any node's objects, or objects without an owner.
    Any,
}

/// The rule for one request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    pub request: Request,
    pub protocol: &'static str,
    /// The caller's minimum rank.
    pub least: Rank,
    pub whose: ObjectScope,
}

macro_rules! table {
    ($($protocol:ident { $($request:ident $least:ident $whose:ident)+ })+) => {
        /// The type of a request, without its payload.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Request {
            $($($request,)+)+
        }

        /// All rules, in the order of [`Request`].
        pub const TABLE: &[Rule] = &[
            $($(Rule {
                request: Request::$request,
                protocol: $protocol,
                least: Rank::$least,
                whose: ObjectScope::$whose,
            },)+)+
        ];
    };
}

table! {
    // Authenticated by a join token.
    JOIN {
        Join             Stranger  Own
    }
    // Authenticated by the node's key, which the managers know.
    RETURN {
        Return           Stranger  Own
    }
    // Authenticated by a certificate that the receiving manager issued recently.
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
        NeededImages     Member    Any
        HandOverImages   Member    Own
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
        VolumeDeletion   Manager   Any
        PruneImages      Manager   Any
        PrepareBuild     Manager   Any
        CopyImage        Manager   Any
        ImageProgress    Manager   Any
        RetainedLogs     Manager   Any
        RetainedLogPart  Manager   Any
        Upgrade          Manager   Any
        StoreArtifact    Manager   Any
        Missing          Manager   Any
        HasTwin          Manager   Any
        SteadyTime       Manager   Any
        ProposeBatch     Manager   Any
        Moved            Manager   Own
        MemberId         Member    Own
        StateDigest      Manager   Any
        Diverged         Manager   Any
        Slots            Manager   Any
        InspectRelease   Manager   Any
        Import           Manager   Any
        StackOutcome     Member    Any
    }
    SESSION {
        Hello            Member    Own
        Heartbeat        Member    Own
        Reports          Member    Own
        Applied          Member    Own
        Described        Member    Own
        MayRun           Member    Own
        AskTime          Member    Own
        // A client connection wakes a service that is scaled to zero. Any node may report one,
        // because containers on any node can connect to the service.
        Called           Member    Any
        Transfer         Member    Own
        Protection       Member    Own
    }
    // Gossip is only a hint. A false report can briefly take another node out of load balancing,
    // but does not change the cluster state.
    GOSSIP {
        Gossip           Member    Any
    }
    PATH {
        MeasurePath      Member    Any
    }
    // Any node can be assigned any task, so it may fetch any image. Images must not contain
    // secrets.
    IMAGE {
        FindImage        Member    Any
        DescribeImage    Member    Any
        OfferLayer       Member    Any
        SendPiece        Member    Any
    }
    // The node that holds the volume serves only transfers that its own assignment lists with the
    // caller as the target.
    VOLUME {
        PullVolume       Member    Own
    }
    // Likewise, for the replications in that node's assignment.
    REPLICA {
        PullReplica      Member    Own
    }
    ARCHIVE {
        BackUpVolume     Manager   Any
        RestoreVolume    Manager   Any
    }
    // Restricted to the containers of tasks, which the receiving node enforces.
    ENGINE {
        ListContainers   Manager   Any
        FollowEvents     Manager   Any
        UseContainer     Manager   Any
        UseCommand       Manager   Any
        ReadLoad         Manager   Any
        // Runs code on the node, as a task that the manager assigns would.
        Build            Manager   Any
    }
    RAFT {
        Raft             Voter     Any
    }
}

/// The error for a node whose rank is too low for a request.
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

    /// Checks whether a node of this rank may make the request.
    pub fn permit(self, node: NodeId, rank: Rank) -> Result<(), NotPermitted> {
        let needs = self.rule().least;
        if rank >= needs {
            Ok(())
        } else {
            Err(NotPermitted { node, needs })
        }
    }
}

/// Returns the minimum rank for opening a connection with `protocol`: the lowest rank that any of
/// the protocol's requests needs.
pub fn least(protocol: &str) -> Rank {
    let rules = TABLE.iter().filter(|rule| rule.protocol == protocol);
    rules.map(|rule| rule.least).min().unwrap_or(Rank::Manager)
}

impl From<&ControlRequest> for Request {
    fn from(request: &ControlRequest) -> Self {
        match request {
            ControlRequest::Ping => Self::Ping,
            ControlRequest::Propose(_) => Self::Propose,
            ControlRequest::ProposeFor { .. } => Self::ProposeFor,
            ControlRequest::ProposeBatch(_) => Self::ProposeBatch,
            ControlRequest::Renew { .. } => Self::Renew,
            ControlRequest::PrepareMember { .. } => Self::PrepareMember,
            ControlRequest::PrepareLevel { .. } => Self::PrepareLevel,
            ControlRequest::IsMember { .. } => Self::IsMember,
            ControlRequest::Leave { .. } => Self::Leave,
            ControlRequest::Superseded { .. } => Self::Superseded,
            ControlRequest::HandOver { .. } => Self::HandOver,
            ControlRequest::Examine { .. } => Self::Examine,
            ControlRequest::SteadyTime => Self::SteadyTime,
            ControlRequest::Images => Self::Images,
            ControlRequest::RemoveImage { .. } => Self::RemoveImage,
            ControlRequest::Volumes => Self::Volumes,
            ControlRequest::RemoveVolume { .. } => Self::RemoveVolume,
            ControlRequest::VolumeDeletion(_) => Self::VolumeDeletion,
            ControlRequest::NeededImages => Self::NeededImages,
            ControlRequest::PruneImages { .. } => Self::PruneImages,
            ControlRequest::PrepareBuild { .. } => Self::PrepareBuild,
            ControlRequest::CopyImage { .. } => Self::CopyImage,
            ControlRequest::ImageProgress { .. } => Self::ImageProgress,
            ControlRequest::HandOverImages => Self::HandOverImages,
            ControlRequest::Moved { .. } => Self::Moved,
            ControlRequest::MemberId => Self::MemberId,
            ControlRequest::StateDigest { .. } => Self::StateDigest,
            ControlRequest::Diverged => Self::Diverged,
            ControlRequest::Slots(_) => Self::Slots,
            ControlRequest::InspectRelease(_) => Self::InspectRelease,
            ControlRequest::Import(_) => Self::Import,
            ControlRequest::StackOutcome { .. } => Self::StackOutcome,
            ControlRequest::RetainedLogs(_) => Self::RetainedLogs,
            ControlRequest::RetainedLogPart { .. } => Self::RetainedLogPart,
            ControlRequest::Upgrade(_) => Self::Upgrade,
            ControlRequest::StoreArtifact(_) => Self::StoreArtifact,
            ControlRequest::Missing { .. } => Self::Missing,
            ControlRequest::Start => Self::Start,
            ControlRequest::FindMe { .. } => Self::FindMe,
            ControlRequest::HasTwin { .. } => Self::HasTwin,
            ControlRequest::ShutDown => Self::ShutDown,
            ControlRequest::ReserveAttachment(_) => Self::ReserveAttachment,
            ControlRequest::ChangeAttachments(_) => Self::ChangeAttachments,
        }
    }
}

impl From<&ToManager> for Request {
    fn from(message: &ToManager) -> Self {
        match message {
            ToManager::Hello { .. } => Self::Hello,
            ToManager::Heartbeat => Self::Heartbeat,
            ToManager::Reports(_) => Self::Reports,
            ToManager::Applied(_) | ToManager::RequestsInFlight(_) => Self::Applied,
            ToManager::Described(_) => Self::Described,
            ToManager::MayRun(_) => Self::MayRun,
            ToManager::AskTime(_) => Self::AskTime,
            ToManager::Called(_) => Self::Called,
            ToManager::Transfer(_) => Self::Transfer,
            ToManager::Protection(_) => Self::Protection,
        }
    }
}

impl From<&image::ImageRequest> for Request {
    fn from(request: &image::ImageRequest) -> Self {
        match request {
            image::ImageRequest::Find { .. } => Self::FindImage,
            image::ImageRequest::Describe { .. } => Self::DescribeImage,
            image::ImageRequest::Offer { .. } => Self::OfferLayer,
            image::ImageRequest::Piece { .. } => Self::SendPiece,
        }
    }
}

impl From<EngineRequest<'_>> for Request {
    fn from(engine_request: EngineRequest<'_>) -> Self {
        match engine_request {
            EngineRequest::List => Self::ListContainers,
            EngineRequest::Events => Self::FollowEvents,
            EngineRequest::Container { .. } => Self::UseContainer,
            EngineRequest::Exec { .. } => Self::UseCommand,
            EngineRequest::Load | EngineRequest::LoadHistory => Self::ReadLoad,
            EngineRequest::Build => Self::Build,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Request::*;
    use super::*;

    const NODE: NodeId = NodeId::from_bits(1);

    /// The requests that each rank adds to the previous one, listed independently of the table.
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
                MemberId,
                Leave,
                ShutDown,
                ReserveAttachment,
                ChangeAttachments,
                NeededImages,
                HandOverImages,
                StackOutcome,
                Hello,
                Heartbeat,
                Reports,
                Applied,
                Described,
                MayRun,
                AskTime,
                Called,
                Transfer,
                Protection,
                Gossip,
                MeasurePath,
                FindImage,
                DescribeImage,
                OfferLayer,
                SendPiece,
                PullVolume,
                PullReplica,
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
                Moved,
                StateDigest,
                Diverged,
                Slots,
                InspectRelease,
                Import,
                Examine,
                Images,
                RemoveImage,
                Volumes,
                RemoveVolume,
                VolumeDeletion,
                PruneImages,
                PrepareBuild,
                CopyImage,
                ImageProgress,
                RetainedLogs,
                RetainedLogPart,
                Upgrade,
                StoreArtifact,
                BackUpVolume,
                RestoreVolume,
                Missing,
                HasTwin,
                SteadyTime,
                ProposeBatch,
                ListContainers,
                FollowEvents,
                UseContainer,
                UseCommand,
                ReadLoad,
                Build,
            ],
        ),
    ];

    #[test]
    fn each_rank_may_request_only_what_it_needs() {
        let mut allowed: Vec<Request> = Vec::new();
        for (rank, gains) in GAINS {
            allowed.extend(gains);
            for rule in TABLE {
                let request = rule.request;
                assert_eq!(request.rule(), *rule);
                let permitted = request.permit(NODE, rank).is_ok();
                assert_eq!(permitted, allowed.contains(&request), "{request:?}: {rank}");
                let opens = rank >= least(rule.protocol);
                assert!(opens || !permitted, "{request:?} cannot be reached: {rank}");
            }
        }
        assert_eq!(allowed.len(), TABLE.len());
    }

    #[test]
    fn only_control_calls_are_authorized_individually() {
        for rule in TABLE.iter().filter(|rule| rule.protocol != CONTROL) {
            let opened = least(rule.protocol);
            assert_eq!(
                rule.least, opened,
                "{:?}: the rule's minimum rank differs from the protocol's",
                rule.request
            );
        }
    }

    #[test]
    fn non_managers_can_act_only_for_themselves() {
        // Requests about shared objects, or about none.
        let common = [
            Ping,
            Start,
            NeededImages,
            // It only reveals whether a stack is deployed.
            StackOutcome,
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
            assert_eq!(
                rule.whose == ObjectScope::Any,
                is_common,
                "{:?}",
                rule.request
            );
        }
    }
}

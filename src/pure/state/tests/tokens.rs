//! Join tokens with a use limit or an expiry.

use swarmr_spec::TokenId;

use super::rules::rejected;
use super::*;
use crate::objects::rejected::Rejected;
use crate::objects::token::JoinToken;

pub(super) fn token(id: u128, uses: Option<u32>) -> JoinToken {
    JoinToken {
        id: TokenId::from_bits(id),
        label: String::new(),
        role: Role::Worker,
        text: "SWMTKN-1-old-t".to_owned(),
        created_at: Timestamp(0),
        expires_at: None,
        uses,
        used: 0,
    }
}

fn join(with: u128, id: u128, role: Role) -> Op {
    Op::AddNodeByToken {
        token: TokenId::from_bits(with),
        node: Box::new(add_node(id, role)),
    }
}

#[test]
fn single_use_token_admits_exactly_one_node() {
    let mut log = Log::started();
    log.apply(Op::CreateToken(Box::new(token(1, Some(1)))));
    let replies: Vec<Reply> = (10..110)
        .map(|id| log.apply(join(1, id, Role::Worker)))
        .collect();
    let admitted = |reply: &&Reply| matches!(reply, Reply::Written { .. });
    assert_eq!(replies.iter().filter(admitted).count(), 1);
    assert_eq!(log.state.nodes().len(), 2);
    // A retry whose first reply was lost: the node has already joined.
    assert!(matches!(
        log.apply(join(1, 10, Role::Worker)),
        Reply::Written { .. }
    ));
    assert_eq!(log.state.token(TokenId::from_bits(1)).unwrap().used, 1);
}

#[test]
fn token_admits_nodes_up_to_its_use_limit() {
    let mut log = Log::started();
    log.apply(Op::CreateToken(Box::new(token(1, Some(3)))));
    let replies = (10..20).map(|id| log.apply(join(1, id, Role::Worker)));
    let admitted = replies.filter(|reply| matches!(reply, Reply::Written { .. }));
    assert_eq!(admitted.count(), 3);
}

#[test]
fn token_is_rejected_when_expired_removed_or_for_another_role() {
    let mut log = Log::started();
    let ends = log.now + 10_000;
    let expiring = JoinToken {
        expires_at: Some(Timestamp(ends)),
        // The use limit is higher than the test reaches.
        ..token(1, Some(9))
    };
    log.apply(Op::CreateToken(Box::new(expiring)));
    log.apply(Op::CreateToken(Box::new(token(2, None))));
    let refused = |log: &mut Log, op| {
        let Rejected::TokenSpent { problem } = rejected(log.apply(op)) else {
            panic!("refused for another reason");
        };
        problem
    };
    assert!(refused(&mut log, join(1, 10, Role::Manager)).contains("for a worker"));
    assert!(matches!(
        log.apply(join(1, 10, Role::Worker)),
        Reply::Written { .. }
    ));
    log.now = ends;
    assert!(refused(&mut log, join(1, 11, Role::Worker)).contains("expired"));
    log.apply(Op::RemoveToken {
        id: TokenId::from_bits(2),
    });
    assert!(refused(&mut log, join(2, 11, Role::Worker)).contains("removed"));
    // Creating a token deletes the expired ones.
    log.apply(Op::CreateToken(Box::new(token(3, None))));
    let left: Vec<_> = log.state.tokens().iter().map(|it| it.id.bits()).collect();
    assert_eq!(left, [3]);
}

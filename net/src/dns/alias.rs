//! Answers for CNAME records. Stub resolvers do not follow them, so the target's records are added.

use std::net::Ipv4Addr;

use hickory_server::net::xfer::Protocol;
use hickory_server::proto::op::{Edns, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_server::proto::rr::{Name, RData, RecordType};

use super::MAX_UDP_PAYLOAD;
use super::forward::ForwardedQuery;
use super::handler::{Handler, Records, kind_of};

/// Maximum number of aliases in a row within the cluster. They can form a cycle.
const MAX_ALIASES: usize = 8;

impl Handler {
    /// If `records` end with an alias, adds the records of its target.
    pub(super) async fn follow_aliases(
        &self,
        mut records: Records,
        caller: Ipv4Addr,
        query_type: RecordType,
        protocol: Protocol,
    ) -> Records {
        for _ in 0..MAX_ALIASES {
            let Some(target) = last_alias(&records).filter(|_| query_type != RecordType::CNAME)
            else {
                return records;
            };
            let Some(more) = self.resolve_local(caller, &target, kind_of(query_type)) else {
                let query = Query::query(target, query_type);
                match self.resolve_upstream(caller, query, protocol).await {
                    Some(more) => records.append(more),
                    None => records.code = ResponseCode::ServFail,
                }
                return records;
            };
            let is_last = more.answers.is_empty();
            records.append(more);
            if is_last {
                return records;
            }
        }
        Records::code(ResponseCode::ServFail)
    }

    async fn resolve_upstream(
        &self,
        caller: Ipv4Addr,
        question: Query,
        protocol: Protocol,
    ) -> Option<Records> {
        let mut message = Message::new(0, MessageType::Query, OpCode::Query);
        message.metadata.recursion_desired = true;
        message.add_query(question.clone());
        let mut edns = Edns::new();
        edns.set_max_payload(MAX_UDP_PAYLOAD);
        message.set_edns(edns);
        let query = ForwardedQuery {
            message: &message.to_vec().ok()?,
            question: &question,
            protocol,
            max_payload: MAX_UDP_PAYLOAD,
            source: self.relay_source(question.name()),
        };
        let response = Message::from_vec(&self.forward(caller, &query).await.ok()?).ok()?;
        Some(Records {
            code: response.metadata.response_code,
            is_truncated: response.metadata.truncation,
            answers: response.answers,
            ..Records::default()
        })
    }
}

fn last_alias(records: &Records) -> Option<Name> {
    match &records.answers.last()?.data {
        RData::CNAME(target) => Some(target.0.clone()),
        _ => None,
    }
}

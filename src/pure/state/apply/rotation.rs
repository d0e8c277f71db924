//! Root CA rotation and certificate revocation.

use std::sync::Arc;

use aws_lc_rs::hmac;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{ClusterSpec, Nanos, Timestamp};

use super::Applied;
use crate::command::Reply;
use crate::objects::certificate::Revocation;
use crate::objects::cluster::JoinTokens;
use crate::objects::node::Node;
use crate::objects::rejected::Rejected;
use crate::objects::rotation::{FormerRoot, RootChange, Rotation};
use crate::objects::token::with_digest;
use crate::{DocumentContent, Feature, State, token_key_document};

/// How long a node that was removed before a root rotation stays revoked after the rotation ends.
/// Its certificates are all signed by the old root, and this delay gives the remaining nodes time
/// to stop trusting that root.
const REVOCATION_GRACE: Nanos = Nanos::from_secs(3_600);

impl State {
    pub(super) fn change_root(
        &mut self,
        index: u64,
        at: Timestamp,
        version: u64,
        spec: ClusterSpec,
        change: RootChange,
    ) -> Applied {
        let cluster = self.cluster.as_ref().ok_or(Rejected::NoCluster)?;
        if change == RootChange::Keep && cluster.rotation.is_none() {
            return Err(Rejected::Invalid {
                field: "root".to_owned(),
                problem: "no root is being replaced, so there is nothing to go back from"
                    .to_owned(),
            });
        }
        let written = self.update_cluster(index, at, version, spec, (None, None), None)?;
        if let Some(cluster) = &mut self.cluster {
            let cluster = Arc::make_mut(cluster);
            let begin = |next, is_emergency| Rotation {
                next,
                since: index,
                began_at: at,
                is_emergency,
            };
            cluster.rotation = match change {
                RootChange::Replace(next) => Some(begin(next, false)),
                RootChange::Supplant { next, join_tokens } => {
                    cluster.join_tokens = join_tokens;
                    cluster.tokens.clear();
                    Some(begin(next, true))
                }
                RootChange::Keep => None,
            };
            cluster.certificates_since = index;
        }
        self.touched.mark_all_assignments(index);
        Ok(written)
    }

    /// Ends a rotation by retiring the old root, if no node needs it any more. `digest` is the
    /// digest of the new root, which join tokens contain.
    pub(super) fn end_rotation(
        &mut self,
        index: u64,
        at: Timestamp,
        since: u64,
        digest: &str,
    ) -> Applied {
        let is_removable = self.former_root_can_go(at);
        let cluster = self.cluster.as_mut().ok_or(Rejected::NoCluster)?;
        let current = cluster.rotation.as_ref().map(|it| it.since);
        // The rotation has already ended or was superseded, or a node has joined that still uses
        // the old root.
        if current != Some(since) || !is_removable {
            return Ok(Reply::Done);
        }
        let cluster = Arc::make_mut(cluster);
        let Some(rotation) = cluster.rotation.take() else {
            return Ok(Reply::Done);
        };
        let previous = std::mem::replace(&mut cluster.authority, rotation.next.authority);
        if rotation.is_emergency {
            cluster.lost_before = rotation.since;
        }
        cluster.former = (!rotation.is_emergency).then_some(FormerRoot {
            root_pem: previous.root_pem,
            cross_signed_pem: rotation.next.cross_signed_pem,
            until: index,
        });
        cluster.certificates_since = index;
        cluster.join_tokens = JoinTokens {
            worker: with_digest(&cluster.join_tokens.worker, digest),
            manager: with_digest(&cluster.join_tokens.manager, digest),
        };
        for token in &mut cluster.tokens {
            let token = Arc::make_mut(token);
            token.text = with_digest(&token.text, digest);
        }
        for revocation in &mut cluster.revoked {
            // Shorten only the revocations from before the rotation. A node that was removed after
            // the rotation began may hold a certificate signed by the new root or, if it was a
            // manager, the new root's key.
            if revocation.removed_at < rotation.began_at {
                revocation.until = revocation.until.min(at + REVOCATION_GRACE);
            }
        }
        cluster.meta.write(index, at);
        if rotation.is_emergency && cluster.level.supports(Feature::EmergencyKeyReplacement) {
            let root_key = cluster.authority.key_pem.clone();
            self.replace_other_keys(index, at, &root_key);
        }
        self.touched.mark_all_assignments(index);
        Ok(Reply::Written { version: index })
    }

    /// Replaces the other keys that a compromised manager held. This follows the retirement of the
    /// old root, whose holder could otherwise pose as a node and receive their successors.
    fn replace_other_keys(&mut self, index: u64, at: Timestamp, root_key: &str) {
        if let Some(document) = self.document(&token_key_document()) {
            // `apply` has no randomness, and only the remaining managers know the new root's key.
            let secret = hmac::Key::new(hmac::HMAC_SHA256, root_key.as_bytes());
            let key = hmac::sign(
                &secret,
                format!("service account tokens {index}").as_bytes(),
            );
            let content = DocumentContent {
                body: SecretPayload::new(key.as_ref().to_vec()),
                ..document.content.clone()
            };
            self.change_document(index, at, token_key_document(), Some(content));
        }
        self.certificates.mark_compromised(at);
        self.sessions.clear();
        self.end_oidc_sessions(|_| true);
    }

    /// Revokes a removed node for as long as its certificate may be valid. A manager could have
    /// signed further certificates for itself, so it stays revoked until the root is replaced.
    pub(super) fn revoke(&mut self, at: Timestamp, node: &Node) {
        if !self.supports(Feature::CertificateRevocation) {
            return;
        }
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        let cluster = Arc::make_mut(cluster);
        let reported = node.description.certificate.as_ref();
        let until = if node.is_manager() || node.member.is_some() {
            Timestamp(i64::MAX)
        } else {
            reported
                .map_or(at, |it| it.expires_at)
                .max(at + cluster.certificate_life())
        };
        cluster
            .revoked
            .retain(|it| it.until > at && it.node != node.id);
        cluster.revoked.push(Revocation {
            node: node.id,
            removed_at: at,
            until,
        });
    }
}

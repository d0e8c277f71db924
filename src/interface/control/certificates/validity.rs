//! A certificate's period of validity, and the times that follow from it. Performs no I/O.

use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::objects::routing::IssuedCertificate;
use x509_parser::pem::Pem;

/// No certificate is reported as expiring earlier than this before its end.
const WARNING_MAX: Nanos = Nanos::from_secs(14 * 24 * 3600);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Validity {
    pub(crate) not_before: Timestamp,
    pub(crate) not_after: Timestamp,
}

impl Validity {
    pub(super) const fn of(certificate: &IssuedCertificate) -> Self {
        Self {
            not_before: certificate.not_before,
            not_after: certificate.not_after,
        }
    }

    /// Reads the validity of the first certificate that is not a CA's, or else of the first one.
    pub(crate) fn from_pem(pem: &[u8]) -> Option<Self> {
        let blocks = Pem::iter_from_buffer(pem).map_while(Result::ok);
        let blocks = blocks.filter(|block| block.label == "CERTIFICATE");
        let certificates = blocks.filter_map(|block| {
            let certificate = block.parse_x509().ok()?;
            let period = certificate.validity();
            let at = |s| Timestamp(Nanos::from_secs(s).0);
            let validity = Self {
                not_before: at(period.not_before.timestamp()),
                not_after: at(period.not_after.timestamp()),
            };
            Some((certificate.is_ca(), validity))
        });
        Some(certificates.min_by_key(|(is_ca, _)| *is_ca)?.1)
    }

    pub(super) fn lifetime(self) -> Nanos {
        self.not_after - self.not_before
    }

    pub(super) fn renew_at(self) -> Timestamp {
        self.not_before + Nanos(self.lifetime().0 / 3 * 2)
    }

    /// Returns when expiry is near enough for an alert. By then, renewal has had at least half of
    /// its time.
    pub(crate) fn warn_at(self) -> Timestamp {
        self.not_after + Nanos(-(self.lifetime().0 / 6).min(WARNING_MAX.0))
    }
}

#[cfg(test)]
mod tests {
    use super::super::authority;
    use super::super::testing::{DAY, at};
    use super::*;

    #[test]
    fn renewal_and_warning_scale_with_the_lifetime() {
        for (lifetime, renew, warn) in [(60, 40, 50), (90 * DAY, 60 * DAY, 76 * DAY)] {
            let validity = Validity {
                not_before: at(0),
                not_after: at(lifetime),
            };
            assert_eq!(
                (validity.renew_at(), validity.warn_at()),
                (at(renew), at(warn))
            );
        }
    }

    #[test]
    fn the_leaf_is_found_in_any_position() {
        let root = authority::create("c", at(0)).unwrap();
        let leaf = authority::issue(&root, "a.test", at(DAY)).unwrap();
        let key = std::str::from_utf8(leaf.key.expose()).unwrap();
        for parts in [
            [&*leaf.chain, &*root.certificate, key],
            [key, &*root.certificate, &*leaf.chain],
        ] {
            assert_eq!(
                Validity::from_pem(parts.concat().as_bytes()),
                Some(Validity::of(&leaf))
            );
        }
        assert_eq!(Validity::from_pem(key.as_bytes()), None);
        assert_eq!(
            Validity::from_pem(b"\xff\n-----BEGIN CERTIFICATE-----\n!"),
            None
        );
    }
}

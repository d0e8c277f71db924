//! Delivery of one event by e-mail.

use std::time::Duration;

use lettre::address::AddressError;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::Credentials;
use lettre::transport::smtp::client::{Tls, TlsParameters};
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Message, Tokio1Executor};
use swarmr_api_types::mail::{MailEncryption, MailTarget, MailTargetError};
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::timeout;

/// For the whole conversation. It is below the deadline of the client that waits for `webhook test`.
const DEADLINE: Duration = Duration::from_secs(20);

/// An event, worded for e-mail.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Letter {
    pub(super) subject: String,
    pub(super) text: String,
}

/// The reason why an e-mail was not sent.
#[derive(Debug, thiserror::Error)]
pub enum MailError {
    #[error(transparent)]
    Url(#[from] MailTargetError),
    #[error("expected from and to as NAME@DOMAIN: {0}")]
    Address(#[from] AddressError),
    #[error(transparent)]
    Message(#[from] lettre::error::Error),
    #[error(transparent)]
    Smtp(#[from] lettre::transport::smtp::Error),
    #[error("the mail server did not finish within {} s", DEADLINE.as_secs())]
    TimedOut,
    #[error("cannot read the host's root certificates: {0}")]
    Roots(#[from] JoinError),
}

impl MailError {
    pub(super) fn is_permanent(&self) -> bool {
        matches!(self, Self::Smtp(error) if error.is_permanent())
    }
}

/// Parses a webhook's URL, and checks that a message can be addressed with it.
pub fn mail_target(url: &str) -> Result<MailTarget, MailError> {
    let target = url.parse()?;
    Letter::default().address(&target, "")?;
    Ok(target)
}

impl Letter {
    /// Mail programs recognize a repeated message by its `id`.
    fn address(&self, target: &MailTarget, id: &str) -> Result<Message, MailError> {
        let from: lettre::Address = target.from.parse()?;
        let mut message = Message::builder()
            .message_id(Some(format!("<{id}@{}>", from.domain())))
            .from(from.into())
            .subject(self.subject.as_str())
            .header(ContentType::TEXT_PLAIN);
        for to in &target.to {
            message = message.to(to.parse::<lettre::Address>()?.into());
        }
        Ok(message.body(self.text.clone())?)
    }

    pub(super) async fn send(
        &self,
        url: &str,
        id: &str,
        password: Option<String>,
    ) -> Result<(), MailError> {
        let target: MailTarget = url.parse()?;
        let message = self.address(&target, id)?;
        let host = target.host.clone();
        let verified = || spawn_blocking(move || TlsParameters::new(host));
        let tls = match target.encryption {
            MailEncryption::StartTls => Tls::Required(verified().await??),
            MailEncryption::Tls => Tls::Wrapper(verified().await??),
            MailEncryption::None => Tls::None,
        };
        let mut server = AsyncSmtpTransport::<Tokio1Executor>::builder_dangerous(target.host)
            .port(target.port)
            .tls(tls);
        if let Some((user, password)) = target.user.zip(password) {
            server = server.credentials(Credentials::new(user, password));
        }
        let server = server.build::<Tokio1Executor>();
        let sent = timeout(DEADLINE, server.send(message)).await;
        sent.map_err(|_| MailError::TimedOut)??;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_cannot_add_a_header() {
        mail_target("smtp://m?from=a@a.test&to=b@a.test").unwrap();
        for to in ["b", "b@a.test%0D%0ABcc:c@a.test", "b@a.test,"] {
            let refused = mail_target(&format!("smtp://m?from=a@a.test&to={to}"));
            assert!(matches!(refused, Err(MailError::Address(_))), "{to}");
        }
    }
}

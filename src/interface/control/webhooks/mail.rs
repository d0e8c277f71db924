//! Delivery of one event by e-mail.
//!
//! A refused recipient does not keep the message from the others. lettre's transport does not say whom
//! the server has refused, so this module holds the conversation itself.

use std::time::Duration;

use lettre::Message;
use lettre::address::AddressError;
use lettre::message::header::ContentType;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, TlsParameters};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt};
use lettre::transport::smtp::extension::{ClientId, MailBodyParameter, MailParameter};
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
    #[error("the mail server refused {recipients}")]
    Refused {
        recipients: String,
        is_permanent: bool,
    },
    #[error("the mail server refused {0}; the other recipients got the message")]
    PartlyRefused(String),
    #[error("the mail server did not finish within {} s", DEADLINE.as_secs())]
    TimedOut,
    #[error("cannot read the host's root certificates: {0}")]
    Roots(#[from] JoinError),
}

impl MailError {
    pub(super) fn is_permanent(&self) -> bool {
        match self {
            Self::Smtp(error) => error.is_permanent(),
            Self::Refused { is_permanent, .. } => *is_permanent,
            _ => false,
        }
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
        let sent = timeout(DEADLINE, async {
            let mut server = connect(target, password).await?;
            let sent = transmit(&mut server, &message).await;
            server.abort().await;
            sent
        });
        sent.await.map_err(|_| MailError::TimedOut)?
    }
}

async fn connect(
    target: MailTarget,
    password: Option<String>,
) -> Result<AsyncSmtpConnection, MailError> {
    let host = target.host.clone();
    let verified = || spawn_blocking(move || TlsParameters::new(host));
    let (at_once, after_greeting) = match target.encryption {
        MailEncryption::StartTls => (None, Some(verified().await??)),
        MailEncryption::Tls => (Some(verified().await??), None),
        MailEncryption::None => (None, None),
    };
    let name = ClientId::default();
    let address = (target.host, target.port);
    let mut server =
        AsyncSmtpConnection::connect_tokio1(address, None, &name, at_once, None).await?;
    if let Some(tls) = after_greeting {
        server.starttls(tls, &name).await?;
    }
    if let Some((user, password)) = target.user.zip(password) {
        let credentials = Credentials::new(user, password);
        server.auth(DEFAULT_MECHANISMS, &credentials).await?;
    }
    Ok(server)
}

async fn transmit(server: &mut AsyncSmtpConnection, message: &Message) -> Result<(), MailError> {
    let (envelope, bytes) = (message.envelope(), message.formatted());
    // Everything but the addresses is encoded as ASCII.
    let options = if bytes.is_ascii() {
        Vec::new()
    } else {
        vec![
            MailParameter::SmtpUtfEight,
            MailParameter::Body(MailBodyParameter::EightBitMime),
        ]
    };
    server
        .command(Mail::new(envelope.from().cloned(), options))
        .await?;
    let mut refused = Vec::new();
    let mut is_permanent = true;
    for to in envelope.to() {
        if let Err(error) = server.command(Rcpt::new(to.clone(), Vec::new())).await {
            if error.status().is_none() {
                return Err(error.into());
            }
            is_permanent &= error.is_permanent();
            refused.push(format!("{to} ({error})"));
        }
    }
    let recipients = refused.join(", ");
    if refused.len() == envelope.to().len() {
        return Err(MailError::Refused {
            recipients,
            is_permanent,
        });
    }
    server.command(Data).await?;
    server.message(&bytes).await?;
    if refused.is_empty() {
        Ok(())
    } else {
        Err(MailError::PartlyRefused(recipients))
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

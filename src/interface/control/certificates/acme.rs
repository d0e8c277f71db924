//! Obtains a certificate from an ACME server (RFC 8555), with the HTTP-01 challenge or
//! through lego.

use std::time::Duration;

use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, CertificateIdentifier, ChallengeStatus,
    ChallengeType, Error, Identifier, NewAccount, NewOrder, Order, OrderStatus, Problem,
    RetryPolicy, RevocationReason, RevocationRequest,
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use swarmr_spec::routing::Routing;
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::secret_variables::SecretVariables;
use swarmr_state::objects::routing::{AcmeAccount, CertificateChange, IssuedCertificate};
use tokio::time::{sleep, timeout};

use super::acme_http::AcmeHttp;
use super::job::{IssueError, Job};
use super::lego::DnsOrder;
use super::proxies;
use super::validity::Validity;

/// Deadline for a whole order.
const DEADLINE: Duration = Duration::from_secs(300);
/// How the order is polled during validation, and again during signing.
const POLLING: RetryPolicy = RetryPolicy::new()
    .initial_delay(Duration::from_millis(250))
    .backoff(1.3)
    .timeout(Duration::from_secs(120));
const REVOCATION_RETRY_DELAYS: [Duration; 2] = [Duration::from_secs(5), Duration::from_secs(60)];
const NONCE_RETRIES: (u32, Duration) = (5, Duration::from_millis(100));

/// Repeats a step whose nonce the server rejected, which it may do at any time. The client itself
/// gives up after three rejections, and a new order would count against the rate limits.
macro_rules! with_new_nonces {
    ($step:expr) => {{
        let mut retries = NONCE_RETRIES.0;
        loop {
            match $step {
                Err(error) if retries > 0 && is_problem(&error, "badNonce") => retries -= 1,
                result => break result,
            }
            sleep(NONCE_RETRIES.1).await;
        }
    }};
}

pub(super) async fn obtain(job: &Job, routing: &Routing) -> Result<IssuedCertificate, IssueError> {
    let http = AcmeHttp::new(routing)?;
    let client = Client { job, routing, http };
    let result = if job.provider.uses_dns {
        client.obtain_by_dns().await
    } else {
        let result = timeout(DEADLINE, client.obtain()).await;
        result.unwrap_or_else(|_| Err(Error::Timeout(None).into()))
    };
    result.map_err(|stop| match stop {
        IssueError::Failed { message, .. } => IssueError::Failed {
            message,
            retry_after: client.http.retry_after(),
        },
        IssueError::Superseded => IssueError::Superseded,
    })
}

/// Revokes a certificate that has been replaced. A failure is only logged, because its successor is
/// in use either way.
pub(super) async fn revoke(job: &Job, routing: &Routing, certificate: &IssuedCertificate) {
    let mut delays = REVOCATION_RETRY_DELAYS.into_iter();
    loop {
        let attempt = async {
            let http = AcmeHttp::new(routing)?;
            Client { job, routing, http }.revoke(certificate).await
        };
        let Err(IssueError::Failed { message, .. }) = attempt.await else {
            return;
        };
        let Some(delay) = delays.next() else {
            let expires = certificate.not_after;
            tracing::error!(host = job.host, %expires, error = message, "cannot revoke a compromised certificate; ask its CA to revoke it");
            return;
        };
        sleep(delay).await;
    }
}

/// Returns the identifier by which renewal information refers to a certificate.
pub(super) fn identifier(
    certificate: &IssuedCertificate,
) -> Option<CertificateIdentifier<'static>> {
    let leaf = leaf(certificate)?;
    Some(CertificateIdentifier::try_from(&leaf).ok()?.into_owned())
}

fn leaf(certificate: &IssuedCertificate) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(certificate.chain.as_bytes()).ok()
}

struct Client<'a> {
    job: &'a Job,
    routing: &'a Routing,
    http: AcmeHttp,
}

impl Client<'_> {
    async fn obtain(&self) -> Result<IssuedCertificate, IssueError> {
        let state = self.job.control.local_state();
        let stored = state.route_certificate(&self.job.host);
        let previous = stored.and_then(|it| it.issued.as_ref());
        let previous = previous.filter(|it| it.issuer == self.routing.acme_directory());
        let mut order = self.new_order(previous).await?;
        if order.state().status == OrderStatus::Pending {
            self.validate(&mut order).await?;
        }
        // A former leader may have finished its own order in the meantime.
        self.job.confirm().await?;
        let key = with_new_nonces!(order.finalize().await)?;
        let chain = with_new_nonces!(download(&mut order).await)?;
        self.check_issued(chain, key)
    }

    async fn obtain_by_dns(&self) -> Result<IssuedCertificate, IssueError> {
        let dns = self.routing.acme_dns.as_ref().ok_or_else(|| {
            "DNS-01 needs a DNS provider; set one with swarmr update --acme-dns".to_owned()
        })?;
        let credentials = self.dns_credentials()?;
        let account = timeout(DEADLINE, self.verified_account()).await;
        let account = account.map_err(|_| Error::Timeout(None))??;
        let (request, key) = signing_request(&self.job.host)
            .map_err(|error| format!("cannot create a signing request: {error}"))?;
        let order = DnsOrder {
            routing: self.routing,
            dns,
            credentials: &credentials,
            account_key: account.private_key().secret_pkcs8_der(),
            request: &request,
        };
        let chain = order.run().await.map_err(|error| error.to_string())?;
        self.check_issued(chain, key)
    }

    fn dns_credentials(&self) -> Result<SecretVariables, IssueError> {
        let Some(name) = self.routing.dns_secret() else {
            return Ok(SecretVariables::default());
        };
        let state = self.job.control.local_state();
        let secret = state.route_secret(name);
        let secret = secret.ok_or_else(|| format!("secret {name} does not exist"))?;
        let credentials = SecretVariables::parse(secret);
        Ok(credentials.map_err(|error| format!("cannot use secret {name}: {error}"))?)
    }

    /// Returns the credentials of an account that the server knows, because lego would not replace
    /// one that the server has lost.
    async fn verified_account(&self) -> Result<AccountCredentials, IssueError> {
        let account = self.account(None).await?;
        let contact = self.contact();
        let contact: Vec<&str> = contact.as_deref().into_iter().collect();
        match with_new_nonces!(account.update_contacts(&contact).await) {
            Err(error) if is_problem(&error, "accountDoesNotExist") => {
                self.account(Some(account.id())).await?;
            }
            verified => verified?,
        }
        let state = self.job.confirm().await?;
        let stored = state.acme_account().ok_or(IssueError::Superseded)?;
        Ok(serde_json::from_slice(stored.credentials.expose()).map_err(Error::from)?)
    }

    fn contact(&self) -> Option<String> {
        let email = self.routing.acme_email.as_ref();
        email.map(|email| format!("mailto:{email}"))
    }

    fn check_issued(&self, chain: String, key: String) -> Result<IssuedCertificate, IssueError> {
        let unusable =
            |reason: &str| format!("the ACME server issued an unusable certificate: {reason}");
        let checked = swarmr_proxy::check_certificate(&format!("{chain}\n{key}"), &self.job.host);
        checked.map_err(|reason| unusable(&reason))?;
        let validity = Validity::from_pem(chain.as_bytes());
        let mut validity = validity.ok_or_else(|| unusable("it cannot be parsed"))?;
        let now = self.job.now();
        if validity.not_after <= now {
            return Err(unusable("it has already expired; check the leader's clock").into());
        }
        // A certificate that is backdated a long way would otherwise be renewed without a pause.
        if validity.renew_at() <= now {
            validity.not_before = now;
        }
        Ok(IssuedCertificate {
            chain,
            key: SecretPayload::new(key),
            issuer: self.routing.acme_directory().to_owned(),
            not_before: validity.not_before,
            not_after: validity.not_after,
        })
    }

    /// `previous` is the certificate that the order replaces.
    async fn new_order(&self, previous: Option<&IssuedCertificate>) -> Result<Order, IssueError> {
        let account = self.account(None).await?;
        // Servers exempt a replacement from their rate limits. They refuse the claim if they do not
        // know the certificate, or if it has been replaced before.
        if let Some(identifier) = previous.and_then(identifier) {
            match self.place_order(&account, Some(identifier)).await {
                Err(error) if !is_problem(&error, "rateLimited") => {
                    tracing::debug!(host = self.job.host, %error, "ordering without a predecessor");
                }
                order => return Ok(order?),
            }
        }
        match self.place_order(&account, None).await {
            Err(error) if is_problem(&error, "accountDoesNotExist") => {
                let account = self.account(Some(account.id())).await?;
                Ok(self.place_order(&account, None).await?)
            }
            order => Ok(order?),
        }
    }

    async fn place_order(
        &self,
        account: &Account,
        replaces: Option<CertificateIdentifier<'static>>,
    ) -> Result<Order, Error> {
        let host = &self.job.host;
        let address = host.trim_matches(['[', ']']).parse();
        let names = [address.map_or_else(|_| Identifier::Dns(host.clone()), Identifier::Ip)];
        let mut request = NewOrder::new(&names);
        if let Some(identifier) = replaces {
            request = request.replaces(identifier);
        }
        with_new_nonces!(account.new_order(&request).await)
    }

    /// The account has just proved control of the host, which entitles it to revoke any of the
    /// host's certificates.
    async fn revoke(&self, certificate: &IssuedCertificate) -> Result<(), IssueError> {
        let certificate =
            leaf(certificate).ok_or(Error::Str("the certificate cannot be parsed"))?;
        let request = RevocationRequest {
            certificate: &certificate,
            reason: Some(RevocationReason::Superseded),
        };
        let account = self.account(None).await?;
        Ok(with_new_nonces!(account.revoke(&request).await)?)
    }

    /// Returns the cluster's account with the directory, and registers one if necessary. `lost` is
    /// the ID of an account that the server no longer knows.
    async fn account(&self, lost: Option<&str>) -> Result<Account, IssueError> {
        let _guard = self.job.account_lock.lock().await;
        let directory = self.routing.acme_directory();
        let email = &self.routing.acme_email;
        let contact = self.contact();
        let contact: Vec<&str> = contact.as_deref().into_iter().collect();
        let builder = || Account::builder_with_http(Box::new(self.http.clone()));

        let state = self.job.control.local_state();
        let stored = state.acme_account().filter(|it| it.directory == directory);
        if let Some(stored) = stored
            && let Ok(credentials) = serde_json::from_slice(stored.credentials.expose())
        {
            let account = builder().from_credentials(credentials).await?;
            let is_compromised = state.is_acme_account_compromised();
            if is_compromised {
                // Its authorizations would let its holder order certificates without a challenge.
                match with_new_nonces!(account.clone().deactivate().await) {
                    // The server has deactivated or forgotten it already.
                    Err(error)
                        if ["unauthorized", "accountDoesNotExist"]
                            .iter()
                            .any(|it| is_problem(&error, it)) => {}
                    deactivated => deactivated?,
                }
            }
            let is_known = !is_compromised && lost != Some(account.id());
            if is_known && stored.email == *email {
                return Ok(account);
            }
            if is_known {
                match with_new_nonces!(account.update_contacts(&contact).await) {
                    Err(error) if is_problem(&error, "accountDoesNotExist") => {}
                    updated => {
                        updated?;
                        self.store_account(stored.credentials.clone()).await?;
                        return Ok(account);
                    }
                }
            }
        }
        let request = NewAccount {
            contact: &contact,
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) =
            with_new_nonces!(builder().create(&request, directory.to_owned(), None).await)?;
        let credentials = serde_json::to_vec(&credentials).map_err(Error::from)?;
        self.store_account(SecretPayload::new(credentials)).await?;
        Ok(account)
    }

    async fn store_account(&self, credentials: SecretPayload) -> anyhow::Result<u64> {
        let account = AcmeAccount {
            directory: self.routing.acme_directory().to_owned(),
            email: self.routing.acme_email.clone(),
            credentials,
        };
        self.job
            .commit(CertificateChange::SetAccount(account))
            .await
    }

    /// Proves control of the host, and waits until the order can be finalized.
    async fn validate(&self, order: &mut Order) -> Result<(), IssueError> {
        if let Some((token, answer)) = with_new_nonces!(challenge(order).await)? {
            let host = self.job.host.clone();
            let change = CertificateChange::SetChallenge {
                host,
                token,
                answer,
            };
            let index = self.job.commit(change).await?;
            proxies::wait_for(&*self.job.control, index).await?;
            with_new_nonces!(start_validation(order).await)?;
        }
        if with_new_nonces!(order.poll_ready(&POLLING).await)? == OrderStatus::Ready {
            return Ok(());
        }
        Err(match with_new_nonces!(validation_problem(order).await)? {
            Some(problem) => Error::Api(problem).into(),
            None => "the ACME server rejected the order without a reason"
                .to_owned()
                .into(),
        })
    }
}

/// Returns a certificate signing request for a host, and its new key, both as PEM.
fn signing_request(host: &str) -> Result<(String, String), rcgen::Error> {
    let mut params = CertificateParams::new([host.to_owned()])?;
    params.distinguished_name = DistinguishedName::new();
    let key = KeyPair::generate()?;
    Ok((params.serialize_request(&key)?.pem()?, key.serialize_pem()))
}

/// Returns the token and the answer to serve, or `None` if the server remembers an earlier
/// validation. An order for one host has one authorization.
async fn challenge(order: &mut Order) -> Result<Option<(String, String)>, Error> {
    let mut authorizations = order.authorizations();
    let authorization = authorizations.next().await.transpose()?;
    let Some(mut pending) = authorization.filter(|it| it.status == AuthorizationStatus::Pending)
    else {
        return Ok(None);
    };
    let challenge = pending.challenge(ChallengeType::Http01);
    let challenge = challenge.ok_or(Error::Unsupported("the HTTP-01 challenge"))?;
    // The token is sent to every node, and becomes part of a path.
    let is_base64url = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    if !(1..=256).contains(&challenge.token.len()) || !challenge.token.chars().all(is_base64url) {
        return Err(Error::Other(
            "the ACME server sent a malformed token".into(),
        ));
    }
    let answer = challenge.key_authorization().as_str().to_owned();
    Ok(Some((challenge.token.clone(), answer)))
}

async fn start_validation(order: &mut Order) -> Result<(), Error> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else {
        return Ok(());
    };
    match authorization.challenge(ChallengeType::Http01) {
        Some(mut challenge) if challenge.status == ChallengeStatus::Pending => {
            challenge.set_ready().await
        }
        // The server reused the order of a former leader, which has started the validation.
        _ => Ok(()),
    }
}

/// Returns why the validation failed. Some servers report that only in the challenge.
async fn validation_problem(order: &mut Order) -> Result<Option<Problem>, Error> {
    let mut authorizations = order.authorizations();
    let Some(mut authorization) = authorizations.next().await.transpose()? else {
        return Ok(None);
    };
    let challenges = &authorization.refresh().await?.challenges;
    Ok(challenges.iter().find_map(|it| it.error.clone()))
}

/// Waits until the certificate is signed, and returns its chain.
async fn download(order: &mut Order) -> Result<String, Error> {
    if order.state().status == OrderStatus::Valid
        && let Some(chain) = order.certificate().await?
    {
        return Ok(chain);
    }
    order.poll_certificate(&POLLING).await
}

/// Returns a problem's type without its namespace, such as `rateLimited`.
fn problem_type(problem: &Problem) -> &str {
    let urn = problem.r#type.as_deref().unwrap_or("unknown");
    urn.strip_prefix("urn:ietf:params:acme:error:")
        .unwrap_or(urn)
}

fn is_problem(error: &Error, name: &str) -> bool {
    matches!(error, Error::Api(problem) if problem_type(problem) == name)
}

impl From<Error> for IssueError {
    fn from(error: Error) -> Self {
        Self::from(match error {
            Error::Api(problem) => format!(
                "the ACME server reported {}: {}",
                problem_type(&problem),
                problem.detail.as_deref().unwrap_or("no details")
            ),
            Error::Timeout(_) => "the ACME server did not complete the order in time".to_owned(),
            Error::Json(error) => {
                format!("the server's response is not valid ACME ({error}); check --acme-directory")
            }
            error => error.to_string(),
        })
    }
}

//! The state of a client's login on one connection.

use super::client::nonce;
use super::kerberos::{KerberosAcceptor, KerberosError, KerberosExchange};
use super::oauth::{TokenError, TokenKeys, TokenUser, TokenVerifier};
use super::plain::{self, PlainUsers};
use super::scram::{ClientFirst, ScramCredential, ScramHash, ServerExchange};
use common::types::{UserGroups, Wall};
use config::security::{ListenerSecurity, Mechanism};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::sync::Mutex;
use tokio::time::Instant;

/// The shortest time between two logins on one connection, as in Kafka.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Of the name that a client claims, as it is kept for the audit log.
const MAX_CLAIMED_BYTES: usize = 256;
/// No end of the login is set.
const UNLIMITED: u64 = u64::MAX;
/// The client has not logged in, or is logging in again.
const LOGGED_OUT: u64 = 0;

/// The id of the next login. It begins far from the ids of connections, which count from both ends.
static NEXT_ID: AtomicU64 = AtomicU64::new(1 << 62);

/// The reason why a login failed. The texts are those of Kafka where clients show them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoginFailure {
    #[error("Authentication failed: Invalid username or password")]
    WrongPassword,
    #[error("Authentication failed: Client requested an authorization id that is different from username")]
    OtherAuthorizationId,
    /// The text of this failure does not say whether the user, the password or the message is wrong.
    #[error("malformed message or invalid credentials")]
    Malformed,
    /// The text is the answer of OAUTHBEARER to an invalid token. Kafka's has no description.
    #[error(r#"{{"status":"invalid_token","error_description":{}}}"#, serde_json::json!(.0.to_string()))]
    InvalidToken(#[from] TokenError),
    /// The connection must close without a response, so that the client connects again.
    #[error("the issuer's public keys (JWKS) have not been loaded yet")]
    Unavailable,
    #[error("Cannot change principals during re-authentication from {from}: {to}")]
    OtherPrincipal { from: String, to: String },
}

/// The mechanisms and users of a listener.
#[derive(Debug)]
pub struct SaslServer {
    mechanisms: Vec<(Mechanism, Option<Duration>)>,
    users: PlainUsers,
    /// For OAUTHBEARER.
    tokens: Option<TokenVerifier>,
    /// For GSSAPI.
    kerberos: Option<KerberosAcceptor>,
    /// Derives the salts of users that do not exist.
    secret: [u8; 16],
}

/// The response to the choice of a mechanism.
#[derive(Debug, PartialEq, Eq)]
pub enum MechanismChoice {
    Accepted,
    /// The connection must close.
    Unsupported,
    /// The client cannot log in now. The connection stays open.
    IllegalState,
}

/// The response to a token.
#[derive(Debug, PartialEq, Eq)]
pub enum LoginStep {
    Continue(Vec<u8>),
    /// The token of OAUTHBEARER is refused. The client confirms this answer before its login fails.
    RefusedToken {
        answer: Vec<u8>,
        why: TokenError,
    },
    /// The client has logged in, for this time if it is limited.
    Done {
        token: Vec<u8>,
        lifetime: Option<Duration>,
    },
    /// The connection must close after the response with this text.
    Failed(String),
    /// The client did not choose a mechanism.
    IllegalState,
    /// The connection must close without a response.
    Unavailable,
    /// The Kerberos token has been used before. The connection must close without a response, so that the client tries
    /// again: two honest logins can have the same timestamp.
    Replayed,
}

/// The name in the first message of a SCRAM login.
#[derive(Clone, Copy, Debug)]
pub struct ScramLogin<'a> {
    pub name: &'a str,
    pub hash: ScramHash,
    /// Whether the name is the id of a delegation token.
    pub is_token: bool,
}

/// The account to which a SCRAM login belongs.
#[derive(Clone, Debug)]
pub struct ScramAccount {
    pub credential: ScramCredential,
    /// `None` for a user.
    pub token: Option<TokenOwner>,
}

/// The user who logs in with a delegation token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenOwner {
    pub name: String,
    /// The time until the token expires.
    pub lifetime: Duration,
}

/// The secret on which a login rests, if the cluster can withdraw it.
#[derive(Clone, Debug)]
pub enum LoginSecret {
    /// `server` has the password.
    Plain {
        user: String,
        server: Arc<SaslServer>,
    },
    Scram {
        user: String,
        hash: ScramHash,
        credential: ScramCredential,
    },
    Token {
        id: String,
        expires_at: Wall,
    },
}

/// The login of a client. The requests of a connection are handled one after the other.
#[derive(Debug)]
pub struct Login {
    server: Arc<SaslServer>,
    started: Instant,
    /// Milliseconds after `started` at which the login ends.
    ends: AtomicU64,
    id: AtomicU64,
    phase: Mutex<Phase>,
}

#[derive(Debug, Default)]
struct Phase {
    step: Step,
    /// The principal and mechanism of the last successful login.
    principal: Option<(Arc<str>, Mechanism)>,
    /// Of the last successful login.
    groups: UserGroups,
    /// Whether the last login was by a delegation token.
    is_by_token: bool,
    secret: Option<Box<LoginSecret>>,
    last_begun: Option<Instant>,
    /// Whether tokens arrive without a request header, after version 0 of SaslHandshake.
    has_bare_tokens: bool,
    /// The login whose outcome has not been recorded yet.
    attempt: Option<LoginAttempt>,
}

/// A login as the client has requested it.
#[derive(Debug)]
pub struct LoginAttempt {
    pub mechanism: Mechanism,
    /// The name of a user, or the id of a delegation token. It is not verified.
    pub claimed_name: Option<String>,
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    New,
    /// The client has asked for the API versions.
    Versions,
    Chosen(Mechanism),
    Scram(Mechanism, Box<ServerExchange>, Option<TokenOwner>),
    Kerberos(Box<KerberosExchange>),
    /// The client has to acknowledge that its token is invalid.
    Refused(Mechanism, TokenError),
    Complete,
}

impl ScramAccount {
    fn secret(&self, name: &str, hash: ScramHash, now: Wall) -> LoginSecret {
        match &self.token {
            Some(owner) => LoginSecret::Token { id: name.to_owned(), expires_at: now.plus(owner.lifetime) },
            None => LoginSecret::Scram { user: name.to_owned(), hash, credential: self.credential.clone() },
        }
    }
}

impl SaslServer {
    /// Whether a PLAIN user has the same password for both servers, or is unknown to both.
    pub fn has_same_password(&self, other: &SaslServer, user: &str) -> bool {
        self.users.password_digest(user) == other.users.password_digest(user)
    }

    /// `keys` are those of the issuer of tokens.
    pub fn new(settings: &ListenerSecurity, keys: Arc<TokenKeys>) -> SaslServer {
        let all = settings.mechanisms.iter();
        let plain = all.clone().find(|enabled| enabled.mechanism == Mechanism::Plain);
        let tokens = settings.tokens().cloned();
        let kerberos = all.clone().find_map(|enabled| enabled.kerberos.clone());
        SaslServer {
            kerberos: kerberos.map(KerberosAcceptor::new),
            tokens: tokens.map(|settings| TokenVerifier::new(settings, keys)),
            mechanisms: all.map(|enabled| (enabled.mechanism, enabled.max_session)).collect(),
            users: plain.map(|plain| PlainUsers::new(&plain.users)).unwrap_or_default(),
            secret: *uuid::Uuid::new_v4().as_bytes(),
        }
    }

    /// Fails if GSSAPI is enabled, and its library or its key is missing.
    pub fn check_kerberos(&self) -> Result<(), KerberosError> {
        self.kerberos.iter().try_for_each(KerberosAcceptor::check)
    }

    pub fn mechanisms(&self) -> impl Iterator<Item = &'static str> {
        self.mechanisms.iter().map(|(mechanism, _)| mechanism.name())
    }

    /// The name in the first token of a client. A malformed token has none: it could be mistaken for the password.
    fn claimed_name(&self, mechanism: Mechanism, token: &[u8]) -> Option<String> {
        let name = match mechanism {
            Mechanism::Plain => plain::parts(token).ok()?[1].to_owned(),
            Mechanism::OauthBearer => self.tokens.as_ref()?.claimed_name(token)?,
            Mechanism::Gssapi => return None,
            _ => ClientFirst::parse(token).ok()?.user,
        };
        Some(name[..name.floor_char_boundary(MAX_CLAIMED_BYTES)].to_owned())
    }

    /// The account of a user that does not exist, so that the exchange does not reveal that.
    fn invented(&self, hash: ScramHash, user: &str) -> ScramAccount {
        ScramAccount { credential: hash.invented(user, &self.secret), token: None }
    }

    fn max_session(&self, mechanism: Mechanism) -> Option<Duration> {
        self.mechanisms.iter().find(|(enabled, _)| *enabled == mechanism)?.1
    }
}

impl Login {
    pub fn new(server: Arc<SaslServer>) -> Login {
        Login {
            server,
            started: Instant::now(),
            ends: AtomicU64::new(LOGGED_OUT),
            id: AtomicU64::default(),
            phase: Mutex::default(),
        }
    }

    pub fn mechanisms(&self) -> impl Iterator<Item = &'static str> {
        self.server.mechanisms()
    }

    /// Unique within the process. Each successful login of the connection has a new one.
    pub fn id(&self) -> u64 {
        self.id.load(Ordering::Relaxed)
    }

    fn elapsed_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Whether the client has logged in, and is not about to do so again.
    pub fn is_complete(&self) -> bool {
        self.ends.load(Ordering::Relaxed) != LOGGED_OUT
    }

    /// Whether the client may send any request now. Its login may have ended.
    pub fn permits_requests(&self) -> bool {
        match self.ends.load(Ordering::Relaxed) {
            UNLIMITED => true,
            ends => self.elapsed_ms() < ends,
        }
    }

    /// The principal with its groups.
    pub fn user(&self) -> Option<(Arc<str>, UserGroups)> {
        let phase = self.phase.lock();
        phase.principal.as_ref().map(|(principal, _)| (principal.clone(), phase.groups.clone()))
    }

    /// Whether the client has logged in by a delegation token.
    pub fn is_by_token(&self) -> bool {
        self.phase.lock().is_by_token
    }

    /// `None` before a login, and for OAUTHBEARER and GSSAPI, whose secrets another server issues.
    pub fn secret(&self) -> Option<LoginSecret> {
        self.phase.lock().secret.as_deref().cloned()
    }

    /// Whether the next frame is a token without a request header.
    pub fn expects_bare_token(&self) -> bool {
        if self.is_complete() {
            return false;
        }
        let phase = self.phase.lock();
        phase.has_bare_tokens && phase.step.is_exchange()
    }

    /// Notes a request for the API versions. False if the client may not ask now.
    pub fn permits_versions(&self) -> bool {
        if self.permits_requests() {
            return true;
        }
        let mut phase = self.phase.lock();
        let is_first = matches!(phase.step, Step::New);
        if is_first {
            phase.step = Step::Versions;
        }
        is_first
    }

    /// Whether the client may choose a mechanism now.
    pub fn permits_choice(&self) -> bool {
        matches!(self.phase.lock().step, Step::New | Step::Versions | Step::Complete)
    }

    /// Whether the client may send a token now.
    pub fn permits_token(&self) -> bool {
        let phase = self.phase.lock();
        phase.step.is_exchange() || matches!(phase.step, Step::Complete)
    }

    /// Begins a login, the first one or another one.
    pub fn begin(&self, mechanism: &str, has_bare_tokens: bool) -> MechanismChoice {
        let mut phase = self.phase.lock();
        let now = Instant::now();
        let is_repeated = phase.principal.is_some();
        let is_soon = phase.last_begun.is_some_and(|last| now - last < MIN_INTERVAL);
        let is_unlimited = self.ends.load(Ordering::Relaxed) == UNLIMITED;
        if is_repeated && (is_soon || is_unlimited) {
            return MechanismChoice::IllegalState;
        }
        let enabled = self.server.mechanisms.iter().map(|(enabled, _)| *enabled);
        let Some(mechanism) = enabled.into_iter().find(|enabled| enabled.name() == mechanism) else {
            return MechanismChoice::Unsupported;
        };
        if is_repeated {
            phase.last_begun = Some(now);
        }
        phase.step = Step::Chosen(mechanism);
        phase.has_bare_tokens = has_bare_tokens;
        phase.attempt = Some(LoginAttempt { mechanism, claimed_name: None });
        self.ends.store(LOGGED_OUT, Ordering::Relaxed);
        MechanismChoice::Accepted
    }

    /// The current login, for the audit log. `None` from the second call on.
    pub fn take_attempt(&self) -> Option<LoginAttempt> {
        self.phase.lock().attempt.take()
    }

    /// Whether the login is by GSSAPI, whose last bare token gets no response.
    pub fn is_by_kerberos(&self) -> bool {
        matches!(self.phase.lock().principal, Some((_, Mechanism::Gssapi)))
    }

    /// Handles the first token of GSSAPI, which needs another thread. `None` if another token is expected. `report`
    /// gets the reason for a refusal, which the client does not learn.
    pub async fn accept_ticket(
        &self,
        token: &[u8],
        report: impl FnOnce(&KerberosError),
    ) -> Option<LoginStep> {
        let is_expected = matches!(self.phase.lock().step, Step::Chosen(Mechanism::Gssapi));
        let acceptor = self.server.kerberos.as_ref().filter(|_| is_expected)?;
        let accepted = acceptor.accept(token).await.inspect_err(report);
        let mut phase = self.phase.lock();
        phase.step = Step::New;
        Some(match accepted {
            Ok((exchange, response)) => {
                phase.step = Step::Kerberos(Box::new(exchange));
                LoginStep::Continue(response)
            }
            Err(KerberosError::Replay) => LoginStep::Replayed,
            Err(_) => phase.failed(Mechanism::Gssapi, LoginFailure::Malformed),
        })
    }

    /// Permits requests for the lifetime of the credential, or for the listener's limit. Returns the shorter one.
    fn start_session(&self, mechanism: Mechanism, lifetime: Option<Duration>) -> Option<Duration> {
        self.id.store(NEXT_ID.fetch_add(1, Ordering::Relaxed), Ordering::Relaxed);
        let lifetime = lifetime.into_iter().chain(self.server.max_session(mechanism)).min();
        let ends = lifetime.map_or(UNLIMITED, |lifetime| self.elapsed_ms() + lifetime.as_millis() as u64);
        self.ends.store(ends.max(LOGGED_OUT + 1), Ordering::Relaxed);
        lifetime
    }

    /// Handles any other token. `find` returns the account of a user or delegation token.
    pub fn continue_with(
        &self,
        token: &[u8],
        now: Wall,
        find: impl FnOnce(ScramLogin<'_>) -> Option<ScramAccount>,
    ) -> LoginStep {
        let mut phase = self.phase.lock();
        if let Step::Chosen(mechanism) = phase.step {
            phase.attempt =
                Some(LoginAttempt { mechanism, claimed_name: self.server.claimed_name(mechanism, token) });
        }
        let (mechanism, outcome) = match std::mem::take(&mut phase.step) {
            Step::Chosen(mechanism) => match (ScramHash::of(mechanism), &self.server.tokens) {
                (Some(hash), _) => match ClientFirst::parse(token) {
                    Ok(first) => {
                        let account = find(ScramLogin { name: &first.user, hash, is_token: first.is_token });
                        let account = account.unwrap_or_else(|| self.server.invented(hash, &first.user));
                        return phase.challenge(mechanism, hash, first, account, now);
                    }
                    Err(failure) => return phase.failed(mechanism, failure),
                },
                (None, Some(tokens)) if mechanism == Mechanism::OauthBearer => {
                    (mechanism, tokens.authenticate(token, now).map(Identity::of_token))
                }
                _ if mechanism == Mechanism::Plain => {
                    (mechanism, self.server.users.authenticate(token).map(Identity::of_user))
                }
                _ => (mechanism, Err(LoginFailure::Malformed)),
            },
            Step::Kerberos(mut exchange) => {
                if let Some(offer) = exchange.take_offer() {
                    phase.step = Step::Kerberos(exchange);
                    return LoginStep::Continue(offer);
                }
                (
                    Mechanism::Gssapi,
                    exchange.finish(token).map(Identity::of_user).ok_or(LoginFailure::Malformed),
                )
            }
            Step::Scram(mechanism, exchange, owner) => {
                let finished = exchange.finish(token);
                (mechanism, finished.map(|(user, answer)| Identity::of_scram(user, answer, owner)))
            }
            Step::Refused(mechanism, why) => return phase.failed(mechanism, why.into()),
            step => {
                phase.step = step;
                return LoginStep::IllegalState;
            }
        };
        match outcome.and_then(|identity| phase.identify(identity, mechanism)) {
            Ok(Identity { user, answer, lifetime, .. }) => {
                if mechanism == Mechanism::Plain {
                    phase.secret = Some(Box::new(LoginSecret::Plain { user, server: self.server.clone() }));
                }
                phase.step = Step::Complete;
                LoginStep::Done { token: answer, lifetime: self.start_session(mechanism, lifetime) }
            }
            Err(LoginFailure::InvalidToken(why)) => {
                phase.step = Step::Refused(mechanism, why.clone());
                let answer = LoginFailure::from(why.clone()).to_string().into_bytes();
                LoginStep::RefusedToken { answer, why }
            }
            Err(LoginFailure::Unavailable) => LoginStep::Unavailable,
            Err(failure) => phase.failed(mechanism, failure),
        }
    }
}

/// The user whose login is about to succeed.
struct Identity {
    user: String,
    groups: UserGroups,
    is_by_token: bool,
    /// The last message of the server.
    answer: Vec<u8>,
    /// `None` if the credential does not expire.
    lifetime: Option<Duration>,
}

impl Identity {
    fn of_user(user: String) -> Identity {
        Identity { user, groups: UserGroups::default(), is_by_token: false, answer: vec![], lifetime: None }
    }

    fn of_token(user: TokenUser) -> Identity {
        Identity { lifetime: Some(user.lifetime), groups: user.groups, ..Identity::of_user(user.name) }
    }

    fn of_scram(user: String, answer: Vec<u8>, owner: Option<TokenOwner>) -> Identity {
        let identity = match owner {
            None => Identity::of_user(user),
            Some(TokenOwner { name, lifetime }) => {
                Identity { is_by_token: true, lifetime: Some(lifetime), ..Identity::of_user(name) }
            }
        };
        Identity { answer, ..identity }
    }
}

impl Step {
    /// Whether the client may send a token of the exchange that it has begun.
    fn is_exchange(&self) -> bool {
        matches!(self, Step::Chosen(_) | Step::Scram(..) | Step::Kerberos(_) | Step::Refused(..))
    }
}

impl Phase {
    /// Answers the first message of SCRAM.
    fn challenge(
        &mut self,
        mechanism: Mechanism,
        hash: ScramHash,
        first: ClientFirst,
        account: ScramAccount,
        now: Wall,
    ) -> LoginStep {
        self.secret = Some(Box::new(account.secret(&first.user, hash, now)));
        let (exchange, challenge) = ServerExchange::begin(hash, account.credential, first, &nonce());
        self.step = Step::Scram(mechanism, Box::new(exchange), account.token);
        LoginStep::Continue(challenge)
    }

    /// The texts are those of Kafka: clients show them.
    fn failed(&self, mechanism: Mechanism, failure: LoginFailure) -> LoginStep {
        let kind = if self.principal.is_some() { "re-authentication" } else { "authentication" };
        LoginStep::Failed(match failure {
            LoginFailure::Malformed => format!(
                "Authentication failed during {kind} due to invalid credentials with SASL mechanism {}",
                mechanism.name()
            ),
            failure => failure.to_string(),
        })
    }

    /// Notes the principal. A connection keeps its first one, and its mechanism.
    fn identify(&mut self, identity: Identity, mechanism: Mechanism) -> Result<Identity, LoginFailure> {
        let principal = format!("User:{}", identity.user);
        match &self.principal {
            Some((known, _)) if **known != *principal => {
                let [from, to] = [known, &*principal].map(|principal| principal.replacen(':', ".", 1));
                Err(LoginFailure::OtherPrincipal { from, to })
            }
            Some((_, known)) if *known != mechanism => Err(LoginFailure::Malformed),
            _ => {
                self.principal = Some((principal.into(), mechanism));
                self.groups = identity.groups.clone();
                self.is_by_token = identity.is_by_token;
                Ok(identity)
            }
        }
    }
}

//! SaslHandshake and SaslAuthenticate, the order in which clients must log in, and the logins of the console.

use super::context::{Context, Node};
use super::{Api, ApiReply, Handled, revocation, tokens};
use bytes::Bytes;
use common::audit::{AuditEvent, AuditOutcome};
use common::metrics::CONNECTIONS;
use common::seam::{self, Clock};
use common::types::{ErrorCode, millis};
use config::Secret;
use config::security::{Mechanism, NodeLogin};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use serde_json::json;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use transport::sasl::{
    ClientExchange, EXPIRED_LIFETIME, KerberosError, LoginAttempt, LoginStep, MechanismChoice, bearer_message,
};
use transport::wire::response::{Outgoing, ResponseChunk, ResponseFrame};
use transport::wire::{ClientInfo, RequestHeader};

/// First version of SaslHandshake after which tokens have a request header.
const HEADERS_SINCE: i16 = 1;
/// The name of the request in the audit log.
const SASL: &str = "SaslAuthenticate";
/// Logged when a connection closes.
const NOT_LOGGED_IN: &str = "the client has not authenticated, or its session has expired";
const LOGIN_FAILED: &str = "authentication failed";
const KEYS_UNKNOWN: &str = "the signing key for an OAUTHBEARER token is still being fetched";
const REPLAYED: &str = "the client sent a Kerberos token that has been used before";

/// Checks one password of a browser at a time. Its hash costs milliseconds, which strangers must not multiply.
static PASSWORD_CHECKS: Semaphore = Semaphore::const_new(1);

/// Checks whether a client may send this request now. The error closes its connection.
pub fn admit(client: &ClientInfo, header: &RequestHeader) -> Result<(), &'static str> {
    let Some(login) = &client.login else { return Ok(()) };
    let is_permitted = match ApiKey::try_from(header.api_key) {
        Ok(ApiKey::ApiVersions) => login.permits_versions(),
        Ok(ApiKey::SaslHandshake) => login.permits_choice(),
        Ok(ApiKey::SaslAuthenticate) => login.permits_token(),
        _ => login.permits_requests(),
    };
    if is_permitted { Ok(()) } else { Err(NOT_LOGGED_IN) }
}

impl Api<Node> for SaslHandshakeRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<SaslHandshakeResponse> {
        let Some(login) = &cx.peer.login else {
            return Err(ErrorCode::IllegalSaslState);
        };
        let mechanisms = login.mechanisms().map(StrBytes::from_static_str).collect();
        let response = SaslHandshakeResponse::default().with_mechanisms(mechanisms);
        Ok(match login.begin(&self.mechanism, cx.version() < HEADERS_SINCE) {
            MechanismChoice::Accepted => ApiReply::Now(response),
            MechanismChoice::IllegalState => ApiReply::Now(Self::refuse(ErrorCode::IllegalSaslState)),
            MechanismChoice::Unsupported => {
                let code = ErrorCode::UnsupportedSaslMechanism.code();
                ApiReply::Last(
                    response.with_error_code(code),
                    "the client chose a SASL mechanism that is not enabled",
                )
            }
        })
    }

    fn refuse(code: ErrorCode) -> SaslHandshakeResponse {
        SaslHandshakeResponse::default().with_error_code(code.code())
    }
}

impl Api<Node> for SaslAuthenticateRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<SaslAuthenticateResponse> {
        let response = SaslAuthenticateResponse::default().with_error_message(Some(StrBytes::default()));
        Ok(match respond(&cx, &self.auth_bytes).await {
            LoginStep::Continue(token) | LoginStep::RefusedToken { answer: token, .. } => {
                ApiReply::Now(response.with_auth_bytes(token.into()))
            }
            LoginStep::Done { token, lifetime } => {
                let lifetime = lifetime.map_or(0, |lifetime| lifetime.as_millis() as i64);
                ApiReply::Now(response.with_auth_bytes(token.into()).with_session_lifetime_ms(lifetime))
            }
            LoginStep::Failed(text) => {
                delay_refusal(&cx).await;
                let response = Self::refuse(ErrorCode::SaslAuthenticationFailed);
                ApiReply::Last(response.with_error_message(Some(StrBytes::from_string(text))), LOGIN_FAILED)
            }
            LoginStep::Unavailable => ApiReply::Close(KEYS_UNKNOWN),
            LoginStep::Replayed => ApiReply::Close(REPLAYED),
            LoginStep::IllegalState => {
                let text = "SaslAuthenticate request received after successful authentication";
                let response = Self::refuse(ErrorCode::IllegalSaslState);
                ApiReply::Now(response.with_error_message(Some(StrBytes::from_static_str(text))))
            }
        })
    }

    fn refuse(code: ErrorCode) -> SaslAuthenticateResponse {
        SaslAuthenticateResponse::default().with_error_code(code.code())
    }
}

/// Serves a token without a request header. The response has none either, and a failed login gets no response.
pub(crate) async fn serve_bare_token(cx: Context<Node>, token: Bytes) -> Outgoing {
    match respond(&cx, &token).await {
        LoginStep::Done { .. } if cx.peer.login.as_ref().is_some_and(|login| login.is_by_kerberos()) => {
            Outgoing::Nothing
        }
        LoginStep::Continue(token)
        | LoginStep::RefusedToken { answer: token, .. }
        | LoginStep::Done { token, .. } => {
            let frame = [&(token.len() as u32).to_be_bytes(), &token[..]].concat();
            Outgoing::Now(ResponseFrame(vec![ResponseChunk::Bytes(frame.into())]))
        }
        LoginStep::Unavailable => Outgoing::Close(KEYS_UNKNOWN),
        LoginStep::Replayed => Outgoing::Close(REPLAYED),
        LoginStep::Failed(_) | LoginStep::IllegalState => {
            delay_refusal(&cx).await;
            Outgoing::Close(LOGIN_FAILED)
        }
    }
}

async fn respond(cx: &Context<Node>, token: &[u8]) -> LoginStep {
    let Some(login) = &cx.peer.login else { return LoginStep::IllegalState };
    let report = |why: &KerberosError| {
        CONNECTIONS.login(&cx.peer.listener, false);
        record_login(cx, SASL, &AuditOutcome::failure(why));
    };
    login.accept_ticket(token, report).await.unwrap_or_else(|| step(cx, SASL, token))
}

/// `request` is the name of the interface in the audit log.
fn step(cx: &Context<Node>, request: &'static str, token: &[u8]) -> LoginStep {
    let Some(login) = &cx.peer.login else { return LoginStep::IllegalState };
    let image = cx.node.metadata.image();
    let now = Clock::wall();
    let mut step = login.continue_with(token, now, |login| tokens::scram_account(cx, &image, login, now));
    // The secret may have changed since the connection was opened.
    if matches!(step, LoginStep::Done { .. }) && revocation::is_revoked(&cx.node, &cx.peer) {
        step = LoginStep::Failed("Authentication failed: the password or token has just been revoked".into());
    }
    match &step {
        LoginStep::Done { .. } => {
            CONNECTIONS.login(&cx.peer.listener, true);
            record_login(cx, request, &AuditOutcome::Success);
        }
        LoginStep::RefusedToken { why, .. } => record_login(cx, request, &AuditOutcome::failure(why)),
        LoginStep::Failed(why) => {
            CONNECTIONS.login(&cx.peer.listener, false);
            record_login(cx, request, &AuditOutcome::failure(why));
        }
        _ => {}
    }
    step
}

/// Records the outcome of the client's login, once.
fn record_login(cx: &Context<Node>, request: &'static str, outcome: &AuditOutcome) {
    let Some(login) = &cx.peer.login else { return };
    let Some(LoginAttempt { mechanism, claimed_name }) = login.take_attempt() else { return };
    let mut client = cx.peer.audited(cx.header.client_id.as_deref());
    let mut details = json!({ "mechanism": mechanism.name() });
    if *outcome != AuditOutcome::Success {
        client.principal = claimed_name.map(|name| format!("User:{name}"));
    } else if login.is_by_token() {
        details["token_id"] = claimed_name.into();
    } else if mechanism == Mechanism::OauthBearer && cx.node.config.security.has_groups() {
        details["groups"] = json!(cx.peer.user().1);
    }
    let mut event = AuditEvent::login(client, request, details);
    if request == SASL && *outcome == AuditOutcome::Success {
        cx.peer.hold_login(event.hold());
    } else {
        event.record(outcome);
    }
}

/// Logs in a client that has sent its password instead of SASL messages: a browser. The listener may know the user by
/// any of its mechanisms.
pub async fn log_in(cx: &Context<Node>, user: String, password: Secret) -> bool {
    let attempt = cx.clone();
    let try_mechanisms = move || {
        let mut mechanisms = Mechanism::ALL.into_iter().filter(|known| known.has_password());
        mechanisms.any(|mechanism| {
            let (user, password) = (user.clone(), password.clone());
            exchange(&attempt, NodeLogin { mechanism, user, password })
        })
    };
    // Never closed.
    let _turn = PASSWORD_CHECKS.acquire().await;
    // SCRAM hashes the password thousands of times.
    seam::run_blocking(try_mechanisms).await
}

/// The reason why an HTTP client cannot log in by its token.
#[derive(Clone, Debug, thiserror::Error)]
pub enum TokenLoginFailure {
    #[error("this node accepts no tokens: OAUTHBEARER is not enabled for clients")]
    Disabled,
    #[error("{KEYS_UNKNOWN}: try again, and check drave status if that lasts")]
    UnknownKey,
    #[error("{0}")]
    Refused(String),
}

/// Logs in an HTTP client by its OAuth token, and returns the lifetime of the login. `request` is the name of the
/// interface in the audit log.
pub(crate) fn log_in_by_token(
    cx: &Context<Node>,
    request: &'static str,
    token: &str,
) -> Result<Duration, TokenLoginFailure> {
    let choice = cx.peer.login.as_ref().map(|login| login.begin(Mechanism::OauthBearer.name(), false));
    if choice != Some(MechanismChoice::Accepted) {
        return Err(TokenLoginFailure::Disabled);
    }
    match step(cx, request, &bearer_message(token, &Default::default())) {
        LoginStep::Done { lifetime: Some(EXPIRED_LIFETIME), .. } => Err(TokenLoginFailure::Refused(
            "the token has just expired according to this node's clock".into(),
        )),
        LoginStep::Done { lifetime, .. } => Ok(lifetime.unwrap_or_default()),
        LoginStep::RefusedToken { why, .. } => {
            // A Kafka client's failure is counted at its next message.
            CONNECTIONS.login(&cx.peer.listener, false);
            Err(TokenLoginFailure::Refused(why.to_string()))
        }
        LoginStep::Unavailable => Err(TokenLoginFailure::UnknownKey),
        _ => Err(TokenLoginFailure::Refused("the token is malformed".into())),
    }
}

/// Both sides of one SASL exchange.
fn exchange(cx: &Context<Node>, credentials: NodeLogin) -> bool {
    let Some(server) = &cx.peer.login else { return false };
    if server.begin(credentials.mechanism.name(), false) != MechanismChoice::Accepted {
        return false;
    }
    let image = cx.node.metadata.image();
    let now = Clock::wall();
    let client = ClientExchange::new(credentials);
    let mut client = client.begin();
    let mut answer = vec![];
    while let Ok(Some(message)) = client.next(&answer) {
        match server.continue_with(&message, now, |login| tokens::scram_account(cx, &image, login, now)) {
            LoginStep::Continue(token) => answer = token,
            LoginStep::Done { .. } => return true,
            _ => return false,
        }
    }
    false
}

/// Slows down clients that try passwords.
pub(crate) async fn delay_refusal(cx: &Context<Node>) {
    let delay = cx.node.config.security.logins.failure_delay_ms;
    sleep(millis(delay)).await;
}

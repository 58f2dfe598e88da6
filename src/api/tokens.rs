//! Delegation tokens (KIP-48): CreateDelegationToken, RenewDelegationToken, ExpireDelegationToken and
//! DescribeDelegationToken, and the login with a token.

use super::audit::change_event;
use super::authorizer::Resource;
use super::context::{Context, ServingNode};
use super::{Api, ApiReply, Handled};
use common::audit::AuditOutcome;
use common::types::{ErrorCode, Wall};
use host::lasting_work::LastingWorkError;
use kafka_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use kafka_protocol::messages::*;
use metadata::MetadataImage;
use metadata::change::{DelegationToken, Operation};
use metadata::controller::{CreateDelegationToken, SetTokenExpiry};
use serde_json::json;
use std::collections::HashSet;
use transport::sasl::{ANONYMOUS, DelegationTokenKey, ScramAccount, ScramLogin, TokenOwner};
use transport::wire::{tagged, text};

/// The type of principals that can renew tokens.
const USER: &str = "User";
/// The first version of CreateDelegationToken and DescribeDelegationToken with the requester (KIP-373).
const REQUESTER_SINCE: i16 = 3;
/// The first version of CreateDelegationToken with tagged fields.
const TAGS_SINCE: i16 = 2;

/// The account of a SCRAM login.
pub(crate) fn scram_account<N: ServingNode>(
    cx: &Context<N>,
    image: &MetadataImage,
    ScramLogin { name, hash, is_token }: ScramLogin<'_>,
    now: Wall,
) -> Option<ScramAccount> {
    if !is_token {
        let credential = image.users.credential(name, hash)?.clone();
        return Some(ScramAccount { credential, token: None });
    }
    let token = image.tokens.get(name).filter(|token| !token.is_expired(now))?;
    let credential = cx.node.controller().token_key.as_ref()?.credential(name, hash);
    let (_, owner) = parts(&token.owner);
    let lifetime = Wall::from_unix_ms(token.expires_at).since(now);
    Some(ScramAccount { credential, token: Some(TokenOwner { name: owner.to_owned(), lifetime }) })
}

/// Type and name of a principal.
fn parts(principal: &str) -> (&str, &str) {
    principal.split_once(':').unwrap_or((USER, principal))
}

/// The key for delegation tokens. Fails for a client that must not use them: its user is unknown, or it has logged in
/// with such a token itself.
fn token_key(cx: &Context) -> Result<&DelegationTokenKey, ErrorCode> {
    let is_by_token = cx.peer.login.as_ref().is_some_and(|login| login.is_by_token());
    if is_by_token || &*cx.peer.principal() == ANONYMOUS {
        return Err(ErrorCode::DelegationTokenRequestNotAllowed);
    }
    cx.node.token_key.as_deref().ok_or(ErrorCode::DelegationTokenAuthDisabled)
}

impl Api for CreateDelegationTokenRequest {
    async fn handle(self, cx: Context) -> Handled<CreateDelegationTokenResponse> {
        let requester = cx.peer.principal().to_string();
        let owner = owner(&self, &requester);
        if let Err(why) = check_groups(&cx, &owner, &requester) {
            let response = creation_response(cx.version(), &owner, &requester);
            let mut response = response.with_error_code(ErrorCode::DelegationTokenAuthorizationFailed.code());
            if cx.version() >= TAGS_SINCE {
                response.unknown_tagged_fields.insert(tagged::TOKEN_REFUSAL, why.to_string().into());
            }
            return Ok(ApiReply::Now(response));
        }
        Ok(ApiReply::Now(match create(&cx, self, owner.clone(), requester.clone()).await {
            Ok((token, hmac)) => creation_response(cx.version(), &token.owner, &token.requester)
                .with_issue_timestamp_ms(token.issued_at)
                .with_expiry_timestamp_ms(token.expires_at)
                .with_max_timestamp_ms(token.max_time)
                .with_token_id(text(&token.id))
                .with_hmac(hmac.into()),
            Err(code) => creation_response(cx.version(), &owner, &requester).with_error_code(code.code()),
        }))
    }

    fn refuse(code: ErrorCode) -> CreateDelegationTokenResponse {
        CreateDelegationTokenResponse::default().with_error_code(code.code())
    }
}

/// A delegation token has no groups.
fn check_groups(cx: &Context, owner: &str, requester: &str) -> Result<(), LastingWorkError> {
    if owner == requester {
        cx.check_group_denials((Operation::CreateTokens, Resource::User(owner)), |_, _| true)
    } else {
        cx.authorize_alone(Operation::CreateTokens, Resource::User(owner))
    }
}

/// The principal for whom a token is requested.
pub(super) fn owner(request: &CreateDelegationTokenRequest, requester: &str) -> String {
    match request.owner_principal_name.as_deref() {
        None | Some("") => requester.to_owned(),
        Some(name) => format!("{}:{name}", request.owner_principal_type.as_deref().unwrap_or(USER)),
    }
}

fn creation_response(version: i16, owner: &str, requester: &str) -> CreateDelegationTokenResponse {
    let (kind, name) = parts(owner);
    let (by_kind, by_name) = parts(requester);
    let response = CreateDelegationTokenResponse::default()
        .with_principal_type(text(kind))
        .with_principal_name(text(name));
    if version >= REQUESTER_SINCE {
        response
            .with_token_requester_principal_type(text(by_kind))
            .with_token_requester_principal_name(text(by_name))
    } else {
        response
    }
}

/// Returns the token and its HMAC.
async fn create(
    cx: &Context,
    request: CreateDelegationTokenRequest,
    owner: String,
    requester: String,
) -> Result<(DelegationToken, Vec<u8>), ErrorCode> {
    let key = token_key(cx)?;
    if owner != requester {
        cx.authorize(Operation::CreateTokens, Resource::User(&owner))?;
    }
    if request.renewers.iter().any(|renewer| &*renewer.principal_type != USER) {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let settings = &cx.node.config.security.delegation_tokens;
    let max_lifetime_ms = match request.max_lifetime_ms {
        1.. => request.max_lifetime_ms.min(settings.max_lifetime_ms),
        _ => settings.max_lifetime_ms,
    };
    let renewers = request
        .renewers
        .iter()
        .map(|renewer| format!("{}:{}", renewer.principal_type, renewer.principal_name))
        .collect();
    let lifetime_ms = settings.lifetime_ms;
    let command = CreateDelegationToken { owner, requester, renewers, lifetime_ms, max_lifetime_ms };
    let token = cx.node.metadata.submit(command).await?;
    let hmac = key.hmac(&token.id);
    Ok((token, hmac))
}

/// Changes the time at which the token with this HMAC expires. Returns the new time.
async fn set_expiry(cx: &Context, hmac: &[u8], lifetime_ms: Option<i64>) -> Result<i64, ErrorCode> {
    let key = token_key(cx)?;
    let image = cx.image();
    let token = image.tokens.iter().find(|token| key.is_hmac_of(&token.id, hmac));
    let token = token.ok_or(ErrorCode::DelegationTokenNotFound)?;
    if !token.is_managed_by(&cx.peer.principal()) {
        return Err(ErrorCode::DelegationTokenOwnerMismatch);
    }
    let details = json!({ "owner": token.owner, "lifetime_ms": lifetime_ms });
    let change = change_event(cx, Some(Resource::DelegationToken(&token.id).to_string()), details).begin();
    let outcome = cx.node.metadata.submit(SetTokenExpiry { id: token.id.clone(), lifetime_ms }).await;
    change.finish(&AuditOutcome::of_result(&outcome));
    outcome
}

impl Api for RenewDelegationTokenRequest {
    async fn handle(self, cx: Context) -> Handled<RenewDelegationTokenResponse> {
        let longest = cx.node.config.security.delegation_tokens.lifetime_ms;
        let period = if self.renew_period_ms > 0 { self.renew_period_ms.min(longest) } else { longest };
        Ok(ApiReply::Now(match set_expiry(&cx, &self.hmac, Some(period)).await {
            Ok(expires_at) => RenewDelegationTokenResponse::default().with_expiry_timestamp_ms(expires_at),
            Err(code) => Self::refuse(code),
        }))
    }

    fn refuse(code: ErrorCode) -> RenewDelegationTokenResponse {
        RenewDelegationTokenResponse::default().with_error_code(code.code())
    }
}

impl Api for ExpireDelegationTokenRequest {
    async fn handle(self, cx: Context) -> Handled<ExpireDelegationTokenResponse> {
        let period = (self.expiry_time_period_ms >= 0).then_some(self.expiry_time_period_ms);
        Ok(ApiReply::Now(match set_expiry(&cx, &self.hmac, period).await {
            Ok(expires_at) => ExpireDelegationTokenResponse::default().with_expiry_timestamp_ms(expires_at),
            Err(code) => Self::refuse(code),
        }))
    }

    fn refuse(code: ErrorCode) -> ExpireDelegationTokenResponse {
        ExpireDelegationTokenResponse::default().with_error_code(code.code())
    }
}

impl Api for DescribeDelegationTokenRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeDelegationTokenResponse> {
        let key = token_key(&cx)?;
        let image = cx.image();
        let me = cx.peer.principal();
        let now = cx.now().wall;
        // An empty list selects no token, and null all of them.
        let owners: Option<HashSet<String>> = self.owners.map(|owners| {
            owners.iter().map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name)).collect()
        });
        let is_selected = |token: &&DelegationToken| {
            owners.as_ref().is_none_or(|owners| token.viewers().any(|viewer| owners.contains(viewer)))
        };
        let is_visible = |token: &&DelegationToken| {
            token.is_visible_to(&me)
                || cx.may(&image, Operation::Describe, Resource::DelegationToken(&token.id))
                || cx.may(&image, Operation::DescribeTokens, Resource::User(&token.owner))
        };
        let tokens = image.tokens.iter().filter(|token| !token.is_expired(now));
        let described = |token: &DelegationToken| describe(token, key.hmac(&token.id), cx.version());
        let tokens = tokens.filter(is_selected).filter(is_visible).map(described).collect();
        Ok(ApiReply::Now(DescribeDelegationTokenResponse::default().with_tokens(tokens)))
    }

    fn refuse(code: ErrorCode) -> DescribeDelegationTokenResponse {
        DescribeDelegationTokenResponse::default().with_error_code(code.code())
    }
}

fn describe(token: &DelegationToken, hmac: Vec<u8>, version: i16) -> DescribedDelegationToken {
    let (kind, name) = parts(&token.owner);
    let (by_kind, by_name) = parts(&token.requester);
    let described = DescribedDelegationToken::default()
        .with_principal_type(text(kind))
        .with_principal_name(text(name))
        .with_issue_timestamp(token.issued_at)
        .with_expiry_timestamp(token.expires_at)
        .with_max_timestamp(token.max_time)
        .with_token_id(text(&token.id))
        .with_hmac(hmac.into())
        .with_renewers(token.renewers.iter().map(|renewer| described_renewer(renewer)).collect());
    if version >= REQUESTER_SINCE {
        described
            .with_token_requester_principal_type(text(by_kind))
            .with_token_requester_principal_name(text(by_name))
    } else {
        described
    }
}

fn described_renewer(renewer: &str) -> DescribedDelegationTokenRenewer {
    let (kind, name) = parts(renewer);
    DescribedDelegationTokenRenewer::default().with_principal_type(text(kind)).with_principal_name(text(name))
}

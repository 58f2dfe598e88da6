//! Delegation tokens.

use super::cluster::{ClusterClient, Destination};
use super::error::ClientError;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use transport::wire::text;

/// Type and name of a principal.
pub type PrincipalName = (String, String);

/// A delegation token. Times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedToken {
    pub id: String,
    pub hmac: Vec<u8>,
    pub owner: PrincipalName,
    pub requester: PrincipalName,
    pub renewers: Vec<PrincipalName>,
    pub issued_at: i64,
    pub expires_at: i64,
    pub max_time: i64,
}

impl ClusterClient {
    /// Creates a token, for another user if `owner` is set. The broker chooses the lifetime if it is -1.
    pub async fn create_token(
        &mut self,
        owner: Option<&PrincipalName>,
        renewers: &[PrincipalName],
        max_lifetime_ms: i64,
    ) -> Result<ListedToken, ClientError> {
        let renewer = |(kind, name): &PrincipalName| {
            CreatableRenewers::default().with_principal_type(text(kind)).with_principal_name(text(name))
        };
        let request = CreateDelegationTokenRequest::default()
            .with_owner_principal_type(owner.map(|(kind, _)| text(kind)))
            .with_owner_principal_name(owner.map(|(_, name)| text(name)))
            .with_renewers(renewers.iter().map(renewer).collect())
            .with_max_lifetime_ms(max_lifetime_ms);
        let token = self.call(Destination::Controller, i16::MAX, &request).await?;
        let why = token.unknown_tagged_fields.get(&transport::wire::tagged::TOKEN_REFUSAL);
        ClientError::check(
            "delegation tokens",
            token.error_code,
            why.and_then(|why| str::from_utf8(why).ok()),
        )?;
        Ok(ListedToken {
            id: token.token_id.to_string(),
            hmac: token.hmac.to_vec(),
            owner: (token.principal_type.to_string(), token.principal_name.to_string()),
            requester: (
                token.token_requester_principal_type.to_string(),
                token.token_requester_principal_name.to_string(),
            ),
            renewers: renewers.to_vec(),
            issued_at: token.issue_timestamp_ms,
            expires_at: token.expiry_timestamp_ms,
            max_time: token.max_timestamp_ms,
        })
    }

    /// Returns the new time of expiry. The broker chooses the period if it is -1.
    pub async fn renew_token(&mut self, hmac: &[u8], period_ms: i64) -> Result<i64, ClientError> {
        let request = RenewDelegationTokenRequest::default().with_hmac(hmac.to_vec().into());
        let answer =
            self.call(Destination::Controller, i16::MAX, &request.with_renew_period_ms(period_ms)).await?;
        ClientError::check("delegation tokens", answer.error_code, None)?;
        Ok(answer.expiry_timestamp_ms)
    }

    /// Returns the new time of expiry. The token ends at once if the period is -1.
    pub async fn expire_token(&mut self, hmac: &[u8], period_ms: i64) -> Result<i64, ClientError> {
        let request = ExpireDelegationTokenRequest::default().with_hmac(hmac.to_vec().into());
        let request = request.with_expiry_time_period_ms(period_ms);
        let answer = self.call(Destination::Controller, i16::MAX, &request).await?;
        ClientError::check("delegation tokens", answer.error_code, None)?;
        Ok(answer.expiry_timestamp_ms)
    }

    /// The tokens that one of the principals owns or may renew. All visible tokens without principals.
    pub async fn tokens(&mut self, owners: &[PrincipalName]) -> Result<Vec<ListedToken>, ClientError> {
        let owner = |(kind, name): &PrincipalName| {
            DescribeDelegationTokenOwner::default()
                .with_principal_type(text(kind))
                .with_principal_name(text(name))
        };
        let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
        let request = DescribeDelegationTokenRequest::default().with_owners(owners);
        let answer = self.call(Destination::Any, i16::MAX, &request).await?;
        ClientError::check("delegation tokens", answer.error_code, None)?;
        let listed = answer.tokens.into_iter().map(|token| ListedToken {
            id: token.token_id.to_string(),
            hmac: token.hmac.to_vec(),
            owner: (token.principal_type.to_string(), token.principal_name.to_string()),
            requester: (
                token.token_requester_principal_type.to_string(),
                token.token_requester_principal_name.to_string(),
            ),
            renewers: token
                .renewers
                .iter()
                .map(|renewer| (renewer.principal_type.to_string(), renewer.principal_name.to_string()))
                .collect(),
            issued_at: token.issue_timestamp,
            expires_at: token.expiry_timestamp,
            max_time: token.max_timestamp,
        });
        Ok(listed.collect())
    }
}

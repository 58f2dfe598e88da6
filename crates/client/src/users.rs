//! SCRAM users, and the client's own user.

use super::cluster::{ClusterClient, Destination};
use super::connection::versions_request;
use super::error::ClientError;
use common::types::ErrorCode;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest};
use kafka_protocol::protocol::StrBytes;
use transport::sasl::ScramHash;
use transport::wire::tagged;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedUser {
    pub name: String,
    /// With the number of iterations.
    pub credentials: Vec<(ScramHash, i32)>,
}

impl ClusterClient {
    /// The principal and the groups by which a broker knows this client. `None` if it does not say, as Kafka.
    pub async fn own_user(&mut self) -> Result<Option<(String, Vec<String>)>, ClientError> {
        let request = versions_request().with_unknown_tagged_field(tagged::OWN_USER, Default::default());
        let fields = self.call(Destination::Any, 3, &request).await?.unknown_tagged_fields;
        Ok(fields.get(&tagged::OWN_USER).and_then(|user| serde_json::from_slice(user).ok()))
    }

    /// All users with SCRAM credentials, or one of them.
    pub async fn scram_users(&mut self, name: Option<&str>) -> Result<Vec<ListedUser>, ClientError> {
        let user = |name: &str| UserName::default().with_name(StrBytes::from_string(name.to_owned()));
        let request =
            DescribeUserScramCredentialsRequest::default().with_users(name.map(|name| vec![user(name)]));
        let response = self.call(Destination::Any, i16::MAX, &request).await?;
        ClientError::check("users", response.error_code, response.error_message.as_deref())?;
        let mut users = vec![];
        for found in response.results {
            if found.error_code == ErrorCode::ResourceNotFound.code() {
                continue;
            }
            ClientError::check(
                &format!("user {}", found.user),
                found.error_code,
                found.error_message.as_deref(),
            )?;
            let credentials = found.credential_infos.iter();
            let credentials = credentials.filter_map(|credential| {
                Some((ScramHash::from_number(credential.mechanism)?, credential.iterations))
            });
            users.push(ListedUser { name: found.user.to_string(), credentials: credentials.collect() });
        }
        users.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(users)
    }

    /// Only the salted password is sent.
    pub async fn set_password(
        &mut self,
        user: &str,
        hash: ScramHash,
        password: &str,
        iterations: i32,
    ) -> Result<(), ClientError> {
        let salt = uuid::Uuid::new_v4().into_bytes();
        let credential = ScramCredentialUpsertion::default()
            .with_name(StrBytes::from_string(user.to_owned()))
            .with_mechanism(hash as i8)
            .with_iterations(iterations)
            .with_salt(salt.to_vec().into())
            .with_salted_password(hash.salted_password(password, &salt, iterations).into());
        self.alter_users(AlterUserScramCredentialsRequest::default().with_upsertions(vec![credential])).await
    }

    pub async fn delete_password(&mut self, user: &str, hash: ScramHash) -> Result<(), ClientError> {
        let name = StrBytes::from_string(user.to_owned());
        let credential = ScramCredentialDeletion::default().with_name(name).with_mechanism(hash as i8);
        self.alter_users(AlterUserScramCredentialsRequest::default().with_deletions(vec![credential])).await
    }

    async fn alter_users(&mut self, request: AlterUserScramCredentialsRequest) -> Result<(), ClientError> {
        let response = self.call(Destination::Controller, i16::MAX, &request).await?;
        response.results.iter().try_for_each(|result| {
            ClientError::check(
                &format!("user {}", result.user),
                result.error_code,
                result.error_message.as_deref(),
            )
        })
    }
}

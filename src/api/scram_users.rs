//! DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554).

use super::authorizer::Resource;
use super::context::Context;
use super::reply::message;
use super::{Api, ApiReply, Handled};
use common::types::ErrorCode;
use indexmap::IndexMap;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::*;
use metadata::MetadataImage;
use metadata::change::{Operation, ScramUser, ScramUserRemoved};
use metadata::controller::{AlterScramUsers, ApiError, ScramUserChange};
use std::collections::BTreeMap;
use transport::sasl::scram::{MAX_ITERATIONS, MIN_ITERATIONS};
use transport::sasl::{ScramCredential, ScramHash};
use transport::wire::text;

impl Api for DescribeUserScramCredentialsRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeUserScramCredentialsResponse> {
        cx.authorize(Operation::Describe, Resource::Cluster)?;
        let image = cx.image();
        // Each user with the number of its occurrences.
        let mut users: IndexMap<String, usize> = IndexMap::new();
        for user in self.users.unwrap_or_default() {
            *users.entry(user.name.to_string()).or_default() += 1;
        }
        if users.is_empty() {
            users.extend(image.users.names().map(|name| (name.clone(), 1)));
        }
        let results = users.iter().map(|(name, occurrences)| described(&image, name, *occurrences > 1));
        let response = DescribeUserScramCredentialsResponse::default().with_error_message(None);
        Ok(ApiReply::Now(response.with_results(results.collect())))
    }

    fn refuse(code: ErrorCode) -> DescribeUserScramCredentialsResponse {
        let response = DescribeUserScramCredentialsResponse::default().with_error_code(code.code());
        response.with_error_message(Some(text(code.to_string())))
    }
}

/// `is_repeated` if the request names the user more than once.
fn described(image: &MetadataImage, name: &str, is_repeated: bool) -> DescribeUserScramCredentialsResult {
    let result = DescribeUserScramCredentialsResult::default().with_user(text(name)).with_error_message(None);
    let (code, why) = match image.users.of(name) {
        _ if is_repeated => (
            ErrorCode::DuplicateResource,
            "Cannot describe SCRAM credentials for the same user twice in a single request",
        ),
        None => (ErrorCode::ResourceNotFound, "Attempt to describe a user credential that does not exist"),
        Some(credentials) => {
            let info = |(hash, credential): (&ScramHash, &ScramCredential)| {
                CredentialInfo::default().with_mechanism(*hash as i8).with_iterations(credential.iterations)
            };
            return result.with_credential_infos(credentials.iter().map(info).collect());
        }
    };
    result.with_error_code(code.code()).with_error_message(message(format!("{why}: {name}")))
}

impl Api for AlterUserScramCredentialsRequest {
    async fn handle(self, cx: Context) -> Handled<AlterUserScramCredentialsResponse> {
        let deletions = self.deletions.into_iter();
        let deletions = deletions.map(|deletion| (deletion.name.to_string(), removal(&deletion)));
        let upsertions = self.upsertions.into_iter();
        let upsertions = upsertions.map(|upsertion| (upsertion.name.to_string(), new_credential(&upsertion)));
        let mut requested: BTreeMap<String, Vec<Result<ScramUserChange, ApiError>>> = BTreeMap::new();
        for (name, change) in deletions.chain(upsertions) {
            requested.entry(name).or_default().push(change);
        }
        let refusal = cx.authorize(Operation::Alter, Resource::Cluster).err();
        let mut outcomes: Vec<(String, Result<(), ApiError>)> = vec![];
        let mut names = vec![];
        let mut changes = vec![];
        for (name, mut all) in requested {
            let change = match (refusal, all.len()) {
                (Some(code), _) => Err(code.into()),
                (None, 1) => all.remove(0),
                _ => Err(ApiError::new(
                    ErrorCode::DuplicateResource,
                    "A user credential cannot be altered twice in the same request",
                )),
            };
            match change {
                Ok(change) => {
                    names.push(name);
                    changes.push(change);
                }
                Err(refusal) => outcomes.push((name, Err(refusal))),
            }
        }
        if !changes.is_empty() {
            let answers = match cx.node.metadata.submit(AlterScramUsers { changes }).await {
                Ok(answers) => answers,
                Err(code) => vec![Err(code.into()); names.len()],
            };
            outcomes.extend(names.into_iter().zip(answers));
        }
        let results = outcomes.into_iter().map(|(name, outcome)| altered(name, outcome)).collect();
        Ok(ApiReply::Now(AlterUserScramCredentialsResponse::default().with_results(results)))
    }
}

fn altered(name: String, outcome: Result<(), ApiError>) -> AlterUserScramCredentialsResult {
    let result = AlterUserScramCredentialsResult::default().with_user(text(name)).with_error_message(None);
    match outcome {
        Ok(()) => result,
        Err(refusal) => {
            result.with_error_code(refusal.code.code()).with_error_message(message(refusal.message))
        }
    }
}

fn hash(mechanism: i8) -> Result<ScramHash, ApiError> {
    let unknown = || ApiError::new(ErrorCode::UnsupportedSaslMechanism, "Unknown SCRAM mechanism");
    ScramHash::from_number(mechanism).ok_or_else(unknown)
}

fn check_name(name: &str) -> Result<(), ApiError> {
    if name.is_empty() {
        Err(ApiError::new(ErrorCode::UnacceptableCredential, "Username must not be empty"))
    } else {
        Ok(())
    }
}

fn removal(requested: &ScramCredentialDeletion) -> Result<ScramUserChange, ApiError> {
    check_name(&requested.name)?;
    let hash = hash(requested.mechanism)?;
    Ok(ScramUserChange::Remove(ScramUserRemoved { name: requested.name.to_string(), hash }))
}

/// Derives the credential here, so that the salted password does not travel further.
fn new_credential(requested: &ScramCredentialUpsertion) -> Result<ScramUserChange, ApiError> {
    check_name(&requested.name)?;
    let hash = hash(requested.mechanism)?;
    let iterations = requested.iterations;
    let unacceptable = |why: &str| Err(ApiError::new(ErrorCode::UnacceptableCredential, why));
    if iterations < MIN_ITERATIONS {
        return unacceptable("Too few iterations");
    }
    if iterations > MAX_ITERATIONS {
        return unacceptable("Too many iterations");
    }
    if requested.salted_password.is_empty() || requested.salt.is_empty() {
        return unacceptable("The salt or the salted password is empty");
    }
    let credential = hash.credential(&requested.salted_password, requested.salt.to_vec(), iterations);
    Ok(ScramUserChange::Set(ScramUser { name: requested.name.to_string(), hash, credential }))
}

//! The secrets with which SCRAM users sign SQS requests. A signature needs a shared secret, and SCRAM stores none.

use super::audit::private_change;
use super::authorizer::Resource;
use super::context::{Context, ControllerContext};
use super::private_calls::{CallError, CallResult};
use common::audit::AuditOutcome;
use common::types::ErrorCode;
use host::metadata_wait::catch_up;
use serde::{Deserialize, Serialize};
use serde_json::json;

/// The name of the user.
#[derive(Deserialize, Serialize)]
pub struct SqsSecretRequest(String);

/// Derived from the user's stored keys, so that a new password revokes it. No token id contains a space, so it is not
/// the HMAC of a token.
pub(crate) fn sqs_secret(node: &ControllerContext, user: &str) -> Option<String> {
    let image = node.metadata.peek();
    let keys = String::from_iter(image.users.of(user)?.values().map(|it| hex::encode(&it.stored_key)));
    Some(hex::encode(&node.token_key.as_ref()?.hmac(&format!("drave sqs secret {keys} {user}"))[..32]))
}

/// The audit log records it like a change, because the caller can act as that user from now on.
pub(super) async fn serve(cx: &Context, SqsSecretRequest(user): SqsSecretRequest) -> CallResult<String> {
    // The password may just have been set through another broker.
    catch_up(&cx.node.metadata).await?;
    let (code, why) = match cx.node.token_key {
        Some(_) => (
            ErrorCode::ResourceNotFound,
            format!("user {user} does not exist: create it with drave user set"),
        ),
        None => (
            ErrorCode::DelegationTokenAuthDisabled,
            "SQS secrets need delegation.token.secret.key on all nodes".into(),
        ),
    };
    let event =
        private_change(cx, "Sqs", Resource::User(&user).to_string(), json!({ "action": "show secret" }))
            .begin();
    let secret = sqs_secret(&cx.node, &user).ok_or(code);
    event.finish(&AuditOutcome::of_result(&secret));
    secret.map_err(|code| CallError::Failed(code, Some(why)))
}

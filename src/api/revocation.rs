//! Ends the logins whose password or delegation token was deleted, replaced or expired early.

use super::ControllerContext;
use common::types::{Wall, counted};
use std::sync::Arc;
use transport::sasl::LoginSecret;
use transport::wire::ClientInfo;

/// Runs for the lifetime of a server, whose connections `close` closes.
pub(crate) async fn close_revoked(
    node: Arc<ControllerContext>,
    close: impl Fn(&dyn Fn(&ClientInfo) -> bool) -> usize,
) {
    let (mut images, mut reloads) = (node.metadata.watch(), node.security().reloads());
    let mut checked = node.metadata.image();
    loop {
        let closed = close(&|client| is_revoked(&node, client));
        if closed > 0 {
            tracing::info!("closed {} whose password or token was revoked", counted(closed, "connection"));
        }
        tokio::select! {
            changed = images.wait_for(|image| !image.has_credentials_of(&checked)) => match changed {
                Ok(image) => checked = image.clone(),
                Err(_) => return,
            },
            Ok(()) = reloads.changed() => {}
        }
    }
}

pub(super) fn is_revoked(node: &ControllerContext, client: &ClientInfo) -> bool {
    let Some(secret) = client.login.as_ref().and_then(|login| login.secret()) else { return false };
    let image = node.metadata.image();
    let is_valid = match secret {
        LoginSecret::Plain { user, server } => node
            .security()
            .of(&client.listener)
            .sasl()
            .is_some_and(|now| now.has_same_password(&server, &user)),
        LoginSecret::Scram { user, hash, credential } => {
            image.users.credential(&user, hash) == Some(&credential)
        }
        // A client whose token now expires earlier logs in again, for a shorter session.
        LoginSecret::Token { id, expires_at } => {
            image.tokens.get(&id).is_some_and(|token| Wall::from_unix_ms(token.expires_at) >= expires_at)
        }
    };
    !is_valid && !is_between_nodes(node, client)
}

/// Nodes get a new password one by one, and the cluster must work meanwhile. Unlike clients, they send no client id.
fn is_between_nodes(node: &ControllerContext, client: &ClientInfo) -> bool {
    let is_for_controllers =
        node.config.controller_listener_names.iter().any(|name| **name == *client.listener);
    client.traffic.client_id().is_none()
        && (node.is_broker(client) || is_for_controllers && node.is_node(client))
}

//! UnregisterBroker: removes a broker that will not return.

use super::authorizer::Resource;
use super::context::{Context, Node};
use super::{Api, ApiReply, Handled};
use common::types::{BrokerId, ErrorCode};
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use metadata::controller::UnregisterBroker;

impl Api<Node> for UnregisterBrokerRequest {
    async fn handle(self, cx: Context<Node>) -> Handled<UnregisterBrokerResponse> {
        cx.authorize(Operation::Alter, Resource::Cluster)?;
        let id = BrokerId(self.broker_id.0);
        Ok(ApiReply::Now(match cx.node.metadata.submit(UnregisterBroker { id }).await {
            Ok(()) => UnregisterBrokerResponse::default(),
            Err(code @ ErrorCode::BrokerIdNotRegistered) => {
                let message = format!("Broker ID {id} is not currently registered");
                Self::refuse(code).with_error_message(Some(StrBytes::from_string(message)))
            }
            Err(code) => Self::refuse(code),
        }))
    }

    fn refuse(code: ErrorCode) -> UnregisterBrokerResponse {
        let message = StrBytes::from_string(code.to_string());
        UnregisterBrokerResponse::default().with_error_code(code.code()).with_error_message(Some(message))
    }
}

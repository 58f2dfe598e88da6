//! The APIs of the Kafka protocol: one trait, one table.
//!
//! Dispatch, version checks, ApiVersions, docs/reference/protocol.md and the tests of every version all use
//! [`ROUTES`], so that a node serves exactly the versions that it advertises.

mod acls;
mod activity;
mod audit;
pub(crate) mod authorizer;
mod auto_create;
mod backup;
mod balancer;
mod brokers;
mod clients;
mod configs;
pub(crate) mod context;
mod describe;
mod elections;
mod epochs;
mod features;
pub(crate) mod fetch;
mod groups;
mod integrity;
mod leaders;
mod limits;
mod list_offsets;
mod local_topic;
mod log_dirs;
mod metadata;
mod metadata_lag;
mod mirrors;
mod private_calls;
pub(crate) mod problems;
mod produce;
mod producers;
mod queues;
mod quorum;
mod quotas;
mod reassignments;
mod records;
mod redirection;
mod reply;
mod reports;
mod request_merge;
mod response_fields;
mod restored_topics;
pub(crate) mod revocation;
mod routes;
mod sasl;
mod schemas;
mod scram_users;
mod share;
mod sqs_secrets;
mod tables;
mod telemetry;
mod tokens;
mod topics;
mod transactions;
mod versions;
mod voters;

pub use audit::AuditClass;
pub(crate) use authorizer::present_user;
pub use context::{BrokerContext, Context, ControllerContext, Node, ServingNode};
pub(crate) use fetch::{serve_progress, serve_stream};
pub use private_calls::{PRIVATE_CALLS, PrivateCallRow};
pub use reply::{ApiReply, Handled};
pub use routes::{ROUTES, Route};
pub(crate) use routes::{serve, serve_usual};
pub use sasl::TokenLoginFailure;
pub(crate) use sasl::{delay_refusal, log_in, log_in_by_token};
pub(crate) use sqs_secrets::sqs_secret;
pub use telemetry::{TelemetryQueue, TelemetryReceiver};

use common::types::ErrorCode;
use kafka_protocol::protocol::Request;
use std::future::Future;
use std::sync::Arc;

/// A request type and its handler.
///
/// A handler converts the request, calls one component of the broker and converts the result. It looks up the topics of
/// a client only with [`Context::topic`] and [`Context::topics`].
///
/// `N` is the node that the handler needs: a broker, or [`Node`] if controllers serve the API too.
pub trait Api<N = Arc<BrokerContext>>: Request + Send + 'static
where
    Self::Response: Send + Default,
{
    /// The first and last version served. Must lie within the versions that the codec decodes.
    const SERVED: (i16, i16) = (Self::VERSIONS.min, Self::VERSIONS.max);
    /// The first version in ApiVersions. Only Produce advertises versions that it does not serve (KAFKA-18659).
    const ADVERTISED_MIN: i16 = Self::SERVED.0;

    /// Applies the request. If only its acknowledgement is left to wait for, the wait is in the [`ApiReply`]. An error
    /// becomes the response of [`Api::refuse`].
    fn handle(self, cx: Context<N>) -> impl Future<Output = Handled<Self::Response>> + Send;

    /// The response to a request that failed as a whole.
    fn refuse(_code: ErrorCode) -> Self::Response {
        Self::Response::default()
    }
}

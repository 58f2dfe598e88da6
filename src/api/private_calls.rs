//! The table of private calls, and their dispatch. Each call is a tagged field of DescribeCluster, which Kafka ignores.

use super::acls::{self, AccessQuery};
use super::audit::AuditClass;
use super::authorizer::Resource;
use super::clients::ClientCount;
use super::context::{Context, Node};
use super::integrity::Binary;
use super::reports::{NodeIdRequest, ReportName};
use super::share::leases;
use super::sqs_secrets::{self, SqsSecretRequest};
use super::{
    ApiReply, activity, backup, balancer, clients, integrity, mirrors, queues, reports, schemas, tables,
    transactions,
};
use crate::services::activity::report::{ActivityQuery, ActivityReport};
use crate::services::balancer::{BrokerLoad, LOAD_CALL, LoadRequest};
use crate::services::schemas::{
    SCHEMA_CHANGE_CALL, SCHEMA_LOG_CALL, SchemaLogChunk, SchemaLogPosition, UserRequest,
};
use crate::services::transactions::transaction_calls::{TRANSACTION_CALL, TransactionCall};
use ::backup::{LoadPosition, LoadStep, RESTORE_CALL};
use bytes::Bytes;
use common::mirror::{MirrorReport, MirrorRequest};
use common::types::ErrorCode;
use futures_util::future::{BoxFuture, FutureExt};
use host::private_call::{Encoded, Payload, PrivateCall, WithBatches};
use host::steps::{BackupStep, INSTANT_CALL, InstantStep, STEP_CALL};
use kafka_protocol::messages::{DescribeClusterRequest, DescribeClusterResponse};
use metadata::change::Operation::{self, Alter, ClusterAction, Describe};
use mirror::{LedPositions, LocalChunk, POSITIONS_CALL, PositionsRequest, RECORDS_CALL, RecordsRequest};
use placement::report::{BalancerReport, BalancerRequest};
use schema::registry::{RegistryRequest, RegistryResponse};
use table::{TABLE_STEP_CALL, TableStep};
use transport::wire::backup::BackupRequest;
use transport::wire::integrity::{IntegrityRequest, IntegrityResponse};
use transport::wire::leases::{LeaseRequest, LeaseResponse};
use transport::wire::queues::QueueRequest;
use transport::wire::tables::{TableListing, TableRequest};
use transport::wire::tagged;

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;
/// Only `socket.request.max.bytes` limits the call. For callers that could harm the cluster anyway.
const UNLIMITED: usize = usize::MAX;

/// Defines [`PRIVATE_CALLS`]. A row reads:
///
/// ```text
/// TAG: Request => Response, nodes(handler), reply, audit class,
///     permission on the cluster [, Alter if is_change], size limit [, since LEVEL] [, as CALL];
/// ```
///
/// `since` names the level of `drave.version` of a call that the previous release does not serve. `as` names the
/// [`PrivateCall`] with which brokers send it to each other.
macro_rules! private_calls {
    ($($tag:ident: $request:ty => $response:ty, $nodes:ident($handler:path), $reply:ident, $audit:ident,
        $permission:expr $(, Alter if $is_change:path)?, max $max_bytes:expr $(, since $since:literal)? $(, as $call:path)?;)*) => {
        /// All private calls, by tag.
        pub static PRIVATE_CALLS: &[PrivateCallRow] = &[$(PrivateCallRow {
            tag: {
                $(
                    let call: PrivateCall<$request, $response> = $call;
                    assert!(call.tag == tagged::$tag);
                )?
                tagged::$tag
            },
            name: stringify!($tag),
            permission: $permission,
            has_changes: !<[fn(&$request) -> bool]>::is_empty(&[$($is_change)?]),
            max_bytes: $max_bytes,
            since: private_calls!(@since $($since)?),
            is_on_controllers: private_calls!(@is_on_controllers $nodes),
            audit: AuditClass::$audit,
            reply: Reply::$reply,
            serve: |row, cx, field| async move {
                let cx = private_calls!(@context $nodes cx);
                let request: $request = row.admit(&cx, field)?;
                $(if $is_change(&request) {
                    row.authorize(&cx, Alter)?;
                })?
                let response: $response = $handler(&cx, request).await?;
                Ok(response.to_field())
            }.boxed(),
        }),*];
    };
    (@since) => { None };
    (@since $level:literal) => { Some($level) };
    (@is_on_controllers any_node) => { true };
    (@is_on_controllers broker) => { false };
    (@context any_node $cx:ident) => { $cx };
    (@context broker $cx:ident) => { $cx.at_broker().ok_or(ErrorCode::MismatchedEndpointType)? };
}

private_calls! {
    CLIENTS: ClientCount => Encoded, any_node(clients::busiest), Beside, NoEvent,
        Some(Describe), max KIB;
    REPORT: ReportName => Encoded, any_node(reports::report), Beside, NoEvent,
        Some(Describe), max KIB;
    NODE_ID: NodeIdRequest => Encoded, any_node(reports::node_id), Beside, NoEvent,
        None, max KIB;
    // A check needs Alter too: it keeps the disks busy, and rewrites files.
    INTEGRITY: Binary<IntegrityRequest> => Binary<IntegrityResponse>, any_node(integrity::serve), Alone, Handler,
        Some(Alter), max UNLIMITED;
    ACTIVITY: ActivityQuery => ActivityReport, broker(activity::report), Beside, NoEvent,
        None, max MIB;
    // A restore can create any ACL and any user, but so can a user with Alter. Its plan can name every partition.
    BACKUP: BackupRequest => Encoded, broker(backup::serve), Alone, Handler,
        None, Alter if backup::is_change, max 8 * MIB;
    BACKUP_STEP: BackupStep => Encoded, broker(backup::perform_step), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as STEP_CALL;
    // Listing and altering reassignments need the same permissions.
    BALANCER: Option<BalancerRequest> => BalancerReport, broker(balancer::serve), Alone, Handler,
        Some(Describe), Alter if Option::is_some, max KIB;
    BROKER_LOAD: LoadRequest => BrokerLoad, broker(balancer::measure), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as LOAD_CALL;
    // The limit fits a large trust store.
    MIRROR: MirrorRequest => MirrorReport, broker(mirrors::serve), Alone, Handler,
        Some(Describe), Alter if mirrors::is_change, max 512 * KIB;
    MIRROR_POSITIONS: PositionsRequest => LedPositions, broker(mirrors::positions), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as POSITIONS_CALL;
    // The limit fits the registry's largest body with every character escaped.
    SCHEMA_REQUEST: RegistryRequest => RegistryResponse, broker(schemas::serve), Alone, Handler,
        None, max 32 * MIB;
    SCHEMA_CHANGE: UserRequest => RegistryResponse, broker(schemas::write), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as SCHEMA_CHANGE_CALL;
    SCHEMA_LOG: SchemaLogPosition => WithBatches<SchemaLogChunk>, broker(schemas::read_log), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as SCHEMA_LOG_CALL;
    MIRROR_RECORDS: RecordsRequest => WithBatches<LocalChunk>, broker(mirrors::records), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as RECORDS_CALL;
    RESTORE_RECORDS: WithBatches<LoadStep> => LoadPosition, broker(backup::load), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, as RESTORE_CALL;
    LEASES: LeaseRequest => WithBatches<LeaseResponse>, broker(leases::serve), Pipelined, Access,
        None, max 256 * KIB;
    // The same permission changes any user's password.
    SQS_SECRET: SqsSecretRequest => String, broker(sqs_secrets::serve), Alone, Handler,
        Some(Alter), max 4 * KIB;
    TRANSACTION: TransactionCall => Encoded, broker(transactions::serve_broker_call), Pipelined, NoEvent,
        Some(ClusterAction), max UNLIMITED, as TRANSACTION_CALL;
    PERMISSIONS: AccessQuery => Vec<bool>, any_node(acls::own_permissions), Alone, NoEvent,
        None, max MIB;
    // A hold waits for markers, which can follow on the same connection.
    BACKUP_INSTANT: InstantStep => Encoded, broker(backup::perform_for_instant), Pipelined, NoEvent,
        Some(ClusterAction), max UNLIMITED, as INSTANT_CALL;
    QUEUE: QueueRequest => (), broker(queues::serve), Alone, Handler,
        None, max 256 * KIB, since 11;
    TABLE: TableRequest => TableListing, broker(tables::serve), Alone, Handler,
        None, max KIB, since 11;
    TABLE_STEP: TableStep => Encoded, broker(tables::perform_step), Alone, NoEvent,
        Some(ClusterAction), max UNLIMITED, since 11, as TABLE_STEP_CALL;
}

/// One row of the table of private calls.
pub struct PrivateCallRow {
    pub tag: i32,
    pub name: &'static str,
    /// The operation on the cluster that every request needs. With `None`, the handler checks each resource.
    pub permission: Option<Operation>,
    /// Some requests are changes, and also need Alter on the cluster.
    pub has_changes: bool,
    pub max_bytes: usize,
    /// The first level of `drave.version` whose nodes serve the call. `None` if all nodes do.
    pub since: Option<i16>,
    pub is_on_controllers: bool,
    pub audit: AuditClass,
    reply: Reply,
    serve: fn(&'static PrivateCallRow, Context<Node>, Bytes) -> BoxFuture<'static, CallResult<Bytes>>,
}

/// The form of the DescribeCluster response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reply {
    /// The description of the cluster, with the call's field.
    Beside,
    /// Only the call's field.
    Alone,
    /// Like `Alone`, but the connection's next requests are served meanwhile.
    Pipelined,
}

pub(super) enum CallError {
    /// The error code and the error message of the response.
    Failed(ErrorCode, Option<String>),
    /// The response lacks the field, like that of a node that does not know the request.
    Unknown,
}

pub(super) type CallResult<T> = Result<T, CallError>;

impl From<ErrorCode> for CallError {
    fn from(code: ErrorCode) -> CallError {
        CallError::Failed(code, None)
    }
}

impl PrivateCallRow {
    /// Nothing is parsed for a client without the permission.
    fn admit<C: Payload, N: super::ServingNode>(&self, cx: &Context<N>, field: Bytes) -> CallResult<C> {
        if field.len() > self.max_bytes {
            return Err(ErrorCode::MessageTooLarge.into());
        }
        self.permission.map_or(Ok(()), |operation| self.authorize(cx, operation))?;
        Ok(C::from_field(field).ok_or(ErrorCode::InvalidRequest)?)
    }

    fn authorize<N: super::ServingNode>(&self, cx: &Context<N>, operation: Operation) -> CallResult<()> {
        const BOTH: &str =
            "this requires the Describe permission on the cluster, and changes require the Alter permission";
        let message = || (self.has_changes && self.permission == Some(Describe)).then(|| BOTH.to_owned());
        cx.authorize(operation, Resource::Cluster)
            .map(drop)
            .map_err(|code| CallError::Failed(code, message()))
    }

    /// Adds the call's field to `response`, or returns the response with its error.
    async fn respond(
        &'static self,
        cx: Context<Node>,
        field: Bytes,
        response: DescribeClusterResponse,
    ) -> Result<DescribeClusterResponse, Box<DescribeClusterResponse>> {
        match (self.serve)(self, cx, field).await {
            Ok(field) => Ok(response.with_unknown_tagged_field(self.tag, field)),
            Err(CallError::Unknown) => Ok(response),
            Err(CallError::Failed(code, message)) => Err(Box::new(
                DescribeClusterResponse::default()
                    .with_error_code(code.code())
                    .with_error_message(message.and_then(super::reply::message)),
            )),
        }
    }
}

fn calls(request: &DescribeClusterRequest) -> impl Iterator<Item = (&'static PrivateCallRow, Bytes)> {
    PRIVATE_CALLS.iter().filter_map(|row| Some((row, request.unknown_tagged_fields.get(&row.tag)?.clone())))
}

/// Serves the request's first call that replaces the description of the cluster. `None` if it has none.
pub(super) async fn serve_alone(
    request: &DescribeClusterRequest,
    cx: &Context<Node>,
) -> Option<ApiReply<DescribeClusterResponse>> {
    let (row, field) = calls(request).find(|(row, _)| row.reply != Reply::Beside)?;
    let response = row.respond(cx.clone(), field, DescribeClusterResponse::default());
    let response = response.map(|response| response.unwrap_or_else(|refusal| *refusal));
    Some(match row.reply {
        Reply::Pipelined => ApiReply::of(response).await,
        Reply::Beside | Reply::Alone => ApiReply::Now(response.await),
    })
}

/// Adds the fields of the request's calls to the description of the cluster.
pub(super) async fn serve_beside(
    request: &DescribeClusterRequest,
    cx: &Context<Node>,
    mut description: DescribeClusterResponse,
) -> DescribeClusterResponse {
    for (row, field) in calls(request) {
        description = match row.respond(cx.clone(), field, description).await {
            Ok(extended) => extended,
            Err(refusal) => return *refusal,
        };
    }
    description
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_sorted_and_unique() {
        assert!(PRIVATE_CALLS.is_sorted_by(|a, b| a.tag < b.tag));
    }

    #[test]
    fn only_brokers_and_administrators_can_send_calls_of_any_size() {
        let mut unlimited = PRIVATE_CALLS.iter().filter(|row| row.max_bytes == UNLIMITED);
        assert!(unlimited.all(|row| matches!(row.permission, Some(Alter | ClusterAction))));
    }

    #[test]
    fn the_protocol_page_lists_the_private_calls() {
        let line = |row: &PrivateCallRow| {
            let permission = row.permission.map_or("per resource".into(), |it| format!("{it:?}"));
            let changes = if row.has_changes { "; Alter for changes" } else { "" };
            let limit = match row.max_bytes {
                UNLIMITED => String::new(),
                bytes @ MIB.. => format!("{} MiB", bytes / MIB),
                bytes => format!("{} KiB", bytes / KIB),
            };
            let controllers = if row.is_on_controllers { "yes" } else { "" };
            let since = row.since.map_or(String::new(), |level| format!(", from `drave.version` {level}"));
            let PrivateCallRow { tag, name, .. } = row;
            format!("| {tag} | `{name}`{since} | {permission}{changes} | {limit} | {controllers} |\n")
        };
        let rows: String = PRIVATE_CALLS.iter().map(line).collect();
        let head = "| tag | call | permission | size limit | controllers |\n|---|---|---|---|---|\n";
        super::super::routes::tests::check_protocol_page("private_calls", &format!("{head}{rows}"));
    }
}

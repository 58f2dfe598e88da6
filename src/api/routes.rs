//! The table of APIs, and the dispatch of requests.

use super::audit::{AuditClass, AuditedChanges, Auditor, Unaudited};
use super::context::{BrokerContext, Context, Node, ServingNode};
use super::groups::serve_bare_heartbeat;
use super::limits::RequestMeter;
use super::produce::{serve_group, serve_singles};
use super::response_fields::{ResponseFields, response_fields};
use super::{Api, ApiReply, sasl, transactions, versions};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::protocol::Request;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use transport::messages::apis::api_name;
use transport::messages::*;
use transport::wire::client_info::ClientInfo;
use transport::wire::codec;
use transport::wire::frame::{BARE_TOKEN, RequestFrame};
use transport::wire::response::Outgoing;
use transport::wire::txn_markers;

/// Defines [`ROUTES`]. A row has a request, its [`AuditClass`], the nodes that serve it, and the fields of its response
/// with error codes. The response to an `unthrottled` request cannot say how long the client has to wait because of its
/// quotas.
macro_rules! routes {
    ($($request:ident => $response:ident, $audit:ident, $served_by:ident $(, $unthrottled:ident)?:
        $($($field:ident).+),+;)*) => {
        /// All public APIs, by key. Controllers serve the rows `any_node` on their own listeners too.
        pub static ROUTES: &[Route] = &[$(routes!(@route $served_by $audit $request)),*];
        $(response_fields!($response $($unthrottled)?: $($($field).+),+);)*
    };
    (@route own_codec $audit:ident WriteTxnMarkersRequest) => {
        Route { audit: AuditClass::$audit, ..WRITE_TXN_MARKERS }
    };
    (@route $served_by:ident Change $request:ident) => {
        Route::$served_by::<$request, AuditedChanges>(api_name(stringify!($request)), AuditClass::Change)
    };
    (@route $served_by:ident $audit:ident $request:ident) => {
        Route::$served_by::<$request, Unaudited>(api_name(stringify!($request)), AuditClass::$audit)
    };
}

routes! {
    ProduceRequest => ProduceResponse, Access, broker: responses.partition_responses.error_code;
    FetchRequest => FetchResponse, Access, broker: error_code, responses.partitions.error_code;
    ListOffsetsRequest => ListOffsetsResponse, NoEvent, broker: topics.partitions.error_code;
    MetadataRequest => MetadataResponse, Handler, broker: topics.error_code;
    OffsetCommitRequest => OffsetCommitResponse, Change, broker: topics.partitions.error_code;
    OffsetFetchRequest => OffsetFetchResponse, NoEvent, broker:
        error_code,
        topics.partitions.error_code,
        groups.error_code,
        groups.topics.partitions.error_code;
    FindCoordinatorRequest => FindCoordinatorResponse, Handler, broker: error_code, coordinators.error_code;
    JoinGroupRequest => JoinGroupResponse, NoEvent, broker: error_code;
    HeartbeatRequest => HeartbeatResponse, NoEvent, broker: error_code;
    LeaveGroupRequest => LeaveGroupResponse, Change, broker: error_code, members.error_code;
    SyncGroupRequest => SyncGroupResponse, NoEvent, broker: error_code;
    DescribeGroupsRequest => DescribeGroupsResponse, NoEvent, broker: groups.error_code;
    ListGroupsRequest => ListGroupsResponse, NoEvent, broker: error_code;
    SaslHandshakeRequest => SaslHandshakeResponse, NoEvent, any_node, unthrottled: error_code;
    ApiVersionsRequest => ApiVersionsResponse, NoEvent, any_node: error_code;
    CreateTopicsRequest => CreateTopicsResponse, Change, broker: topics.error_code;
    DeleteTopicsRequest => DeleteTopicsResponse, Change, broker: responses.error_code;
    DeleteRecordsRequest => DeleteRecordsResponse, Change, broker: topics.partitions.error_code;
    InitProducerIdRequest => InitProducerIdResponse, NoEvent, broker: error_code;
    OffsetForLeaderEpochRequest => OffsetForLeaderEpochResponse, NoEvent, broker: topics.partitions.error_code;
    AddPartitionsToTxnRequest => AddPartitionsToTxnResponse, NoEvent, broker:
        error_code,
        results_by_topic_v3_and_below.results_by_partition.partition_error_code,
        results_by_transaction.topic_results.results_by_partition.partition_error_code;
    AddOffsetsToTxnRequest => AddOffsetsToTxnResponse, Handler, broker: error_code;
    EndTxnRequest => EndTxnResponse, NoEvent, broker: error_code;
    WriteTxnMarkersRequest => WriteTxnMarkersResponse, Handler, own_codec, unthrottled:
        markers.topics.partitions.error_code;
    TxnOffsetCommitRequest => TxnOffsetCommitResponse, NoEvent, broker: topics.partitions.error_code;
    DescribeAclsRequest => DescribeAclsResponse, NoEvent, any_node: error_code;
    CreateAclsRequest => CreateAclsResponse, Change, any_node: results.error_code;
    DeleteAclsRequest => DeleteAclsResponse, Change, any_node: filter_results.error_code;
    DescribeConfigsRequest => DescribeConfigsResponse, NoEvent, any_node: results.error_code;
    AlterConfigsRequest => AlterConfigsResponse, Change, any_node: responses.error_code;
    AlterReplicaLogDirsRequest => AlterReplicaLogDirsResponse, Change, broker: results.partitions.error_code;
    DescribeLogDirsRequest => DescribeLogDirsResponse, NoEvent, broker: error_code, results.error_code;
    SaslAuthenticateRequest => SaslAuthenticateResponse, Login, any_node, unthrottled: error_code;
    CreatePartitionsRequest => CreatePartitionsResponse, Change, broker: results.error_code;
    CreateDelegationTokenRequest => CreateDelegationTokenResponse, Change, broker: error_code;
    RenewDelegationTokenRequest => RenewDelegationTokenResponse, Handler, broker: error_code;
    ExpireDelegationTokenRequest => ExpireDelegationTokenResponse, Handler, broker: error_code;
    DescribeDelegationTokenRequest => DescribeDelegationTokenResponse, NoEvent, broker: error_code;
    DeleteGroupsRequest => DeleteGroupsResponse, Change, broker: results.error_code;
    ElectLeadersRequest => ElectLeadersResponse, Change, broker:
        error_code,
        replica_election_results.partition_result.error_code;
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, Change, any_node: responses.error_code;
    AlterPartitionReassignmentsRequest => AlterPartitionReassignmentsResponse, Change, broker:
        error_code,
        responses.partitions.error_code;
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse, NoEvent, broker: error_code;
    OffsetDeleteRequest => OffsetDeleteResponse, Change, broker: error_code, topics.partitions.error_code;
    DescribeClientQuotasRequest => DescribeClientQuotasResponse, NoEvent, broker: error_code;
    AlterClientQuotasRequest => AlterClientQuotasResponse, Change, broker: entries.error_code;
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse, NoEvent, broker:
        error_code, results.error_code;
    AlterUserScramCredentialsRequest => AlterUserScramCredentialsResponse, Change, broker: results.error_code;
    DescribeQuorumRequest => DescribeQuorumResponse, NoEvent, any_node, unthrottled:
        error_code, topics.partitions.error_code;
    UpdateFeaturesRequest => UpdateFeaturesResponse, Change, any_node: error_code, results.error_code;
    DescribeClusterRequest => DescribeClusterResponse, Handler, any_node: error_code;
    DescribeProducersRequest => DescribeProducersResponse, NoEvent, broker: topics.partitions.error_code;
    UnregisterBrokerRequest => UnregisterBrokerResponse, Change, any_node: error_code;
    DescribeTransactionsRequest => DescribeTransactionsResponse, NoEvent, broker: transaction_states.error_code;
    ListTransactionsRequest => ListTransactionsResponse, NoEvent, broker: error_code;
    ConsumerGroupHeartbeatRequest => ConsumerGroupHeartbeatResponse, NoEvent, broker: error_code;
    ConsumerGroupDescribeRequest => ConsumerGroupDescribeResponse, NoEvent, broker: groups.error_code;
    GetTelemetrySubscriptionsRequest => GetTelemetrySubscriptionsResponse, NoEvent, broker: error_code;
    PushTelemetryRequest => PushTelemetryResponse, NoEvent, broker: error_code;
    ListConfigResourcesRequest => ListConfigResourcesResponse, NoEvent, broker: error_code;
    DescribeTopicPartitionsRequest => DescribeTopicPartitionsResponse, NoEvent, broker: topics.error_code;
    ShareGroupHeartbeatRequest => ShareGroupHeartbeatResponse, NoEvent, broker: error_code;
    ShareGroupDescribeRequest => ShareGroupDescribeResponse, NoEvent, broker: groups.error_code;
    ShareFetchRequest => ShareFetchResponse, Access, broker:
        error_code,
        responses.partitions.error_code,
        responses.partitions.acknowledge_error_code;
    ShareAcknowledgeRequest => ShareAcknowledgeResponse, Handler, broker: error_code, responses.partitions.error_code;
    AddRaftVoterRequest => AddRaftVoterResponse, Change, any_node: error_code;
    RemoveRaftVoterRequest => RemoveRaftVoterResponse, Change, any_node: error_code;
    StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse, Handler, broker: error_code;
    StreamsGroupDescribeRequest => StreamsGroupDescribeResponse, NoEvent, broker: groups.error_code;
    DescribeShareGroupOffsetsRequest => DescribeShareGroupOffsetsResponse, NoEvent, broker:
        groups.error_code,
        groups.topics.partitions.error_code;
    AlterShareGroupOffsetsRequest => AlterShareGroupOffsetsResponse, Change, broker:
        error_code,
        responses.partitions.error_code;
    DeleteShareGroupOffsetsRequest => DeleteShareGroupOffsetsResponse, Change, broker: error_code, responses.error_code;
    StreamsGroupTopologyDescriptionUpdateRequest => StreamsGroupTopologyDescriptionUpdateResponse, NoEvent, broker:
        error_code;
    UnregisterControllerRequest => UnregisterControllerResponse, Change, any_node: error_code;
}

/// Has a codec of its own.
const WRITE_TXN_MARKERS: Route = Route {
    key: txn_markers::KEY,
    name: "WriteTxnMarkers",
    min: txn_markers::VERSIONS.0,
    max: txn_markers::VERSIONS.1,
    advertised_min: txn_markers::VERSIONS.0,
    audit: AuditClass::Handler,
    handler: Handler::Broker(transactions::write_markers),
};

/// Logged when a connection closes because of a version that its API does not have. Kafka closes it too: no response
/// could be encoded in that version.
const UNSUPPORTED_VERSION: &str =
    "unsupported version; upgrade the client, or remove the setting that pins an old protocol version";

/// One row of the API table.
pub struct Route {
    pub key: i16,
    pub name: &'static str,
    pub min: i16,
    pub max: i16,
    pub advertised_min: i16,
    pub audit: AuditClass,
    handler: Handler,
}

/// The handler of an API, by the nodes that serve it.
enum Handler {
    Broker(fn(Context<Arc<BrokerContext>>, Bytes) -> BoxFuture<'static, Outgoing>),
    /// Brokers, and controllers on their own listeners.
    AnyNode(fn(Context<Node>, Bytes) -> BoxFuture<'static, Outgoing>),
}

impl Route {
    const fn broker<A: Api, W: Auditor<A>>(name: &'static str, audit: AuditClass) -> Route
    where
        A::Response: Send + Default + ResponseFields,
    {
        Route::new::<A, _>(name, audit, Handler::Broker(|cx, body| Box::pin(run::<A, _, W>(cx, body))))
    }

    const fn any_node<A: Api<Node>, W: Auditor<A>>(name: &'static str, audit: AuditClass) -> Route
    where
        A::Response: Send + Default + ResponseFields,
    {
        Route::new::<A, _>(name, audit, Handler::AnyNode(|cx, body| Box::pin(run::<A, _, W>(cx, body))))
    }

    const fn new<A: Api<N>, N: ServingNode>(name: &'static str, audit: AuditClass, handler: Handler) -> Route
    where
        A::Response: Send + Default + ResponseFields,
    {
        const {
            assert!(
                A::SERVED.0 >= A::VERSIONS.min && A::SERVED.1 <= A::VERSIONS.max,
                "the codec cannot decode all served versions"
            );
        }
        let (min, max) = A::SERVED;
        Route { key: A::KEY, name, min, max, advertised_min: A::ADVERTISED_MIN, audit, handler }
    }

    /// Whether controllers serve the API on their own listeners.
    pub(crate) fn is_on_controllers(&self) -> bool {
        matches!(self.handler, Handler::AnyNode(_))
    }
}

pub(super) fn route(key: i16) -> Option<&'static Route> {
    ROUTES.binary_search_by_key(&key, |route| route.key).ok().map(|row| &ROUTES[row])
}

/// Serves the most frequent requests in their usual form, without decoding them into messages. `None` if the request is
/// left to [`serve`]; it has had no effect then.
pub(crate) fn serve_usual(
    node: &Arc<BrokerContext>,
    peer: &Arc<ClientInfo>,
    frame: &RequestFrame,
) -> Option<Outgoing> {
    let serve: fn(&Context, &RequestFrame) -> Option<Outgoing> = match frame.header.api_key {
        ProduceRequest::KEY => serve_singles,
        ConsumerGroupHeartbeatRequest::KEY => |cx, frame| serve_bare_heartbeat(cx, &frame.body),
        _ => return None,
    };
    let cx = Context::new(node.clone(), peer.clone(), frame.header.clone(), frame.received);
    if peer.permits_requests() && cx.limits().is_none() { serve(&cx, frame) } else { None }
}

/// Serves one request that arrived on a listener of `node`.
pub async fn serve(node: Node, peer: Arc<ClientInfo>, frame: RequestFrame) -> Outgoing {
    let RequestFrame { header, received, body, following, .. } = frame;
    if let Err(reason) = sasl::admit(&peer, &header) {
        return Outgoing::Close(reason);
    }
    if header.version == BARE_TOKEN {
        return sasl::serve_bare_token(Context::new(node, peer, header, received), body).await;
    }
    let Some(route) = route(header.api_key) else {
        return Outgoing::Close("this node does not serve the API");
    };
    if !(route.min..=route.max).contains(&header.version) {
        return match route.key {
            ApiVersionsRequest::KEY => versions::unsupported_version(&node, header.correlation_id),
            _ => Outgoing::Close(UNSUPPORTED_VERSION),
        };
    }
    match (&route.handler, node) {
        // Only Produce requests form groups. Boxed, because the other requests need no memory for it.
        (Handler::Broker(_), Node::Broker(node)) if !following.is_empty() => {
            Box::pin(serve_group(Context::new(node, peer, header, received), body, following)).await
        }
        (Handler::AnyNode(run), node) => run(Context::new(node, peer, header, received), body).await,
        (Handler::Broker(run), Node::Broker(node)) => {
            run(Context::new(node, peer, header, received), body).await
        }
        (Handler::Broker(_), Node::Controller(_)) => Outgoing::Close("controllers do not serve the API"),
    }
}

/// Decodes and handles one request.
async fn run<A: Api<N>, N: ServingNode, W: Auditor<A>>(cx: Context<N>, body: Bytes) -> Outgoing
where
    A::Response: Send + Default + ResponseFields,
{
    let envelope = cx.envelope();
    let timer = cx.timer;
    let request_bytes = body.len();
    let request = match decode::<A, N>(&cx, body) {
        Ok(request) => request,
        Err(closing) => return closing,
    };
    let mut meter = cx.limits().map(|limits| RequestMeter::new(limits, cx.peer.clone()));
    let changes = W::begin(&cx, &request);
    let mut handler = pin!(request.handle(cx));
    let handled = poll_fn(|task| RequestMeter::time(&mut meter, || handler.as_mut().poll(task))).await;
    let reply = W::follow(changes, handled).unwrap_or_else(|code| ApiReply::Now(A::refuse(code)));
    reply.throttled(meter.and_then(|meter| meter.charge(A::KEY, request_bytes)), envelope, timer)
}

/// Decodes a request. An error closes the connection.
pub(super) fn decode<A: Api<N>, N>(cx: &Context<N>, body: Bytes) -> Result<A, Outgoing>
where
    A::Response: Send + Default + ResponseFields,
{
    codec::decode::<A>(body, cx.version()).map_err(|error| malformed(error, &cx.peer))
}

#[cold]
fn malformed(error: codec::BadRequest, peer: &ClientInfo) -> Outgoing {
    tracing::debug!(%error, client = %peer.remote, "malformed request; closing the connection");
    Outgoing::Close(error.limit.unwrap_or("malformed request body"))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use transport::wire::header::PEER_KEYS;

    fn table() -> String {
        let row = |route: &Route| {
            let controllers = if route.is_on_controllers() { "yes" } else { "" };
            format!("| {} | {} | {}-{} | {controllers} |\n", route.key, route.name, route.min, route.max)
        };
        let rows: String = ROUTES.iter().map(row).collect();
        format!("| key | API | versions | controllers |\n|---|---|---|---|\n{rows}")
    }

    #[test]
    fn routes_are_sorted_unique_and_public() {
        assert!(ROUTES.is_sorted_by(|a, b| a.key < b.key));
        assert!(ROUTES.iter().all(|route| !PEER_KEYS.contains(&route.key)));
    }

    #[test]
    fn the_protocol_page_lists_the_apis() {
        check_protocol_page("apis", &table());
    }

    /// Compares the section that the test `the_protocol_page_lists_the_NAME` writes with `table`.
    pub(crate) fn check_protocol_page(name: &str, table: &str) {
        let command = format!("DRAVE_BLESS=1 cargo test --lib the_protocol_page_lists_the_{name}");
        let (begin, end) =
            (format!("<!-- {name}: written by `{command}` -->\n"), format!("<!-- /{name} -->"));
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/protocol.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (before, rest) = page.split_once(&begin).unwrap();
        let (_, after) = rest.split_once(&end).unwrap();
        let wanted = format!("{before}{begin}{table}{end}{after}");
        if std::env::var_os("DRAVE_BLESS").is_some() {
            std::fs::write(path, &wanted).unwrap();
        }
        assert_eq!(
            std::fs::read_to_string(path).unwrap(),
            wanted,
            "run with DRAVE_BLESS=1 to rewrite the table"
        );
    }
}

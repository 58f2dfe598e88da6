//! The APIs of the Kafka protocol by their keys, whether or not a node serves them.

use super::*;
use kafka_protocol::protocol::{HeaderVersion, Message, Request, VersionRange};

/// Calls the macro `$with` with the names of all requests, in the order of their keys.
#[macro_export]
macro_rules! every_request {
    ($with:ident) => {
        $with!(
            ProduceRequest,
            FetchRequest,
            ListOffsetsRequest,
            MetadataRequest,
            OffsetCommitRequest,
            OffsetFetchRequest,
            FindCoordinatorRequest,
            JoinGroupRequest,
            HeartbeatRequest,
            LeaveGroupRequest,
            SyncGroupRequest,
            DescribeGroupsRequest,
            ListGroupsRequest,
            SaslHandshakeRequest,
            ApiVersionsRequest,
            CreateTopicsRequest,
            DeleteTopicsRequest,
            DeleteRecordsRequest,
            InitProducerIdRequest,
            OffsetForLeaderEpochRequest,
            AddPartitionsToTxnRequest,
            AddOffsetsToTxnRequest,
            EndTxnRequest,
            WriteTxnMarkersRequest,
            TxnOffsetCommitRequest,
            DescribeAclsRequest,
            CreateAclsRequest,
            DeleteAclsRequest,
            DescribeConfigsRequest,
            AlterConfigsRequest,
            AlterReplicaLogDirsRequest,
            DescribeLogDirsRequest,
            SaslAuthenticateRequest,
            CreatePartitionsRequest,
            CreateDelegationTokenRequest,
            RenewDelegationTokenRequest,
            ExpireDelegationTokenRequest,
            DescribeDelegationTokenRequest,
            DeleteGroupsRequest,
            ElectLeadersRequest,
            IncrementalAlterConfigsRequest,
            AlterPartitionReassignmentsRequest,
            ListPartitionReassignmentsRequest,
            OffsetDeleteRequest,
            DescribeClientQuotasRequest,
            AlterClientQuotasRequest,
            DescribeUserScramCredentialsRequest,
            AlterUserScramCredentialsRequest,
            VoteRequest,
            BeginQuorumEpochRequest,
            EndQuorumEpochRequest,
            DescribeQuorumRequest,
            AlterPartitionRequest,
            UpdateFeaturesRequest,
            EnvelopeRequest,
            FetchSnapshotRequest,
            DescribeClusterRequest,
            DescribeProducersRequest,
            BrokerRegistrationRequest,
            BrokerHeartbeatRequest,
            UnregisterBrokerRequest,
            DescribeTransactionsRequest,
            ListTransactionsRequest,
            AllocateProducerIdsRequest,
            ConsumerGroupHeartbeatRequest,
            ConsumerGroupDescribeRequest,
            ControllerRegistrationRequest,
            GetTelemetrySubscriptionsRequest,
            PushTelemetryRequest,
            AssignReplicasToDirsRequest,
            ListConfigResourcesRequest,
            DescribeTopicPartitionsRequest,
            ShareGroupHeartbeatRequest,
            ShareGroupDescribeRequest,
            ShareFetchRequest,
            ShareAcknowledgeRequest,
            AddRaftVoterRequest,
            RemoveRaftVoterRequest,
            UpdateRaftVoterRequest,
            InitializeShareGroupStateRequest,
            ReadShareGroupStateRequest,
            WriteShareGroupStateRequest,
            DeleteShareGroupStateRequest,
            ReadShareGroupStateSummaryRequest,
            StreamsGroupHeartbeatRequest,
            StreamsGroupDescribeRequest,
            DescribeShareGroupOffsetsRequest,
            AlterShareGroupOffsetsRequest,
            DeleteShareGroupOffsetsRequest,
            StreamsGroupTopologyDescriptionUpdateRequest,
            UnregisterControllerRequest,
        )
    };
}

#[derive(Debug)]
pub struct KnownApi {
    pub key: i16,
    pub name: &'static str,
    /// The versions that the codec has.
    pub versions: VersionRange,
    header_version: fn(i16) -> i16,
}

macro_rules! known_apis {
    ($($request:ident),* $(,)?) => {
        &[$(KnownApi {
            key: $request::KEY,
            name: api_name(stringify!($request)),
            versions: $request::VERSIONS,
            header_version: $request::header_version,
        }),*]
    };
}

/// All APIs, by key.
pub static KNOWN_APIS: &[KnownApi] = every_request!(known_apis);

/// The name of an API: that of its request type, without the suffix.
pub const fn api_name(request: &'static str) -> &'static str {
    request.split_at(request.len() - "Request".len()).0
}

pub fn known_api(key: i16) -> Option<&'static KnownApi> {
    KNOWN_APIS.binary_search_by_key(&key, |api| api.key).ok().and_then(|at| KNOWN_APIS.get(at))
}

/// The name of an API, or its key if it is private.
pub fn name_or_key(key: i16) -> String {
    known_api(key).map_or_else(|| format!("API {key}"), |api| api.name.to_owned())
}

/// The version of the header of a request. `None` if the API is unknown.
pub fn request_header_version(key: i16, version: i16) -> Option<i16> {
    known_api(key).map(|api| (api.header_version)(version))
}

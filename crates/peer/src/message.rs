//! The bodies of the private APIs, in postcard. [`super`] lists them.

use super::reverse::ReverseOffer;
use bytes::Bytes;
use common::types::{BrokerEpoch, BrokerId, Uuid};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// A node describes itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DescribeNodeRequest {
    pub node: BrokerId,
    /// The id in the quorum, which belongs to the metadata directory.
    pub member: u64,
    /// Format: [`super::MemberAddress`].
    pub address: String,
    pub cluster_id: Option<String>,
}

/// Follows a [`DescribeNodeRequest`]. Its answer follows the [`NodeDescription`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DescribeExtension {
    /// Asks for the addresses of the members that the receiver calls: see [`super::restored_copy`].
    Addresses,
    /// See [`super::reverse`].
    Reverse(ReverseOffer),
    /// Asks for the principals of both nodes: see [`super::node_access`].
    Introduction,
}

/// The state of a node and its view of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeDescription {
    pub node: BrokerId,
    pub member: u64,
    /// The id of the metadata directory.
    pub directory: Uuid,
    /// `process.roles` contains `controller`.
    pub is_controller: bool,
    pub cluster_id: Option<String>,
    /// The node has been a member of a quorum, or has voted in one.
    pub has_log: bool,
    pub leader: Option<u64>,
    /// Member and address, in the format of [`super::MemberAddress`].
    pub voters: Vec<(u64, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatRequest {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
}

/// A node asks to be a member of the quorum at this address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JoinQuorumRequest {
    pub member: u64,
    /// Format: [`super::MemberAddress`], which shows whether the node may vote.
    pub address: String,
    pub cluster_id: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JoinQuorumResponse {
    Yes,
    /// The receiver does not lead the quorum, or is busy with another change of its members.
    NotNow,
    /// The member still responds at its known address.
    IsElsewhere,
    /// The receiver belongs to this other cluster.
    OtherCluster(String),
}

/// A controller that forms a cluster asks the voter `to` for its pledge.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PledgeRequest {
    pub to: u64,
    pub from: u64,
    /// The address of `from`, in the format of [`super::MemberAddress`].
    pub address: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PledgeResponse {
    /// The receiver waits for the new cluster.
    Yes,
    /// The receiver has a log, is about to have one, or is another member.
    No,
    /// The receiver is pledged to the cluster of the controller at this address.
    To(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HeartbeatResponse {
    Yes,
    /// The receiver does not lead the quorum.
    NotLeader,
}

pub(crate) fn decode_describe_request(
    request: &[u8],
) -> Option<(DescribeNodeRequest, Option<DescribeExtension>)> {
    let (request, extension) = postcard::take_from_bytes(request).ok()?;
    Some((request, decode(extension)))
}

/// The description, and the answer to a [`DescribeExtension`] if the node knows it.
pub(crate) fn decode_description<T: DeserializeOwned>(
    response: &[u8],
) -> Option<(NodeDescription, Option<T>)> {
    let (description, answer) = postcard::take_from_bytes(response).ok()?;
    Some((description, decode(answer)))
}

/// Encodes a heartbeat with the member id of its node, which subscribes to [`super::piggyback`].
pub(crate) fn encode_heartbeat(heartbeat: HeartbeatRequest, member: u64) -> Bytes {
    encode(&(heartbeat, member))
}

pub(crate) fn decode_heartbeat(request: &[u8]) -> Option<(HeartbeatRequest, u64)> {
    decode(request)
}

/// Encodes the response to a heartbeat, with the brokers whose heartbeats are late.
pub(crate) fn encode_heartbeat_response(outcome: HeartbeatResponse, late: &[BrokerId]) -> Bytes {
    encode(&(outcome, late))
}

pub(crate) fn decode_heartbeat_response(response: &[u8]) -> Option<(HeartbeatResponse, Vec<BrokerId>)> {
    decode(response)
}

pub fn encode<T: Serialize>(message: &T) -> Bytes {
    // Encoding fails only for maps of unknown length and the like, and no message has one.
    postcard::to_vec(message).unwrap_or_default().into()
}

pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    postcard::from_bytes(bytes).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extension_follows_the_request_and_is_optional() {
        let request =
            DescribeNodeRequest { node: BrokerId(3), member: 7, address: "3@h:1".into(), cluster_id: None };
        let extended = encode(&(&request, DescribeExtension::Addresses));
        assert_eq!(extended, [&*encode(&request), &[0]].concat());
        assert_eq!(decode(&extended), Some(request.clone()));
        assert_eq!(decode_describe_request(&encode(&request)), Some((request, None)));
    }

    #[test]
    fn the_late_brokers_follow_the_outcome_of_a_heartbeat() {
        let late = vec![BrokerId(3), BrokerId(300)];
        let response = encode_heartbeat_response(HeartbeatResponse::NotLeader, &late);
        assert_eq!(*response, [1, 2, 6, 0xd8, 4]);
        assert_eq!(decode_heartbeat_response(&response), Some((HeartbeatResponse::NotLeader, late)));
    }
}

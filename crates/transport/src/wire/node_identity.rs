//! The tagged header field that protects requests between nodes from addresses that lead to the wrong node.
//!
//! In a request, it names the node for which the request is meant. Any other node does not execute the request, and
//! responds with its own identity in the same field, and without a body. The check therefore needs no round trip.

use super::ResponseFrame;
use super::header::{find_tagged_field, header_version};
use bytes::Buf;
use common::types::BrokerId;
use std::fmt;

const TAG: u32 = 10_000;
/// The number of tagged fields, 1, and that tag, as varints.
const FIELD: [u8; 3] = [1, 0x90, 0x4e];
const NO_CLIENT_ID: [u8; 2] = [0xff; 2];
/// The most that keeps the length of the field in one byte. Generated cluster ids have 22.
const MAX_CLUSTER_ID_BYTES: usize = 123;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeIdentity {
    node: BrokerId,
    /// Empty until the node has joined its cluster.
    cluster: Vec<u8>,
}

impl NodeIdentity {
    pub fn new(node: BrokerId, cluster: Option<&str>) -> NodeIdentity {
        NodeIdentity {
            node,
            cluster: cluster.unwrap_or_default().bytes().take(MAX_CLUSTER_ID_BYTES).collect(),
        }
    }

    /// The node for which a request is meant. `frame` lacks its length.
    #[inline]
    pub fn in_request(mut frame: &[u8]) -> Option<NodeIdentity> {
        let tagged_fields = frame.get(8..)?.strip_prefix(&NO_CLIENT_ID)?;
        let is_flexible = header_version(frame.get_i16(), frame.get_i16()) == Ok(2);
        is_flexible.then(|| NodeIdentity::read(tagged_fields))?
    }

    /// The node that has refused a request, or `None` for any other response. `frame` lacks its length.
    pub fn in_refusal(frame: &[u8]) -> Option<NodeIdentity> {
        NodeIdentity::read(frame.get(4..)?)
    }

    fn read(mut tagged_fields: &[u8]) -> Option<NodeIdentity> {
        let mut value = find_tagged_field(&mut tagged_fields, TAG).ok()??;
        let node = BrokerId(value.try_get_i32().ok()?);
        (value.len() <= MAX_CLUSTER_ID_BYTES).then(|| NodeIdentity { node, cluster: value.to_vec() })
    }

    /// The end of a flexible header.
    pub fn tagged_fields(&self) -> Vec<u8> {
        [&FIELD[..], &[4 + self.cluster.len() as u8], &self.node.0.to_be_bytes(), &self.cluster].concat()
    }

    /// Compares the cluster ids only if both are known.
    pub fn matches(&self, other: &NodeIdentity) -> bool {
        self.node == other.node
            && (self.cluster == other.cluster || self.cluster.is_empty() || other.cluster.is_empty())
    }

    /// The response of this node to a request for another one.
    pub fn refusal(&self, correlation_id: i32) -> ResponseFrame {
        ResponseFrame::without_body(correlation_id, &self.tagged_fields())
    }
}

impl fmt::Display for NodeIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.node)?;
        if self.cluster.is_empty() {
            Ok(())
        } else {
            write!(f, " of cluster {}", self.cluster.escape_ascii())
        }
    }
}

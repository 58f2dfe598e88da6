//! Logs the private requests that a listener has refused.

use crate::api::ControllerContext;
use common::seam;
use futures_util::FutureExt;
use peer::claimed_node;
use std::time::Duration;
use tokio::time::sleep;
use transport::wire::{ClientInfo, RequestFrame};

/// The time in which a node that joins or returns usually receives the ACLs.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// If this node `may_be_behind`, it first gets the time to receive the sender's ACL.
pub fn log(node: &ControllerContext, peer: &ClientInfo, frame: &RequestFrame, may_be_behind: bool) {
    match node.deny_node(peer, frame.header.api_key, claimed_node(frame)) {
        Some(log) if may_be_behind => drop(seam::spawn(sleep(CATCH_UP_TIME).map(|()| log()))),
        Some(log) => log(),
        None => {}
    }
}

//! The private call that lists the busiest clients of a node.

use super::context::{Context, Node};
use super::private_calls::CallResult;
use bytes::Bytes;
use host::private_call::{Encoded, Payload};
use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use transport::wire::ClientInfo;
use transport::wire::client_traffic::TrafficTotals;
use transport::wire::tagged;

/// The time over which traffic is counted.
const WINDOW: Duration = Duration::from_secs(1);
const MAX_LISTED: usize = 1_000;

pub struct ClientCount {
    count: i64,
    omits_nodes: bool,
}

impl Payload for ClientCount {
    fn to_field(&self) -> Bytes {
        tagged::encode_numbers([self.count, self.omits_nodes.into()])
    }

    fn from_field(field: Bytes) -> Option<ClientCount> {
        let mut numbers = tagged::decode_numbers(&field);
        Some(ClientCount { count: numbers.next().unwrap_or(0), omits_nodes: numbers.next() == Some(1) })
    }
}

/// Counts the traffic of all connections for a second.
pub(super) async fn busiest(
    cx: &Context<Node>,
    ClientCount { count, omits_nodes }: ClientCount,
) -> CallResult<Encoded> {
    let clients = cx.peer.neighbours();
    let before: Vec<TrafficTotals> = clients.iter().map(|client| client.traffic.totals()).collect();
    sleep(WINDOW).await;
    let growth = |(client, before): (&Arc<ClientInfo>, TrafficTotals)| {
        (client.traffic.totals().since(before), client.clone())
    };
    let mut busy: Vec<_> = clients.iter().zip(before).map(growth).collect();
    // After the window: a node's connection is recognised only by its first request.
    busy.retain(|(_, client)| !(omits_nodes && client.traffic.is_of_node() && cx.node.is_broker(client)));
    busy.sort_by_key(|(growth, _)| Reverse((growth.received + growth.sent, growth.requests)));
    busy.truncate(usize::try_from(count).unwrap_or(0).min(MAX_LISTED));
    Ok(Encoded(busy.iter().map(|(growth, client)| line(client, *growth)).collect::<String>().into()))
}

fn line(client: &ClientInfo, TrafficTotals { requests, received, sent }: TrafficTotals) -> String {
    let software = client.software().map(|(name, version)| format!("{name} {version}")).unwrap_or_default();
    let client_id = client.traffic.client_id().unwrap_or_default();
    let texts = [&*client.remote.to_string(), &*client.principal(), client_id, &*software]
        .map(|text| text.replace(char::is_control, " "));
    format!("{requests}\t{received}\t{sent}\t{}\n", texts.join("\t"))
}

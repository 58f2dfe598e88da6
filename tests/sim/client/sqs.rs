//! Requests to the SQS listeners, each on its own connection.
//!
//! Administrative actions, such as CreateQueue, need a thread of their own, which a simulated node does not have.

use crate::net::{Machine, address};
use common::seam::net;
use serde_json::Value;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

pub const SQS_PORT: u16 = 9324;

/// One attempt, which the client abandons after `patience_ms`. `None` unless it succeeds, with all entries.
pub async fn ask(node: Machine, action: &str, request: &Value, patience_ms: u64) -> Option<Value> {
    let body = request.to_string();
    let request = format!(
        "POST / HTTP/1.1\r\nHost: sqs\r\nConnection: close\r\nX-Amz-Target: AmazonSQS.{action}\r\n\
         Content-Type: application/x-amz-json-1.0\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut response = vec![];
    // A complete response counts even if its connection fails afterwards.
    let _ = timeout(Duration::from_millis(patience_ms), exchange(node, &request, &mut response)).await;
    let response = String::from_utf8(response).ok()?;
    let (head, body) = response.split_once("\r\n\r\n")?;
    assert!(!head.starts_with("HTTP/1.1 4") || !action.starts_with("Send"), "{action} is refused: {body}");
    let body: Value = serde_json::from_str(body).ok()?;
    (head.starts_with("HTTP/1.1 200") && body["Failed"][0].is_null()).then_some(body)
}

async fn exchange(node: Machine, request: &str, response: &mut Vec<u8>) -> io::Result<()> {
    let (mut input, mut output) = net::connect(address(node, SQS_PORT)).await?.into_split();
    output.write_all(request.as_bytes()).await?;
    input.read_to_end(response).await.map(drop)
}

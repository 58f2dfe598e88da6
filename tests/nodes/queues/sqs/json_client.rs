//! An SQS client without an SDK, which repeats no request by itself.

use super::cluster::Endpoints;
use crate::support::process::{hang_limit, poll};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;

/// The requests about one queue.
pub struct JsonClient {
    addresses: Vec<String>,
    queue: &'static str,
    /// Further headers, each with its line break.
    pub headers: &'static str,
}

impl JsonClient {
    pub fn of(endpoints: &Endpoints, queue: &'static str) -> JsonClient {
        let addresses = endpoints.urls("http").split(',').map(|url| url.replace("http://", "")).collect();
        JsonClient { addresses, queue, headers: "" }
    }

    /// The error is the response, or the failure of the connection. A failed entry fails the whole batch.
    pub fn ask(&self, node: i32, action: &str, mut request: Value) -> Result<Value, String> {
        request["QueueUrl"] = self.queue.into();
        let (address, body) = (&self.addresses[node as usize - 1], request.to_string());
        let request = format!(
            "POST / HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nX-Amz-Target: AmazonSQS.{action}\r\n\
             Content-Type: application/x-amz-json-1.0\r\n{}Content-Length: {}\r\n\r\n{body}",
            self.headers,
            body.len()
        );
        let mut response = String::new();
        let exchanged = TcpStream::connect(address).and_then(|mut stream| {
            stream.set_read_timeout(Some(hang_limit()))?;
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut response)
        });
        exchanged.map_err(|error| error.to_string())?;
        let body = response.split_once("\r\n\r\n").and_then(|(_, body)| body.parse::<Value>().ok());
        let has_succeeded =
            |body: &Value| response.starts_with("HTTP/1.1 200") && body["Failed"][0].is_null();
        body.filter(has_succeeded).ok_or(response)
    }

    /// One request to node 1, which must succeed.
    #[track_caller]
    pub fn call(&self, action: &str, request: Value) -> Value {
        self.ask(1, action, request).unwrap()
    }

    /// Waits for exactly so many messages, which then stay hidden. Sorts them by their bodies.
    #[track_caller]
    pub fn take(&self, count: usize) -> Vec<Value> {
        let request = json!({
            "MaxNumberOfMessages": 10, "VisibilityTimeout": 3600, "WaitTimeSeconds": count.min(1), "AttributeNames": ["All"]
        });
        let mut messages = vec![];
        poll(|| {
            let response = self.call("ReceiveMessage", request.clone());
            messages.extend(response["Messages"].as_array().into_iter().flatten().cloned());
            (messages.len() >= count).then_some(())
        });
        assert_eq!(messages.len(), count, "{messages:?}");
        messages.sort_by_key(|message| message["Body"].to_string());
        messages
    }

    /// Receives and deletes messages, which must have these bodies.
    #[track_caller]
    pub fn finish(&self, bodies: &[&str]) {
        for (message, body) in self.take(bodies.len()).iter().zip(bodies) {
            assert_eq!(message["Body"], *body);
            self.call("DeleteMessage", json!({"ReceiptHandle": message["ReceiptHandle"]}));
        }
    }

    pub fn node(&self, turn: usize) -> i32 {
        1 + (turn % self.addresses.len()) as i32
    }

    /// Asks the nodes in turn, beginning with the one after `turn`, until one succeeds.
    #[track_caller]
    pub fn insist(&self, turn: &mut usize, action: &str, request: &Value) -> Value {
        let mut error = String::new();
        let response = poll(|| {
            *turn += 1;
            self.ask(self.node(*turn), action, request.clone()).map_err(|it| error = it).ok()
        });
        response.unwrap_or_else(|| panic!("{action}: {error}"))
    }
}

/// The request for a batch with these entries.
pub fn batch(entries: impl IntoIterator<Item = Value>) -> Value {
    let numbered = entries.into_iter().enumerate().map(|(nth, mut entry)| {
        entry["Id"] = nth.to_string().into();
        entry
    });
    json!({"Entries": Vec::from_iter(numbered)})
}

//! Clients of SQS's JSON protocol, whose requests resemble those of boto3.

use super::wire::Wire;
use crate::system::read_http_body;
use anyhow::{Context, Result, ensure};
use rustix::event::{Timespec, epoll};
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{BufReader, Write};
use std::mem::MaybeUninit;
use std::net::TcpStream;
use std::os::fd::OwnedFd;

/// The most messages in a request or a response.
pub const BATCH_MESSAGES: usize = 10;
pub const MAX_WAIT_SECONDS: u32 = 20;

/// A broker without logins does not verify the signature.
const HEADERS: &str = "Accept-Encoding: identity\r\n\
    Content-Type: application/x-amz-json-1.0\r\n\
    x-amzn-query-mode: true\r\n\
    User-Agent: Boto3/1.45.11 md/Botocore#1.45.11 ua/2.1 os/linux#6.12.0-generic md/arch#x86_64 \
    lang/python#3.11.7 md/pyimpl#CPython m/e,Z,E,N,b cfg/retry-mode#standard Botocore/1.45.11\r\n\
    X-Amz-Date: 20270101T120000Z\r\n\
    Authorization: AWS4-HMAC-SHA256 Credential=any/20270101/us-east-1/sqs/aws4_request, \
    SignedHeaders=content-type;host;x-amz-date;x-amz-target;x-amzn-query-mode, \
    Signature=0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef\r\n\
    amz-sdk-invocation-id: 01234567-89ab-4def-8123-456789abcdef\r\n\
    amz-sdk-request: attempt=1; max=3\r\n";

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SqsResponse {
    pub message_id: String,
    pub messages: Vec<ReceivedJob>,
    successful: Vec<serde::de::IgnoredAny>,
    failed: Vec<Value>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ReceivedJob {
    pub message_id: String,
    pub receipt_handle: String,
    pub body: String,
}

/// A connection for the requests about one queue.
pub struct SqsClient {
    socket: BufReader<TcpStream>,
    address: String,
    url: String,
}

impl SqsClient {
    pub fn connect(address: &str, queue: &str) -> Result<SqsClient> {
        let socket = BufReader::new(Wire::connect(address)?.socket);
        Ok(SqsClient {
            socket,
            address: address.into(),
            url: format!("http://{address}/123456789012/{queue}"),
        })
    }

    /// The body of a request about the queue.
    pub fn body(&self, mut parameters: Value) -> String {
        parameters["QueueUrl"] = self.url.as_str().into();
        parameters.to_string()
    }

    /// The body of a batch request, with an entry for each value.
    pub fn batch_body<'a>(&self, field: &str, values: impl Iterator<Item = &'a str>) -> String {
        let entries = values.enumerate().map(|(nth, value)| json!({"Id": nth.to_string(), field: value}));
        self.body(json!({"Entries": Vec::from_iter(entries)}))
    }

    /// Writes the head and the body separately, as boto3 does. That can wake the broker twice.
    pub fn write(&mut self, action: &str, body: &str) -> Result<()> {
        let (host, length) = (&self.address, body.len());
        let head = format!(
            "POST / HTTP/1.1\r\nHost: {host}\r\nX-Amz-Target: AmazonSQS.{action}\r\n\
             {HEADERS}Content-Length: {length}\r\n\r\n"
        );
        self.socket.get_mut().write_all(head.as_bytes())?;
        Ok(self.socket.get_mut().write_all(body.as_bytes())?)
    }

    pub fn read(&mut self) -> Result<SqsResponse> {
        Ok(serde_json::from_slice(&read_http_body(&mut self.socket)?)?)
    }

    pub fn ask(&mut self, action: &str, body: &str) -> Result<SqsResponse> {
        self.write(action, body)?;
        self.read().with_context(|| format!("{action} failed"))
    }

    /// Fails unless so many entries succeed.
    pub fn ask_batch(&mut self, action: &str, body: &str, entries: usize) -> Result<()> {
        let SqsResponse { successful, failed, .. } = self.ask(action, body)?;
        let count = successful.len();
        ensure!(count == entries, "{action} succeeded for {count} entries; failures: {failed:?}");
        Ok(())
    }

    pub fn begin_poll(&mut self, wait_seconds: u32) -> Result<()> {
        let parameters = json!({"MaxNumberOfMessages": BATCH_MESSAGES, "WaitTimeSeconds": wait_seconds});
        self.write("ReceiveMessage", &self.body(parameters))
    }
}

/// Workers with a long poll each. One thread serves them, so their number adds no work to the load generator.
pub struct LongPolls {
    workers: Vec<SqsClient>,
    epoll: OwnedFd,
}

impl LongPolls {
    pub fn new() -> Result<LongPolls> {
        Ok(LongPolls { workers: vec![], epoll: epoll::create(epoll::CreateFlags::CLOEXEC)? })
    }

    pub fn add(&mut self, mut worker: SqsClient, wait_seconds: u32) -> Result<()> {
        let nth = epoll::EventData::new_u64(self.workers.len() as u64);
        epoll::add(&self.epoll, worker.socket.get_ref(), nth, epoll::EventFlags::IN)?;
        worker.begin_poll(wait_seconds)?;
        self.workers.push(worker);
        Ok(())
    }

    /// The next worker whose poll ends, and its messages.
    pub fn next_response(&mut self) -> Result<(&mut SqsClient, Vec<ReceivedJob>)> {
        let timeout = Timespec { tv_sec: (2 * MAX_WAIT_SECONDS).into(), tv_nsec: 0 };
        let mut events = [MaybeUninit::uninit()];
        let (ready, _) = epoll::wait(&self.epoll, &mut events, Some(&timeout))?;
        let nth = ready.first().context("no poll was answered")?.data;
        let worker = &mut self.workers[nth.u64() as usize];
        let messages = worker.read()?.messages;
        Ok((worker, messages))
    }
}

//! Connections that a handler takes over.

use common::testing::hang_limit;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::service::{Client, TestService, in_time, request, serve, settings};
use crate::ConnectionSettings;
use transport::wire::RequestFrame;
use transport::wire::response_stream::{BorrowedFrame, FrameOutput, StreamHandler};

const MAX_REQUEST_LEN: usize = 100;
/// A response is larger than the buffer of the socket.
const REPEATS: usize = 100_000;

/// Responds with the body of each request, [`REPEATS`] times. It refuses an empty one.
#[derive(Default)]
pub struct RepeatingStream(Mutex<VecDeque<RequestFrame>>);

impl StreamHandler for RepeatingStream {
    fn max_request_len(&self) -> usize {
        MAX_REQUEST_LEN
    }

    fn receive(&self, frame: &RequestFrame) -> Result<(), &'static str> {
        if frame.body.is_empty() {
            return Err("requested by the test");
        }
        self.0.lock().push_back(frame.clone());
        Ok(())
    }

    fn respond(&self, mut output: Box<dyn FrameOutput>) -> BoxFuture<'_, io::Error> {
        Box::pin(poll_fn(move |cx| {
            loop {
                if let Err(error) = ready!(output.poll_flush(cx)) {
                    return Poll::Ready(error);
                }
                let Some(frame) = self.0.lock().pop_front() else { return Poll::Pending };
                let body = frame.body.repeat(REPEATS);
                let len = 4 + body.len() as u32;
                let memory =
                    [&len.to_be_bytes()[..], &frame.header.correlation_id.to_be_bytes(), &body].concat();
                output.send(BorrowedFrame { memory: &memory, files: &[] }).unwrap();
            }
        }))
    }
}

#[tokio::test]
async fn a_stream_continues_the_requests_and_responses_of_its_connection() {
    let service = TestService::default();
    let (_server, address) =
        serve(ConnectionSettings { send_buffer: Some(64 << 10), ..settings() }, &service);
    let mut client = Client::connect(address).await;
    let last = request(4, b"second");
    let (early, late) = last.split_at(7);
    client.send(&[&request(1, b"l")[..], &request(2, b"s"), &request(3, b"first"), early].concat()).await;
    service.open(1);
    for (id, body) in [(1, b"l".to_vec()), (2, vec![]), (3, b"first".repeat(REPEATS))] {
        assert!(in_time(client.reply()).await == Some((id, body.into())), "response {id}");
    }
    client.send(late).await;
    assert!(in_time(client.reply()).await == Some((4, b"second".repeat(REPEATS).into())));
}

#[tokio::test]
async fn a_refused_request_closes_a_stream() {
    let (_server, address) = serve(settings(), &TestService::default());
    let too_long = (MAX_REQUEST_LEN as u32 + 1).to_be_bytes();
    let without_header = [0, 0, 0, 1, 7];
    for refused in [&request(2, b"")[..], &too_long, &(-1_i32).to_be_bytes(), &without_header] {
        let mut client = Client::connect(address).await;
        client.call(1, b"s").await.unwrap();
        client.send(refused).await;
        in_time(client.closed()).await;
    }
}

#[tokio::test]
async fn a_stream_without_requests_is_closed() {
    let settings = ConnectionSettings { max_idle: Duration::from_millis(200), ..settings() };
    let (_server, address) = serve(settings, &TestService::default());
    let mut client = Client::connect(address).await;
    client.send(&request(1, b"s")).await;
    in_time(async { while client.reply().await.is_some() {} }).await;
}

#[tokio::test]
async fn a_stream_does_not_delay_the_stop() {
    let (server, address) = serve(settings(), &TestService::default());
    let mut client = Client::connect(address).await;
    client.call(1, b"s").await.unwrap();
    in_time(server.stop(2 * hang_limit())).await;
    in_time(client.closed()).await;
}

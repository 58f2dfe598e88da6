//! Lets several clients have requests in flight on one connection, which saves them a round trip each.
//!
//! A broker responds in order. So if a lane is dropped before its responses have arrived, as after a timeout, all
//! lanes fail with [`io::ErrorKind::Interrupted`] instead of waiting behind it.

use super::link::Link;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

pub(crate) struct LinkLane {
    shared: Arc<Mutex<SharedLink>>,
    /// The numbers of its requests in flight, the oldest first.
    awaited: VecDeque<u64>,
}

struct SharedLink {
    link: Link,
    sent: u64,
    received: u64,
    /// The responses that their lanes have not taken yet, by number.
    responses: BTreeMap<u64, Bytes>,
    failure: Option<(io::ErrorKind, String)>,
    /// The link itself wakes only the lane that has polled it last.
    waiting: Vec<Waker>,
}

impl LinkLane {
    /// The link has no requests in flight.
    pub fn new(link: Link) -> LinkLane {
        let shared = SharedLink {
            link,
            sent: 0,
            received: 0,
            responses: BTreeMap::new(),
            failure: None,
            waiting: vec![],
        };
        LinkLane { shared: Arc::new(Mutex::new(shared)), awaited: VecDeque::new() }
    }

    pub fn another(&self) -> LinkLane {
        LinkLane { shared: self.shared.clone(), awaited: VecDeque::new() }
    }

    pub fn with_link<T>(&self, operation: impl FnOnce(&mut Link) -> T) -> T {
        operation(&mut lock(&self.shared).link)
    }

    /// `None` if another lane exists, or a request is in flight.
    pub fn idle_link(&mut self) -> Option<&mut Link> {
        let shared = Arc::get_mut(&mut self.shared)?.get_mut().ok()?;
        (shared.failure.is_none() && shared.sent == shared.received).then_some(&mut shared.link)
    }

    pub fn is_closed(&self) -> bool {
        let mut shared = lock(&self.shared);
        shared.failure.is_some() || shared.sent == shared.received && shared.link.is_closed()
    }

    pub fn queue(&mut self, frame: Bytes) {
        let mut shared = lock(&self.shared);
        shared.link.queue(frame);
        self.awaited.push_back(shared.sent);
        shared.sent += 1;
    }

    pub fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Bytes>> {
        let mut shared = lock(&self.shared);
        loop {
            if let Some(response) = self.awaited.front().and_then(|number| shared.responses.remove(number)) {
                self.awaited.pop_front();
                return Poll::Ready(Ok(response));
            }
            if let Some((kind, why)) = &shared.failure {
                return Poll::Ready(Err(io::Error::new(*kind, why.clone())));
            }
            let Poll::Ready(outcome) = shared.link.poll_response(cx) else {
                if !shared.waiting.iter().any(|waker| waker.will_wake(cx.waker())) {
                    shared.waiting.push(cx.waker().clone());
                }
                return Poll::Pending;
            };
            shared.note(outcome);
        }
    }
}

fn lock(shared: &Mutex<SharedLink>) -> MutexGuard<'_, SharedLink> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedLink {
    fn note(&mut self, outcome: io::Result<Bytes>) {
        match outcome {
            Ok(response) => {
                self.responses.insert(self.received, response);
                self.received += 1;
            }
            Err(error) => _ = self.failure.get_or_insert((error.kind(), error.to_string())),
        }
        self.waiting.drain(..).for_each(Waker::wake);
    }
}

impl Drop for LinkLane {
    fn drop(&mut self) {
        let mut shared = lock(&self.shared);
        if self.awaited.back().is_some_and(|last| *last >= shared.received) {
            shared.note(Err(io::ErrorKind::Interrupted.into()));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::scripted_broker::{ScriptedRequest, client_of};
    use crate::{ClientError, ClusterBroker, ClusterClient, Destination};
    use config::HostPort;
    use futures_util::future::{join, try_join};
    use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
    use std::time::Duration;
    use tokio::time::timeout;

    /// The broker responds with the number of the request.
    async fn ask(client: &mut ClusterClient) -> Result<i32, ClientError> {
        Ok(client
            .call(Destination::Any, i16::MAX, &DescribeLogDirsRequest::default())
            .await?
            .throttle_time_ms)
    }

    fn numbered(request: &ScriptedRequest) -> Option<bytes::Bytes> {
        request.respond(&DescribeLogDirsResponse::default().with_throttle_time_ms(request.number as i32))
    }

    #[tokio::test(start_paused = true)]
    async fn many_items_wait_together_and_keep_their_order() {
        let (mut client, begun) = (client_of(numbered).await, tokio::time::Instant::now());
        let work = async |lane: &mut ClusterClient, item: u64| {
            tokio::time::sleep(Duration::from_millis(1000 - item)).await;
            ask(lane).await.map_err(|_| 0).and(if item == 100 || item == 101 { Err(item) } else { Ok(item) })
        };
        assert_eq!(client.in_lanes((0..100).collect(), work).await, Ok((0..100).collect()));
        assert_eq!(begun.elapsed().as_secs(), 3, "1, 8, 64 and 27 items");
        assert_eq!(client.in_lanes((90..900).collect(), work).await, Err(100));
        assert_eq!(ask(&mut client).await.unwrap(), 100 + 1 + 8 + 64);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_behind_an_abandoned_one_is_repeated_on_another_connection() {
        let mut first = client_of(|request| numbered(request).filter(|_| request.number != 2)).await;
        let address = HostPort { host: "this node".into(), port: 0 };
        first.brokers.insert(1, ClusterBroker { id: 1, address, rack: None });
        let mut second = first.lane();
        assert_eq!(try_join(ask(&mut first), ask(&mut second)).await.unwrap(), (0, 1));
        let impatient = timeout(Duration::from_secs(1), ask(&mut first));
        let (abandoned, repeated) = join(impatient, second.retry(ask)).await;
        assert_eq!((abandoned.is_err(), repeated.unwrap()), (true, 3));
    }
}

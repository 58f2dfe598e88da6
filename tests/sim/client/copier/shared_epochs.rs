//! A copier without KIP-890, like librdkafka with a short `socket.timeout.ms`. It keeps its epoch, and repeats a
//! request that times out on a new connection.

use super::*;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use std::time::Duration;
use tokio::time::timeout;

/// The version of all requests to coordinators.
pub const VERSION: i16 = 3;
const SOCKET_TIMEOUT: Duration = Duration::from_secs(1);

/// A coordinator, and the connection to it.
struct Coordinator {
    client: Client,
    id: String,
    key_type: i8,
    wire: Option<Wire>,
}

impl Coordinator {
    /// Repeats a request until `code_of` finds a final result in its response, or the work ends.
    async fn ask<R: Request>(&mut self, request: &R, code_of: fn(&R::Response) -> i16) -> io::Result<()> {
        use ResponseError::*;
        while self.client.phase() == Phase::Work {
            let response = timeout(SOCKET_TIMEOUT, self.call(request)).await.ok().and_then(Result::ok);
            let code = response.as_ref().map_or(NetworkException.code(), code_of);
            match ResponseError::try_from_code(code) {
                Some(ConcurrentTransactions | CoordinatorLoadInProgress) => {}
                Some(NetworkException | NotCoordinator | CoordinatorNotAvailable) => self.wire = None,
                _ => return checked(code),
            }
            sleep(RETRY_INTERVAL).await;
        }
        Err(io::Error::other("the work has ended"))
    }

    async fn call<R: Request>(&mut self, request: &R) -> io::Result<R::Response> {
        let wire = match &mut self.wire {
            Some(wire) => wire,
            none => none.insert(coordinator(&self.client, &self.id, self.key_type).await?),
        };
        wire.call(VERSION, request).await
    }
}

impl Copier {
    /// Copies until an error. The pauses keep each transaction open for a late request.
    pub(super) async fn copy_in_one_epoch(&mut self) -> io::Result<()> {
        let [mut transactions, mut group] = [TRANSACTION, GROUP].map(|key_type| Coordinator {
            client: self.client.clone(),
            id: self.id.clone(),
            key_type,
            wire: None,
        });
        let identity @ (producer, epoch) = self.init(&mut self.coordinator(TRANSACTION).await?).await?;
        let mut position = self.position().await?;
        self.sequences.fill(0);
        loop {
            self.add_partitions(&mut transactions, identity).await?;
            let next = position + 2 + self.client.below(MAX_INPUTS) as i64;
            self.begin(position..next);
            let middle = (position + next) / 2;
            for inputs in [position..middle, middle..next] {
                for partition in 0..PARTITIONS {
                    self.produce(producer, epoch, partition, inputs.clone()).await?;
                }
                self.client.pause(200).await;
            }
            let offsets = position_request(&self.id, identity, COPIES, next);
            group.ask(&offsets, |response| response.topics[0].partitions[0].error_code).await?;
            self.client.pause(200).await;
            let commits = self.client.below(2) == 0;
            if commits {
                self.ended(Outcome::Unknown);
            }
            transactions
                .ask(&end_request(&self.id, identity, commits), |response| response.error_code)
                .await?;
            if commits {
                self.ended(Outcome::Committed);
                position = next;
            }
        }
    }

    /// Adds the partitions of the copies and of the group's offsets.
    async fn add_partitions(&self, to: &mut Coordinator, (producer, epoch): Identity) -> io::Result<()> {
        let (id, producer) = (TransactionalId(text(&self.id)), ProducerId(producer));
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(TopicName(text(COPIES)))
            .with_partitions((0..PARTITIONS).collect());
        let partitions = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(id.clone())
            .with_v3_and_below_producer_id(producer)
            .with_v3_and_below_producer_epoch(epoch)
            .with_v3_and_below_topics(vec![topic]);
        to.ask(&partitions, |response| {
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
        .await?;
        let offsets = AddOffsetsToTxnRequest::default()
            .with_transactional_id(id)
            .with_producer_id(producer)
            .with_producer_epoch(epoch)
            .with_group_id(GroupId(text(&self.id)));
        to.ask(&offsets, |response| response.error_code).await
    }
}

//! A producer that holds each transaction open for some seconds. Meanwhile its coordinator may change. Nobody else uses
//! its transactional id, and its timeout is long, so that every transaction can be committed.

use super::wire::{Wire, checked, text};
use super::{Client, PORT, Phase};
use crate::net::address;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::*;
use std::io;

const ID: &str = "holder";
const TRANSACTION: i8 = 1;
const FIND_COORDINATOR: i16 = 3;
const INIT_PRODUCER_ID: i16 = 5;
const ADD_OFFSETS_TO_TXN: i16 = 4;
const END_TXN: i16 = 5;
/// `transaction.timeout.ms`: longer than any scenario.
const TIMEOUT_MS: i32 = 900_000;
/// The longest time between the begin of a transaction and its commit, ms.
const MAX_HOLD: usize = 10_000;

/// Runs until the scenario ends.
pub async fn run(client: Client) {
    let (mut producer, mut epoch) = client.until_done(|| init(&client, TIMEOUT_MS)).await;
    while client.phase() == Phase::Work {
        client.until_done(|| begin(&client, producer, epoch)).await;
        client.pause(MAX_HOLD).await;
        (producer, epoch) = match client.until_done(|| commit(&client, producer, epoch)).await {
            Ok(next) => next,
            Err(error) => {
                client.history.violated(format!("a transaction was aborted before its timeout: {error}"));
                client.until_done(|| init(&client, TIMEOUT_MS)).await
            }
        };
    }
    client.history.finished();
}

async fn coordinator(client: &Client) -> io::Result<Wire> {
    let request = FindCoordinatorRequest::default().with_key(text(ID)).with_key_type(TRANSACTION);
    let answer = client.any_broker().await?.call(FIND_COORDINATOR, &request).await?;
    checked(answer.error_code)?;
    client.connect(address(answer.node_id.0 as u8, PORT)).await
}

pub async fn init(client: &Client, timeout_ms: i32) -> io::Result<(i64, i16)> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text(ID))))
        .with_transaction_timeout_ms(timeout_ms)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    let answer = coordinator(client).await?.call(INIT_PRODUCER_ID, &request).await?;
    checked(answer.error_code)?;
    Ok((answer.producer_id.0, answer.producer_epoch))
}

pub async fn begin(client: &Client, producer: i64, epoch: i16) -> io::Result<()> {
    let request = AddOffsetsToTxnRequest::default()
        .with_transactional_id(TransactionalId(text(ID)))
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_group_id(GroupId(text(ID)));
    checked(coordinator(client).await?.call(ADD_OFFSETS_TO_TXN, &request).await?.error_code)
}

/// Returns the id and epoch of the next transaction, or why there is nothing to commit. Other errors are transient.
pub async fn commit(
    client: &Client,
    producer: i64,
    epoch: i16,
) -> io::Result<Result<(i64, i16), ResponseError>> {
    let request = EndTxnRequest::default()
        .with_transactional_id(TransactionalId(text(ID)))
        .with_producer_id(ProducerId(producer))
        .with_producer_epoch(epoch)
        .with_committed(true);
    let answer = coordinator(client).await?.call(END_TXN, &request).await?;
    match ResponseError::try_from_code(answer.error_code) {
        Some(error @ (ResponseError::ProducerFenced | ResponseError::InvalidTxnState)) => Ok(Err(error)),
        Some(error) => Err(io::Error::other(error)),
        None => Ok(Ok((answer.producer_id.0, answer.producer_epoch))),
    }
}

//! DescribeTransactions and ListTransactions.

use super::loaded;
use crate::api::authorizer::Resource;
use crate::api::context::Context;
use crate::api::metadata::topic_name;
use crate::api::request_merge::first_of_each;
use crate::api::{Api, ApiReply, Handled};
use common::types::{ErrorCode, Wall, whole_match};
use coordinator::transaction::command::{DescribedTransaction, ListTransactions, ListedTransaction};
use coordinator::transaction::record::{TransactionRecord, TransactionStatus};
use kafka_protocol::messages::describe_transactions_response::{self, TopicData};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::StrBytes;
use metadata::change::Operation;
use std::collections::BTreeMap;
use std::time::Duration;
use transport::wire::text;

impl Api for DescribeTransactionsRequest {
    async fn handle(self, cx: Context) -> Handled<DescribeTransactionsResponse> {
        Ok(ApiReply::of(async move {
            let mut states = vec![];
            for id in first_of_each(self.transactional_ids, TransactionalId::clone) {
                let found = match cx.authorize(Operation::Describe, Resource::TransactionalId(&id)) {
                    Ok(_) => {
                        loaded(&cx, &id).await;
                        cx.node.services.transactions.describe(id.to_string()).await
                    }
                    Err(code) => Err(code),
                };
                states.push(described(&cx, id, found));
            }
            DescribeTransactionsResponse::default().with_transaction_states(states)
        })
        .await)
    }
}

fn described(
    cx: &Context,
    id: TransactionalId,
    found: Result<DescribedTransaction, ErrorCode>,
) -> describe_transactions_response::TransactionState {
    let state = describe_transactions_response::TransactionState::default().with_transactional_id(id);
    let record = match found.and_then(|found| found.ok_or(ErrorCode::TransactionalIdNotFound)) {
        Ok(record) => record,
        Err(code) => return state.with_error_code(code.code()),
    };
    let TransactionRecord { producer, timeout_ms, status, partitions, started, .. } = record;
    let image = cx.image();
    let mut topics = BTreeMap::<String, Vec<i32>>::new();
    let is_visible = |(topic, _): &(String, i32)| cx.may(&image, Operation::Describe, Resource::Topic(topic));
    for (topic, partition) in partitions.into_iter().filter(is_visible) {
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(topic, partitions)| {
        TopicData::default().with_topic(topic_name(&topic)).with_partitions(partitions)
    });
    state
        .with_transaction_state(text(status.name()))
        .with_transaction_timeout_ms(timeout_ms)
        .with_transaction_start_time_ms(started.map_or(-1, Wall::unix_ms))
        .with_producer_id(ProducerId(producer.id))
        .with_producer_epoch(producer.epoch)
        .with_topics(topics.collect())
}

impl Api for ListTransactionsRequest {
    async fn handle(self, cx: Context) -> Handled<ListTransactionsResponse> {
        Ok(ApiReply::of(async move {
            let pattern = self.transactional_id_pattern.filter(|pattern| !pattern.is_empty());
            let pattern = match pattern.map(|pattern| whole_match(&pattern)) {
                Some(Err(_)) => return Self::refuse(ErrorCode::InvalidRegularExpression),
                Some(Ok(pattern)) => Some(pattern),
                None => None,
            };
            let status = |name: &StrBytes| {
                TransactionStatus::ALL.into_iter().find(|status| status.name() == name.as_str())
            };
            let (known, unknown): (Vec<_>, Vec<_>) =
                self.state_filters.into_iter().partition(|name| status(name).is_some());
            let response = ListTransactionsResponse::default();
            if known.is_empty() && !unknown.is_empty() {
                return response.with_unknown_state_filters(unknown);
            }
            let list = ListTransactions {
                statuses: known.iter().filter_map(status).collect(),
                producers: self.producer_id_filters.iter().map(|id| id.0).collect(),
                longer_than: u64::try_from(self.duration_filter).ok().map(Duration::from_millis),
            };
            match cx.node.services.transactions.list(list).await {
                Ok(mut found) => {
                    let image = cx.image();
                    found.retain(|transaction| {
                        pattern.as_ref().is_none_or(|pattern| pattern.is_match(&transaction.id))
                            && cx.may(&image, Operation::Describe, Resource::TransactionalId(&transaction.id))
                    });
                    let states = found.into_iter().map(listed).collect();
                    response.with_unknown_state_filters(unknown).with_transaction_states(states)
                }
                Err(code) => Self::refuse(code),
            }
        })
        .await)
    }

    fn refuse(code: ErrorCode) -> ListTransactionsResponse {
        ListTransactionsResponse::default().with_error_code(code.code())
    }
}

fn listed(found: ListedTransaction) -> list_transactions_response::TransactionState {
    list_transactions_response::TransactionState::default()
        .with_transactional_id(TransactionalId(StrBytes::from_string(found.id)))
        .with_producer_id(ProducerId(found.producer_id))
        .with_transaction_state(text(found.status.name()))
}

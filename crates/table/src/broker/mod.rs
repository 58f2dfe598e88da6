//! The part that every broker has in the tables, and the steps that brokers ask of each other.

mod conversion;
mod converter;
mod holds;
mod probe;
mod schemas;

pub(crate) use conversion::{ConvertRequest, Converted, LedSpan, SpanStop};
pub(crate) use holds::release_logs;
pub(crate) use probe::TopicProbe;
pub(crate) use schemas::Schemas;

use crate::committer::queries;
use crate::error::{TableError, TableResult};
use crate::jobs::{JobKey, Jobs};
use crate::reports;
use bytes::Bytes;
use common::types::{BrokerId, ErrorCode, Uuid};
use converter::ConversionBudget;
use futures_util::future::{BoxFuture, FutureExt};
use host::LocalBroker;
use host::private_call::{Encoded, PrivateCall, to_json};
use host::steps::Steps;
use metadata::MetadataImage;
use metadata::change::TableDefinition;
use peer::{LeaderClient, LeaderRoute};
use probe::ProbeRequest;
use schema::registry::RegistryState;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use storage::sync::Mutex;
use tiered::{RemoteStore, TableFiles};
use tokio::runtime::Handle;
use transport::wire::tagged;

pub const TABLE_STEP_CALL: PrivateCall<TableStep, Encoded> = PrivateCall::new(tagged::TABLE_STEP);
const MAX_IDLE_CLIENTS: usize = 16;

/// Returns a state of the schema registry that has every schema that was registered before the call.
pub type SchemaCatchUp =
    Box<dyn Fn() -> BoxFuture<'static, Result<Arc<RegistryState>, ErrorCode>> + Send + Sync>;

pub struct TableServices {
    pub(crate) broker: LocalBroker,
    steps: Arc<Steps>,
    store: Option<Arc<RemoteStore>>,
    registry: SchemaCatchUp,
    budget: ConversionBudget,
    pub(crate) jobs: Jobs,
    /// The thread of the tables, once the cluster has one. Uploads run there, so that they delay no client.
    pub(crate) thread: OnceLock<Handle>,
    /// For the steps that are answered from memory.
    quick_client: LeaderClient,
    /// A connection delivers its responses in order, so each other step has a client to itself.
    idle_clients: Mutex<Vec<LeaderClient>>,
    new_client: Box<dyn Fn() -> LeaderClient + Send + Sync>,
}

#[derive(Serialize, Deserialize)]
#[serde(transparent)]
pub struct TableStep(BrokerStep);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum BrokerStep {
    // For the leaders of partitions.
    Probe(ProbeRequest),
    Convert(ConvertRequest),
    /// For the transaction coordinators.
    AwaitMarkers,
    // For committers.
    Positions(Vec<Uuid>),
    /// With a time limit, the table is brought up to date first.
    Load {
        table: Uuid,
        within: Option<Duration>,
    },
    Report(Vec<JobKey>),
}

impl BrokerStep {
    fn is_quick(&self) -> bool {
        matches!(
            self,
            BrokerStep::Probe(ProbeRequest { awaits_commit: false, .. })
                | BrokerStep::Positions(_)
                | BrokerStep::Load { within: None, .. }
        )
    }
}

impl TableServices {
    pub fn new(
        steps: Arc<Steps>,
        store: Option<Arc<RemoteStore>>,
        registry: SchemaCatchUp,
        new_client: Box<dyn Fn() -> LeaderClient + Send + Sync>,
    ) -> TableServices {
        TableServices {
            broker: steps.broker.clone(),
            steps,
            store,
            registry,
            budget: ConversionBudget::new(),
            jobs: Jobs::default(),
            thread: OnceLock::new(),
            quick_client: new_client(),
            idle_clients: Mutex::default(),
            new_client,
        }
    }

    pub(crate) fn store(&self) -> TableResult<&Arc<RemoteStore>> {
        let lacking =
            || TableError::Store(format!("broker {} has no drave.remote.storage.url", self.broker.id));
        self.store.as_ref().ok_or_else(lacking)
    }

    pub(crate) fn files(&self, table: &TableDefinition) -> TableResult<TableFiles> {
        Ok(TableFiles::new(self.store()?, &table.topic_name, table.id))
    }

    /// Makes one attempt, which ends early if the broker is fenced.
    pub(crate) async fn ask<T: DeserializeOwned>(
        self: &Arc<Self>,
        id: BrokerId,
        step: BrokerStep,
        limit: Duration,
    ) -> TableResult<T> {
        let failed = |why: &dyn ToString| TableError::Broker(id, why.to_string());
        let pooled = || self.idle_clients.lock().pop().unwrap_or_else(&self.new_client);
        let own_client = (id != self.broker.id && !step.is_quick()).then(pooled);
        let client = own_client.as_ref().unwrap_or(&self.quick_client);
        let is_up = |image: &MetadataImage| {
            id == self.broker.id || image.brokers.get(id).is_some_and(|broker| !broker.fenced)
        };
        let response = match client.route(|image| is_up(image).then_some(id)) {
            None => return Err(failed(&"it is fenced")),
            Some(LeaderRoute::Local) => perform_step(self, TableStep(step)).await,
            Some(LeaderRoute::Remote(to)) => {
                let sent = TABLE_STEP_CALL.send(&to, &TableStep(step), limit).await;
                sent.map_err(|error| failed(&error))?.map_err(|code| failed(&code))?.0
            }
        };
        let mut idle = self.idle_clients.lock();
        if idle.len() < MAX_IDLE_CLIENTS {
            idle.extend(own_client);
        }
        serde_json::from_slice(&response).map_err(|error| failed(&error))
    }
}

/// The response is JSON. It is boxed, because some steps ask for others.
pub fn perform_step(tables: &Arc<TableServices>, TableStep(step): TableStep) -> BoxFuture<'_, Bytes> {
    Box::pin(async move {
        match step {
            BrokerStep::Probe(request) => to_json(probe::serve(&tables.broker, request).await),
            BrokerStep::Convert(request) => to_json(converter::convert(tables, request).await),
            BrokerStep::AwaitMarkers => probe::await_own_markers(&tables.steps).map(to_json).await,
            BrokerStep::Positions(ids) => to_json(holds::positions(tables, &ids)),
            BrokerStep::Load { table, within } => to_json(queries::load(tables, table, within).await),
            BrokerStep::Report(keys) => to_json(reports::of_jobs(tables, keys).await),
        }
    })
}

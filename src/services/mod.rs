//! The work that a broker does on its own: background tasks, and their calls to other brokers.
//!
//! Request handlers use this module, never the reverse.
//!
//! | to | use |
//! |---|---|
//! | run until the broker stops | an `async fn`, listed in `broker::tasks` |
//! | run while this broker leads a partition | `LeaderTasks`, from [`leaders::events::role_changed`] |
//! | call the leader of a partition | [`LeaderClient::route`] and `host::leader_calls::send` or `PrivateCall::send` |

pub mod access;
pub mod activity;
pub mod balancer;
pub mod cordon;
pub mod failed_links;
pub mod lag;
pub mod leaders;
mod oversized_records;
pub mod queues;
pub mod schedules;
pub mod schemas;
pub mod scrub;
pub mod share_groups;
mod steps;
#[cfg(test)]
mod testing;
pub mod tiering;
pub mod topics;
pub mod transactions;

use activity::ActivityHistory;
use backup::{BackupServices, Backups};
use balancer::BalancerStatus;
use coordinator::group::census::GroupCounts;
use coordinator::group::config::GroupConfig;
use coordinator::group::groups::GroupCoordinator;
use coordinator::share::config::ShareStateConfig;
use coordinator::share::coordinator::ShareCoordinator;
use coordinator::transaction::config::TransactionConfig;
use coordinator::transaction::coordinator::TransactionCoordinator;
use failed_links::FailedLinks;
use futures_util::FutureExt;
use host::LocalBroker;
use host::steps::Steps;
use lag::group_lag::GroupLags;
use leaders::internal_producer::InternalProducer;
use leaders::leader_tasks::LeaderTasks;
use mirror::MirrorServices;
use peer::{BrokerConnector, LeaderClient, ShareStateClient, ShareTurnsClient};
use queues::Queues;
use schedules::Scheduler;
use schemas::SchemaRegistry;
use scrub::Scrubber;
use share::leader::ShareLeader;
use share_groups::dead_letters::DeadLetterProducer;
use share_groups::share_outcomes::CountedPartitions;
use share_groups::share_state::LocalShareCoordinator;
use share_groups::share_stats::SharedPartitions;
use std::sync::Arc;
use steps::LocalSteps;
use storage::sync::Mutex;
use table::TableServices;
use tiering::Tiering;
use tokio::sync::{Notify, watch};
use transactions::transaction_calls::TransactionCalls;
use transport::dialer::Dialer;

/// The coordinators of this broker, the state of its background tasks, and its clients for other brokers.
pub struct Services {
    pub broker: LocalBroker,
    pub groups: Arc<GroupCoordinator>,
    pub transactions: Arc<TransactionCoordinator>,
    pub transaction_calls: Arc<TransactionCalls>,
    pub steps: Arc<Steps>,
    pub share_coordinator: Arc<LocalShareCoordinator>,
    /// The share coordinators of all brokers.
    pub share_state: Arc<ShareStateClient>,
    /// The share groups that read partitions of this broker.
    pub share_leader: Arc<ShareLeader>,
    pub scheduler: Scheduler,
    pub queues: Queues,
    pub scrubber: Scrubber,
    pub tiering: Tiering,
    pub backups: Backups,
    pub mirrors: Arc<MirrorServices>,
    pub schemas: Arc<SchemaRegistry>,
    pub tables: Arc<TableServices>,
    pub balancer: Mutex<BalancerStatus>,
    pub group_lags: watch::Sender<GroupLags>,
    pub(crate) group_counts: watch::Sender<GroupCounts>,
    pub shared_partitions: watch::Sender<SharedPartitions>,
    pub share_outcomes: watch::Sender<CountedPartitions>,
    /// For share groups, `committed` is the number of finished records.
    share_lags: watch::Sender<GroupLags>,
    /// A console shows the lag of groups.
    lag_wanted: Notify,
    pub activity: Mutex<ActivityHistory>,
    /// The shared connections to other brokers.
    pub brokers: Arc<BrokerConnector>,
    pub(crate) oversized: oversized_records::OversizedRecords,
    failed_links: Mutex<FailedLinks>,
    leaders: LeaderClient,
    coordinator_tasks: LeaderTasks,
}

impl Services {
    /// `dialer` connects to other brokers. Share sessions may use up to `session_bytes` of memory.
    pub fn new(broker: LocalBroker, dialer: &Dialer, session_bytes: usize, tiering: Tiering) -> Services {
        let LocalBroker { id, config, clock, metadata, .. } = broker.clone();
        let connector = || {
            BrokerConnector::new(metadata.clone(), config.inter_broker_listener_name.clone(), dialer.clone())
        };
        let leaders = |brokers| LeaderClient::new(id, metadata.clone(), brokers);
        let schemas = Arc::new(SchemaRegistry::new(broker.clone(), || leaders(Arc::new(connector()))));
        let producer = || InternalProducer {
            broker: broker.clone(),
            leaders: leaders(Arc::new(connector())),
            schemas: schemas.clone(),
        };
        let (images, brokers) = (metadata.clone(), Arc::new(connector()));
        let image = move || images.image();
        let groups = Arc::new(GroupCoordinator::new(GroupConfig::from(&*config), clock, image.clone()));
        let share_coordinator = Arc::new(share_coordinator(broker.clone(), groups.clone()));
        let share_state =
            Arc::new(ShareStateClient::new(id, metadata.clone(), brokers.clone(), share_coordinator.clone()));
        let letters = Arc::new(DeadLetterProducer::new(producer(), share_state.clone()));
        let share_leader =
            ShareLeader::new(clock, share_state.clone(), letters, config.share_groups.clone(), image);
        let turns = ShareTurnsClient { me: id, brokers: connector() };
        let share_leader = Arc::new(share_leader.with_session_memory(session_bytes).with_peers(turns));
        let transaction_calls = transaction_calls(broker.clone(), leaders(Arc::new(connector())));
        let transactions = transaction_calls.coordinator.clone();
        let steps = Arc::new(Steps {
            broker: broker.clone(),
            leaders: leaders(brokers.clone()),
            share_state: share_state.clone(),
            local: Box::new(LocalSteps {
                broker: broker.clone(),
                groups: groups.clone(),
                share_coordinator: share_coordinator.clone(),
                share_leader: share_leader.clone(),
                transactions: transactions.clone(),
            }),
        });
        let mirrors = MirrorServices::new(steps.clone(), transaction_calls.clone(), schemas.clone());
        Services {
            tables: table_services(steps.clone(), &tiering, schemas.clone(), dialer.clone()),
            groups,
            transactions,
            transaction_calls,
            steps,
            share_coordinator,
            share_state,
            share_leader,
            scheduler: Scheduler::new(producer()),
            queues: Queues::default(),
            scrubber: Scrubber::default(),
            tiering,
            backups: Backups::default(),
            mirrors: Arc::new(mirrors),
            schemas,
            balancer: Mutex::default(),
            oversized: Default::default(),
            group_lags: watch::Sender::default(),
            group_counts: watch::Sender::default(),
            shared_partitions: watch::Sender::default(),
            share_outcomes: watch::Sender::default(),
            share_lags: watch::Sender::default(),
            lag_wanted: Notify::new(),
            activity: Mutex::default(),
            leaders: leaders(brokers.clone()),
            brokers,
            failed_links: Mutex::default(),
            coordinator_tasks: LeaderTasks::default(),
            broker,
        }
    }

    pub(crate) fn for_backups(&self) -> BackupServices<'_> {
        let Services { broker, backups, tiering, steps, .. } = self;
        BackupServices { broker, backups, tiering, steps }
    }

    /// Fails pending requests, so that clients look for the next coordinator.
    pub(crate) fn close_coordinators(&self) {
        self.groups.close();
        self.transactions.close();
        self.share_coordinator.close();
    }

    pub(crate) fn cancel_leader_tasks(&self) {
        self.coordinator_tasks.cancel_all();
        self.scheduler.cancel_all();
    }
}

fn share_coordinator(broker: LocalBroker, groups: Arc<GroupCoordinator>) -> LocalShareCoordinator {
    let settings = &broker.config.share_state;
    let config = ShareStateConfig {
        partitions: settings.topic_partitions,
        updates_per_snapshot: settings.updates_per_snapshot,
        commit_timeout: settings.write_timeout,
    };
    LocalShareCoordinator::new(ShareCoordinator::new(config, broker.clock), groups, broker)
}

fn table_services(
    steps: Arc<Steps>,
    tiering: &Tiering,
    schemas: Arc<SchemaRegistry>,
    dialer: Dialer,
) -> Arc<TableServices> {
    let LocalBroker { id, config, metadata, .. } = steps.broker.clone();
    let new_client = move || {
        let brokers =
            BrokerConnector::new(metadata.clone(), config.inter_broker_listener_name.clone(), dialer.clone());
        LeaderClient::new(id, metadata.clone(), Arc::new(brokers))
    };
    let registry = move || schemas.clone().current_state().boxed();
    Arc::new(TableServices::new(steps, tiering.store.clone(), Box::new(registry), Box::new(new_client)))
}

fn transaction_calls(broker: LocalBroker, peers: LeaderClient) -> Arc<TransactionCalls> {
    let (config, images) = (TransactionConfig::from(&*broker.config), broker.metadata.clone());
    let coordinator = TransactionCoordinator::new(config, broker.clock, Arc::new(move || images.image()));
    Arc::new(TransactionCalls { broker, coordinator: Arc::new(coordinator), peers })
}

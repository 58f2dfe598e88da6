//! The modules of 0.1.0 and 0.2.0, which are packages now, with the names that their items had then.

pub use ::cli;
pub use ::common::{metrics, quota};
pub use ::transport::{sasl, tls as transport};

pub mod cluster {
    pub use ::metadata::{
        ControllerChannel as Way, ControllerEnv as Seat, MetadataEntry as Entry, MetadataImage as Image,
        NotSent as Unsent, PublishedImages as Images, SingleController as Alone,
        rebalance_leaders as keep_balanced, *,
    };
    pub mod change {
        pub use ::metadata::change::{MetadataEntry as Entry, *};
    }
    pub mod controller {
        pub use ::metadata::controller::{
            ApiError as Refusal, ItemResult as Outcome, PreviousShutdown as Start,
            topic_name_error as name_fault, *,
        };
    }
    pub mod features {
        pub use ::metadata::features::{release_0_1 as first_release, *};
    }
    pub mod image {
        pub use ::metadata::image::{
            BrokerEndpoint as Listener, BrokerRegistration as Broker, ConfigsImage as Configs,
            MetadataImage as Image, MetadataPosition as Position, ReplicaPlacement as Replica,
            StaleEntry as Refused, SupportedFeature as Feature, TopicsImage as Topics, *,
        };
    }
    pub mod liveness {
        pub use ::metadata::broker_sessions::BrokerSessions as Liveness;
    }
}

pub mod config {
    pub use ::config::{
        CompressionConfig as Compression, ConfigEntry as Described, ConfigSource as Source,
        ConfigSynonym as Synonym, HostEnvironment as Surroundings, InvalidSetting as Invalid,
        MessageTimestampType as TimestampType, QuorumVoter as Voter, ThrottledReplicas as Replicas,
        UpdateMode as Mode, Validator as Rule, ValueType as Kind, *,
    };
}

pub mod coordinator {
    pub use ::coordinator::*;
    pub mod codec {
        pub use ::coordinator::codec::{SchemaReader as Reader, SchemaWrite as Write, *};
    }
    pub mod group {
        pub use ::coordinator::group::*;
        pub mod command {
            pub use ::coordinator::group::command::{
                FetchOffsetsReply as FetchReply, JoinGroup as Join, JoinedGroup as Joined,
                LeaveGroup as Leave, LeaveResult as Left, LeavingMember as Leaving, SyncGroup as Sync,
                SyncedMember as Synced, TopicResult as TopicOutcome, *,
            };
        }
        pub mod groups {
            pub use ::coordinator::group::groups::{GroupCoordinator as Groups, *};
        }
        pub mod records {
            pub use ::coordinator::group::records::{
                GroupEvent as Event, STRING_MAX_BYTES as TEXT_MAX_BYTES, *,
            };
        }
    }
    pub mod machine {
        pub use ::coordinator::machine::{
            CoordinatorMachine as Machine, CoordinatorRecord as Record, StepOutput as Output, *,
        };
    }
    pub mod runtime {
        pub use ::coordinator::runtime::{CoordinatorRuntime as Coordinator, *};
    }
}

pub mod net {
    pub use ::net::{
        BoundListener as Listener, ConnectionSettings as Settings, server::RequestHandler as Service, *,
    };
    pub mod budget {
        pub use ::net::budget::{
            MemoryBudget as Budget, MemoryBudgets as Budgets, default_budget_bytes as bytes_at_hand, *,
        };
    }
    pub mod listener {
        pub use ::net::listener::{BoundListener as Listener, *};
    }
    pub mod server {
        pub use ::net::server::{ConnectionSettings as Settings, RequestHandler as Service, *};
    }
}

pub mod partition {
    pub use ::replication::partition::{truncation as cut, *};
    pub mod keeper {
        pub use ::replication::partition::log_maintenance::{LogMaintenance as Keeper, close_all};
    }
    pub mod progress {
        pub use ::replication::partition::changes::{
            AwaitedOffset as Mark, Interest, PartitionOffsets as Marks, PublishedOffsets as Progress,
            Subscription as Listening,
        };
    }
    pub mod reconcile {
        pub use ::replication::partition::reconcile::{
            Confirmations as Confirmed, PendingDeletion as Doomed, ReconcilerContext as Parts, *,
        };
    }
    pub mod replica {
        pub use ::replication::partition::replica::{
            AppendOutcome as Appended, AppendRejected as AppendRefused, CheckpointValues as Marked,
            ConsumerRead as Read, FetchPosition as Position, FetchedAt as Asked,
            FollowerReadResult as Fetched, LeaderAppend as Append, LeaderOffsets as LeaderMarks,
            ReadPosition as Wanted, ReadRecords as Found, ReplicaSettings as Settings, *,
        };
        pub use ::storage::log::TimestampedOffset as Located;
    }
    pub mod state {
        pub use ::replication::partition::state::{
            LogOffsets as Extent, ReadReplica as Holder, RoleTransition as Turn, StateUpdate as Moved, *,
        };
    }
    pub mod table {
        pub use ::replication::partition::table::{
            OfflinePartition as Offline, PartitionSlot as Slot, PartitionTable as Table, *,
        };
    }
}

pub mod peer {
    pub use ::peer::{
        Bootstrap as FirstStart, BootstrapError as FirstStartError, DesiredState as Wish,
        FailureDetector as Guard, FetchConnection as Line, HeartbeatSender as Heart, LocalMember as Me,
        MemberAddress as Address, MembershipTask as Membership, PeerEvent as News, PeerService as Service,
        PeerUnreachable as Unreachable, Pledge as Promise, QuorumClient as Members,
        QuorumDescription as Described, QuorumError as Refusal, QuorumReplica as Replica,
        ReplicaKey as Voter, *,
    };
}

pub mod replica {
    pub use ::replication::replica::{
        FetcherContext as Site, IsrManager as IsrKeeper, IsrProposals as Proposals, IsrResponse as Answered,
        LeaderReachability as Contact, ProposalReceiver as Inbox, *,
    };
}

pub mod seam {
    pub use ::common::seam::{CatchPanic as Contained, catch_panic as contained, run_blocking as beside, *};
    #[cfg(feature = "simulation")]
    pub mod simulation {
        pub use ::common::seam::simulation::{SimulatedListener as Listener, SimulatedStream as Stream, *};
    }
}

pub mod types {
    pub use ::common::types::{ExpiryClock as Calendar, *};
}

pub mod wire {
    pub use ::transport::wire::{
        ClientInfo as Peer, RequestFrame as Frame, ResponseChunk as Chunk, ResponseFrame as Chunks, *,
    };
    pub mod frame {
        pub use ::transport::wire::frame::{RequestFrame as Frame, *};
    }
    pub mod outgoing {
        pub use ::transport::wire::{Outgoing, ResponseChunk as Chunk, ResponseFrame as Chunks};
    }
    pub mod peer {
        pub use ::transport::wire::ClientInfo as Peer;
    }
    pub mod replica_fetch {
        pub use ::transport::wire::replica_fetch::{
            ReplicaFetchPartition as Part, ReplicaFetchRequest as Ask, ReplicaFetchResponse as Answer,
            ReplicaFetchTarget as Wanted, *,
        };
    }
}

/// The items that `api` exported before they became services or were renamed.
pub(crate) mod in_api {
    pub use crate::api::{ApiReply as Reply, ControllerContext as Desk};
    pub use crate::services::lag::group_lag::{GroupLag, PartitionLag};
    pub use crate::services::leaders::internal_producer::InternalProducer;
    pub use crate::services::queues::{ObservedQueue, Queues};
    pub use crate::services::schedules::{ObservedSchedule, Scheduler};
    pub use crate::services::share_groups::dead_letters::DeadLetterProducer;
    pub use crate::services::share_groups::share_state::LocalShareCoordinator;
    pub use crate::services::share_groups::share_stats::SharedPartition;
    pub use crate::services::transactions::producer_ids;
    pub use ::host::metadata_wait;

    pub mod news {
        pub use super::metadata_wait::MetadataWait as News;
    }

    pub mod protections {
        pub use crate::services::access::node_security::{
            ListenerSecurityError as ProtectionError, NodeSecurity as Protections, ReloadRefusal,
        };
    }
}

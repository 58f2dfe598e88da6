//! The error codes of the Kafka protocol that Drave uses.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

macro_rules! error_codes {
    ($($code:literal $name:ident;)*) => {
        /// An error code of the Kafka protocol. Code 0 means "no error" and has no variant.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorCode {
            /// A code from a later release of Drave. It is passed on unchanged.
            Unknown(i16),
            $($name,)*
        }

        impl ErrorCode {
            pub const fn code(self) -> i16 {
                match self {
                    ErrorCode::Unknown(code) => code,
                    $(ErrorCode::$name => $code,)*
                }
            }

            /// `None` for code 0.
            pub const fn from_code(code: i16) -> Option<ErrorCode> {
                match code {
                    0 => None,
                    $($code => Some(ErrorCode::$name),)*
                    _ => Some(ErrorCode::Unknown(code)),
                }
            }
        }
    };
}

error_codes! {
    -1   UnknownServerError;
    1    OffsetOutOfRange;
    2    CorruptMessage;
    3    UnknownTopicOrPartition;
    4    InvalidFetchSize;
    5    LeaderNotAvailable;
    6    NotLeaderOrFollower;
    7    RequestTimedOut;
    8    BrokerNotAvailable;
    9    ReplicaNotAvailable;
    10   MessageTooLarge;
    12   OffsetMetadataTooLarge;
    13   NetworkException;
    14   CoordinatorLoadInProgress;
    15   CoordinatorNotAvailable;
    16   NotCoordinator;
    17   InvalidTopicException;
    18   RecordListTooLarge;
    19   NotEnoughReplicas;
    20   NotEnoughReplicasAfterAppend;
    21   InvalidRequiredAcks;
    22   IllegalGeneration;
    23   InconsistentGroupProtocol;
    24   InvalidGroupId;
    25   UnknownMemberId;
    26   InvalidSessionTimeout;
    27   RebalanceInProgress;
    29   TopicAuthorizationFailed;
    30   GroupAuthorizationFailed;
    31   ClusterAuthorizationFailed;
    32   InvalidTimestamp;
    33   UnsupportedSaslMechanism;
    34   IllegalSaslState;
    35   UnsupportedVersion;
    36   TopicAlreadyExists;
    37   InvalidPartitions;
    38   InvalidReplicationFactor;
    39   InvalidReplicaAssignment;
    40   InvalidConfig;
    41   NotController;
    42   InvalidRequest;
    44   PolicyViolation;
    45   OutOfOrderSequenceNumber;
    47   InvalidProducerEpoch;
    48   InvalidTxnState;
    49   InvalidProducerIdMapping;
    50   InvalidTransactionTimeout;
    51   ConcurrentTransactions;
    52   TransactionCoordinatorFenced;
    53   TransactionalIdAuthorizationFailed;
    54   SecurityDisabled;
    55   OperationNotAttempted;
    56   KafkaStorageError;
    57   LogDirNotFound;
    58   SaslAuthenticationFailed;
    59   UnknownProducerId;
    60   ReassignmentInProgress;
    61   DelegationTokenAuthDisabled;
    62   DelegationTokenNotFound;
    63   DelegationTokenOwnerMismatch;
    64   DelegationTokenRequestNotAllowed;
    65   DelegationTokenAuthorizationFailed;
    66   DelegationTokenExpired;
    67   InvalidPrincipalType;
    68   NonEmptyGroup;
    69   GroupIdNotFound;
    70   FetchSessionIdNotFound;
    71   InvalidFetchSessionEpoch;
    73   TopicDeletionDisabled;
    74   FencedLeaderEpoch;
    75   UnknownLeaderEpoch;
    76   UnsupportedCompressionType;
    77   StaleBrokerEpoch;
    78   OffsetNotAvailable;
    79   MemberIdRequired;
    80   PreferredLeaderNotAvailable;
    81   GroupMaxSizeReached;
    82   FencedInstanceId;
    83   EligibleLeadersNotAvailable;
    84   ElectionNotNeeded;
    85   NoReassignmentInProgress;
    86   GroupSubscribedToTopic;
    87   InvalidRecord;
    88   UnstableOffsetCommit;
    89   ThrottlingQuotaExceeded;
    90   ProducerFenced;
    91   ResourceNotFound;
    92   DuplicateResource;
    93   UnacceptableCredential;
    95   InvalidUpdateVersion;
    99   PositionOutOfRange;
    100  UnknownTopicId;
    101  DuplicateBrokerRegistration;
    102  BrokerIdNotRegistered;
    104  InconsistentClusterId;
    105  TransactionalIdNotFound;
    106  FetchSessionTopicIdError;
    107  IneligibleReplica;
    108  NewLeaderElected;
    109  OffsetMovedToTieredStorage;
    110  FencedMemberEpoch;
    111  UnreleasedInstanceId;
    112  UnsupportedAssignor;
    113  StaleMemberEpoch;
    114  MismatchedEndpointType;
    115  UnsupportedEndpointType;
    117  UnknownSubscriptionId;
    118  TelemetryTooLarge;
    120  TransactionAbortable;
    121  InvalidRecordState;
    122  ShareSessionNotFound;
    123  InvalidShareSessionEpoch;
    124  FencedStateEpoch;
    126  DuplicateVoter;
    127  VoterNotFound;
    128  InvalidRegularExpression;
    129  RebootstrapRequired;
    130  StreamsInvalidTopology;
    133  ShareSessionLimitReached;
    134  GroupDeletionFailed;
    135  StreamsTopologyDescriptionUpdateFailed;
    136  ControllerIdNotRegistered;
}

/// The name in Kafka's documentation, such as `NOT_CONTROLLER`.
impl fmt::Display for ErrorCode {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let ErrorCode::Unknown(code) = self {
            return write!(out, "error code {code}");
        }
        for (place, letter) in format!("{self:?}").char_indices() {
            let separator = if place > 0 && letter.is_ascii_uppercase() { "_" } else { "" };
            write!(out, "{separator}{}", letter.to_ascii_uppercase())?;
        }
        Ok(())
    }
}

impl std::error::Error for ErrorCode {}

/// Nodes exchange error codes as Kafka's numbers.
impl Serialize for ErrorCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_i16(self.code())
    }
}

impl<'de> Deserialize<'de> for ErrorCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ErrorCode, D::Error> {
        let code = i16::deserialize(deserializer)?;
        // Code 0 where an error is expected is itself an error of the sender.
        Ok(ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_survives_a_round_trip() {
        for code in (i16::MIN..=i16::MAX).filter(|code| *code != 0) {
            assert_eq!(ErrorCode::from_code(code).map(ErrorCode::code), Some(code));
        }
        assert_eq!(ErrorCode::from_code(0), None);
    }

    #[test]
    fn names_and_numbers_are_those_of_the_protocol() {
        for code in -1..=i16::MAX {
            let Some(ours) = ErrorCode::from_code(code) else { continue };
            if !matches!(ours, ErrorCode::Unknown(_)) {
                let theirs = kafka_protocol::ResponseError::try_from_code(code).expect("an error");
                assert_eq!(format!("{ours:?}"), theirs.to_string());
            }
        }
        assert_eq!(ErrorCode::NotLeaderOrFollower.to_string(), "NOT_LEADER_OR_FOLLOWER");
        assert_eq!(ErrorCode::Unknown(900).to_string(), "error code 900");
    }
}

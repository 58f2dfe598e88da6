//! The messages by which nodes forward commands to the active controller.
//!
//! ```text
//!  request:   kind u16 | version u8 | command (postcard)                           numbers are big-endian
//!  response:  postcard of: the index of the first image with the result, and the answer; or an error code
//! ```

use super::controller::*;
use super::image::MetadataImage;
use bytes::{Buf, Bytes};
use common::types::ErrorCode;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use std::time::Duration;

/// The index of the first image with the result of a command, and its encoded answer.
pub(super) type CommandOutcome = Result<(u64, Bytes), ErrorCode>;

/// Sends requests to the leader of the quorum.
pub trait ControllerChannel: Send + Sync + 'static {
    /// Sends `request` to the member `leader` of the quorum at `address`. `None` if no response arrived within `limit`:
    /// the request may have had an effect. [`NotSent`] if it cannot have had one.
    fn ask(
        &self,
        leader: u64,
        address: String,
        request: Bytes,
        limit: Duration,
    ) -> BoxFuture<'static, Result<Option<Bytes>, NotSent>>;
}

/// The request did not leave this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotSent;

/// For a quorum of one member, which has no other node to forward commands to.
#[derive(Clone, Copy, Debug)]
pub struct SingleController;

impl ControllerChannel for SingleController {
    fn ask(
        &self,
        _: u64,
        _: String,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Option<Bytes>, NotSent>> {
        async { Err(NotSent) }.boxed()
    }
}

/// A command without its type, so that one queue holds those of all kinds.
pub(super) trait ErasedCommand: Send + Sync {
    /// Returns the changes to commit, and the encoded answer.
    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Vec<u8>>;
}

impl<C: Command> ErasedCommand for C {
    fn decide(&self, image: &MetadataImage, inputs: &mut Inputs<'_>) -> Decision<Vec<u8>> {
        Command::decide(self, image, inputs).map(|(changes, answer)| (changes, encoded(&answer)))
    }
}

/// The largest number of fields that a sender may omit. New fields are added at the end of a command.
const MAX_ADDED_FIELDS: usize = 3;

/// The table of commands: number, version, name. A number is never used again. A command may gain fields at its end
/// if the previous release can ignore them.
macro_rules! commands {
    ($($kind:literal, $version:literal, $name:ident;)*) => {
        #[cfg(test)]
        const KINDS: &[u16] = &[$($kind),*];

        $(impl CommandKind for $name {
            const KIND: u16 = $kind;
            const VERSION: u8 = $version;
        })*

        fn decode_command(kind: u16, version: u8, body: &[u8]) -> Option<Arc<dyn ErasedCommand>> {
            match (kind, version) {
                $(($kind, $version) => Some(Arc::new(read::<$name>(body)?)),)*
                _ => None,
            }
        }
    };
}

commands! {
    1,  1, FormCluster;
    2,  1, RegisterBroker;
    3,  1, UnfenceBroker;
    4,  1, FenceBroker;
    5,  1, UnregisterBroker;
    6,  1, CreateTopics;
    7,  1, CreatePartitions;
    8,  1, DeleteTopics;
    9,  1, ConfirmDeletions;
    10, 1, AlterConfigs;
    11, 1, ReplaceConfigs;
    12, 1, AllocateProducerIds;
    13, 1, AlterPartition;
    14, 1, BeginShutdown;
    15, 1, DirectoriesFailed;
    16, 1, ElectLeaders;
    // 17 was RebalanceLeaders.
    18, 1, AlterReassignments;
    19, 1, ConfirmReleases;
    20, 1, LogsFailed;
    21, 1, AssignDirectory;
    22, 1, UpdateFeatures;
    23, 1, CreateAcls;
    24, 1, DeleteAcls;
    25, 1, AlterScramUsers;
    26, 1, AlterClientQuotas;
    27, 1, CreateDelegationToken;
    28, 1, SetTokenExpiry;
    29, 1, RestoreTopics;
    30, 1, FinishDeletions;
    31, 1, LogsMissing;
    32, 1, RecordMissedCommit;
    33, 1, ReportLogEnds;
    34, 1, ReportLostTails;
    35, 1, RenewStoreToken;
    36, 1, CreateFromBackup;
    37, 1, SteerBalancer;
    38, 1, AdvanceBalancer;
    39, 1, EditMirror;
    40, 1, EndElectionWaits;
    41, 1, RecordLeaseEvent;
    42, 1, RecordBackupEvent;
    43, 1, CordonDirectories;
    44, 1, ReportFailedLinks;
    45, 1, LoadTopic;
    46, 1, PauseBackups;
    47, 1, DeleteKeepingBackups;
    48, 1, DistrustMetadata;
    49, 1, ReportLogs;
    50, 1, ReportCrashedLogs;
    51, 1, CreateQueueParts;
    52, 1, EditQueueRecord;
    53, 1, ConfirmSettings;
    54, 1, EditTable;
}

pub(super) fn encode_request<C: Command>(command: &C) -> Bytes {
    let mut out = C::KIND.to_be_bytes().to_vec();
    out.push(C::VERSION);
    out.extend(encoded(command));
    out.into()
}

/// UNSUPPORTED_VERSION if the command is unknown or truncated.
pub(super) fn decode_request(mut request: Bytes) -> Result<Arc<dyn ErasedCommand>, ErrorCode> {
    let head = request.try_get_u16().and_then(|kind| Ok((kind, request.try_get_u8()?)));
    let command = head.ok().and_then(|(kind, version)| decode_command(kind, version, &request));
    command.ok_or(ErrorCode::UnsupportedVersion)
}

/// Reads a command. The previous release omits newer fields at the end: one zero byte stands for each, and decodes as
/// empty.
fn read<C: DeserializeOwned>(body: &[u8]) -> Option<C> {
    postcard::from_bytes(&[body, &[0; MAX_ADDED_FIELDS]].concat()).ok()
}

pub(super) fn encode_response(answered: CommandOutcome) -> Bytes {
    match answered {
        Ok((index, answer)) => [&encoded(&Ok::<_, ErrorCode>((index, ()))), &answer[..]].concat().into(),
        Err(code) => encoded(&Err::<(), _>(code)).into(),
    }
}

pub(super) fn decode_response(response: &Bytes) -> CommandOutcome {
    let (result, answer) = postcard::take_from_bytes::<Result<(u64, ()), ErrorCode>>(response)
        .map_err(|_| ErrorCode::UnknownServerError)?;
    result.map(|(index, ())| (index, response.slice_ref(answer)))
}

pub(super) fn decode_answer<A: DeserializeOwned>(answer: &[u8]) -> Result<A, ErrorCode> {
    postcard::from_bytes(answer).map_err(|_| ErrorCode::UnknownServerError)
}

pub(super) fn encoded<T: serde::Serialize>(value: &T) -> Vec<u8> {
    // postcard fails only for types that no command has, such as maps of unknown length.
    postcard::to_vec(value).unwrap_or_default()
}

#[cfg(test)]
mod golden;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_request_is_refused() {
        for request in [&b""[..], b"\0", b"\0\x01", b"\0\x63\x01", b"\0\x01\x09", b"\0\x02\x01\xff"] {
            let refused = decode_request(Bytes::from_static(request)).err();
            assert_eq!(refused, Some(ErrorCode::UnsupportedVersion), "{request:?}");
        }
    }

    #[test]
    fn a_response_survives_a_round_trip() {
        let answer = Bytes::from(encoded(&"five"));
        let response = encode_response(Ok((300, answer.clone())));
        assert_eq!(response, postcard::to_vec(&Ok::<_, i16>((300_u64, "five"))).unwrap());
        assert_eq!(decode_response(&response), Ok((300, answer.clone())));
        assert_eq!(decode_answer::<String>(&answer), Ok("five".into()));
        let refusal = encode_response(Err(ErrorCode::BrokerIdNotRegistered));
        assert_eq!(refusal, postcard::to_vec(&Err::<(), _>(102_i16)).unwrap());
        assert_eq!(decode_response(&refusal), Err(ErrorCode::BrokerIdNotRegistered));
        assert_eq!(decode_response(&Bytes::from_static(b"\x07")), Err(ErrorCode::UnknownServerError));
    }
}

//! The bytes that 0.1.0 writes. Later releases must read them: never change a case, add new ones.

use std::collections::BTreeMap;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use openraft::{EntryPayload, Membership};

use crate::codec::{Coded, decode};
use crate::message::{AppendResponse, Request, Response, SnapshotChunk, ignoring_lease};
use crate::store::{Head, WalFrame, WalRecord, frame};
use crate::types::{Entry, LogId, Member, OpaqueCommand, SnapshotMeta, StoredMembership, Vote};

fn id(term: u64, index: u64) -> LogId {
    LogId::new(term.into(), index)
}

fn members() -> crate::types::Membership {
    let member = |addr: &str| Member { addr: addr.into() };
    let nodes = BTreeMap::from([(1, member("a:1")), (2, member("b:2")), (9, member(""))]);
    Membership::new(vec![[1].into(), [1, 2].into()], nodes).unwrap()
}

fn meta() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(id(3, 4)),
        last_membership: StoredMembership::new(Some(id(1, 2)), members()),
    }
}

fn entries() -> Vec<Entry> {
    let payloads = [EntryPayload::Blank, EntryPayload::Normal(OpaqueCommand(Bytes::from_static(b"abc")))];
    let payloads = payloads.into_iter().chain([EntryPayload::Membership(members())]);
    payloads.zip(5..).map(|(payload, index)| <Entry as RaftEntry>::new(id(3, index), payload)).collect()
}

fn records() -> Vec<WalRecord> {
    let head = Head { node_id: 7, vote: Some(Vote::new(3, 1)), committed: None, purged: Some(id(1, 2)) };
    let others = [
        WalRecord::Vote(Vote::new_committed(3, 1)),
        WalRecord::Truncate(None),
        WalRecord::Truncate(Some(id(3, 5))),
    ];
    let more = [WalRecord::Purge(id(3, 4)), WalRecord::Committed(id(3, 5))];
    let entries = entries().into_iter().map(WalRecord::Entry);
    [WalRecord::Head(head)].into_iter().chain(others).chain(more).chain(entries).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn requests() -> Vec<Request> {
    let vote = Vote::new(3, 1);
    let last = Some(id(2, 9));
    let append = AppendEntriesRequest { vote, prev_log_id: last, entries: entries(), leader_commit: None };
    let part = Bytes::from_static(b"part");
    let chunk = SnapshotChunk { vote, meta: meta(), total: 10, crc: 11, offset: 6, part };
    vec![
        Request::Append(append),
        Request::Vote(ignoring_lease(VoteRequest::new(vote, last))),
        Request::PreVote(VoteRequest::new(vote, None)),
        Request::Chunk(chunk),
        Request::TransferLeader(openraft::raft::TransferLeaderRequest::new(vote, 2, last)),
        Request::KeepAlive(vote),
    ]
}

fn responses() -> Vec<Response> {
    let vote = Vote::new(3, 1);
    let last = Some(id(2, 9));
    vec![
        Response::Append(AppendResponse::Success),
        Response::Append(AppendResponse::Conflict),
        Response::Append(AppendResponse::HigherVote(vote)),
        Response::Vote(VoteResponse { vote, vote_granted: true, last_log_id: last }),
        Response::Chunk(true),
        Response::Installed(vote),
        Response::TransferLeader(false),
        Response::KeepAlive,
    ]
}

#[test]
fn a_comparison_is_read_as_it_was_written() {
    let request = Request::Compare(Vote::new_committed(3, 1), Some(id(2, 9))).encode();
    assert_eq!(
        (&request[..2], Request::decode(request.clone()).unwrap().encode()),
        (&[1, 7][..], request.clone())
    );
    assert_eq!(hex(&Response::decode(Response::Compare(true).encode()).unwrap().encode()), "010701");
}

#[test]
fn frames_have_not_changed() {
    let bytes = frame(258, &records());
    assert_eq!(hex(&bytes), include_str!("golden/frame.hex").trim_end());
    let parsed = WalFrame::parse(&bytes.into()).unwrap();
    assert_eq!((parsed.number, parsed.records().unwrap()), (258, records()));
}

#[test]
fn snapshot_metadata_has_not_changed() {
    let mut bytes = Vec::new();
    meta().put(&mut bytes);
    assert_eq!(hex(&bytes), include_str!("golden/meta.hex").trim_end());
    assert_eq!(decode::<SnapshotMeta>(bytes.into()).unwrap(), meta());
}

#[test]
fn messages_have_not_changed() {
    let sent: Vec<Bytes> =
        requests().iter().map(Request::encode).chain(responses().iter().map(Response::encode)).collect();
    let lines: Vec<String> = sent.iter().map(|bytes| hex(bytes)).collect();
    assert_eq!(lines, include_str!("golden/messages.hex").lines().collect::<Vec<_>>());
    let (asked, answered) = sent.split_at(requests().len());
    let again = asked.iter().map(|bytes| Request::decode(bytes.clone()).unwrap().encode());
    let again: Vec<Bytes> =
        again.chain(answered.iter().map(|bytes| Response::decode(bytes.clone()).unwrap().encode())).collect();
    assert_eq!(again, sent);
}

/// Input that is too short or too long is an error, never a panic or another value.
#[test]
fn truncated_and_extended_input_is_rejected() {
    for bytes in requests().iter().map(Request::encode) {
        for len in 0..bytes.len() {
            assert!(Request::decode(bytes.slice(..len)).is_err());
        }
        assert!(Request::decode([&bytes[..], &[0]].concat().into()).is_err());
    }
    let bytes = Bytes::from(frame(1, &records()));
    assert!((0..bytes.len()).all(|len| WalFrame::parse(&bytes.slice(..len)).is_none()));
}

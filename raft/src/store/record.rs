//! The records of the log, and their frames.
//!
//! ```text
//! frame:   crc32c of the rest (4) | "DWL1" (4) | payload length (4) | frame number (8) | payload
//! payload: records, each: kind (1) | version (1) | length (4) | body
//! ```
//!
//! One write and one fdatasync make a frame durable, and the next frame is written only afterwards. So a valid frame
//! proves that all earlier ones are durable, and only the last frame of a log can be torn.

use std::io;

use bytes::{Buf, BufMut, Bytes};

use crate::codec::{Coded, decode, malformed};
use crate::types::{Entry, LogId, Vote};

pub(crate) const HEADER: usize = 20;
const MAGIC: &[u8; 4] = b"DWL1";

/// One change of the log. [`super::state::WalState::apply`] adds the records up.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum WalRecord {
    /// The first record of each file. It has the state of the earlier files, which may be deleted, except for their
    /// entries.
    Head(Head),
    Vote(Vote),
    Entry(Entry),
    /// Deletes all entries behind this one.
    Truncate(Option<LogId>),
    /// All entries up to this one are in a snapshot.
    Purge(LogId),
    Committed(LogId),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Head {
    pub node_id: u64,
    pub vote: Option<Vote>,
    pub committed: Option<LogId>,
    pub purged: Option<LogId>,
}

/// The version of all record bodies.
const VERSION: u8 = 1;

impl WalRecord {
    fn kind(&self) -> u8 {
        match self {
            WalRecord::Head(_) => 1,
            WalRecord::Vote(_) => 2,
            WalRecord::Entry(_) => 3,
            WalRecord::Truncate(_) => 4,
            WalRecord::Purge(_) => 5,
            WalRecord::Committed(_) => 6,
        }
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.put_u8(self.kind());
        out.put_u8(VERSION);
        let mut body = Vec::new();
        match self {
            WalRecord::Head(head) => head.put(&mut body),
            WalRecord::Vote(vote) => vote.put(&mut body),
            WalRecord::Entry(entry) => entry.put(&mut body),
            WalRecord::Truncate(after) => after.put(&mut body),
            WalRecord::Purge(upto) => upto.put(&mut body),
            WalRecord::Committed(upto) => upto.put(&mut body),
        }
        Bytes::from(body).put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<WalRecord> {
        let kind = from.try_get_u8()?;
        let version = from.try_get_u8()?;
        let body = Bytes::get(from)?;
        match (kind, version) {
            (1, VERSION) => decode(body).map(WalRecord::Head),
            (2, VERSION) => decode(body).map(WalRecord::Vote),
            (3, VERSION) => decode(body).map(WalRecord::Entry),
            (4, VERSION) => decode(body).map(WalRecord::Truncate),
            (5, VERSION) => decode(body).map(WalRecord::Purge),
            (6, VERSION) => decode(body).map(WalRecord::Committed),
            _ => {
                Err(malformed(format!("record kind {kind} version {version} was written by a newer release")))
            }
        }
    }
}

impl Coded for Head {
    fn put(&self, out: &mut Vec<u8>) {
        self.node_id.put(out);
        self.vote.put(out);
        self.committed.put(out);
        self.purged.put(out);
    }

    fn get(from: &mut Bytes) -> io::Result<Head> {
        Ok(Head {
            node_id: u64::get(from)?,
            vote: Option::get(from)?,
            committed: Option::get(from)?,
            purged: Option::get(from)?,
        })
    }
}

/// Encodes a frame.
pub(crate) fn frame(number: u64, records: &[WalRecord]) -> Vec<u8> {
    let mut out = vec![0; HEADER];
    records.iter().for_each(|record| record.put(&mut out));
    let len = u32::try_from(out.len() - HEADER).expect("the writer splits what is larger");
    out[4..8].copy_from_slice(MAGIC);
    out[8..12].copy_from_slice(&len.to_be_bytes());
    out[12..20].copy_from_slice(&number.to_be_bytes());
    let crc = crc32c::crc32c(&out[4..]);
    out[..4].copy_from_slice(&crc.to_be_bytes());
    out
}

/// A frame with a valid checksum.
pub(crate) struct WalFrame {
    pub number: u64,
    /// Bytes with the header.
    pub len: usize,
    pub payload: Bytes,
}

impl WalFrame {
    /// The frame at the start of `bytes`; `None` if it is incomplete or damaged.
    pub fn parse(bytes: &Bytes) -> Option<WalFrame> {
        if bytes.len() < HEADER || &bytes[4..8] != MAGIC {
            return None;
        }
        let mut header = bytes.slice(..HEADER);
        let crc = header.get_u32();
        header.advance(4);
        let len = HEADER + header.get_u32() as usize;
        if len > bytes.len() || crc32c::crc32c(&bytes[4..len]) != crc {
            return None;
        }
        Some(WalFrame { number: header.get_u64(), len, payload: bytes.slice(HEADER..len) })
    }

    pub fn records(&self) -> io::Result<Vec<WalRecord>> {
        let mut rest = self.payload.clone();
        let mut records = Vec::new();
        while !rest.is_empty() {
            records.push(WalRecord::get(&mut rest)?);
        }
        Ok(records)
    }
}

/// The frames in `bytes`, also those behind damage.
pub(crate) fn intact_frames(bytes: &Bytes) -> impl Iterator<Item = WalFrame> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let is_marked = |start: &usize| bytes[*start..].get(4..8) == Some(&MAGIC[..]);
        let parse = |start: usize| Some((start, WalFrame::parse(&bytes.slice(start..))?));
        let (start, frame) = (at..bytes.len()).filter(is_marked).find_map(parse)?;
        at = start + frame.len;
        Some(frame)
    })
}

//! A validated batch before its append: the header is still mutable, and the records are the producer's bytes.

use std::io::IoSlice;

use bytes::{Bytes, BytesMut};

use super::{BatchError, BatchHeader, HEADER_LEN, RawBatch, TimestampType};
use crate::epochs::LeaderEpoch;

/// A batch whose offsets and leader epoch are assigned in the header only. The records are not copied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared {
    pub header: BatchHeader,
    /// The bytes after the header.
    pub body: Bytes,
}

impl Prepared {
    /// Creates a prepared batch without changes.
    pub fn from_raw(batch: &RawBatch) -> Self {
        Self { header: batch.header, body: batch.body() }
    }

    /// Combines a header with its records, and sets `length` and `crc`.
    pub fn sealed(mut header: BatchHeader, body: Bytes) -> Result<Self, BatchError> {
        let length = HEADER_LEN - super::PREFIX_LEN + body.len();
        header.length = i32::try_from(length).map_err(|_| BatchError::Length(i32::MAX))?;
        header.crc = header.crc_over(&body);
        Ok(Self { header, body })
    }

    /// Assigns the batch's position in the log. The CRC does not cover these fields.
    pub fn assign(&mut self, base_offset: i64, leader_epoch: LeaderEpoch) {
        self.header.base_offset = base_offset;
        self.header.partition_leader_epoch = leader_epoch;
    }

    /// Sets timestamp type and max timestamp. Computes a new CRC only if they change.
    pub fn set_max_timestamp(&mut self, kind: TimestampType, max_timestamp: i64) {
        let attributes = self.header.attributes.with_timestamp_type(kind);
        if attributes == self.header.attributes && max_timestamp == self.header.max_timestamp {
            return;
        }
        self.header.attributes = attributes;
        self.header.max_timestamp = max_timestamp;
        self.header.crc = self.header.crc_over(&self.body);
    }

    /// The encoded header.
    pub fn head(&self) -> [u8; HEADER_LEN] {
        self.header.encode()
    }

    /// Header and records for one vectored write. `head` is the result of [`Self::head`].
    pub fn parts<'a>(&'a self, head: &'a [u8; HEADER_LEN]) -> [IoSlice<'a>; 2] {
        [IoSlice::new(head), IoSlice::new(&self.body)]
    }

    /// Size of the batch in bytes.
    pub fn size(&self) -> usize {
        HEADER_LEN + self.body.len()
    }

    /// Copies the whole batch into one buffer.
    pub fn to_bytes(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.size());
        out.extend_from_slice(&self.head());
        out.extend_from_slice(&self.body);
        out.freeze()
    }
}

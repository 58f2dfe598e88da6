//! Receipt handles. A handle is no credential: the leader checks the caller's permissions, and the record.

use crate::error::{SqsCode, SqsResult};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use bytes::{Buf, BufMut};
use common::types::Uuid;
use transport::wire::leases::LeaseReceipt;

const BYTES: usize = 16 + 4 + 8 + 4 + 8 + 4;

/// The checksum at the end also covers the name of the group.
pub fn encode(topic: Uuid, group: &str, receipt: LeaseReceipt) -> String {
    let mut bytes = Vec::with_capacity(BYTES);
    bytes.put_slice(topic.as_bytes());
    bytes.put_i32(receipt.partition);
    bytes.put_i64(receipt.offset);
    bytes.put_i32(receipt.epoch);
    bytes.put_u64(receipt.holder);
    bytes.put_u32(checksum(&bytes, group));
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub fn decode(topic: Uuid, group: &str, handle: &str) -> SqsResult<LeaseReceipt> {
    let bytes = BASE64_URL_SAFE_NO_PAD.decode(handle).ok().filter(|bytes| bytes.len() == BYTES);
    let receipt = bytes.and_then(|bytes| {
        let mut rest = bytes.strip_prefix(topic.as_bytes())?;
        let (partition, offset, epoch, holder) =
            (rest.get_i32(), rest.get_i64(), rest.get_i32(), rest.get_u64());
        (rest.get_u32() == checksum(&bytes[..BYTES - 4], group)).then_some(LeaseReceipt {
            partition,
            offset,
            epoch,
            holder,
        })
    });
    receipt.ok_or_else(|| {
        SqsCode::ReceiptHandleIsInvalid.because("the receipt handle is damaged, or belongs to another queue")
    })
}

fn checksum(bytes: &[u8], group: &str) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(bytes), group.as_bytes())
}

//! Random records for batches, and an allocator that records the largest allocation.

use storage::testing::MeasuringAllocator;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::option::of;
use proptest::prelude::*;
use storage::batch::{BatchBuilder, Header, Record};
use storage::compress::Codec;

type OwnedHeader = (Vec<u8>, Option<Vec<u8>>);

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rec {
    pub timestamp: i64,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<OwnedHeader>,
}

impl From<&Record<'_>> for Rec {
    fn from(record: &Record<'_>) -> Self {
        Self {
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: record.headers.map(|(k, v)| (k.to_vec(), v.map(<[u8]>::to_vec))).collect(),
        }
    }
}

pub fn codec() -> impl Strategy<Value = Codec> {
    prop::sample::select(Codec::ALL.to_vec())
}

fn rec() -> impl Strategy<Value = Rec> {
    let bytes = || vec(any::<u8>(), 0..200);
    let headers = vec((vec(any::<u8>(), 0..5), of(bytes())), 0..3);
    // Within the hour that `message.timestamp.after.max.ms` allows at time 0.
    (-1i64 << 40..1000, of(bytes()), of(bytes()), headers).prop_map(|(timestamp, key, value, headers)| Rec {
        timestamp,
        key,
        value,
        headers,
    })
}

pub fn recs() -> impl Strategy<Value = Vec<Rec>> {
    vec(rec(), 1..20)
}

/// A batch as a client sends it.
pub fn build(codec: Codec, recs: &[Rec]) -> Bytes {
    let mut builder = BatchBuilder::new(codec.into());
    for rec in recs {
        let headers: Vec<Header<'_>> = rec.headers.iter().map(|(k, v)| (&k[..], v.as_deref())).collect();
        builder.push(rec.timestamp, rec.key.as_deref(), rec.value.as_deref(), &headers);
    }
    builder.finish().expect("a batch").to_bytes()
}

/// Sets the correct CRC.
pub fn seal(mut bytes: Vec<u8>) -> Bytes {
    let crc = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    bytes.into()
}

#[global_allocator]
pub static ALLOCATOR: MeasuringAllocator = MeasuringAllocator;

//! Fuzzes the two ways to read a record, in place and piece by piece: the chunks of a batch must not change any result.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use storage::batch::{BatchBuilder, Prepared, RawBatch, Record, RecordOutlines, records};
use storage::compress::{Codec, Compression, compress};
use storage::time::Wall;
use storage::validate::{InvalidRecords, ValidationRules, validate};

fn batch(count: i32, codec: Codec, body: Vec<u8>) -> Bytes {
    let mut header = BatchBuilder::new(Compression::NONE).finish().expect("an empty batch").header;
    (header.count, header.last_offset_delta) = (count, count - 1);
    header.attributes = header.attributes.with_codec(codec);
    Prepared::sealed(header, body.into()).expect("small").to_bytes()
}

/// The latest timestamp of an accepted batch. A malformed one may have several faults, so its error is left out.
fn verdict(batch: &Bytes, compacted: bool) -> Result<i64, Option<InvalidRecords>> {
    let rules = ValidationRules { compacted, ..ValidationRules::default() };
    match validate(batch, &rules, Wall::from_unix_ms(0)) {
        Ok(prepared) => Ok(prepared.header.max_timestamp),
        Err(InvalidRecords::Records(_)) => Err(None),
        Err(error) => Err(Some(error)),
    }
}

fuzz_target!(|bytes: &[u8]| {
    let [count, chunk_bytes, body @ ..] = bytes else { return };
    let count = i32::from(count % 8);
    let plain = batch(count, Codec::None, body.to_vec());
    // Each of these streams becomes a chunk.
    let stream = |chunk: &[u8]| compress(Codec::Snappy.into(), chunk.to_vec().into()).expect("compressed");
    let streams = body.chunks(usize::from(*chunk_bytes) + 1).flat_map(stream);
    let chunked = batch(count, Codec::Snappy, stream(&[]).into_iter().chain(streams).collect());
    for compacted in [false, true] {
        assert_eq!(verdict(&chunked, compacted), verdict(&plain, compacted));
    }
    let expected = records(&RawBatch::first(&plain).expect("a batch"), usize::MAX).expect("uncompressed");
    for batch in [plain, chunked] {
        let batch = RawBatch::first(&batch).expect("a batch");
        let mut outlines = RecordOutlines::new(&batch).expect("a known codec");
        for record in &expected {
            let outline =
                record.map(|record| Some(Record { value: record.value.map(|_| &[][..]), ..record }));
            assert_eq!(outlines.next_record().ok(), outline.ok());
        }
    }
});

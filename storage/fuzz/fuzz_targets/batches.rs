//! Fuzzes the validation and the replay of batches, with raw bytes and with a valid magic and CRC.
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use storage::batch::{BatchCursor, CursorEntry, batches};
use storage::compress::Codec;
use storage::time::Wall;
use storage::validate::{ValidationRules, validate};

/// Returns whether all records are readable.
fn replay(bytes: &Bytes) -> bool {
    let (mut cursor, mut position, mut is_readable) = (BatchCursor::new(bytes, 0), 0, true);
    while let Some(entry) = cursor.next() {
        let Ok(entry) = entry else {
            assert!(cursor.next().is_none(), "the cursor continued after an error");
            return false;
        };
        assert!(cursor.position() > position, "the cursor made no progress");
        position = cursor.position();
        is_readable &= match entry {
            CursorEntry::Records(batch) | CursorEntry::Aborted(batch) | CursorEntry::Control(batch) => {
                batch.visit(|_| ()).is_ok() && batch.visit_outlines(|_| ()).is_ok()
            }
            CursorEntry::Marker(..) => true,
            CursorEntry::Unreadable(_) => false,
        };
    }
    is_readable
}

fn check(bytes: &Bytes) {
    replay(bytes);
    for batch in batches(bytes).flatten() {
        let _ = batch.check_crc();
    }
    let plain = ValidationRules { max_decompressed_bytes: 1 << 20, ..ValidationRules::default() };
    let strict = ValidationRules { compacted: true, compression: Some(Codec::Lz4.into()), ..plain };
    for rules in [plain, strict] {
        if let Ok(prepared) = validate(bytes, &rules, Wall::from_unix_ms(0)) {
            let again = prepared.to_bytes();
            assert!(replay(&again), "an accepted batch is unreadable");
            assert!(validate(&again, &rules, Wall::from_unix_ms(0)).is_ok(), "an accepted batch was refused");
        }
    }
}

fuzz_target!(|bytes: &[u8]| {
    check(&Bytes::copy_from_slice(bytes));
    let mut sealed = bytes.to_vec();
    if sealed.len() > 61 {
        sealed[16] = 2;
        let length = (sealed.len() - 12) as i32;
        sealed[8..12].copy_from_slice(&length.to_be_bytes());
        let crc = crc32c::crc32c(&sealed[21..]);
        sealed[17..21].copy_from_slice(&crc.to_be_bytes());
        check(&sealed.into());
    }
});

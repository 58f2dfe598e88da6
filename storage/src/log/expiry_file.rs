//! Stores which producers have expired, so that recovery and truncations do not bring them back from their batches.
//!
//! ```text
//!   end offset i64 │ timestamp i64 │ timestamp of long-lived producers i64 │ CRC
//! ```
//! An outdated file only lets more producers return, so a write is not synced unless it lowers the offset.

use std::io::{self, IoSlice};
use std::sync::Arc;

use bytes::Buf;

use super::{LogConfig, Offset};
use crate::disk::{File, Open};
use crate::producers::{Expired, Expiry, SPARED_WRITERS};
use crate::segment::directory::{Directory, if_exists};
use crate::time::Wall;

/// Kafka and earlier releases delete a file with such a name at startup, so they cannot leave an outdated one.
pub(super) const EXPIRED_PRODUCERS: &str = "09223372036854775807.expiry.deleted";
const FIELDS_LEN: usize = 24;

/// The content of the file. `None` if it is missing or unreadable.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExpiryFile(Option<Expiry>);

impl ExpiryFile {
    pub fn read(dir: &Directory) -> ExpiryFile {
        let mut bytes = [0; FIELDS_LEN + 4];
        let file = dir.open_file(EXPIRED_PRODUCERS, Open::Read);
        let is_read = file.and_then(|file| file.read_exact_at(&mut bytes, 0)).is_ok();
        let (mut fields, crc) = bytes.split_at(FIELDS_LEN);
        let is_intact = is_read && crc32c::crc32c(fields).to_be_bytes() == crc;
        ExpiryFile(is_intact.then(|| Expiry {
            end: fields.get_i64(),
            timestamp: fields.get_i64(),
            long_lived_timestamp: fields.get_i64(),
        }))
    }

    pub fn get(self) -> Option<Expiry> {
        self.0
    }

    /// The producers that a replay at `now` forgets.
    pub fn expired(self, config: &LogConfig, now: Wall) -> Expired {
        self.0.map_or_else(|| config.expired_producers(now, SPARED_WRITERS), Expired::Known)
    }

    pub fn store(&mut self, dir: &Directory, expiry: Expiry) {
        if let Err(error) = self.write(dir, expiry) {
            tracing::warn!(dir = %dir.path().display(), %error,
                "cannot store which producers have expired: recovery after a crash may need more memory");
        }
    }

    /// Lowers the offset to `end`, durably: the producers of the next batches have not expired.
    pub fn truncate_to(&mut self, dir: &Directory, end: Offset) -> io::Result<()> {
        let Some(expiry) = self.0.filter(|expiry| expiry.end > end) else { return Ok(()) };
        // A full disk must not fail the truncation.
        self.write(dir, Expiry { end, ..expiry }).and_then(|file| file.sync()).or_else(|_| {
            if_exists(dir.remove_file(EXPIRED_PRODUCERS))?;
            dir.sync()
        })
    }

    fn write(&mut self, dir: &Directory, expiry: Expiry) -> io::Result<Arc<dyn File>> {
        self.0 = Some(expiry);
        let fields =
            [expiry.end, expiry.timestamp, expiry.long_lived_timestamp].map(i64::to_be_bytes).concat();
        let crc = crc32c::crc32c(&fields).to_be_bytes();
        let file = dir.open_file(EXPIRED_PRODUCERS, Open::Create)?;
        file.write_at(&[IoSlice::new(&fields), IoSlice::new(&crc)], 0)?;
        Ok(file)
    }
}

//! Reuses the buffers of large responses, because new memory costs a page fault for every 4 KiB.

use bytes::Bytes;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};
use storage::sync::Mutex;

const REUSED_BYTES: RangeInclusive<usize> = (512 << 10)..=(8 << 20);
const MAX_SPARES: usize = 3;

type Spares = Mutex<Vec<Vec<u8>>>;

/// The bodies own the spare buffers, so an idle client keeps none.
#[derive(Debug, Default)]
pub(super) struct BodyBuffers(Mutex<Weak<Spares>>);

struct SharedBody {
    bytes: Vec<u8>,
    spares: Arc<Spares>,
}

impl BodyBuffers {
    /// An empty buffer with room for `len` bytes, and little more: callers budget their memory by length.
    pub fn take(&self, len: usize) -> Vec<u8> {
        let shared = self.0.lock().upgrade();
        let Some(shared) = shared else { return Vec::with_capacity(len) };
        let mut spares = shared.lock();
        let found = spares.iter().rposition(|spare| (len..=len + len / 8).contains(&spare.capacity()));
        found.map_or_else(|| Vec::with_capacity(len), |at| spares.remove(at))
    }

    /// The buffer returns when the last reference to it is dropped.
    pub fn share(&self, bytes: Vec<u8>) -> Bytes {
        if !REUSED_BYTES.contains(&bytes.capacity()) {
            return bytes.into();
        }
        let mut current = self.0.lock();
        let spares: Arc<Spares> = current.upgrade().unwrap_or_default();
        *current = Arc::downgrade(&spares);
        Bytes::from_owner(SharedBody { bytes, spares })
    }
}

impl AsRef<[u8]> for SharedBody {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for SharedBody {
    fn drop(&mut self) {
        self.bytes.clear();
        let mut spares = self.spares.lock();
        if spares.len() == MAX_SPARES {
            spares.remove(0);
        }
        spares.push(std::mem::take(&mut self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_reused_until_the_last_body_is_dropped() {
        let (buffers, len) = (BodyBuffers::default(), 1_usize << 20);
        let last = buffers.share(vec![1; len]);
        drop(buffers.share(vec![2; len]));
        let reused = buffers.take(len - 1);
        assert_eq!((reused.len(), reused.capacity()), (0, len));
        drop(last);
        assert_eq!(buffers.take(len - 1).capacity(), len - 1);
    }
}

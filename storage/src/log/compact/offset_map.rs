//! The last offset of each key, in bounded memory.

use twox_hash::XxHash3_128;

use crate::log::Offset;

/// Bytes of an entry, as in Kafka.
const SLOT_BYTES: usize = size_of::<Slot>();
const FIRST_SLOTS: usize = 1024;

/// A hash table with open addressing. It grows as needed. Keys are represented by a seeded hash of 128 bits, so two
/// keys never share an entry in practice, and clients cannot choose keys that do.
#[derive(Debug)]
pub struct OffsetMap {
    slots: Vec<Slot>,
    used: usize,
    max_slots: usize,
    seed: u64,
}

#[derive(Clone, Copy, Debug)]
struct Slot {
    /// The halves of the hash.
    hash: [u64; 2],
    offset: Offset,
}

const FREE: Slot = Slot { hash: [0, 0], offset: -1 };

impl OffsetMap {
    /// A map of at most `max_bytes`, and half as much again for moments while it grows. `seed` should be random.
    pub fn new(max_bytes: usize, seed: u64) -> OffsetMap {
        let max_slots = (max_bytes / SLOT_BYTES).max(2);
        OffsetMap { slots: Vec::new(), used: 0, max_slots, seed }
    }

    /// Removes all entries and releases the memory.
    pub fn clear(&mut self) {
        (self.slots, self.used) = (Vec::new(), 0);
    }

    /// Sets the last offset of `key`. Returns `false` if the key is new and the map is full.
    pub fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        if self.is_crowded() {
            self.grow();
        }
        let hash = self.hash(key);
        let at = find(&self.slots, hash);
        if self.slots[at].offset < 0 {
            if self.is_full() {
                return false;
            }
            self.used += 1;
        }
        self.slots[at] = Slot { hash, offset };
        true
    }

    /// The last offset of `key`.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        if self.used == 0 {
            return None;
        }
        let slot = self.slots[find(&self.slots, self.hash(key))];
        (slot.offset >= 0).then_some(slot.offset)
    }

    pub fn len(&self) -> usize {
        self.used
    }

    pub fn is_empty(&self) -> bool {
        self.used == 0
    }

    /// Nine tenths of the largest table are used. A search would take too long beyond that.
    fn is_full(&self) -> bool {
        self.slots.len() == self.max_slots && (self.used + 1) * 10 > self.max_slots * 9 && self.used > 0
    }

    /// Whether a larger table is due and allowed.
    fn is_crowded(&self) -> bool {
        self.slots.len() < self.max_slots && (self.used + 1) * 4 > self.slots.len() * 3
    }

    fn grow(&mut self) {
        // The sizes are halves of the limit, so that the last but one is not nearly as large.
        let mut len = self.max_slots;
        while len / 2 > self.slots.len() && len / 2 >= FIRST_SLOTS {
            len /= 2;
        }
        let mut larger = vec![FREE; len];
        for slot in self.slots.iter().filter(|slot| slot.offset >= 0) {
            let at = find(&larger, slot.hash);
            larger[at] = *slot;
        }
        self.slots = larger;
    }

    #[inline(always)]
    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let hash = XxHash3_128::oneshot_with_seed(self.seed, key);
        [hash as u64, (hash >> 64) as u64]
    }
}

/// The slot with `hash`, or the free slot where it belongs. The table is never full.
fn find(slots: &[Slot], hash: [u64; 2]) -> usize {
    // The high half of the product maps the hash evenly to the slots, whatever their number.
    let mut at = ((u128::from(hash[0]) * slots.len() as u128) >> 64) as usize;
    while slots[at].offset >= 0 && slots[at].hash != hash {
        at = if at + 1 == slots.len() { 0 } else { at + 1 };
    }
    at
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_map_keeps_the_last_offset_of_each_key_until_it_is_full() {
        let mut map = OffsetMap::new(100_000 * SLOT_BYTES, 7);
        let key = |nth: i64| nth.to_be_bytes();
        let inserted = (0..).take_while(|nth| map.insert(&key(*nth), *nth)).count();
        assert_eq!((inserted, map.len()), (90_000, 90_000));
        assert!(map.insert(&key(5), 1_000_000), "a known key needs no room");
        assert_eq!(map.get(&key(5)), Some(1_000_000));
        assert!((6..90_000).all(|nth| map.get(&key(nth)) == Some(nth)));
        assert_eq!(map.get(&key(90_000)), None);
        map.clear();
        assert_eq!((map.get(&key(5)), map.is_empty()), (None, true));
    }

    #[test]
    fn a_growing_map_needs_at_most_half_its_limit_more() {
        let mut map = OffsetMap::new(4100 * SLOT_BYTES, 7);
        let sizes = (0..4).map(|_| {
            map.grow();
            map.slots.len()
        });
        assert_eq!(Vec::from_iter(sizes), [1025, 2050, 4100, 4100]);
    }

    #[test]
    fn the_smallest_map_has_room_for_one_key() {
        let mut map = OffsetMap::new(0, 7);
        assert_eq!((map.insert(b"a", 1), map.insert(b"b", 2), map.insert(b"a", 3)), (true, false, true));
    }
}

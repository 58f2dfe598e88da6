//! A sorted map for offsets that are mostly close to each other. A B-tree of pages has few nodes, which rarely change.

use crate::offsets::OffsetRange;
use common::types::Offset;
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::iter::successors;

const PAGE_OFFSETS: Offset = u64::BITS as Offset;

pub(crate) type PagedSet = PagedMap<()>;

pub(crate) struct PagedMap<T> {
    /// By their first offsets. None is empty.
    pages: BTreeMap<Offset, Page<T>>,
    len: usize,
}

struct Page<T> {
    /// A bit for each offset with a value.
    present: u64,
    /// In the order of these bits. The first one is the most likely to leave.
    values: VecDeque<T>,
}

impl<T> Default for PagedMap<T> {
    fn default() -> PagedMap<T> {
        PagedMap { pages: BTreeMap::new(), len: 0 }
    }
}

impl<T> PagedMap<T> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn pages(&self) -> usize {
        self.pages.len()
    }

    pub fn first(&self) -> Option<Offset> {
        self.pages.first_key_value().map(|(first, page)| first + Offset::from(page.present.trailing_zeros()))
    }

    /// Returns false, and changes nothing, if the offset has a value.
    pub fn insert(&mut self, offset: Offset, value: T) -> bool {
        let (first, bit) = place(offset);
        let page = self.pages.entry(first).or_insert_with(|| Page { present: 0, values: VecDeque::new() });
        let is_new = page.present & bit == 0;
        if is_new {
            page.values.insert(page.position(bit), value);
            page.present |= bit;
            self.len += 1;
        }
        is_new
    }

    pub fn remove(&mut self, offset: Offset) -> Option<T> {
        let (first, bit) = place(offset);
        let Entry::Occupied(mut entry) = self.pages.entry(first) else { return None };
        let page = Some(entry.get_mut()).filter(|page| page.present & bit != 0)?;
        let value = page.values.remove(page.position(bit))?;
        page.present &= !bit;
        self.len -= 1;
        if page.present == 0 {
            entry.remove();
        } else if size_of::<T>() > 0 && page.values.len() * 8 <= page.values.capacity() {
            page.values.shrink_to_fit();
        }
        Some(value)
    }

    /// The first entry at or after `from`.
    pub(crate) fn next_mut(&mut self, from: Offset) -> Option<(Offset, &mut T)> {
        self.pages.range_mut(place(from).0..).find_map(|(first, page)| {
            let bits = Some(page.bits_from(*first, from)).filter(|bits| *bits != 0)?;
            let position = page.position(bits.isolate_lowest_one());
            Some((first + Offset::from(bits.trailing_zeros()), &mut page.values[position]))
        })
    }

    /// The entries from `from` on, in ascending order.
    pub(crate) fn iter_from(&self, from: Offset) -> impl Iterator<Item = (Offset, &T)> {
        self.pages.range(place(from).0..).flat_map(move |(first, page)| {
            let bits = page.bits_from(*first, from);
            let rests = successors(Some(bits), |rest| Some(rest & rest.wrapping_sub(1)));
            let offsets = rests.map(move |rest| first + Offset::from(rest.trailing_zeros()));
            offsets.zip(page.values.range(page.values.len() - bits.count_ones() as usize..))
        })
    }

    /// The offsets with values among these, in ascending order.
    pub fn offsets(&self, among: OffsetRange) -> impl Iterator<Item = Offset> {
        self.iter_from(among.first).map(|(offset, _)| offset).take_while(move |offset| *offset <= among.last)
    }
}

impl<T> Page<T> {
    fn position(&self, bit: u64) -> usize {
        (self.present & (bit - 1)).count_ones() as usize
    }

    /// The bits of the offsets from `from` on, in the page that begins at `first` and does not end before `from`.
    fn bits_from(&self, first: Offset, from: Offset) -> u64 {
        self.present & u64::MAX << (from.max(first) - first)
    }
}

/// The first offset of the page that contains `offset`, and its bit there.
fn place(offset: Offset) -> (Offset, u64) {
    let within = offset.rem_euclid(PAGE_OFFSETS);
    (offset - within, 1 << within)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_btree_map(
            changes in prop::collection::vec((0..200_i64, any::<Option<u8>>()), 0..400),
            from in prop_oneof![Just(Offset::MIN), 0..200_i64],
        ) {
            let (mut map, mut model) = (PagedMap::default(), BTreeMap::new());
            for (offset, value) in changes {
                if let Some(value) = value {
                    prop_assert_eq!(map.insert(offset, value), !model.contains_key(&offset));
                    model.entry(offset).or_insert(value);
                } else {
                    prop_assert_eq!(map.remove(offset), model.remove(&offset));
                }
            }
            prop_assert_eq!((map.len(), map.first()), (model.len(), model.keys().next().copied()));
            prop_assert!(map.iter_from(from).eq(model.range(from..).map(|(offset, value)| (*offset, value))));
            let next = model.range_mut(from..).next().map(|(offset, value)| (*offset, value));
            prop_assert_eq!(map.next_mut(from), next);
        }
    }
}

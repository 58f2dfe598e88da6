//! The values of one row group, with a buffer for each node of the Parquet schema.
//!
//! A buffer notes to which value of its parent each of its own belongs. So nulls cost nothing, the fields of a struct
//! can arrive in any order, and the levels of Parquet are computed only when the row group is written.

use super::layout::{ColumnType, TableColumn};
use schema::{Scalar, ScalarType, SinkError, ValueSink};
use std::ops::Range;

/// The buffer whose values are the rows.
pub(super) const ROW: usize = 0;
/// The average memory for a value in a buffer, without the bytes of a string.
const BUFFERED_VALUE_BYTES: usize = 10;
/// The same while it is encoded, which happens for a whole row at once.
const ENCODED_VALUE_BYTES: usize = 16;
/// Up to this many keys, comparing all pairs is faster than sorting.
const FEW_KEYS: usize = 8;

pub(super) struct RowBuffers {
    /// Parents precede their children. The entries of a list or a map directly follow it, and then come the keys.
    pub nodes: Vec<NodeBuffer>,
    /// The position of each field id's buffer.
    places: Vec<usize>,
    values: usize,
    bytes: usize,
}

pub(super) struct NodeBuffer {
    parent: usize,
    pub children: Vec<usize>,
    pub role: NodeRole,
    /// The number of values that one counts as. An entry takes a level in each column below it, even if that is null.
    weight: usize,
    /// For each value, the position of the parent's value to which it belongs. Ascending.
    pub owners: Vec<u32>,
    pub data: LeafData,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum NodeRole {
    Optional,
    Entry,
    Key,
}

/// By physical type.
pub(super) enum LeafData {
    Group,
    Boolean(Vec<bool>),
    Int(Vec<i32>),
    Long(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    /// `width` is that of a decimal.
    Bytes {
        data: Vec<u8>,
        ends: Vec<u32>,
        width: Option<usize>,
    },
}

/// Writes one value into the buffers.
pub(super) struct RowSink<'a> {
    buffers: &'a mut RowBuffers,
    /// The buffer for each node of the schema's types.
    places: &'a [usize],
    max_cost: usize,
    pub is_truncated: bool,
}

impl RowBuffers {
    pub fn new<'a>(columns: impl Iterator<Item = &'a TableColumn>) -> RowBuffers {
        let mut buffers = RowBuffers { nodes: vec![], places: vec![ROW], values: 0, bytes: 0 };
        buffers.add_node(ROW, NodeRole::Entry, 1, LeafData::Group);
        columns.for_each(|column| buffers.add_column(ROW, NodeRole::Optional, column));
        buffers
    }

    fn add_column(&mut self, parent: usize, role: NodeRole, column: &TableColumn) {
        let data =
            if let ColumnType::Scalar(kind) = column.kind { LeafData::of(kind) } else { LeafData::Group };
        let (id, mut place) = (column.id as usize, self.add_node(parent, role, 1, data));
        self.places.resize(self.places.len().max(id + 1), ROW);
        self.places[id] = place;
        if matches!(column.kind, ColumnType::List(_) | ColumnType::Map(_)) {
            place = self.add_node(place, NodeRole::Entry, 1 + column.width() / 32, LeafData::Group);
        }
        for (nth, child) in column.children().iter().enumerate() {
            let is_key = nth == 0 && matches!(column.kind, ColumnType::Map(_));
            self.add_column(place, if is_key { NodeRole::Key } else { NodeRole::Optional }, child);
        }
    }

    fn add_node(&mut self, parent: usize, role: NodeRole, weight: usize, data: LeafData) -> usize {
        let place = self.nodes.len();
        self.nodes.push(NodeBuffer { parent, children: vec![], role, weight, owners: vec![], data });
        if place != ROW {
            self.nodes[parent].children.push(place);
        }
        place
    }

    #[inline]
    pub fn place(&self, id: i32) -> usize {
        self.places[id as usize]
    }

    pub fn rows(&self) -> usize {
        self.nodes[ROW].owners.len()
    }

    /// An estimate, which includes the values that were rolled back.
    pub fn memory(&self) -> usize {
        self.values * BUFFERED_VALUE_BYTES + self.bytes
    }

    #[inline]
    fn cost(&self) -> usize {
        self.values * ENCODED_VALUE_BYTES + self.bytes
    }

    /// The position of the latest value of the node's parent.
    #[inline(always)]
    fn owner(&self, place: usize) -> u32 {
        (self.nodes[self.nodes[place].parent].owners.len() as u32).wrapping_sub(1)
    }

    #[inline(always)]
    fn has(&self, place: usize) -> bool {
        self.nodes[place].owners.last() == Some(&self.owner(place))
    }

    /// Adds a row, a struct, a list, a map or an entry.
    #[inline(always)]
    pub fn open(&mut self, place: usize) {
        let owner = self.owner(place);
        let node = &mut self.nodes[place];
        node.owners.push(owner);
        self.values += node.weight;
    }

    #[inline(always)]
    pub fn put(&mut self, place: usize, value: Scalar<'_>) {
        self.open(place);
        self.bytes += self.nodes[place].data.push(value);
    }

    /// Makes the columns from the buffer `first` on null in the latest row.
    pub fn roll_back(&mut self, first: usize) {
        for place in first..self.nodes.len() {
            let parent = self.nodes[place].parent;
            let kept_owners = self.nodes[parent].owners.len() - usize::from(parent == ROW);
            let node = &mut self.nodes[place];
            let dropped = node.owners.iter().rev().take_while(|it| **it as usize >= kept_owners).count();
            if dropped > 0 {
                node.owners.truncate(node.owners.len() - dropped);
                node.data.truncate(node.owners.len());
            }
        }
    }

    /// Writing a row group takes the values out of the buffers.
    pub fn note_written(&mut self) {
        (self.values, self.bytes) = (0, 0);
    }

    /// The sink refuses a value that takes more than about `max_bytes`.
    pub fn sink<'a>(&'a mut self, places: &'a [usize], max_bytes: usize) -> RowSink<'a> {
        RowSink { max_cost: self.cost() + max_bytes, buffers: self, places, is_truncated: false }
    }
}

impl LeafData {
    /// Decimals have the physical types that Iceberg prescribes.
    pub fn of(kind: ScalarType) -> LeafData {
        use ScalarType::*;
        let bytes = |width| LeafData::Bytes { data: vec![], ends: vec![], width };
        match kind {
            Boolean => LeafData::Boolean(vec![]),
            Int | Date | Decimal { precision: ..=9, .. } => LeafData::Int(vec![]),
            Long | Time | Timestamp | Timestamptz | Decimal { precision: ..=18, .. } => {
                LeafData::Long(vec![])
            }
            Float => LeafData::Float(vec![]),
            Double => LeafData::Double(vec![]),
            Decimal { precision, .. } => {
                let bits = 10_u128.saturating_pow(precision.into()).ilog2() + 2;
                bytes(Some(bits.div_ceil(8).min(16) as usize))
            }
            String | Json | Binary => bytes(None),
        }
    }

    /// Returns the length of a string. The casts lose nothing, because a column is at least as wide as its sources.
    #[inline(always)]
    fn push(&mut self, value: Scalar<'_>) -> usize {
        match (self, value) {
            (LeafData::Boolean(all), Scalar::Boolean(value)) => all.push(value),
            (LeafData::Int(all), Scalar::Integer(value)) => all.push(value as i32),
            (LeafData::Long(all), Scalar::Integer(value)) => all.push(value),
            (LeafData::Float(all), Scalar::Float(value)) => all.push(value as f32),
            (LeafData::Double(all), Scalar::Float(value)) => all.push(value),
            (LeafData::Int(all), Scalar::Decimal(value)) => all.push(value as i32),
            (LeafData::Long(all), Scalar::Decimal(value)) => all.push(value as i64),
            (LeafData::Bytes { data, ends, width: Some(width) }, Scalar::Decimal(value)) => {
                data.extend_from_slice(&value.to_be_bytes()[16 - *width..]);
                ends.push(data.len() as u32);
                return *width;
            }
            (LeafData::Bytes { data, ends, .. }, Scalar::Bytes(value)) => {
                data.extend_from_slice(value);
                ends.push(data.len() as u32);
                return value.len();
            }
            _ => unreachable!("a node is bound to a column of its type"),
        }
        0
    }

    fn truncate(&mut self, len: usize) {
        match self {
            LeafData::Group => {}
            LeafData::Boolean(all) => all.truncate(len),
            LeafData::Int(all) => all.truncate(len),
            LeafData::Long(all) => all.truncate(len),
            LeafData::Float(all) => all.truncate(len),
            LeafData::Double(all) => all.truncate(len),
            LeafData::Bytes { data, ends, .. } => {
                ends.truncate(len);
                data.truncate(ends.last().map_or(0, |end| *end as usize));
            }
        }
    }

    fn has_duplicate(&self, keys: Range<usize>) -> bool {
        match self {
            LeafData::Boolean(all) => has_duplicate(keys, |at| all[at]),
            LeafData::Int(all) => has_duplicate(keys, |at| all[at]),
            LeafData::Long(all) => has_duplicate(keys, |at| all[at]),
            LeafData::Bytes { data, ends, .. } => has_duplicate(keys, |at| &data[span(ends, at)]),
            LeafData::Group | LeafData::Float(_) | LeafData::Double(_) => false,
        }
    }
}

/// The range of one string in the bytes of its column.
#[inline]
pub(super) fn span(ends: &[u32], at: usize) -> Range<usize> {
    at.checked_sub(1).map_or(0, |before| ends[before] as usize)..ends[at] as usize
}

fn has_duplicate<K: Ord>(keys: Range<usize>, key: impl Fn(usize) -> K) -> bool {
    if keys.len() <= FEW_KEYS {
        return keys.clone().any(|one| (keys.start..one).any(|other| key(one) == key(other)));
    }
    let mut sorted = Vec::from_iter(keys.map(key));
    sorted.sort_unstable();
    sorted.array_windows().any(|[one, other]| one == other)
}

impl RowSink<'_> {
    #[inline]
    fn check_cost(&self) -> Result<(), SinkError> {
        if self.buffers.cost() <= self.max_cost { Ok(()) } else { Err(SinkError::TooLarge) }
    }
}

impl ValueSink for RowSink<'_> {
    #[inline(always)]
    fn put(&mut self, node: usize, value: Scalar<'_>) -> Result<(), SinkError> {
        if self.has(node) {
            return Err(SinkError::Twice);
        }
        self.buffers.put(self.places[node], value);
        self.check_cost()
    }

    #[inline(always)]
    fn open(&mut self, node: usize) -> Result<(), SinkError> {
        match self.places[node] {
            ROW => return Ok(()),
            place if self.buffers.has(place) => return Err(SinkError::Twice),
            place => self.buffers.open(place),
        }
        self.check_cost()
    }

    #[inline(always)]
    fn entry(&mut self, node: usize) -> Result<(), SinkError> {
        self.buffers.open(self.places[node] + 1);
        self.check_cost()
    }

    fn close_map(&mut self, node: usize) -> Result<(), SinkError> {
        let entries = self.places[node] + 1;
        let (map, owners) = (self.buffers.owner(entries), &self.buffers.nodes[entries].owners);
        let count = owners.iter().rev().take_while(|it| **it == map).count();
        if self.buffers.nodes[entries + 1].data.has_duplicate(owners.len() - count..owners.len()) {
            return Err(SinkError::DuplicateKey);
        }
        Ok(())
    }

    #[inline(always)]
    fn has(&self, node: usize) -> bool {
        self.buffers.has(self.places[node])
    }

    fn note_truncation(&mut self) {
        self.is_truncated = true;
    }
}

//! Values as typed parts, for the columns of a table. Each format compiles a schema into a [`TypeTree`], and into a
//! plan that reports the parts of a value to a [`ValueSink`] under the positions of their nodes in that tree.
//!
//! Tables store the result, so a change of any mapping is a change of their format.

use crate::{SchemaError, SchemaResult, invalid};
use serde::{Deserialize, Serialize};

/// Structs, lists and maps within each other, below the top level.
pub(crate) const MAX_LEVELS: usize = 16;
const MICROS_PER_SECOND: i128 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScalarType {
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Decimal {
        precision: u8,
        scale: u8,
    },
    /// Days since the epoch.
    Date,
    /// Times and timestamps count microseconds.
    Time,
    Timestamp,
    Timestamptz,
    String,
    /// The text of a value that has no other type.
    Json,
    Binary,
}

/// A value that is within the range of its node's type.
#[derive(Clone, Copy, Debug)]
pub enum Scalar<'a> {
    Boolean(bool),
    Integer(i64),
    Float(f64),
    /// Without its decimal point.
    Decimal(i128),
    /// Valid UTF-8, unless the type is binary.
    Bytes(&'a [u8]),
}

/// Its numbers are positions in [`TypeTree::nodes`]. Any value but the key of a map can be null.
#[derive(Debug)]
pub enum TypeNode {
    Scalar(ScalarType),
    /// It has at least one member. `owner` is the full name of the record or message, or empty.
    Struct {
        owner: String,
        members: Vec<StructMember>,
    },
    List(usize),
    Map(usize, usize),
}

/// Within a struct, no two have the same name and number.
#[derive(Debug)]
pub struct StructMember {
    pub name: String,
    /// The number of a Protobuf field, or else usually 0.
    pub number: u32,
    /// Earlier names.
    pub aliases: Vec<String>,
    pub node: usize,
}

#[derive(Debug)]
pub struct TypeTree {
    pub nodes: Vec<TypeNode>,
    /// The structs whose members are top-level columns. A value uses one of them.
    pub roots: Vec<usize>,
    spare_columns: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SinkError {
    #[error("it occurs twice")]
    Twice,
    #[error("a key occurs twice")]
    DuplicateKey,
    #[error("the value is too large as columns")]
    TooLarge,
}

/// Receives the parts of a value. Each belongs to the latest struct or entry of its parent node, so siblings can come
/// in any order. A node that gets no call is null.
///
/// Avro's items can take no bytes, and Protobuf's defaults take none: only the sink's refusal bounds their number.
pub trait ValueSink {
    fn put(&mut self, node: usize, value: Scalar<'_>) -> Result<(), SinkError>;
    /// Begins a struct, a list or a map. A root needs no such call.
    fn open(&mut self, node: usize) -> Result<(), SinkError>;
    /// Begins an entry of an open list or map.
    fn entry(&mut self, node: usize) -> Result<(), SinkError>;
    /// Follows the last entry of a map.
    fn close_map(&mut self, node: usize) -> Result<(), SinkError>;
    /// Whether the node is set in the latest struct or entry of its parent.
    fn has(&self, node: usize) -> bool;
    /// A time has lost its digits below a microsecond.
    fn note_truncation(&mut self);
}

impl From<SinkError> for SchemaError {
    #[cold]
    fn from(error: SinkError) -> SchemaError {
        invalid(error)
    }
}

impl StructMember {
    pub(crate) fn named(name: &str, node: usize) -> StructMember {
        StructMember { name: name.into(), number: 0, aliases: vec![], node }
    }
}

impl TypeTree {
    /// The scalar nodes of one tree.
    pub const MAX_COLUMNS: usize = 1_000;

    pub(crate) fn new() -> TypeTree {
        TypeTree { nodes: vec![], roots: vec![], spare_columns: TypeTree::MAX_COLUMNS - 1 }
    }

    pub(crate) fn add(&mut self, node: TypeNode) -> usize {
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    pub(crate) fn scalar(&mut self, kind: ScalarType) -> usize {
        self.add(TypeNode::Scalar(kind))
    }

    /// Readers fail on an empty struct, so it becomes a boolean.
    pub(crate) fn structure(&mut self, owner: &str, members: Vec<StructMember>) -> usize {
        if members.is_empty() {
            return self.scalar(ScalarType::Boolean);
        }
        self.add(TypeNode::Struct { owner: owner.into(), members })
    }

    /// Turns the one column that each value is sure to get into `count`, unless that exceeds a limit.
    pub(crate) fn split_column(&mut self, count: usize, level: usize) -> bool {
        let more = count.saturating_sub(1);
        let fits = level <= MAX_LEVELS && more <= self.spare_columns;
        if fits {
            self.spare_columns -= more;
        }
        fits
    }

    /// Anything but a struct becomes the column `value`.
    pub(crate) fn add_root(&mut self, node: usize) {
        let root = match self.nodes[node] {
            TypeNode::Struct { .. } => node,
            _ => self.structure("", vec![StructMember::named("value", node)]),
        };
        self.roots.push(root);
    }
}

/// Reports a time in units of which a second has `per_second`, a power of ten.
#[inline]
pub(crate) fn put_time(
    sink: &mut impl ValueSink,
    node: usize,
    time: i128,
    per_second: i64,
) -> SchemaResult<()> {
    let micros = match per_second {
        1_000 => time * 1_000,
        1_000_000 => time,
        _ => {
            let per_micro = i128::from(per_second) / MICROS_PER_SECOND;
            let micros = time.div_euclid(per_micro);
            if micros * per_micro != time {
                sink.note_truncation();
            }
            micros
        }
    };
    Ok(sink.put(node, Scalar::Integer(in_range(micros)?))?)
}

#[inline]
pub(crate) fn in_range<T: TryFrom<U>, U>(number: U) -> SchemaResult<T> {
    T::try_from(number).map_err(|_| out_of_range())
}

#[cold]
pub(crate) fn out_of_range() -> SchemaError {
    invalid("a number is out of range")
}

#[inline(always)]
pub(crate) fn text_of(bytes: &[u8]) -> SchemaResult<Scalar<'_>> {
    if bytes.is_ascii() || str::from_utf8(bytes).is_ok() {
        Ok(Scalar::Bytes(bytes))
    } else {
        Err(invalid("invalid UTF-8"))
    }
}

//! The Parquet schema of the columns, and the encoding of buffered rows as a row group.

use super::buffers::{LeafData, NodeBuffer, NodeRole, ROW, RowBuffers, span};
use super::layout::{ColumnType, OFFSET_ID, TIMESTAMP_ID, TableColumn};
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, LogicalType, Repetition, TimeUnit, Type as Physical, ZstdLevel};
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArrayType, FloatType, Int32Type,
    Int64Type,
};
use parquet::errors::{ParquetError, Result};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use schema::ScalarType;
use std::io::Write;
use std::mem::take;

/// A larger dictionary costs more time than it saves space after compression.
const DICTIONARY_BYTES: usize = 32 << 10;
/// The library takes 32 bytes for each string, so it gets a few at a time.
const STRINGS_PER_BATCH: usize = 1024;

pub(super) fn open_file<'a, W: Write + Send>(
    columns: impl Iterator<Item = &'a TableColumn>,
    out: W,
) -> Result<SerializedFileWriter<W>> {
    let fields = columns.map(|it| parquet_type(it, Repetition::OPTIONAL)).collect::<Result<_>>()?;
    let schema = TypePtr::new(Type::group_type_builder("table").with_fields(fields).build()?);
    let mut properties = WriterProperties::builder()
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
        .set_dictionary_page_size_limit(DICTIONARY_BYTES)
        .set_statistics_enabled(EnabledStatistics::None)
        .set_offset_index_disabled(true);
    for column in SchemaDescriptor::new(schema.clone()).columns() {
        let path = || column.path().clone();
        // Readers skip rows by bounds, and disagree about those of strings and of NaN.
        if column.max_rep_level() == 0 && matches!(column.physical_type(), Physical::INT32 | Physical::INT64)
        {
            properties = properties.set_column_statistics_enabled(path(), EnabledStatistics::Chunk);
        }
        if matches!(column.get_basic_info().id(), OFFSET_ID | TIMESTAMP_ID) {
            properties = properties
                .set_column_dictionary_enabled(path(), false)
                .set_column_encoding(path(), Encoding::DELTA_BINARY_PACKED);
        }
    }
    SerializedFileWriter::new(out, schema, properties.build().into())
}

fn parquet_type(column: &TableColumn, repetition: Repetition) -> Result<TypePtr> {
    let optional = |column| parquet_type(column, Repetition::OPTIONAL);
    let entries = |name, fields| {
        let group = Type::group_type_builder(name).with_repetition(Repetition::REPEATED).with_fields(fields);
        group.build().map(|it| vec![it.into()])
    };
    let (logical, fields) = match &column.kind {
        ColumnType::Scalar(kind) => return leaf_type(column, *kind, repetition).map(Into::into),
        ColumnType::Struct(fields) => (None, fields.iter().map(optional).collect::<Result<_>>()?),
        ColumnType::List(element) => (Some(LogicalType::List), entries("list", vec![optional(element)?])?),
        ColumnType::Map(entry) => {
            let fields = vec![parquet_type(&entry[0], Repetition::REQUIRED)?, optional(&entry[1])?];
            (Some(LogicalType::Map), entries("key_value", fields)?)
        }
    };
    let group = Type::group_type_builder(&column.name).with_repetition(repetition).with_id(Some(column.id));
    group.with_logical_type(logical).with_fields(fields).build().map(Into::into)
}

fn leaf_type(column: &TableColumn, kind: ScalarType, repetition: Repetition) -> Result<Type> {
    let of = |physical| Type::primitive_type_builder(&column.name, physical);
    let mut leaf = match LeafData::of(kind) {
        LeafData::Boolean(_) => of(Physical::BOOLEAN),
        LeafData::Int(_) => of(Physical::INT32),
        LeafData::Long(_) => of(Physical::INT64),
        LeafData::Float(_) => of(Physical::FLOAT),
        LeafData::Double(_) => of(Physical::DOUBLE),
        LeafData::Bytes { width: Some(width), .. } => {
            of(Physical::FIXED_LEN_BYTE_ARRAY).with_length(width as i32)
        }
        LeafData::Bytes { .. } | LeafData::Group => of(Physical::BYTE_ARRAY),
    };
    let logical = match kind {
        ScalarType::Decimal { precision, scale } => {
            leaf = leaf.with_precision(precision.into()).with_scale(scale.into());
            Some(LogicalType::decimal(scale.into(), precision.into()))
        }
        ScalarType::Date => Some(LogicalType::Date),
        ScalarType::Time => Some(LogicalType::time(false, TimeUnit::MICROS)),
        ScalarType::Timestamp => Some(LogicalType::timestamp(false, TimeUnit::MICROS)),
        ScalarType::Timestamptz => Some(LogicalType::timestamp(true, TimeUnit::MICROS)),
        ScalarType::String | ScalarType::Json => Some(LogicalType::String),
        _ => None,
    };
    leaf.with_logical_type(logical).with_repetition(repetition).with_id(Some(column.id)).build()
}

/// Empties the buffers, and frees their memory: the next rows may fill other columns.
pub(super) fn write_row_group<W: Write + Send>(
    buffers: &mut RowBuffers,
    file: &mut SerializedFileWriter<W>,
) -> Result<()> {
    let rows = take(&mut buffers.nodes[ROW].owners).len();
    buffers.note_written();
    let mut group = file.next_row_group()?;
    let levels = Levels { definitions: &vec![0; rows], repetitions: &[], defined: 0, values: rows, depth: 0 };
    write_node(&mut buffers.nodes, ROW, levels, &mut group)?;
    group.close()?;
    Ok(file.flush()?)
}

/// The levels that a node would have as a column.
#[derive(Clone, Copy)]
struct Levels<'a> {
    definitions: &'a [i16],
    /// Empty outside lists and maps.
    repetitions: &'a [i16],
    /// The definition level at which the node has a value.
    defined: i16,
    /// The number of its values.
    values: usize,
    /// The number of enclosing entries.
    depth: i16,
}

fn write_node<W: Write + Send>(
    nodes: &mut [NodeBuffer],
    place: usize,
    levels: Levels<'_>,
    group: &mut SerializedRowGroupWriter<'_, W>,
) -> Result<()> {
    if nodes[place].children.is_empty() {
        let mut column =
            group.next_column()?.ok_or_else(|| ParquetError::General("too few columns".into()))?;
        write_leaf(&mut nodes[place].data, levels, &mut column)?;
        return column.close();
    }
    for child in nodes[place].children.clone() {
        let (owners, defined) = (take(&mut nodes[child].owners), levels.defined + 1);
        let values = owners.len();
        match nodes[child].role {
            NodeRole::Key => write_node(nodes, child, levels, group)?,
            NodeRole::Optional => {
                let definitions = &levels.of_optional(owners);
                write_node(nodes, child, Levels { definitions, defined, values, ..levels }, group)?;
            }
            NodeRole::Entry => {
                let (definitions, repetitions) = &levels.of_entries(owners);
                write_node(
                    nodes,
                    child,
                    Levels { definitions, repetitions, defined, values, depth: levels.depth + 1 },
                    group,
                )?;
            }
        }
    }
    Ok(())
}

impl Levels<'_> {
    fn of_optional(self, owners: Vec<u32>) -> Vec<i16> {
        if owners.len() == self.values {
            return self.definitions.iter().map(|it| it + i16::from(*it == self.defined)).collect();
        }
        let mut definitions = self.definitions.to_vec();
        let mut slots = definitions.iter_mut().filter(|it| **it == self.defined);
        let mut next = 0;
        for owner in owners {
            if let Some(slot) = slots.nth((owner - next) as usize) {
                *slot += 1;
            }
            next = owner + 1;
        }
        definitions
    }

    fn of_entries(self, owners: Vec<u32>) -> (Vec<i16>, Vec<i16>) {
        let most = self.definitions.len() + owners.len();
        let (mut definitions, mut repetitions) = (Vec::with_capacity(most), Vec::with_capacity(most));
        let (mut owners, mut owner) = (owners.into_iter().peekable(), 0);
        for (at, &definition) in self.definitions.iter().enumerate() {
            let is_defined = definition == self.defined;
            let has_entry = is_defined && owners.next_if_eq(&owner).is_some();
            definitions.push(definition + i16::from(has_entry));
            repetitions.push(self.repetitions.get(at).copied().unwrap_or(0));
            while has_entry && owners.next_if_eq(&owner).is_some() {
                definitions.push(definition + 1);
                repetitions.push(self.depth + 1);
            }
            owner += u32::from(is_defined);
        }
        (definitions, repetitions)
    }

    fn write<T: DataType>(self, values: &[T::T], column: &mut SerializedColumnWriter<'_>) -> Result<()> {
        let repetitions = (self.depth > 0).then_some(self.repetitions);
        column.typed::<T>().write_batch(values, Some(self.definitions), repetitions).map(drop)
    }
}

fn write_leaf(
    data: &mut LeafData,
    levels: Levels<'_>,
    column: &mut SerializedColumnWriter<'_>,
) -> Result<()> {
    match data {
        LeafData::Group => Ok(()),
        LeafData::Boolean(all) => levels.write::<BoolType>(&take(all), column),
        LeafData::Int(all) => levels.write::<Int32Type>(&take(all), column),
        LeafData::Long(all) => levels.write::<Int64Type>(&take(all), column),
        LeafData::Float(all) => levels.write::<FloatType>(&take(all), column),
        LeafData::Double(all) => levels.write::<DoubleType>(&take(all), column),
        LeafData::Bytes { data, ends, width: None } => {
            write_strings::<ByteArrayType>(take(data).into(), &take(ends), levels, column)
        }
        LeafData::Bytes { data, ends, .. } => {
            write_strings::<FixedLenByteArrayType>(take(data).into(), &take(ends), levels, column)
        }
    }
}

fn write_strings<T: DataType<T: From<ByteArray>>>(
    data: Bytes,
    ends: &[u32],
    mut levels: Levels<'_>,
    column: &mut SerializedColumnWriter<'_>,
) -> Result<()> {
    let (mut values, mut next) = (vec![], 0);
    while !levels.definitions.is_empty() {
        // A batch consists of whole rows.
        let mut len = levels.definitions.len().min(STRINGS_PER_BATCH);
        len += levels.repetitions.iter().skip(len).take_while(|it| **it != 0).count();
        let batch = Levels {
            definitions: levels.definitions.split_off(..len).unwrap_or_default(),
            repetitions: levels.repetitions.split_off(..len).unwrap_or_default(),
            ..levels
        };
        let count = batch.definitions.iter().filter(|it| **it == levels.defined).count();
        values.clear();
        values.extend((next..next + count).map(|at| ByteArray::from(data.slice(span(ends, at))).into()));
        next += count;
        batch.write::<T>(&values, column)?;
    }
    Ok(())
}

//! Confluent's rules for Protobuf. Fields are matched by number, and messages by name.

use super::ProtobufSchema;
use super::names::original;
use super::print::type_name;
use crate::comparison::SchemaComparison;
use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

impl ProtobufSchema {
    pub(crate) fn check_reads(&self, writer: &ProtobufSchema, cx: &mut SchemaComparison) {
        let (read, written) = (self.linked.package_name(), writer.linked.package_name());
        if read == written {
            writer.linked.messages().for_each(|message| self.declared(&message, cx));
        } else {
            cx.report("PACKAGE_CHANGED", format_args!("{read:?} differs from {written:?}; keep the package"));
        }
    }

    fn declared(&self, written: &MessageDescriptor, cx: &mut SchemaComparison) {
        cx.within(written.name(), |cx| {
            match self.linked.parent_pool().get_message_by_name(written.full_name()) {
                Some(read) => {
                    messages(&read, written, cx);
                    written
                        .child_messages()
                        .filter(|it| !it.is_map_entry())
                        .for_each(|it| self.declared(&it, cx));
                }
                None => cx.report(
                    "MESSAGE_REMOVED",
                    format_args!("the reader lacks this message; keep the same messages"),
                ),
            }
        });
    }
}

fn messages(reader: &MessageDescriptor, writer: &MessageDescriptor, cx: &mut SchemaComparison) {
    let address = |message: &MessageDescriptor| message.full_name().as_ptr().addr();
    cx.once((address(reader), address(writer)), |cx| {
        for read in reader.fields() {
            cx.within(original(read.name()), |cx| match writer.get_field(read.number()) {
                Some(written) => fields(&read, &written, cx),
                None if read.cardinality() != Cardinality::Required => {}
                None => {
                    cx.report("REQUIRED_FIELD_ADDED", format_args!("the writer lacks it; make it optional"))
                }
            });
        }
        for written in writer.fields().filter(|it| it.cardinality() == Cardinality::Required) {
            if reader.get_field(written.number()).is_none() {
                cx.within(written.name(), |cx| {
                    cx.report("REQUIRED_FIELD_REMOVED", format_args!("keep this field"))
                });
            }
        }
        reader
            .oneofs()
            .filter(|it| !it.is_synthetic())
            .for_each(|it| cx.within(it.name(), |cx| merged_members(&it, writer, cx)));
        writer
            .oneofs()
            .filter(|it| !it.is_synthetic())
            .for_each(|it| cx.within(it.name(), |cx| removed_members(reader, &it, cx)));
    });
}

/// A oneof may be renamed or removed as a whole, and its members may move out of it.
fn removed_members(reader: &MessageDescriptor, written: &OneofDescriptor, cx: &mut SchemaComparison) {
    cx.spend(reader.oneofs().len());
    let is_kept = |field: &FieldDescriptor| reader.get_field(field.number()).is_some();
    let survives =
        written.fields().any(|it| is_kept(&it)) || reader.oneofs().any(|it| it.name() == written.name());
    if survives && let Some(field) = written.fields().find(|it| !is_kept(it)) {
        cx.report(
            "ONEOF_FIELD_REMOVED",
            format_args!("the reader lacks the member {}; keep it", original(field.name())),
        );
    }
}

fn merged_members(read: &OneofDescriptor, writer: &MessageDescriptor, cx: &mut SchemaComparison) {
    cx.spend(writer.oneofs().len());
    let mut origins =
        read.fields().filter_map(|field| Some(writer.get_field(field.number())?.containing_oneof()));
    if origins.next().is_some_and(|first| origins.any(|other| first.is_none() || other != first)) {
        let kind = if writer.oneofs().any(|written| written.name() == read.name()) {
            "FIELD_MOVED_TO_EXISTING_ONEOF"
        } else {
            "MULTIPLE_FIELDS_MOVED_TO_ONEOF"
        };
        cx.report(kind, format_args!("the writer can set several of its fields; give them new numbers"));
    }
}

fn fields(reader: &FieldDescriptor, writer: &FieldDescriptor, cx: &mut SchemaComparison) {
    let kind = match (reader.kind(), writer.kind()) {
        (Kind::Message(read), Kind::Message(written)) => {
            if local_name(&read) != local_name(&written) && !(reader.is_map() && writer.is_map()) {
                "FIELD_NAMED_TYPE_CHANGED"
            } else if reader.is_map() || is_imported(&read) || is_imported(&written) {
                return messages(&read, &written, cx);
            } else {
                return;
            }
        }
        (Kind::Message(_), _) | (_, Kind::Message(_)) => "FIELD_KIND_CHANGED",
        (read, written) if encoding(&read) != encoding(&written) => "FIELD_SCALAR_KIND_CHANGED",
        (read, _) if reader.is_list() != writer.is_list() && encoding(&read) != Kind::Bytes => {
            return cx.report(
                "FIELD_NUMERIC_LABEL_CHANGED",
                format_args!("only one side is repeated; use a new field number"),
            );
        }
        _ => return,
    };
    let [read, written] = [reader, writer].map(|field| type_name(field.field_descriptor_proto()));
    cx.report(kind, format_args!("{read} cannot read {written}; keep the type, or use a new field number"));
}

/// A message may move to another package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

/// The other messages are compared where they are declared.
fn is_imported(message: &MessageDescriptor) -> bool {
    message.parent_file().name() != super::ROOT_FILE
}

/// One type for all that can read each other.
fn encoding(kind: &Kind) -> Kind {
    match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other.clone(),
    }
}

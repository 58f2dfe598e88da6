//! Names that the pool refuses as conflicting, although `protoc` or other registries accept them. They enter the pool
//! with a suffix, which is removed from whatever leaves it.

use super::print::camel_case;
use crate::{SchemaError, invalid};
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use regex::Regex;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Unicode reserves this character for a program's internal use. A number follows it.
const MARK: char = '\u{fdd0}';

static SUFFIX: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(&format!("{MARK}[0-9]+\"")).expect("a valid pattern"));

struct Renamer {
    is_proto3: bool,
    /// It differs for each name in the pool.
    suffix: usize,
    conflict: Option<SchemaError>,
}

/// Returns a conflict that `protoc` refuses too.
pub(super) fn separate(file: &mut FileDescriptorProto, pool: &DescriptorPool) -> Option<SchemaError> {
    let siblings = pool.files().filter(|other| other.package_name() == file.package());
    let mut taken = BTreeSet::new();
    for other in siblings {
        let values = other.file_descriptor_proto().enum_type.iter().flat_map(|it| &it.value);
        taken.extend(values.map(|value| value.name().to_owned()));
    }
    let mut renamer = Renamer { is_proto3: file.syntax() == "proto3", suffix: taken.len(), conflict: None };
    renamer.enums(&mut file.enum_type, taken);
    file.message_type.iter_mut().for_each(|message| renamer.message(message));
    renamer.conflict
}

impl Renamer {
    fn rename(&mut self, name: &mut Option<String>) {
        self.suffix += 1;
        name.get_or_insert_default().push_str(&format!("{MARK}{}", self.suffix));
    }

    fn enums(&mut self, enums: &mut [EnumDescriptorProto], mut taken: BTreeSet<String>) {
        for value in enums.iter_mut().flat_map(|it| &mut it.value) {
            if !taken.insert(value.name().into()) {
                let name = value.name();
                self.conflict = Some(invalid(format!(
                    "the enum value {name} is defined twice in one scope: prefix it with the name of its enum"
                )));
                self.rename(&mut value.name);
            }
        }
    }

    fn message(&mut self, message: &mut DescriptorProto) {
        let (mut folded, mut json_names, mut has_conflict) = (BTreeSet::new(), BTreeSet::new(), false);
        for field in &mut message.field {
            let json_name = field.json_name.clone().unwrap_or_else(|| camel_case(field.name()));
            if !json_names.insert(json_name) {
                has_conflict = true;
                if self.is_proto3 {
                    let why = invalid("another field has the same name in JSON: rename one of them");
                    self.conflict = Some(why.in_field(field.name()));
                }
            }
            if self.is_proto3 && !folded.insert(field.name().replace('_', "").to_lowercase()) {
                has_conflict = true;
                self.rename(&mut field.name);
            }
        }
        // Input in JSON then finds each field by its original name.
        for field in message.field.iter_mut().filter(|_| has_conflict) {
            field.json_name = Some(original(field.name()).into());
        }
        self.enums(&mut message.enum_type, BTreeSet::new());
        message.nested_type.iter_mut().for_each(|nested| self.message(nested));
    }
}

pub(super) fn original(name: &str) -> &str {
    name.split_once(MARK).map_or(name, |(name, _)| name)
}

pub(super) fn restore_in_json(json: String) -> String {
    if json.contains(MARK) { SUFFIX.replace_all(&json, "\"").into() } else { json }
}

pub(super) fn restore(linked: &mut FileDescriptorProto, written: &FileDescriptorProto) {
    restore_enums(&mut linked.enum_type);
    restore_messages(&mut linked.message_type, &written.message_type);
}

fn restore_messages(linked: &mut [DescriptorProto], written: &[DescriptorProto]) {
    for (linked, written) in linked.iter_mut().zip(written) {
        for (field, written) in linked.field.iter_mut().zip(&written.field) {
            field.name.clone_from(&written.name);
            field.json_name = written.json_name.clone().or_else(|| Some(camel_case(written.name())));
        }
        restore_enums(&mut linked.enum_type);
        restore_messages(&mut linked.nested_type, &written.nested_type);
    }
}

fn restore_enums(enums: &mut [EnumDescriptorProto]) {
    for value in enums.iter_mut().flat_map(|it| &mut it.value) {
        value.name = Some(original(value.name()).into());
    }
}

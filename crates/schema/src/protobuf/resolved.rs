//! A file with full type names and compiled options, which is the same for a text and for its descriptor.

use super::print::{self, is_map_entry};
use super::{ProtobufSchema, interpret, names, options};
use crate::parsed::TextForm;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::DynamicMessage;
use prost_reflect::prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

impl ProtobufSchema {
    pub(crate) fn serialized(&self) -> String {
        let file = self.linked_file();
        let compiled = self.compile(&file).map(|(compiled, _)| compiled.encode_to_vec());
        BASE64_STANDARD.encode(compiled.unwrap_or_else(|| file.encode_to_vec()))
    }

    /// A lossy identity lacks the options that releases up to 0.4.0 did not store.
    pub fn identity(&self, form: TextForm, is_lossy: bool) -> String {
        if self.is_built_in() && form == TextForm::Canonical {
            return print::file(&self.written);
        }
        let mut file = self.resolved();
        options::visit(&mut file, &mut |path, all| {
            let is_own = |name: &str| {
                let found = self.linked.parent_pool().get_extension_by_name(name);
                found.is_some_and(|it| it.parent_file() == self.linked)
            };
            if is_lossy && matches!(path.last(), Some(("extension_range", _))) {
                all.clear();
            } else if is_lossy && self.is_from_descriptor {
                all.retain(|option| !option.name.iter().any(|it| it.is_extension && is_own(&it.name_part)));
            }
        });
        let mut text = print::resolved_file(&file, form);
        if form == TextForm::Canonical {
            add_positions(&self.written.message_type, &file.message_type, &mut text);
        }
        text
    }

    pub(super) fn resolved(&self) -> FileDescriptorProto {
        let mut file = self.linked_file();
        if let Some((compiled, mut unknown)) = self.compile(&file) {
            options::uninterpret(&mut file, &compiled);
            options::visit(&mut file, &mut |path, all| {
                all.extend(unknown.remove(path).into_iter().flatten());
                all.retain(|option| options::name(option) != "map_entry");
                all.sort_by_cached_key(options::name);
            });
        }
        file
    }

    fn linked_file(&self) -> FileDescriptorProto {
        let mut file = self.linked.file_descriptor_proto().clone();
        if !self.is_built_in() {
            names::restore(&mut file, &self.written);
        }
        file
    }

    fn is_built_in(&self) -> bool {
        self.linked.name() != self.written.name()
    }

    /// Also returns the options that have no definition.
    fn compile(&self, file: &FileDescriptorProto) -> Option<(DynamicMessage, options::OptionsByElement)> {
        let mut compiled = options::decode_file(&file.encode_to_vec(), self.linked.parent_pool()).ok()?;
        let mut unknown = options::take(&mut self.written.clone());
        unknown.retain(|_, _| !self.is_built_in());
        for (path, all) in &mut unknown {
            *all = interpret::set_options(&mut compiled, path, std::mem::take(all));
        }
        Some((compiled, unknown))
    }
}

/// Records name a message by its position, for which the entry of a map counts only if it is written out.
fn add_positions(written: &[DescriptorProto], linked: &[DescriptorProto], text: &mut String) {
    let mut entries = 0;
    for (written, linked) in written.iter().zip(linked) {
        if is_map_entry(linked) {
            entries += 1;
        } else if entries > 0 {
            *text += &format!("{} follows {entries} entries\n", written.name());
        }
        add_positions(&written.nested_type, &linked.nested_type, text);
    }
}

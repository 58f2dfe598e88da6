//! Compiles the options of a file. The pool could do so too, but refuses the whole file for one unknown option.

use super::option_values::{self, MAX_OPTION_DEPTH, OptionFields, OptionValue};
use super::options::{self, ElementPath, assigned};
use prost_reflect::prost::Message;
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MessageDescriptor, ReflectMessage};

/// Sets the options of one element of `file`, a `FileDescriptorProto`. Returns those that fit no definition, merged and
/// sorted like the others.
pub(super) fn set_options(
    file: &mut DynamicMessage,
    path: &ElementPath,
    written: Vec<UninterpretedOption>,
) -> Vec<UninterpretedOption> {
    let pool = file.descriptor().parent_pool().clone();
    let Some((scope, compiled)) = options_at(file, path) else { return written };
    let (mut fields, mut unknown) = (OptionFields::new(), vec![]);
    for option in written {
        if assign(&mut fields, &option, &|name| extension_key(&pool, &scope, name)).is_none() {
            unknown.push(option);
        }
    }
    unquote(&mut fields, &compiled.descriptor());
    for (key, value) in fields.iter().flat_map(|(key, all)| all.iter().map(move |value| (key, value))) {
        let parsed = DynamicMessage::parse_text_format(compiled.descriptor(), &value.field_text(key));
        if !parsed.is_ok_and(|it| compiled.merge(&it.encode_to_vec()[..]).is_ok()) {
            let name = NamePart {
                name_part: key.trim_matches(['[', ']']).into(),
                is_extension: key.starts_with('['),
            };
            unknown.push(assigned(name, value.text()));
        }
    }
    unknown
}

/// Karapace stores each number, boolean and enum value of a structured option in quotes.
fn unquote(fields: &mut OptionFields, message: &MessageDescriptor) {
    let is_word = |text: &&str| {
        !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.+-".contains(&byte))
    };
    for (key, values) in fields {
        let extension = || message.parent_pool().get_extension_by_name(key.trim_matches(['[', ']']));
        let kind = message.get_field_by_name(key).map(|it| it.kind()).or_else(|| Some(extension()?.kind()));
        for value in values {
            match (value, &kind) {
                (OptionValue::Message(inner), Some(Kind::Message(kind))) => unquote(inner, kind),
                (OptionValue::Message(_), _)
                | (_, None | Some(Kind::String | Kind::Bytes | Kind::Message(_))) => {}
                (OptionValue::Scalar(text), _) => {
                    let quoted = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
                    if let Some(word) = quoted.filter(is_word) {
                        *text = word.to_owned();
                    }
                }
            }
        }
    }
}

/// Also returns the scope in which the names of extensions resolve.
fn options_at<'a>(
    file: &'a mut DynamicMessage,
    path: &ElementPath,
) -> Option<(String, &'a mut DynamicMessage)> {
    let (mut scope, mut element) = (file.get_field_by_name("package")?.as_str()?.to_owned(), file);
    for (list, nth) in path {
        element = element.get_field_by_name_mut(list)?.as_list_mut()?.get_mut(*nth)?.as_message_mut()?;
        if matches!(*list, "message_type" | "nested_type") {
            scope = format!("{scope}.{}", element.get_field_by_name("name")?.as_str()?);
        }
    }
    Some((scope, element.get_field_by_name_mut("options")?.as_message_mut()?))
}

fn extension_key(pool: &DescriptorPool, scope: &str, name: &str) -> String {
    let scopes = std::iter::successors(Some(scope), |scope| Some(scope.rsplit_once('.')?.0)).chain([""]);
    let found = scopes.into_iter().find_map(|scope| pool.get_extension_by_name(&format!("{scope}.{name}")));
    format!("[{}]", found.as_ref().map_or(name.trim_start_matches('.'), |it| it.full_name()))
}

/// `(a).b = 1` adds to the message that `(a)` already has.
fn assign(
    mut fields: &mut OptionFields,
    option: &UninterpretedOption,
    qualify: &dyn Fn(&str) -> String,
) -> Option<()> {
    let depth = MAX_OPTION_DEPTH.checked_sub(option.name.len())?;
    let values = option_values::parse(&options::value_text(option), depth, qualify)?;
    let key =
        |part: &NamePart| if part.is_extension { qualify(&part.name_part) } else { part.name_part.clone() };
    let (last, outer) = option.name.split_last()?;
    for part in outer {
        let all = fields.entry(key(part)).or_default();
        if all.is_empty() {
            all.push(OptionValue::Message(OptionFields::new()));
        }
        let OptionValue::Message(inner) = all.last_mut()? else { return None };
        fields = inner;
    }
    option_values::add(fields, key(last), values)
}

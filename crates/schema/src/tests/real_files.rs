//! The `.proto` files below `DRAVE_PROTO_FILES`, which is also the root of their imports. `protoc` must compile what is
//! served to the same descriptor as the original.

use super::*;
use base64::prelude::{BASE64_STANDARD, Engine};
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, Value};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

fn files_below(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let files = paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] });
    files.filter(|path| path.extension().is_some_and(|it| it == "proto")).collect()
}

/// The file and its imports, each after its own.
fn protoc(roots: &[&Path], name: &str) -> Result<DescriptorPool, String> {
    let mut command = Command::new("protoc");
    command.args(roots.iter().map(|root| format!("-I{}", root.display())));
    let output =
        command.args(["--include_imports", "--retain_options", "-o/dev/stdout", name]).output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).into());
    }
    let files = prost_reflect::prost_types::FileDescriptorSet::decode(&output.stdout[..]).unwrap().file;
    if files.iter().any(|file| file.syntax() == "editions") {
        return Err("editions are not supported".into());
    }
    DescriptorPool::decode(&output.stdout[..]).map_err(|error| error.to_string())
}

/// One line for each value, sorted, because the order of most elements has no meaning.
fn content(encoded: &[u8], pool: &DescriptorPool) -> Vec<String> {
    let kind = pool.get_message_by_name("google.protobuf.FileDescriptorProto");
    let kind =
        kind.or_else(|| DescriptorPool::global().get_message_by_name("google.protobuf.FileDescriptorProto"));
    let mut file = DynamicMessage::decode(kind.unwrap(), encoded).unwrap();
    ["name", "public_dependency", "weak_dependency"].iter().for_each(|name| file.clear_field_by_name(name));
    let mut lines = vec![];
    add_lines("", &Value::Message(file), &mut lines);
    lines.sort();
    lines
}

fn add_lines(path: &str, value: &Value, lines: &mut Vec<String>) {
    match value {
        Value::Message(message) => {
            let name = message.get_field_by_name("name");
            let path = format!("{path} {}", name.as_ref().and_then(|it| it.as_str()).unwrap_or_default());
            // The position of a oneof follows the order of fields.
            for (field, value) in message.fields().filter(|(field, _)| field.name() != "oneof_index") {
                add_lines(&format!("{path}/{}", field.name()), value, lines);
            }
            message
                .extensions()
                .for_each(|(it, value)| add_lines(&format!("{path}/{}", it.full_name()), value, lines));
            lines.extend((!path.ends_with("options ")).then_some(path));
        }
        Value::List(items) => items.iter().for_each(|item| add_lines(path, item, lines)),
        Value::Map(entries) => {
            entries.iter().for_each(|(key, it)| add_lines(&format!("{path}/{key:?}"), it, lines))
        }
        scalar => lines.push(format!("{path} = {scalar:?}")),
    }
}

fn check(root: &Path, original: &FileDescriptor) -> Result<(), String> {
    let (pool, name, scratch) = (original.parent_pool(), original.name(), tempfile::tempdir().unwrap());
    let read = |name: &str| Some((name.to_owned(), fs::read_to_string(root.join(name)).ok()?));
    let texts = Vec::from_iter(pool.files().filter_map(|file| read(file.name())));
    let texts = Vec::from_iter(texts.iter().map(|(name, text)| (&**name, &**text)));
    let ((_, text), imports) = texts.split_last().unwrap();
    let parse =
        |text: &str, form| parse_with(SchemaType::Protobuf, text, imports, form).map_err(|it| it.to_string());
    let expected = content(&original.encode_to_vec(), pool);
    let judge = |what: &str, encoded: &[u8]| {
        let found = content(encoded, pool);
        let lost = expected.iter().find(|line| found.binary_search(line).is_err());
        let added = found.iter().find(|line| expected.binary_search(line).is_err());
        if found == expected { Ok(()) } else { Err(format!("{what} lost {lost:?} and added {added:?}")) }
    };
    fs::create_dir_all(scratch.path().join(name).parent().unwrap()).unwrap();
    let descriptor = BASE64_STANDARD.encode(original.encode_to_vec());
    for (sent, form) in
        [(*text, TextForm::Canonical), (text, TextForm::Normalized), (&descriptor, TextForm::Canonical)]
    {
        let (schema, mut stored) = parse(sent, form)?;
        schema.check_new().map_err(|error| error.to_string())?;
        let serialized = schema.serialized().unwrap();
        judge("the descriptor", &BASE64_STANDARD.decode(&serialized).unwrap())?;
        for served in [&stored, &serialized] {
            if !parse(served, form)?.0.matches(&schema) {
                return Err(format!("what is served is another schema in the form {form:?}"));
            }
        }
        // The text of a descriptor spells out the entries of maps, which `protoc` refuses.
        if sent == descriptor {
            stored = parse(&stored, TextForm::Normalized)?.1;
        }
        fs::write(scratch.path().join(name), stored).unwrap();
        judge(
            "the text",
            &protoc(&[scratch.path(), root], name)?.get_file_by_name(name).unwrap().encode_to_vec(),
        )?;
    }
    Ok(())
}

#[test]
#[ignore = "needs Protobuf files"]
fn real_protobuf_files_lose_nothing() {
    let root = PathBuf::from(std::env::var_os("DRAVE_PROTO_FILES").expect("DRAVE_PROTO_FILES is not set"));
    let (mut checked, mut failures) = (0, vec![]);
    for path in files_below(&root) {
        let name = path.strip_prefix(&root).unwrap().to_str().unwrap();
        match protoc(&[&root], name) {
            Ok(pool) => {
                checked += 1;
                let failure = check(&root, &pool.get_file_by_name(name).unwrap()).err();
                failures.extend(failure.map(|why| format!("{name}: {why}")));
            }
            Err(why) => println!("skipped {name}: {why}"),
        }
    }
    println!("checked {checked} files");
    assert!(checked > 0 && failures.is_empty(), "{}", failures.join("\n"));
}

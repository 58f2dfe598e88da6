//! The files of `--from-file` and `--export`: `topic,partition,offset`, with the group before it if there are several.

use client::NamedPartition;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// New offsets of a group.
pub(crate) type GroupReset = (String, BTreeMap<NamedPartition, i64>);

/// Reads the lines that belong to `group`. Lines without a group do if it is the only one. The error is a message.
pub fn read(text: &str, group: &str, is_only: bool) -> Result<BTreeMap<NamedPartition, i64>, String> {
    let mut offsets = BTreeMap::new();
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    for (number, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let malformed = || format!("line {}: expected topic,partition,offset: {line}", number + 1);
        // A group may have commas in its name, and a topic cannot.
        let mut fields = line.trim().rsplitn(4, ',').map(|field| unquoted(field.trim()));
        let offset = fields.next().and_then(|offset| offset.parse().ok()).ok_or_else(malformed)?;
        let partition = fields.next().and_then(|partition| partition.parse().ok()).ok_or_else(malformed)?;
        let topic = fields.next().filter(|topic| !topic.is_empty()).ok_or_else(malformed)?;
        let is_meant = match fields.next() {
            Some(owner) => owner == group,
            None if is_only => true,
            None => {
                return Err(format!("line {}: expected the group in the first column: {line}", number + 1));
            }
        };
        if is_meant {
            offsets.insert((topic.into_owned(), partition), offset);
        }
    }
    Ok(offsets)
}

pub fn write(resets: &[GroupReset]) -> String {
    let mut text = String::new();
    for (group, offsets) in resets {
        let group = if resets.len() == 1 { String::new() } else { format!("{},", quoted(group)) };
        for ((topic, partition), offset) in offsets {
            text += &format!("{group}{topic},{partition},{offset}\n");
        }
    }
    text
}

fn unquoted(field: &str) -> Cow<'_, str> {
    let inner = field.strip_prefix('"').and_then(|field| field.strip_suffix('"'));
    inner.map_or(field.into(), |inner| inner.replace("\"\"", "\"").into())
}

fn quoted(name: &str) -> Cow<'_, str> {
    if name.contains([',', '"', '\n']) {
        format!("\"{}\"", name.replace('"', "\"\"")).into()
    } else {
        name.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(partition: i32, offset: i64) -> BTreeMap<NamedPartition, i64> {
        [(("orders".to_owned(), partition), offset)].into()
    }

    #[test]
    fn exported_offsets_can_be_read() {
        let shop = [("shop".to_owned(), offsets(0, 5))];
        assert_eq!(write(&shop), "orders,0,5\n");
        assert_eq!(read(&write(&shop), "any", true), Ok(offsets(0, 5)));
        let two = [("a, \"b\"".to_owned(), offsets(0, 5)), ("shop".to_owned(), offsets(1, 7))];
        assert_eq!(write(&two), "\"a, \"\"b\"\"\",orders,0,5\nshop,orders,1,7\n");
        for (group, offsets) in &two {
            assert_eq!(read(&write(&two), group, false).as_ref(), Ok(offsets), "{group}");
        }
    }

    #[test]
    fn files_of_other_systems_are_read_and_malformed_ones_refused() {
        assert_eq!(read("orders, 0, 5\r\n\r\n", "g", true), Ok(offsets(0, 5)));
        assert_eq!(read("g,orders,0,5\rh,orders,0,6\r", "g", false), Ok(offsets(0, 5)));
        for wrong in ["orders,0", "orders,0,x", ",0,1", "orders,x,1", "topic,partition,offset"] {
            assert!(read(wrong, "g", true).is_err(), "{wrong}");
        }
        assert!(read("orders,0,5", "g", false).is_err());
    }
}

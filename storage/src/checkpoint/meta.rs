//! `meta.properties` and `.kafka_cleanshutdown` in a log directory: its identity, and whether the last shutdown was
//! clean.
//!
//! A comment in `meta.properties` repeats the ids under a CRC. Kafka and earlier releases ignore it, and drop it when
//! they rewrite the file, so it is never stale.

use std::io;
use std::path::Path;

use uuid::Uuid;

use super::{CheckpointError, Lines};
use crate::disk::{Disk, remove_durably, replace_file};
use crate::kafka_uuid;

/// Precedes the CRC and the values of [`ID_KEYS`], separated by spaces.
const COPY_PREFIX: &str = "#drave-checksum ";
const ID_KEYS: [&str; 3] = ["node.id", "directory.id", "cluster.id"];

/// The identity of a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetaProperties {
    pub node_id: i32,
    /// Absent if Kafka before 3.7 formatted the directory.
    pub directory_id: Option<Uuid>,
    /// Absent until the node knows its cluster.
    pub cluster_id: Option<String>,
}

impl MetaProperties {
    pub const NAME: &str = "meta.properties";

    /// Returns `None` if the file does not exist: the directory is not formatted.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Option<MetaProperties>, CheckpointError> {
        let Some(lines) = Lines::read(disk, &dir.join(Self::NAME))? else { return Ok(None) };
        verify_ids(&lines)?;
        let mut version = None;
        let mut node_id = None;
        let mut directory_id = None;
        let mut cluster_id = None;
        for (line, text) in lines.all() {
            let Some((key, value)) = property(text) else { continue };
            match key {
                "version" => version = Some((line, value)),
                "node.id" => node_id = Some(lines.natural(line, "node.id", &value)?),
                "cluster.id" => cluster_id = Some(value),
                "directory.id" => {
                    let id = kafka_uuid::decode(&value);
                    directory_id =
                        Some(id.ok_or_else(|| {
                            lines.malformed(line, format!("invalid directory id {value:?}"))
                        })?);
                }
                _ => {}
            }
        }
        let (line, version) = version.ok_or_else(|| lines.malformed(1, "version is missing"))?;
        if version != "1" {
            return Err(lines.malformed(line, format!("unknown version {version}")));
        }
        let node_id = node_id.ok_or_else(|| lines.malformed(1, "node.id is missing"))?;
        Ok(Some(MetaProperties { node_id, directory_id, cluster_id }))
    }

    /// Replaces the file.
    pub fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let mut text = format!("version=1\nnode.id={}\n", self.node_id);
        if let Some(id) = self.directory_id {
            text += &format!("directory.id={}\n", kafka_uuid::encode(id));
        }
        if let Some(id) = &self.cluster_id {
            text += &format!("cluster.id={}\n", escaped(id));
        }
        let copy = ID_KEYS.map(|key| value_of(&text, key)).join(" ");
        text += &format!("{COPY_PREFIX}{:08x} {copy}\n", crc32c::crc32c(copy.as_bytes()));
        replace_file(disk, &dir.join(Self::NAME), text.as_bytes())
    }

    /// Rewrites the file if it has no intact checksum.
    pub fn add_checksum(disk: &dyn Disk, dir: &Path) -> Result<(), CheckpointError> {
        if Lines::read(disk, &dir.join(Self::NAME))?.is_some_and(|lines| intact_copy(&lines).is_none())
            && let Some(meta) = Self::read(disk, dir)?
        {
            meta.write(disk, dir)?;
        }
        Ok(())
    }
}

/// The line number and the ids of the comment.
fn intact_copy(lines: &Lines) -> Option<(usize, &str)> {
    lines.all().find_map(|(line, text)| {
        // Damage to a line break joins the comment to the last id.
        let (crc, copy) = text.split_once(COPY_PREFIX)?.1.split_once(' ')?;
        (u32::from_str_radix(crc, 16) == Ok(crc32c::crc32c(copy.as_bytes()))).then_some((line, copy))
    })
}

/// A mismatch is not repaired, because an administrator may have edited the file.
fn verify_ids(lines: &Lines) -> Result<(), CheckpointError> {
    let Some((line, copy)) = intact_copy(lines) else { return Ok(()) };
    for (key, expected) in ID_KEYS.into_iter().zip(copy.splitn(ID_KEYS.len(), ' ')) {
        let found = value_of(&lines.text, key);
        if found != expected {
            let what = format!(
                "{key} {found:?} does not match the checksum; restore {key}={expected}, or delete the checksum \
                 line if the change is intended"
            );
            return Err(lines.malformed(line, what));
        }
    }
    Ok(())
}

/// Empty if the key is missing.
fn value_of(text: &str, key: &str) -> String {
    let found = text.lines().filter_map(property).rfind(|(found, _)| *found == key);
    found.map(|(_, value)| value).unwrap_or_default()
}

/// Parses a line of a Java properties file. Returns `None` for comments and blank lines. Multi-line values and `\u`
/// escapes do not occur in these files.
fn property(line: &str) -> Option<(&str, String)> {
    let line = line.trim();
    let (key, value) = line.split_once(['=', ':']).filter(|_| !line.starts_with(['#', '!']))?;
    let mut backslash = false;
    let mut unescaped = |c: char| {
        backslash = c == '\\' && !backslash;
        !backslash
    };
    Some((key.trim_end(), value.trim_start().chars().filter(|c| unescaped(*c)).collect()))
}

fn escaped(value: &str) -> String {
    let parts = value.chars().map(|c| if "\\=:#! ".contains(c) { format!("\\{c}") } else { c.to_string() });
    parts.collect()
}

/// The file that a broker writes to a log directory after it has synced and closed all logs in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanShutdown {
    /// The broker epoch of the process that wrote it.
    pub broker_epoch: i64,
}

impl CleanShutdown {
    pub const NAME: &str = ".kafka_cleanshutdown";

    /// Removes the file durably and returns its content. A malformed file counts as missing: an unnecessary recovery
    /// only takes time.
    pub fn take(disk: &dyn Disk, dir: &Path) -> Result<Option<CleanShutdown>, CheckpointError> {
        let path = dir.join(Self::NAME);
        let Some(lines) = Lines::read(disk, &path)? else { return Ok(None) };
        remove_durably(disk, &path)?;
        Ok(Self::parse(&lines.text))
    }

    pub fn write(self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let text = format!(r#"{{"version":0,"brokerEpoch":{}}}"#, self.broker_epoch);
        replace_file(disk, &dir.join(Self::NAME), text.as_bytes())
    }

    /// Parses a JSON object with version 0 and the broker epoch.
    fn parse(text: &str) -> Option<CleanShutdown> {
        let fields = text.trim().strip_prefix('{')?.strip_suffix('}')?.split(',');
        let fields: Option<Vec<(&str, &str)>> = fields.map(|field| field.split_once(':')).collect();
        let fields: Vec<_> = fields?.into_iter().map(|(key, value)| (key.trim(), value.trim())).collect();
        let find = |wanted| fields.iter().find(|(key, _)| *key == wanted).map(|(_, value)| *value);
        let broker_epoch = find(r#""brokerEpoch""#)?.parse().ok()?;
        find(r#""version""#).filter(|version| *version == "0").map(|_| CleanShutdown { broker_epoch })
    }
}

//! The headers of a dead letter, and those of the record that it contains.
//!
//! The headers of the record follow those of the dead letter. Names that have a meaning in the dead-letter topic get a
//! prefix, so that a producer cannot set them.

use storage::batch::Header;

/// The prefix of the headers that the broker writes.
pub const OWN: &str = "__dlq.errors.";
/// The name of the header of a dead letter that contains its record.
pub const COPY: &str = "copy";
pub const TIMESTAMP: &str = "timestamp";
const ESCAPE: &[u8] = b"__dlq.original.";

/// The name in a dead letter for a header of its record.
pub fn escaped(name: &[u8]) -> Vec<u8> {
    let is_reserved = name.starts_with(b"__dlq.") || name.starts_with(b"drave.");
    if is_reserved { [ESCAPE, name].concat() } else { name.to_vec() }
}

pub fn is_own(name: &[u8]) -> bool {
    name.starts_with(OWN.as_bytes())
}

/// The text of a header that the broker writes.
pub fn own_text<'a>(mut headers: impl Iterator<Item = Header<'a>>, wanted: &str) -> Option<&'a str> {
    let is_wanted = |name: &[u8]| name.strip_prefix(OWN.as_bytes()) == Some(wanted.as_bytes());
    std::str::from_utf8(headers.find(|(name, _)| is_wanted(name))?.1?).ok()
}

/// The timestamp and the headers of the record in a dead letter. `None` if it contains none.
pub fn copied_fields<'a>(
    headers: impl Iterator<Item = Header<'a>> + Clone,
) -> Option<(i64, Vec<Header<'a>>)> {
    own_text(headers.clone(), COPY)?;
    let timestamp = own_text(headers.clone(), TIMESTAMP)?.parse().ok()?;
    let copied = headers.filter(|(name, _)| !is_own(name));
    Some((
        timestamp,
        copied.map(|(name, value)| (name.strip_prefix(ESCAPE).unwrap_or(name), value)).collect(),
    ))
}

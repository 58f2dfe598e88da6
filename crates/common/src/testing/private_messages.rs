//! Messages between nodes, as each release writes them.

/// The bytes that `hex` spells.
pub fn bytes(hex: &str) -> Vec<u8> {
    let pair = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex");
    (0..hex.len()).step_by(2).map(pair).collect()
}

/// Name and bytes of each message in `private-messages.txt`.
pub fn private_messages() -> impl Iterator<Item = (&'static str, Vec<u8>)> {
    let lines = include_str!("../../../../tests/data/private-messages.txt").lines();
    let messages = lines.filter(|line| !line.starts_with('#'));
    messages.map(|line| line.split_once(' ').expect("name and bytes")).map(|(name, hex)| (name, bytes(hex)))
}

pub fn private_message(name: &str) -> Vec<u8> {
    let found = private_messages().find(|(other, _)| *other == name);
    found.unwrap_or_else(|| panic!("private-messages.txt has no {name}")).1
}

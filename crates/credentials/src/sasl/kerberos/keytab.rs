//! Keytab files of version 2. Numbers are big-endian.
//!
//! ```text
//!   file    0x05, 0x02, entry …
//!   entry   length (negative for a hole), number of components, realm, component …, further fields and the key
//! ```

use rustix::fs::{MemfdFlags, memfd_create};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsRawFd;

const VERSION_2: [u8; 2] = [5, 2];

/// A keytab that never reaches a disk. The library reads keytabs only by their path.
#[derive(Debug)]
pub(super) struct MemoryKeytab(File);

impl MemoryKeytab {
    pub fn new(content: &[u8]) -> io::Result<MemoryKeytab> {
        let mut file = File::from(memfd_create("keytab", MemfdFlags::CLOEXEC)?);
        file.write_all(content)?;
        Ok(MemoryKeytab(file))
    }

    pub fn path(&self) -> String {
        format!("/proc/self/fd/{}", self.0.as_raw_fd())
    }
}

/// The keytab with only the keys of `principal`, in any case of letters, as Java compares them. `None` if it has no
/// such key, or another format.
pub(super) fn keys_of(keytab: &[u8], principal: &str) -> Option<Vec<u8>> {
    let mut rest = keytab.strip_prefix(&VERSION_2)?;
    let mut kept = VERSION_2.to_vec();
    while let Some((length, after)) = rest.split_first_chunk() {
        let size = i32::from_be_bytes(*length);
        let Some((entry, after)) = after.split_at_checked(size.unsigned_abs() as usize).filter(|_| size != 0)
        else {
            break;
        };
        if size > 0 && name_in(entry).is_some_and(|name| name.eq_ignore_ascii_case(principal.as_bytes())) {
            kept.extend([length, entry].concat());
        }
        rest = after;
    }
    (kept.len() > VERSION_2.len()).then_some(kept)
}

/// `component/component@realm`
fn name_in(mut entry: &[u8]) -> Option<Vec<u8>> {
    let number =
        |entry: &mut &[u8]| Some(usize::from(u16::from_be_bytes(entry.split_off(..2)?.try_into().ok()?)));
    let count = number(&mut entry)?;
    let mut text = || number(&mut entry).and_then(|length| entry.split_off(..length));
    let realm = text()?;
    let components = (0..count).map(|_| text()).collect::<Option<Vec<_>>>()?;
    Some([&components.join(&b'/'), realm].join(&b'@'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn entry(service: &str, host: &str) -> Vec<u8> {
        let texts = ["SHOP", service, host].map(|text| [&[0, text.len() as u8], text.as_bytes()].concat());
        let fields = [&[0, 2], &texts.concat()[..], b"version and key"].concat();
        [&(fields.len() as i32).to_be_bytes(), &fields[..]].concat()
    }

    #[test]
    fn only_the_keys_of_the_principal_remain() {
        let (own, capitals, other) = (entry("kafka", "one"), entry("kafka", "ONE"), entry("HTTP", "one"));
        let hole = [&(-(own.len() as i32 - 4)).to_be_bytes(), &own[4..]].concat();
        let keytab = [&VERSION_2[..], &other, &own, &hole, &capitals].concat();
        assert_eq!(keys_of(&keytab, "kafka/one@SHOP"), Some([&VERSION_2[..], &own, &capitals].concat()));
        assert_eq!(keys_of(&keytab, "kafka/one@OTHER"), None);
    }

    proptest! {
        #[test]
        fn a_damaged_keytab_yields_no_more_than_it_has(place in 0..64usize, byte: u8, length in 0..90usize) {
            let mut keytab = [&VERSION_2[..], &entry("kafka", "one"), &entry("HTTP", "one")].concat();
            keytab[place] = byte;
            keytab.truncate(length);
            prop_assert!(keys_of(&keytab, "kafka/one@SHOP").is_none_or(|kept| kept.len() <= keytab.len()));
        }
    }
}

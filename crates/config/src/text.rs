//! Text as editors save it: in UTF-8, also with a byte order mark, or in UTF-16 with one.

use encoding_rs::{Encoding, UTF_8};

/// The text of a user's file, without its byte order mark. The error is a message.
pub fn decode_text(bytes: &[u8]) -> Result<String, &'static str> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    if is_malformed {
        return Err(
            "it is neither UTF-8 nor UTF-16: save it as UTF-8, or convert it, as with iconv -f latin1 -t UTF-8",
        );
    }
    Ok(text.into_owned())
}

/// For content that must stay bytes, such as records.
pub fn without_utf8_mark(bytes: &[u8]) -> &[u8] {
    match Encoding::for_bom(bytes) {
        Some((encoding, length)) if encoding == UTF_8 => &bytes[length..],
        _ => bytes,
    }
}

/// For input that is read line by line: in UTF-16, the byte of a line feed does not end a line.
pub fn has_utf16_mark(bytes: &[u8]) -> bool {
    Encoding::for_bom(bytes).is_some_and(|(encoding, _)| encoding != UTF_8)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_in_every_encoding() {
        let marked = "\u{feff}größer";
        for bytes in [
            "größer".as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(decode_text(&bytes).unwrap(), "größer", "{bytes:x?}");
        }
        for malformed in [&b"gr\xf6\xdfer"[..], b"\xff\xfea", b"\xff\xfe\x00\xd8"] {
            assert!(decode_text(malformed).is_err(), "{malformed:x?}");
        }
    }
}

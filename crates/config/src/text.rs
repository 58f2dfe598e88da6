//! Text as editors save it: in UTF-8, also with a byte order mark, or in UTF-16 with one.

pub const UTF8_MARK: &[u8] = &[0xef, 0xbb, 0xbf];
pub const UTF16_MARKS: [&[u8]; 2] = [&[0xff, 0xfe], &[0xfe, 0xff]];

const NOT_TEXT: &str = "it is neither UTF-8 nor UTF-16: save it as UTF-8";

/// The text without its byte order mark. The error is a message.
pub fn decode_text(bytes: &[u8]) -> Result<String, &'static str> {
    match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes).ok_or(NOT_TEXT),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes).ok_or(NOT_TEXT),
        _ => {
            let rest = bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes);
            str::from_utf8(rest).map(str::to_owned).map_err(|_| NOT_TEXT)
        }
    }
}

/// Decodes UTF-16 without its mark. `None` if it is malformed.
pub fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, odd) = bytes.as_chunks();
    let units: Vec<u16> = pairs.iter().map(|pair| unit(*pair)).collect();
    String::from_utf16(&units).ok().filter(|_| odd.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_the_same_in_every_encoding() {
        let text = "größer";
        let units = |unit: fn(u16) -> [u8; 2], mark: &[u8]| {
            [mark, &text.encode_utf16().flat_map(unit).collect::<Vec<u8>>()].concat()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            [UTF8_MARK, text.as_bytes()].concat(),
            units(u16::to_le_bytes, UTF16_MARKS[0]),
            units(u16::to_be_bytes, UTF16_MARKS[1]),
        ] {
            assert_eq!(decode_text(&bytes).unwrap(), text, "{bytes:x?}");
        }
        for malformed in [&b"gr\xf6\xdfer"[..], b"\xff\xfea"] {
            assert!(decode_text(malformed).is_err(), "{malformed:x?}");
        }
    }
}

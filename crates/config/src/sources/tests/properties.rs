use crate::sources::properties::{Property, line, parse, unescape_variable};
use proptest::prelude::*;

/// Key, value and line.
type Row<'a> = (&'a str, &'a str, usize);

/// File contents with the result of `java.util.Properties`.
const AS_IN_JAVA: &[(&str, &[Row<'_>])] = &[
    ("# log.dirs=C:\\users\\ana\n! \\u00\na=1", &[("a", "1", 3)]),
    ("a=1\r\nb=2\rc=3\n\r\n\td = 4 \t", &[("a", "1", 1), ("b", "2", 2), ("c", "3", 3), ("d", "4 \t", 5)]),
    (
        "a b\nc:d\ne = : f\ng\nh==i\n=j",
        &[("a", "b", 1), ("c", "d", 2), ("e", ": f", 3), ("g", "", 4), ("h", "=i", 5), ("", "j", 6)],
    ),
    ("a=1,\\\n  2,\\\r\n\t3\nb=4", &[("a", "1,2,3", 1), ("b", "4", 4)]),
    ("a=1\\\\\nb=2\\\n# no comment\nc=3\\", &[("a", "1\\", 1), ("b", "2# no comment", 2), ("c", "3", 4)]),
    ("a=1\\\n\nb=2", &[("a", "1", 1), ("b", "2", 3)]),
    (
        "# a comment does not continue \\\na=1\n\\\n# a comment too\n\\\nb=2\\",
        &[("a", "1", 2), ("b", "2", 6)],
    ),
    ("a\\ b\\=c\\:d=\\ e \\q\\\\ \\t\\n\\r\\f.", &[("a b=c:d", " e q\\ \t\n\r\u{c}.", 1)]),
    ("a=\\u00fc\\u20AC\\ud83D\\uDE00\\u005cn", &[("a", "ü€😀\\n", 1)]),
    ("a=1\u{b}\u{a0}\nb\u{a0}=2", &[("a", "1\u{b}\u{a0}", 1), ("b\u{a0}", "2", 2)]),
];

fn read(bytes: &[u8]) -> Result<Vec<(String, String, usize)>, String> {
    let row = |Property { key, value, line }| (key, value, line);
    let properties = parse(bytes).map_err(|bad| format!("{}: {}", bad.line, bad.why))?;
    Ok(properties.into_iter().map(row).collect())
}

fn rows(rows: &[Row<'_>]) -> Vec<(String, String, usize)> {
    rows.iter().map(|(key, value, line)| (key.to_string(), value.to_string(), *line)).collect()
}

fn utf16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(bytes).collect()
}

#[test]
fn lines_are_parsed_as_in_java() {
    for (text, expected) in AS_IN_JAVA {
        assert_eq!(read(text.as_bytes()), Ok(rows(expected)), "{text:?}");
    }
}

#[test]
fn common_encodings_are_detected() {
    let text = "broker.rack=Zürich\nnode.id=7\n";
    let expected = Ok(rows(&[("broker.rack", "Zürich", 1), ("node.id", "7", 2)]));
    let latin1: Vec<u8> = text.chars().map(|c| c as u8).collect();
    assert_eq!(read(text.as_bytes()), expected);
    assert_eq!(read(&latin1), expected);
    assert_eq!(read(&["\u{feff}".as_bytes(), &latin1].concat()), expected);
    assert_eq!(read(format!("\u{feff}{text}").as_bytes()), expected);
    assert_eq!(read(&utf16(text, u16::to_le_bytes)), expected);
    assert_eq!(read(&utf16(text, u16::to_be_bytes)), expected);
}

#[test]
fn errors_name_the_line() {
    let cases: &[(&[u8], &str)] = &[
        (b"a=1\nb=C:\\users\\ana", r"2: malformed \uxxxx escape; a backslash is written \\"),
        (b"a=\\u12", r"1: malformed \uxxxx escape; a backslash is written \\"),
        (b"a=\\u+123", r"1: malformed \uxxxx escape; a backslash is written \\"),
        (b"a=\\ud83d", r"1: malformed \uxxxx escape; a backslash is written \\"),
        (b"# 5 \x80\n\na=5 \x80", "3: the byte 0x80 is neither UTF-8 nor ISO-8859-1: save the file as UTF-8"),
        (b"a=1\nb\0=\x002\0", "2: the text contains a NUL character: save the file as UTF-8"),
        (b"\xff\xfea\0=", "1: the text contains a NUL character: save the file as UTF-8"),
    ];
    for (bytes, expected) in cases {
        assert_eq!(read(bytes), Err(expected.to_string()));
    }
}

#[test]
fn variables_have_the_escapes_of_files() {
    let cases = [
        ("-----BEGIN X-----\\nMIIE\\n", "-----BEGIN X-----\nMIIE\n"),
        (r#"password=\"a\\b\";"#, r#"password="a\b";"#),
        (r"\u00fc\ud83d\uDE00", "ü😀"),
        (r"RULE:^CN=(\d+)\.x$/$1/,C:\users\", r"RULE:^CN=(\d+)\.x$/$1/,C:\users\"),
        ("ü\n", "ü\n"),
    ];
    for (text, expected) in cases {
        assert_eq!(unescape_variable(text), expected);
    }
}

proptest! {
    #[test]
    fn a_written_property_is_read_again(key in "[^\0\u{feff}]{1,12}", value in "[^\0]{0,20}") {
        prop_assert_eq!(read(line(&key, &value).as_bytes()), Ok(vec![(key, value, 1)]));
    }
}

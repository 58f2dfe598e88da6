//! The types that Kafka's deserializers read, as text.

use std::fmt::{Debug, UpperExp};

const PACKAGE: &str = "org.apache.kafka.common.serialization.";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum JavaType {
    /// Also text.
    #[default]
    Bytes,
    Boolean,
    Short,
    Integer,
    Long,
    Float,
    Double,
}

impl JavaType {
    /// The type that a class reads, such as `org.apache.kafka.common.serialization.LongDeserializer`.
    pub(crate) fn of_deserializer(class: &str) -> Option<JavaType> {
        match class.trim().strip_prefix(PACKAGE)?.strip_suffix("Deserializer")? {
            "String" | "UUID" | "ByteArray" | "Bytes" | "ByteBuffer" => Some(JavaType::Bytes),
            "Boolean" => Some(JavaType::Boolean),
            "Short" => Some(JavaType::Short),
            "Integer" => Some(JavaType::Integer),
            "Long" => Some(JavaType::Long),
            "Float" => Some(JavaType::Float),
            "Double" => Some(JavaType::Double),
            _ => None,
        }
    }

    /// `None` if the value does not have this type.
    pub fn text(self, value: &[u8]) -> Option<Vec<u8>> {
        let text = match self {
            JavaType::Bytes => return Some(value.to_vec()),
            JavaType::Boolean => match value {
                [0] => "false".into(),
                [1] => "true".into(),
                _ => return None,
            },
            JavaType::Short => i16::from_be_bytes(value.try_into().ok()?).to_string(),
            JavaType::Integer => i32::from_be_bytes(value.try_into().ok()?).to_string(),
            JavaType::Long => i64::from_be_bytes(value.try_into().ok()?).to_string(),
            JavaType::Float => decimal(f32::from_be_bytes(value.try_into().ok()?)),
            JavaType::Double => decimal(f64::from_be_bytes(value.try_into().ok()?)),
        };
        Some(text.into_bytes())
    }
}

/// As Java writes it: 10.0, 1.0E10, Infinity.
fn decimal<T: Copy + Into<f64> + Debug + UpperExp>(number: T) -> String {
    let size = number.into().abs();
    let text = if size == 0.0 || (1e-3..1e7).contains(&size) {
        format!("{number:?}")
    } else {
        format!("{number:E}")
    };
    if text.contains('.') { text } else { text.replace('E', ".0E").replace("inf", "Infinity") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_printed_as_by_java() {
        let text = |class: &str, value: &[u8]| {
            let kind = JavaType::of_deserializer(&format!("{PACKAGE}{class}Deserializer")).unwrap();
            kind.text(value).map(|text| String::from_utf8(text).unwrap())
        };
        for (class, value, expected) in [
            ("String", &b"a"[..], Some("a")),
            ("Boolean", &[1], Some("true")),
            ("Short", &[0xff, 0xfe], Some("-2")),
            ("Integer", &[0, 0, 1, 0], Some("256")),
            ("Long", &[0, 0, 0, 0, 0, 0, 0, 7], Some("7")),
            ("Long", b"7", None),
            ("Float", &1.5_f32.to_be_bytes(), Some("1.5")),
            ("Double", &10_f64.to_be_bytes(), Some("10.0")),
            ("Double", &1e10_f64.to_be_bytes(), Some("1.0E10")),
            ("Double", &f64::NEG_INFINITY.to_be_bytes(), Some("-Infinity")),
            ("Double", &f64::NAN.to_be_bytes(), Some("NaN")),
        ] {
            assert_eq!(text(class, value).as_deref(), expected, "{class} {value:?}");
        }
        assert_eq!(JavaType::of_deserializer("com.example.StringDeserializer"), None);
    }
}

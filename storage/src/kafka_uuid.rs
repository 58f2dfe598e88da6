//! Kafka's text encoding of a UUID: base64url without padding, 22 characters.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

pub fn encode(id: Uuid) -> String {
    URL_SAFE_NO_PAD.encode(id.as_bytes())
}

/// Returns `None` unless `text` is the encoding of exactly one UUID.
pub fn decode(text: &str) -> Option<Uuid> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    Uuid::from_slice(&bytes).ok()
}

/// Generates a random UUID whose text does not begin with a dash, because command-line tools would parse it as an
/// option.
pub fn fresh() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        if !encode(id).starts_with('-') {
            return id;
        }
    }
}

/// The id for a topic that is restored from a backup. It keeps half of the original id, by which dead letters still
/// identify their topic after any number of restores.
pub fn descendant(original: Uuid) -> Uuid {
    Uuid::from_u64_pair(fresh().as_u64_pair().0, original.as_u64_pair().1)
}

/// Whether the ids are equal, or [descend](descendant) from the same one.
pub fn are_related(a: Uuid, b: Uuid) -> bool {
    a.as_u64_pair().1 == b.as_u64_pair().1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_ids_do_not_begin_with_a_dash() {
        assert!((0..2_000).all(|_| !encode(fresh()).starts_with('-')));
    }

    #[test]
    fn encodes_and_decodes_like_kafka() {
        let id = decode("dDjXQ22Blu1v6_kD7I5ykg").unwrap();
        assert_eq!(id.to_string(), "7438d743-6d81-96ed-6feb-f903ec8e7292");
        assert_eq!(encode(id), "dDjXQ22Blu1v6_kD7I5ykg");
        assert_eq!(encode(Uuid::nil()), "AAAAAAAAAAAAAAAAAAAAAA");
    }

    #[test]
    fn malformed_ids_are_refused() {
        for text in [
            "",
            "dDjXQ22Blu1v6_kD7I5yk",
            "dDjXQ22Blu1v6_kD7I5ykgA",
            "dDjXQ22Blu1v6/kD7I5ykg",
            "dDjXQ22Blu1v6_kD7I5ykg==",
        ] {
            assert_eq!(decode(text), None, "{text}");
        }
    }
}

//! Fields that some versions lack, and tagged ones, in a message that no API has.

use crate::messages::schema::*;
use crate::wire::text;

response! { Parcel, key 0, versions 0..=2, flexible since 1 }

structs! {
    Parcel {
        note (with_note): Option<StrBytes>;
        size (with_size): Option<Size>;
        /// In grams.
        weight (with_weight): i16 = -1, since(1);
        colour (with_colour): i8, since(1), ignorable;
        floor (with_floor): u16, until(0);
        shop (with_shop): StrBytes, since(2), tag(0);
    }

    Size {
        height (with_height): f64;
    }
}

fn encoded(parcel: &Parcel, version: i16) -> Result<Vec<u8>> {
    let mut buf = vec![];
    parcel.encode(&mut buf, version)?;
    assert_eq!(parcel.compute_size(version)?, buf.len());
    Ok(buf)
}

fn decoded(bytes: &[u8], version: i16) -> Result<Parcel> {
    Parcel::decode(&mut Bytes::copy_from_slice(bytes), version)
}

/// The bytes of a default parcel from version 1 on, before its tagged fields: a null string, no struct, -1 and 0.
const PLAIN: [u8; 5] = [0, 0xff, 0xff, 0xff, 0];

#[test]
fn versions_have_only_their_own_fields() {
    let size = Size::default().with_height(0.5);
    let parcel = Parcel::default().with_note(Some(text("hi"))).with_size(Some(size)).with_floor(3);
    let fixed = [&[0, 2, b'h', b'i', 1][..], &0.5_f64.to_be_bytes(), &[0, 3]].concat();
    assert_eq!(encoded(&parcel, 0).unwrap(), fixed);
    assert_eq!(decoded(&fixed, 0).unwrap(), parcel);
    assert_eq!(encoded(&parcel.clone().with_colour(4), 0).unwrap(), fixed, "the colour may be dropped");
    let refused = encoded(&parcel.clone().with_weight(9), 0).unwrap_err();
    assert_eq!(refused.to_string(), "version 0 has no field weight");
    let refused = encoded(&parcel, 1).unwrap_err();
    assert_eq!(refused.to_string(), "version 1 has no field floor");
    assert!(encoded(&Parcel::default(), 3).is_err());
}

#[test]
fn tagged_fields_follow_the_others() {
    let plain = [&PLAIN[..], &[0]].concat();
    assert_eq!(encoded(&Parcel::default(), 1).unwrap(), plain);
    assert_eq!(encoded(&Parcel::default(), 2).unwrap(), plain, "the default of a tagged field is left out");
    // Two fields, each with tag, length and value. The schema does not have tag 9.
    let tagged = [&PLAIN[..], &[2, 0, 2, 2, b'b', 9, 1, 7]].concat();
    let unknown = || Bytes::from_static(&[7]);
    let parcel = Parcel::default().with_shop(text("b")).with_unknown_tagged_field(9, unknown());
    assert_eq!(encoded(&parcel, 2).unwrap(), tagged);
    assert_eq!(decoded(&tagged, 2).unwrap(), parcel);
    assert_eq!(decoded(&tagged, 1).unwrap_err().to_string(), "version 1 has no tag 0");

    let size = Size::default().with_unknown_tagged_field(9, unknown());
    let nested = [&[0, 1][..], &[0; 8], &[1, 9, 1, 7], &PLAIN[2..], &[0]].concat();
    assert_eq!(encoded(&Parcel::default().with_size(Some(size)), 2).unwrap(), nested);
}

#[test]
fn malformed_fields_are_refused() {
    let cases: [(&[u8], i16, &str); 5] = [
        (&[0xff, 0xfe], 0, "the length -2 is negative"),
        (&[0, 5, b'h'], 0, "Not enough bytes"),
        (&[0xff; 6], 1, "a varint exceeds its type"),
        (&[0xff, 0xff, 0x03], 1, "a string is longer than 32767 bytes"),
        (&[0, 0xff, 0xff, 0xff, 0, 1, 0, 1, 0], 2, "null in a non-nullable field"),
    ];
    for (bytes, version, reason) in cases {
        let error = decoded(bytes, version).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}, not {reason}");
    }
}

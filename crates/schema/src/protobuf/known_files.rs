//! The imports for which Confluent's serializers register no reference, besides those in `google/protobuf`.

/// The file, and the name and members of a type in it. Fields are numbered from 1, and enum values from 0.
const TYPES: &[(&str, &str, &str)] = &[
    ("confluent/meta", "Meta", "string doc, map<string,string> params, repeated string tags"),
    ("confluent/type/decimal", "Decimal", "bytes value, uint32 precision, int32 scale"),
    ("confluent/type/variant", "Variant", "bytes metadata, bytes value"),
    (
        "google/type/calendar_period",
        "CalendarPeriod",
        "CALENDAR_PERIOD_UNSPECIFIED, DAY, WEEK, FORTNIGHT, MONTH, QUARTER, HALF, YEAR",
    ),
    ("google/type/color", "Color", "float red, float green, float blue, google.protobuf.FloatValue alpha"),
    ("google/type/date", "Date", "int32 year, int32 month, int32 day"),
    (
        "google/type/datetime",
        "DateTime",
        "int32 year, int32 month, int32 day, int32 hours, int32 minutes, int32 seconds, int32 nanos, \
         google.protobuf.Duration utc_offset, TimeZone time_zone",
    ),
    ("google/type/datetime", "TimeZone", "string id, string version"),
    (
        "google/type/dayofweek",
        "DayOfWeek",
        "DAY_OF_WEEK_UNSPECIFIED, MONDAY, TUESDAY, WEDNESDAY, THURSDAY, FRIDAY, SATURDAY, SUNDAY",
    ),
    ("google/type/decimal", "Decimal", "string value"),
    ("google/type/expr", "Expr", "string expression, string title, string description, string location"),
    ("google/type/fraction", "Fraction", "int64 numerator, int64 denominator"),
    (
        "google/type/interval",
        "Interval",
        "google.protobuf.Timestamp start_time, google.protobuf.Timestamp end_time",
    ),
    ("google/type/latlng", "LatLng", "double latitude, double longitude"),
    ("google/type/localized_text", "LocalizedText", "string text, string language_code"),
    ("google/type/money", "Money", "string currency_code, int64 units, int32 nanos"),
    (
        "google/type/month",
        "Month",
        "MONTH_UNSPECIFIED, JANUARY, FEBRUARY, MARCH, APRIL, MAY, JUNE, JULY, AUGUST, SEPTEMBER, OCTOBER, \
         NOVEMBER, DECEMBER",
    ),
    (
        "google/type/phone_number",
        "PhoneNumber",
        "string e164_number, message ShortCode { string region_code = 1; string number = 2; } \
         ShortCode short_code, string extension",
    ),
    (
        "google/type/postal_address",
        "PostalAddress",
        "int32 revision, string region_code, string language_code, string postal_code, string sorting_code, \
         string administrative_area, string locality, string sublocality, repeated string address_lines, \
         repeated string recipients, string organization",
    ),
    ("google/type/quaternion", "Quaternion", "double x, double y, double z, double w"),
    ("google/type/timeofday", "TimeOfDay", "int32 hours, int32 minutes, int32 seconds, int32 nanos"),
];
const META_OPTIONS: [(&str, &str); 5] = [
    ("File", "file"),
    ("Message", "message"),
    ("Field", "field"),
    ("Enum", "enum"),
    ("EnumValue", "enum_value"),
];
const META_FIELD_NUMBER: u32 = 1088;

pub(super) fn text(name: &str) -> Option<String> {
    let file = name.strip_suffix(".proto").filter(|file| TYPES.iter().any(|known| known.0 == *file))?;
    let mut text = format!("syntax = 'proto3'; package {};", file.rsplit_once('/')?.0.replace('/', "."));
    text.extend(
        ["descriptor", "duration", "timestamp", "wrappers"]
            .map(|it| format!("import 'google/protobuf/{it}.proto';")),
    );
    for (_, name, members) in TYPES.iter().filter(|known| known.0 == file) {
        let (keyword, first) =
            if members.starts_with(char::is_uppercase) { ("enum", 0) } else { ("message", 1) };
        let members =
            members.split(", ").zip(first..).map(|(member, number)| format!("{member} = {number};"));
        text += &format!("{keyword} {name} {{ {} }}", String::from_iter(members));
    }
    if file == "confluent/meta" {
        text.extend(META_OPTIONS.map(|(owner, name)| {
            format!("extend google.protobuf.{owner}Options {{ Meta {name}_meta = {META_FIELD_NUMBER}; }}")
        }));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_file_can_be_imported() {
        for (file, ..) in super::TYPES {
            let text = format!("import '{file}.proto';");
            let parsed =
                crate::protobuf::ProtobufSchema::parse(&text, &[], crate::parsed::TextForm::Canonical);
            assert_eq!(parsed.err(), None, "{file}");
        }
    }
}

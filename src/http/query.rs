//! The query string of a URL.

use std::borrow::Cow;
use url::form_urlencoded;

/// The decoded value of the first parameter with this name.
pub fn query_parameter<'a>(query: &'a str, name: &str) -> Option<Cow<'a, str>> {
    form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name).map(|(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_parameter_is_found_by_its_whole_name_and_decoded() {
        let query = "finder=a&find=b%2Dc&find=d";
        assert_eq!(query_parameter(query, "find").as_deref(), Some("b-c"));
        assert_eq!(query_parameter(query, "from"), None);
    }
}

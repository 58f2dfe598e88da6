//! Counts in messages.

use std::fmt::Display;

/// `1 record` or `2 records`. If the plural is not formed with an s, `words` has both forms: `record is|records are`.
pub fn counted(count: impl Display, words: &str) -> String {
    let count = count.to_string();
    match (count == "1", words.split_once('|')) {
        (true, Some((one, _))) => format!("1 {one}"),
        (true, None) => format!("1 {words}"),
        (false, Some((_, many))) => format!("{count} {many}"),
        (false, None) => format!("{count} {words}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_is_singular() {
        assert_eq!([0, 1, 11].map(|count| counted(count, "record")), ["0 records", "1 record", "11 records"]);
        assert_eq!([1, 2].map(|count| counted(count, "copy is|copies are")), ["1 copy is", "2 copies are"]);
    }
}

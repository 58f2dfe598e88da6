//! Suggestions for mistyped words.

/// The least similarity of a word that is suggested, from 0 to 1.
const SIMILAR: f64 = 0.75;

/// The end of a message about a mistyped word. Empty if none of the names is similar.
pub(crate) fn suggestion<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> String {
    most_similar(word, names).map(|name| format!(" (did you mean {name}?)")).unwrap_or_default()
}

pub(crate) fn most_similar<'a>(word: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let similar = names.map(|name| (strsim::jaro_winkler(word, name), name));
    let best = similar.max_by(|(a, _), (b, _)| a.total_cmp(b))?;
    (best.0 >= SIMILAR).then_some(best.1)
}

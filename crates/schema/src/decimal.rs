//! The exact value of a number in decimal notation.

#[derive(Debug, PartialEq)]
pub(crate) struct Decimal {
    pub is_negative: bool,
    /// Without zeros at either end, so zero has none.
    pub digits: String,
    /// The power of ten of the last digit.
    pub exponent: i64,
}

impl Decimal {
    pub fn parse(text: &str) -> Option<Decimal> {
        let (number, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = number.strip_prefix(['-', '+']).unwrap_or(number);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let all = format!("{whole}{fraction}");
        if whole.is_empty() || !all.bytes().all(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let leading = all.trim_end_matches('0');
        let exponent = i64::from(exponent.parse::<i32>().ok()?) + whole.len() as i64 - leading.len() as i64;
        Some(Decimal {
            is_negative: number.starts_with('-'),
            digits: leading.trim_start_matches('0').into(),
            exponent: if leading.is_empty() { 0 } else { exponent },
        })
    }
}

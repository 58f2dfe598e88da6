//! Fits a table to a width. The cells that leave its columns stand below their rows, after the name of their column.

use super::{UNLIMITED, hanging, text_width};

const GAP: usize = 2;
/// A cell of this width, such as a time with its zone, leaves the table only with its whole column.
const SHORT_CELL: usize = 28;
/// A cell with so many words is a sentence.
const SENTENCE_WORDS: usize = 8;
/// The width of a sentence, which is too long for any column.
const SENTENCE: usize = usize::MAX;
/// Stands for a long cell in a column of shorter ones.
const BELOW: &str = "(below)";
/// Columns with the data of users, which is no sentence and is never wrapped: a newline would alter a copy of it.
const DATA_COLUMNS: &[&str] = &["key", "value", "new value", "previous"];

/// `None` is an absent value, which needs no line below its row.
pub(crate) type TableCell = Option<String>;

struct Column<'a> {
    name: &'a str,
    /// The name in one or two lines.
    header: [&'a str; 2],
    /// The cells with their widths.
    cells: Vec<Option<(&'a str, usize)>>,
    /// All of several rows have the same value.
    is_uniform: bool,
}

impl<'a> Column<'a> {
    fn new(name: &'a str, cells: Vec<Option<&'a str>>) -> Column<'a> {
        let is_sentence =
            |text: &str| !DATA_COLUMNS.contains(&name) && text.split(' ').count() >= SENTENCE_WORDS;
        let width = |text: &str| if is_sentence(text) { SENTENCE } else { text_width(text) };
        Column {
            name,
            header: ["", name],
            is_uniform: cells.len() > 1 && cells.iter().all(|cell| *cell == cells[0]),
            cells: cells.into_iter().map(|cell| cell.map(|text| (text, width(text)))).collect(),
        }
    }

    /// The width of the header and of the cells up to `limit`.
    fn width(&self, limit: usize) -> usize {
        let header = self.header[0].len().max(self.header[1].len());
        let widths = self.cells.iter().flatten().map(|(_, width)| *width);
        widths.map(|width| if width > limit { BELOW.len() } else { width }).fold(header, usize::max)
    }

    /// Gives the header two lines, if that makes the column narrower.
    fn fold_header(&mut self) {
        let name = self.name;
        let halves = name.match_indices(' ').map(|(at, _)| [&name[..at], &name[at + 1..]]);
        if self.cells.iter().flatten().all(|(_, width)| *width < name.len()) {
            self.header =
                halves.min_by_key(|[top, bottom]| top.len().max(bottom.len())).unwrap_or(self.header);
        }
    }

    /// Whether at least half of its values are too long for the table.
    fn is_displaced(&self, limit: usize) -> bool {
        let long = self.cells.iter().flatten().filter(|(_, width)| *width > limit).count();
        long > 0 && 2 * long >= self.cells.iter().flatten().count()
    }
}

/// The width of each column that stays in the table, and whether all stay that could.
fn widths(columns: &[Column<'_>], limit: usize, room: usize) -> (Vec<Option<usize>>, bool) {
    let mut widths = vec![None; columns.len()];
    let mut candidates = Vec::new();
    for (index, column) in columns.iter().enumerate() {
        if index == 0 || !column.is_displaced(limit) {
            candidates.push((index > 0, column.is_uniform, column.width(limit), index));
        }
    }
    // The first column names the row. Then narrow columns keep the most values in the table.
    candidates.sort_unstable();
    let (mut used, mut is_complete) = (0, true);
    for (_, _, width, index) in candidates {
        is_complete &= used + width <= room;
        if index == 0 || used + width <= room {
            widths[index] = Some(width);
            used += width + GAP;
        }
    }
    (widths, is_complete)
}

/// The lines of a table. `names` are in lower case.
pub fn table(names: &[String], rows: &[Vec<TableCell>], room: usize) -> String {
    let cells = |index: usize| rows.iter().map(|row| row[index].as_deref()).collect();
    let mut columns = Vec::from_iter(names.iter().enumerate().map(|(at, name)| Column::new(name, cells(at))));
    let longest = columns.iter().map(|column| column.width(SENTENCE - 1)).fold(0, usize::max);
    if !widths(&columns, longest, room).1 {
        columns.iter_mut().for_each(Column::fold_header);
    }
    let mut limits = (SHORT_CELL..=longest.min(room)).rev();
    let limit = limits.find(|limit| widths(&columns, *limit, room).1).unwrap_or(SHORT_CELL);
    let (widths, _) = widths(&columns, limit, room);
    let kept = || columns.iter().zip(&widths).filter_map(|(column, width)| Some((column, (*width)?)));
    let below = |column: &Column<'_>, text: &str| {
        let width = if DATA_COLUMNS.contains(&column.name) { UNLIMITED } else { room };
        hanging(&format!("  {}: ", column.name), text, 2 * GAP, width) + "\n"
    };
    let header =
        |nth: usize| line(kept().map(|(it, width)| (it.header[nth].to_uppercase(), width)).collect());
    let mut text = header(0) + &header(1);
    let mut shared = String::new();
    for row in 0..rows.len() {
        let (mut cells, mut rest) = (vec![], String::new());
        for (index, (column, width)) in columns.iter().zip(&widths).enumerate() {
            match (column.cells[row], *width) {
                (None, None) => {}
                (None, Some(width)) => cells.push(("-".to_owned(), width)),
                (Some((cell, needed)), Some(width)) if needed <= limit => cells.push((cell.into(), width)),
                // A long name has a line of its own, and its row continues in the next one.
                (Some((cell, _)), Some(width)) if index == 0 => {
                    text += &(hanging("", cell, 2 * GAP, room) + "\n");
                    cells.push((String::new(), width));
                }
                (Some((cell, _)), None) if column.is_uniform && row == 0 => shared += &below(column, cell),
                (Some(_), None) if column.is_uniform => {}
                (Some((cell, _)), width) => {
                    cells.extend(width.map(|width| (BELOW.to_owned(), width)));
                    rest += &below(column, cell);
                }
            }
        }
        text += &(line(cells) + &rest);
    }
    if shared.is_empty() { text } else { format!("{text}in all rows:\n{shared}") }
}

/// Pads each cell to its width. `format!` would count characters instead of columns.
fn line(cells: Vec<(String, usize)>) -> String {
    let mut line = String::new();
    for (cell, width) in cells {
        line += &cell;
        line += &" ".repeat(width + GAP - text_width(&cell));
    }
    if line.trim_end().is_empty() { String::new() } else { format!("{}\n", line.trim_end()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Cells are separated by `|`.
    fn rendered(header: &str, rows: &[&str], room: usize) -> String {
        let cells = |row: &&str| row.split('|').map(|cell| (cell != "-").then(|| cell.to_owned())).collect();
        table(
            &Vec::from_iter(header.split('|').map(String::from)),
            &Vec::from_iter(rows.iter().map(cells)),
            room,
        )
    }

    #[test]
    fn a_sentence_stands_below_its_row_at_any_width() {
        let rows = ["a|the leader of this partition is still down|1", "b|-|2"];
        let expected =
            "TOPIC  LAG\na      1\n  detail: the leader of this partition is still down\nb      2\n";
        assert_eq!(rendered("topic|detail|lag", &rows, UNLIMITED), expected);
        assert_eq!(
            rendered("topic|detail|lag", &rows, 30),
            expected.replace(" partition", "\n    partition")
        );
    }

    #[test]
    fn the_value_of_a_record_is_no_sentence_and_is_never_wrapped() {
        let value = r#"{"id": 1, "to": "Ann Lee", "subject": "your order is late"}"#;
        let row = format!("0|{value}");
        assert_eq!(rendered("offset|value", &[&row], 80), format!("OFFSET  VALUE\n0       {value}\n"));
        assert_eq!(rendered("offset|value", &[&row], 30), format!("OFFSET\n0\n  value: {value}\n"));
    }

    #[test]
    fn headers_take_two_lines_before_a_column_leaves() {
        let expected = "      PREFERRED  TRAFFIC\nNODE  LEADERS    PER S\n1     36         2 KB\n";
        assert_eq!(rendered("node|preferred leaders|traffic per s", &["1|36|2 KB"], 24), expected);
    }

    #[test]
    fn uniform_columns_leave_first_and_are_stated_once() {
        let rows = ["1|FR_SxX0|monday|next monday", "2|FR_SxX0|tuesday|next tuesday"];
        let expected = "N  TIME     EXPIRES\n1  monday   next monday\n2  tuesday  next tuesday\nin all rows:\n  store: FR_SxX0\n";
        assert_eq!(rendered("n|store|time|expires", &rows, 24), expected);
    }

    #[test]
    fn a_long_cell_does_not_displace_its_column() {
        let (name, value) = ("n".repeat(35), "v".repeat(30));
        let rows = [&*format!("{name}|1|file"), &*format!("b|{value}|default"), "c|2|file"];
        let expected = format!(
            "SETTING  VALUE    SOURCE\n{name}\n         1        file\nb        (below)  default\n  value: {value}\nc        2        file\n"
        );
        assert_eq!(rendered("setting|value|source", &rows, 40), expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn a_table_fits_and_loses_no_value(
            rows in prop::collection::vec(prop::collection::vec(prop::option::of("[x订]{1,16}( y{1,3}){0,8}"), 6), 0..5),
            room in 60..130_usize,
        ) {
            let text = table(&["a", "b", "c", "d", "e", "f"].map(String::from), &rows, room);
            prop_assert!(text.lines().all(|line| text_width(line) <= room), "{}", text);
            let words = Vec::from_iter(text.split_whitespace()).join(" ");
            prop_assert!(rows.iter().flatten().flatten().all(|cell| words.contains(cell)), "{}", text);
        }
    }
}

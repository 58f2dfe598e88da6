//! Fits text to the width of a terminal. Commands stay on one line, so that they can be copied: the terminal folds a
//! longer one without inserting a newline.

mod columns;

pub(super) use columns::{TableCell, table};

use anstream::adapter::strip_str;
use std::os::fd::RawFd;
use unicode_width::UnicodeWidthStr;

/// The width of a pipe or a file, whose lines are never broken.
pub const UNLIMITED: usize = usize::MAX;
/// The indent of the lines that continue a message.
const CONTINUATION: usize = 2;

/// The columns of the terminal at this descriptor. `None` if it is no terminal, or does not know its size.
pub(super) fn terminal_width(descriptor: RawFd) -> Option<usize> {
    let mut size = libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: this request writes only the `winsize` that it receives.
    let is_terminal = unsafe { libc::ioctl(descriptor, libc::TIOCGWINSZ, &mut size) } == 0;
    (is_terminal && size.ws_col > 0).then_some(size.ws_col.into())
}

/// The columns that a text fills. A Chinese character takes two, and a change of style none.
pub(crate) fn text_width(text: &str) -> usize {
    strip_str(text).map(UnicodeWidthStr::width).sum()
}

/// Wraps each line of a message, and indents its continuation.
pub fn message(text: &str, width: usize) -> String {
    let lines = text.split('\n').map(|line| {
        let (indent, text) = line.split_at(line.len() - line.trim_start_matches(' ').len());
        hanging(indent, text, indent.len() + CONTINUATION, width)
    });
    Vec::from_iter(lines).join("\n")
}

/// Wraps `text` after a label, and aligns its lines.
pub(crate) fn labelled(label: &str, text: &str, width: usize) -> String {
    hanging(label, text, text_width(label), width)
}

/// Wraps `text` after `start`, and begins each further line with `indent` spaces.
pub fn hanging(start: &str, text: &str, indent: usize, width: usize) -> String {
    let (mut wrapped, mut column) = (start.to_owned(), text_width(start));
    for (nth, part) in unbreakable_parts(text).enumerate() {
        let needed = text_width(part);
        if nth > 0 && column + 1 + needed > width {
            wrapped += &format!("\n{:indent$}", "");
            column = indent;
        } else if nth > 0 {
            wrapped.push(' ');
            column += 1;
        }
        wrapped += part;
        column += needed;
    }
    wrapped
}

/// The words and the commands of a text.
fn unbreakable_parts(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(text);
    std::iter::from_fn(move || {
        let text = rest?;
        let end = command_length(text);
        let end = text[end..].find(' ').map_or(text.len(), |space| end + space);
        rest = text.get(end + 1..);
        Some(&text[..end])
    })
}

/// The bytes of the command at the start of `text`, or 0. Messages put only some commands in backticks. Any other
/// ends with its clause, or at a placeholder of a usage line.
fn command_length(text: &str) -> usize {
    let first = text.split(' ').next().unwrap_or_default();
    let (is_marked, start) = first.find('`').map_or((false, 0), |mark| (true, mark + 1));
    if !is_marked && first.trim_start_matches('(') != "drave" && !first.ends_with(".sh") {
        return 0;
    }
    let (mut is_quoted, mut previous) = (false, ' ');
    for (at, c) in text.char_indices().skip_while(|(at, _)| *at < start) {
        let ends_clause = || ",;:.)".contains(previous) || text[at + 1..].starts_with(['[', '<']);
        match c {
            // Names are in single quotes if they have special characters. An apostrophe follows a letter.
            '\'' if is_quoted || !(previous.is_alphanumeric() || previous == '\\') => is_quoted = !is_quoted,
            '`' if !is_quoted => return at - usize::from(!is_marked && previous == ' '),
            ' ' if !is_quoted && !is_marked && ends_clause() => return at,
            _ => {}
        }
        previous = c;
    }
    if is_marked { 0 } else { text.len() }
}

/// The start of a line that is redrawn, and so must not reach the last column.
pub(super) fn one_line(text: &str, width: usize) -> String {
    if text_width(text) < width {
        return text.to_owned();
    }
    let room = width.saturating_sub(" … ".width());
    let mut line = labelled("", text, room).lines().next().unwrap_or_default().to_owned();
    while text_width(&line) > room {
        line.pop();
    }
    line + " …"
}

/// Wraps a help page or a usage error of clap, which may have styles. Clap's own wrapping would break commands.
pub fn help(page: &str, width: usize) -> String {
    let is_prose = |line: &&str| !line.is_empty() && !line.starts_with(' ');
    let (mut lines, mut fitted, mut is_example) = (page.split('\n').peekable(), vec![], false);
    while let Some(line) = lines.next() {
        is_example = line.starts_with("Example") || (is_example && !line.is_empty());
        if is_example || text_width(line) <= width {
            fitted.push(line.to_owned());
        } else if line.starts_with(' ') {
            // A description follows its option after two spaces, or has a line of its own.
            let indent = line.len() - line.trim_start().len();
            let gap = line[indent..].find("  ").map_or(indent, |gap| indent + gap);
            let (label, description) = line.split_at(line.len() - line[gap..].trim_start().len());
            fitted.push(labelled(label, description, width));
        } else {
            let mut paragraph = line.to_owned();
            while let Some(next) = lines.next_if(is_prose) {
                paragraph = format!("{paragraph} {next}");
            }
            let indent = if line.contains("Usage:") { "Usage: ".len() + CONTINUATION } else { 0 };
            fitted.push(hanging("", &paragraph, indent, width));
        }
    }
    fitted.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_command_is_one_part_and_prose_is_not() {
        for parts in [
            &["run", "`drave topic set a b=c`,", "then", "wait"][..],
            &["(see", "drave status)", "or", "(`drave disk --node 1`)", "now"],
            &["run", "drave mirror rejoin m;", "or", "drave mirror delete m"],
            &["`drave group delete 'a` b, it'\\''s'`", "is", "next"],
            &["drave group delete 'a; b' first,", "then", "wait"],
            &["drave status names the node's disk,", "and", "more"],
            &["kafka-share-groups.sh --describe --members;", "drave check or", "`drave disk`"],
            &["drave:", "a", "`lone", "mark", "", "and", "drave.version", "9"],
            &["drave topic set", "[OPTIONS]", "<TOPIC>"],
        ] {
            assert_eq!(Vec::from_iter(unbreakable_parts(&parts.join(" "))), parts);
        }
    }

    #[test]
    fn a_message_continues_indented_and_a_long_command_overflows() {
        let text = "drave: 订单处理 is full: run `drave topic set mails drave.queue.max.records=9` now\n";
        let expected =
            "drave: 订单处理 is\n  full: run\n  `drave topic set mails drave.queue.max.records=9`\n  now\n";
        assert_eq!(message(text, 20), expected);
    }

    #[test]
    fn a_redrawn_line_ends_before_the_last_column_and_before_a_command() {
        assert_eq!(one_line("waiting: see drave topic show a", 32), "waiting: see drave topic show a");
        assert_eq!(one_line("waiting: see drave topic show a", 31), "waiting: see …");
        assert_eq!(one_line("订单处理订单处理", 8), "订单 …");
    }

    #[test]
    fn help_keeps_its_columns_and_its_examples() {
        let page = "One long line and\nits rest\n\n  \x1b[1m-y\x1b[0m  Skips the prompt\n\nExample:\n  echo a b c | drave produce t\n";
        let expected = "One long line\nand its rest\n\n  \x1b[1m-y\x1b[0m  Skips the\n      prompt\n\nExample:\n  echo a b c | drave produce t\n";
        assert_eq!(help(page, 15), expected);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: prop::test_runner::RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn wrapping_changes_only_white_space(text in "(drave |[a订é`'(;\\\\ \n]){0,40}", width in 0..30_usize) {
            prop_assert_eq!(&message(&text, UNLIMITED), &text);
            for wrapped in [message(&text, width), help(&text, width)] {
                prop_assert!(wrapped.split_whitespace().eq(text.split_whitespace()), "{}", wrapped);
            }
        }
    }
}
